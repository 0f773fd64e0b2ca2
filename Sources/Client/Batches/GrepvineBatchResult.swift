public import GrepvineDistCore

/// The outcome of writing or deleting several keys. Each key has either a receipt or a failure.
public struct GrepvineBatchResult: Hashable, Sendable {
    /// The receipts of the writes that succeeded, by key.
    public private(set) var receipts: [GrepvineKey: GrepvineWriteReceipt] = [:]
    /// The failures of the other writes, by key. A write whose failure is not `isDefinite` may have
    /// been applied.
    public private(set) var failures: [GrepvineKey: GrepvineFailure] = [:]

    init(_ outcomes: [(key: GrepvineKey, result: Result<GrepvineWriteReceipt, GrepvineFailure>)]) {
        for (key, result) in outcomes {
            switch result {
            case .success(let receipt): receipts[key] = receipt
            case .failure(let failure): failures[key] = failure
            }
        }
    }

    /// The outcome for a key, or nil if the key was not in the batch.
    public subscript(
        key: some GrepvineKeyConvertible
    ) -> Result<GrepvineWriteReceipt, GrepvineFailure>? {
        let key = key.grepvineKey
        return receipts[key].map { .success($0) } ?? failures[key].map { .failure($0) }
    }

    /// Throws unless every write succeeded.
    ///
    /// - Throws: A failure for the whole batch, with the code and cause of the lowest key that
    ///   failed. Its `isDefinite` is true only if no key was changed.
    public func throwIfFailed() throws(GrepvineFailure) {
        guard let (key, failure) = failures.min(by: { $0.key < $1.key }) else { return }
        let isUnchanged = receipts.isEmpty && failures.values.allSatisfy(\.isDefinite)
        throw GrepvineFailure(
            failure.code,
            cause: "\(failures.count) of \(failures.count + receipts.count) keys failed, first"
                + " \(key): \(failure.cause)",
            outcome: isUnchanged ? .notApplied : .partial)
    }

    /// Returns the result without the first `count` bytes of each key.
    func droppingKeyPrefix(_ count: Int) -> GrepvineBatchResult {
        let outcomes: [(GrepvineKey, Result<GrepvineWriteReceipt, GrepvineFailure>)] =
            receipts.map { ($0, .success($1)) } + failures.map { ($0, .failure($1)) }
        return GrepvineBatchResult(
            outcomes.map { (GrepvineKey(Array($0.bytes.dropFirst(count))), $1) })
    }
}

extension GrepvineBatchResult: CustomStringConvertible {
    /// The numbers of keys, such as `98 succeeded, 2 failed`.
    public var description: String { "\(receipts.count) succeeded, \(failures.count) failed" }
}
