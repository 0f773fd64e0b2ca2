// Atomic counters, compare-and-set updates and leases, all safe with concurrent clients.

import GrepvineClient

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withClient(configuration) { client in
    let hits = try await client.increment("hits")
    print("hit number \(hits)")

    try await client.update("visitors") { entry in
        Array(((entry?.text ?? "") + "visitor \(hits)\n").utf8)
    }

    try await client.withLease("report", ttl: .seconds(10)) { lease in
        // The system that stores the report should reject a fencing token below the highest it has
        // seen.
        print("writing the report with token \(lease.token)")
    }
}
