// Holds a lease, and protects another system from a holder that has lost it.

import Grepvine

actor ReportStore {
    struct StaleToken: Error {}

    private var highestToken: GrepvineVersion?
    private(set) var report = ""

    func save(_ text: String, token: GrepvineVersion) throws {
        if let highestToken, token < highestToken { throw StaleToken() }
        highestToken = token
        report = text
    }
}

func writeReport(_ client: GrepvineClient, to store: ReportStore) async throws {
    try await client.withLease("lock:report", ttl: .seconds(10)) { lease in
        try await store.save("42 orders", token: lease.token)
    }
}

let seed = GrepvineAddress(host: "127.0.0.1", port: 7946)
try await withGrepvineClient(GrepvineClientConfiguration(seeds: [seed])) { client in
    try await writeReport(client, to: ReportStore())
}
