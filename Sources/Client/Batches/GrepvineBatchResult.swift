public import GrepvineDistCore

/// The outcome of writing or deleting several keys. Each key has either a receipt or an error.
public struct GrepvineBatchResult<ID: GrepvineID>: Hashable, Sendable {
    /// The receipts of the writes that succeeded, by ID.
    public private(set) var receipts: [ID: GrepvineWriteReceipt] = [:]
    /// The errors of the other writes, by ID. A write whose error is not `isDefinite` may have
    /// been applied.
    public private(set) var errors: [ID: GrepvineError] = [:]

    /// Adds the outcome of a write. If an ID has several, an error takes precedence.
    mutating func record(_ outcome: Result<GrepvineWriteReceipt, GrepvineError>, for id: ID) {
        switch outcome {
        case .success(let receipt): if errors[id] == nil { receipts[id] = receipt }
        case .failure(let failure):
            errors[id] = receipts.removeValue(forKey: id) == nil ? failure : failure.indefinite
        }
    }

    /// Throws unless every write succeeded.
    ///
    /// - Throws: An error for the whole batch, with the code and cause of the lowest ID that
    ///   failed. Its `isDefinite` is true only if no key was changed.
    public func throwIfFailed() throws(GrepvineError) {
        let failures = errors.map { (id: GrepvineKey($0.grepvineBytes), error: $1) }
        guard let (id, failure) = failures.min(by: { $0.id < $1.id }) else { return }
        let isUnchanged = receipts.isEmpty && errors.values.allSatisfy(\.isDefinite)
        throw GrepvineError(
            failure.code,
            cause: "\(errors.count) of \((errors.count + receipts.count).counted("key")) failed,"
                + " first \(id): \(failure.cause)",
            outcome: isUnchanged ? .notApplied : .partial)
    }
}
