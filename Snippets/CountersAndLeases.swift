// Atomic counters, compare-and-set updates and leases, all safe with concurrent clients.

import Grepvine

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withGrepvineClient(configuration) { client in
    let rates = client.keyspace("rate:", of: Int.self)
    let requests = try await rates.increment("ada", expiringAfter: .seconds(60))
    if requests > 100 { print("too many requests in this minute") }

    let receipt = try await client.strings.set(
        "order:7", "paid", expiration: .after(.seconds(86_400)), if: .absent)
    print(receipt == nil ? "a duplicate" : "the first payment")

    try await client.strings.update("visitors") { ($0 ?? "") + "Ada\n" }

    try await client.withLease("report", ttl: .seconds(10)) { lease in
        // The system that stores the report should reject a fencing token below the highest it has
        // seen.
        print("writing the report with token \(lease.token)")
    }
}
