import GrepvineClient
import GrepvineDistCore

/// Reads listed keys in batches, for `backup create` and `export`. The number of keys in a batch
/// adapts so that it returns about 4 MiB of values.
struct EntryReader {
    private static let maxBytes = 4 << 20

    private let client: Client
    private let level: Consistency?
    private let maxBatchSize: Int
    private var batchSize = 16

    init(client: Client, level: Consistency?, maxBatchSize: Int) {
        self.client = client
        self.level = level
        self.maxBatchSize = maxBatchSize
    }

    /// Removes a batch from the front of `keys` and returns its entries in order. Keys that have
    /// been deleted since they were listed are omitted. A collection that cannot be reassembled
    /// yields a failure, so that it does not prevent the other keys from being read.
    mutating func readBatch(
        from keys: inout ArraySlice<Key>
    ) async throws(Failure) -> [(key: Key, result: Result<Entry, Failure>)] {
        let batch = keys.prefix(batchSize)
        let results = try await Failure.catching { try await read(batch) }
        keys.removeFirst(batch.count)
        let bytes = results.values.reduce(0) { $0 + ((try? $1.get().value.count) ?? 0) }
        batchSize =
            bytes > Self.maxBytes ? max(1, batchSize / 2) : min(maxBatchSize, batchSize * 2)
        return batch.compactMap { key in
            // Internal records, such as those of open transactions, are not the user's data.
            if case .success(let entry)? = results[key], entry.contentType.isHidden { return nil }
            return results[key].map { (key, $0) }
        }
    }

    private func read(
        _ keys: ArraySlice<Key>
    ) async throws -> [Key: Result<Entry, Failure>] {
        do {
            return try await client.get(keys, consistency: level).mapValues { .success($0) }
        } catch let failure as Failure where failure.affectsOneKey {
            // Find the affected keys by reading each key alone.
        }
        var results: [Key: Result<Entry, Failure>] = [:]
        for key in keys {
            do {
                results[key] = try await client.get(key, consistency: level).map { .success($0) }
            } catch let failure as Failure where failure.affectsOneKey {
                results[key] = .failure(failure)
            }
        }
        return results
    }
}

extension Failure {
    /// Whether a read failed because of the key's value, and not because of the cluster.
    fileprivate var affectsOneKey: Bool { [.conflict, .dataLoss, .badResponse].contains(code) }
}
