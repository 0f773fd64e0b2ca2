public import GrepvineDistCore

/// The outcome of writing or deleting several keys. Each key has either a receipt or an error.
public struct GrepvineBatchResult: Hashable, Sendable {
    /// The receipts of the writes that succeeded, by ID.
    public private(set) var receipts: [GrepvineKey: GrepvineWriteReceipt] = [:]
    /// The errors of the other writes, by ID. A write whose error is not `isDefinite` may have
    /// been applied.
    public private(set) var errors: [GrepvineKey: GrepvineError] = [:]

    init(_ outcomes: [(key: GrepvineKey, result: Result<GrepvineWriteReceipt, GrepvineError>)]) {
        for (key, result) in outcomes {
            switch result {
            case .success(let receipt): receipts[key] = receipt
            case .failure(let failure): errors[key] = failure
            }
        }
    }

    /// Throws unless every write succeeded.
    ///
    /// - Throws: An error for the whole batch, with the code and cause of the lowest ID that
    ///   failed. Its `isDefinite` is true only if no key was changed.
    public func throwIfFailed() throws(GrepvineError) {
        guard let (key, failure) = errors.min(by: { $0.key < $1.key }) else { return }
        let isUnchanged = receipts.isEmpty && errors.values.allSatisfy(\.isDefinite)
        throw GrepvineError(
            failure.code,
            cause: "\(errors.count) of \((errors.count + receipts.count).counted("key")) failed,"
                + " first"
                + " \(key): \(failure.cause)",
            outcome: isUnchanged ? .notApplied : .partial)
    }
}
