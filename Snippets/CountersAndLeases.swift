// Atomic counters, compare-and-set updates and leases, all safe with concurrent clients.

import GrepvineClient

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withClient(configuration) { client in
    let hits = try await client.increment("hits")
    print("hit number \(hits)")

    let requests = try await client.increment("rate:ada", expiringAfter: .seconds(60))
    if requests > 100 { print("too many requests in this minute") }

    let version = try await client.set(
        "order:7", "paid", if: .absent, expiration: .after(.seconds(86_400)))
    print(version == nil ? "a duplicate" : "the first payment")

    try await client.update("visitors") { entry in
        Array(((entry?.text ?? "") + "visitor \(hits)\n").utf8)
    }

    try await client.withLease("report", ttl: .seconds(10)) { lease in
        // The system that stores the report should reject a fencing token below the highest it has
        // seen.
        print("writing the report with token \(lease.token)")
    }
}
