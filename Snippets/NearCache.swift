// A client answers repeated reads from its own memory.

import GrepvineClient

var configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])
configuration.nearCache = GrepvineNearCacheConfiguration(
    maxBytes: 32 << 20, maxStaleness: .seconds(1), keyPrefixes: ["flags:"])

try await withClient(configuration) { client in
    try await client.set("flags:checkout", "on")
    for _ in 0..<1000 {
        _ = try await client.get("flags:checkout")  // from memory after the first read
    }
    let current = try await client.get("flags:checkout", consistency: .quorum)  // from the cluster
    print(current?.text ?? "off")

    if let statistics = client.nearCacheStatistics {
        print("\(statistics.hits) hits, \(statistics.misses) misses, \(statistics.bytes) bytes")
    }
}
