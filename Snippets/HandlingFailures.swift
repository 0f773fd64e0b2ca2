// Handles failures, and retries a write safely whether or not it was applied.

import GrepvineClient

func store(_ name: String, as key: GrepvineKey, with client: GrepvineClient) async throws {
    do {
        try await client.set(key, name, consistency: .quorum, timeout: .seconds(1))
    } catch let failure as GrepvineFailure where !failure.isDefinite && failure.version != nil {
        // The write may have been applied. A retry with the same version is idempotent and never
        // overwrites a newer write.
        try await client.set(
            key, name, consistency: .quorum, retrying: failure.version, timeout: .seconds(5))
    } catch let failure as GrepvineFailure where failure.isRetryable {
        // The failure may be transient. Without a version, the retry is a new write.
        try await client.set(key, name, consistency: .quorum, timeout: .seconds(5))
    }
}

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)], cluster: "vines")

do {
    try await withClient(configuration) { client in
        try await store("hop", as: "plant", with: client)
    }
} catch let failure as GrepvineFailure {
    switch failure.code {
    case .wrongCluster: print("the seeds belong to another cluster: \(failure.message)")
    case .unavailable: print("too few nodes are up: \(failure.message)")
    default: print(failure)
    }
}
