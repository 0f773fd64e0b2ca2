package import Grepvine
package import GrepvineDistCore

/// Lists and reads the selected keys for `backup create`, `export` and `keys --long`, and retries
/// transient failures. The number of keys in a batch adapts so that it has about 4 MiB of values.
package struct EntryReader {
    private static let maxBytes = 4 << 20

    package private(set) var pages: KeyPager
    /// The keys that are listed but not yet read.
    private var unread: ArraySlice<GrepvineKey> = []
    /// The first page is not retried, so that a wrong address fails at once.
    private var retryLimit = Duration.zero
    private let maxBatchSize: Int
    private let level: GrepvineConsistency?
    private var batchSize = 16

    /// Reads every selected key at QUORUM, and fails if the user may see only some of them.
    package init(_ values: ResolvedSettings, maxBatchSize: Int) throws(CommandError) {
        let pages = try KeyPager(values, fromAllOwners: true, consistency: .quorum)
        self.init(pages, at: .quorum, maxBatchSize: maxBatchSize)
    }

    /// - Parameter level: The level of the reads; nil for the cluster's.
    init(_ pages: KeyPager, at level: GrepvineConsistency?, maxBatchSize: Int) {
        self.pages = pages
        self.level = level
        self.maxBatchSize = maxBatchSize
    }

    package var isFinished: Bool { pages.isFinished && unread.isEmpty }

    /// Continues a finished listing with these keys.
    mutating func readAgain(_ keys: [GrepvineKey]) {
        precondition(isFinished, "\(unread.count) listed keys are unread")
        unread = keys[...]
    }

    /// Returns the next entries in order. Keys that have been deleted since they were listed are
    /// omitted. A collection that cannot be reassembled yields a failure, so that it does not
    /// prevent the other keys from being read.
    package mutating func next(_ client: GrepvineClient) async throws(GrepvineError) -> [(
        key: GrepvineKey, result: Result<StoredEntry, GrepvineError>
    )] {
        if unread.isEmpty { unread = try await nextPage(client)[...] }
        retryLimit = .seconds(30)
        let batch = unread.prefix(batchSize)
        let level = self.level
        let results = try await RetryPolicy(limit: retryLimit).run { () throws(GrepvineError) in
            try await GrepvineError.catching {
                try await Self.read(batch, KeyOperations(client, consistency: level))
            }
        }
        unread.removeFirst(batch.count)
        let bytes = results.values.reduce(0) { $0 + ((try? $1.get().value.count) ?? 0) }
        batchSize = bytes > Self.maxBytes ? max(1, batchSize / 2) : min(maxBatchSize, batchSize * 2)
        return batch.compactMap { key in
            // Internal records, such as those of open transactions, are not the user's data.
            if case .success(let entry)? = results[key], entry.contentType.isHidden { return nil }
            return results[key].map { (key, $0) }
        }
    }

    private mutating func nextPage(_ client: GrepvineClient) async throws(GrepvineError)
        -> [GrepvineKey]
    {
        let before = pages
        let policy = RetryPolicy(limit: retryLimit)
        return try await policy.run { () throws(GrepvineError) in
            pages = before
            return try await GrepvineError.catching { try await pages.next(KeyOperations(client)) }
        }
    }

    private static func read(
        _ keys: ArraySlice<GrepvineKey>, _ operations: KeyOperations
    ) async throws -> [GrepvineKey: Result<StoredEntry, GrepvineError>] {
        do {
            return try await operations.entries(of: Array(keys)).mapValues { .success($0) }
        } catch let failure as GrepvineError where failure.affectsOneKey {
            // Find the affected keys by reading each key alone.
        }
        var results: [GrepvineKey: Result<StoredEntry, GrepvineError>] = [:]
        for key in keys {
            do {
                results[key] = try await operations.entry(of: key).map { .success($0) }
            } catch let failure as GrepvineError where failure.affectsOneKey {
                results[key] = .failure(failure)
            }
        }
        return results
    }
}

extension GrepvineError {
    /// Whether a read failed because of the key's value, and not because of the cluster.
    fileprivate var affectsOneKey: Bool { [.conflict, .dataLoss, .badResponse].contains(code) }
}
