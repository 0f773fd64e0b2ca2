import GrepvineDistCore

/// Accumulates the per-key results of a multi-key command such as DEL or MSET.
struct MultiKeyResult {
    /// Number of keys that have a result.
    private(set) var parts = 0
    private(set) var existed = 0
    private(set) var failures = 0
    /// The first failure, if any.
    private(set) var failure: GrepvineError?
    /// True if any key was written or may have been.
    private var mayHaveWritten = false
    /// True if the requests for the remaining keys were never sent.
    private var isAbandoned = false

    mutating func add(_ result: ReplyQueue.PartResult?) {
        if case .fetched(let offset) = result {
            parts += 1
            existed += offset == nil ? 0 : 1
            return
        }
        if case .retained = result {
            parts += 1
            existed += 1
            return
        }
        guard case .response(let response) = result else {
            isAbandoned = true
            return
        }
        parts += 1
        switch response {
        case .entry(_?), .atomic(.integer(1), _): existed += 1
        case .written(let receipt):
            existed += receipt.existed ? 1 : 0
            mayHaveWritten = true
        case .failure(let failure):
            failures += 1
            mayHaveWritten = mayHaveWritten || !failure.isDefinite
            self.failure = self.failure ?? failure
        default: break
        }
    }

    /// The error reply: the cause of the first failure and, if other keys may have been written,
    /// how many keys failed. Nil if no key failed.
    var error: String? {
        guard let failure else { return nil }
        guard mayHaveWritten else { return ErrorReply.text(for: failure) }
        let count =
            "\(failures) of \(isAbandoned ? "the first " : "")\(parts.counted("key")) failed"
        return ErrorReply.text(
            for: GrepvineError(
                failure.code, cause: "\(count): \(failure.cause)", outcome: .partial))
    }
}
