// A client answers repeated reads from its own memory.

import Grepvine

var configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])
configuration.nearCache = GrepvineNearCacheConfiguration(
    maxBytes: 32 << 20, maxStaleness: .seconds(1), keyPrefixes: ["flags:"])

try await withGrepvineClient(configuration) { client in
    let flags = client.keyspace("flags:", of: String.self)
    try await flags.set("checkout", "on")
    for _ in 0..<1000 {
        _ = try await flags.get("checkout")  // from memory after the first read
    }
    let current = try await flags.with(consistency: .quorum).get("checkout")  // from the cluster
    print(current ?? "off")

    if let statistics = client.nearCacheStatistics {
        print("\(statistics.hits) hits, \(statistics.misses) misses, \(statistics.bytes) bytes")
    }
}
