// Handles failures, and retries a write safely whether or not it was applied.

import Grepvine

func store(_ name: String, as id: String, in names: GrepvineKeyspace<String, String>) async throws {
    do {
        try await names.with(timeout: .seconds(1)).set(id, name)
    } catch let error as GrepvineError where error.isRetryable {
        // With the version of the first attempt, the retry never overwrites a newer write.
        // Without one, it is a new write.
        try await names.set(id, name, retrying: error.version)
    }
}

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)], cluster: "vines")

do {
    try await withGrepvineClient(configuration) { client in
        try await store("hop", as: "plant", in: client.strings)
    }
} catch let error as GrepvineError {
    switch error.code {
    case .unreachable: print("no seed answers: \(error.message)")
    case .unavailable: print("too few nodes are up: \(error.message)")
    default: print(error)
    }
}
