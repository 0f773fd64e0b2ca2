import GrepvineDistCore
import GrepvineEngine

/// What came of the keys of a command that names several.
struct Tally {
    /// Keys that were answered.
    private(set) var parts = 0
    private(set) var existed = 0
    private(set) var failures = 0
    /// The first one.
    private(set) var failure: Failure?
    /// Some key was written, or may have been.
    private var mayHaveWritten = false
    /// The other keys of the command were not asked for any more.
    private var isGivenUp = false

    mutating func add(_ answer: ReplyQueue.Answer?) {
        guard case .response(let response) = answer else {
            isGivenUp = true
            return
        }
        parts += 1
        switch response {
        case .entry(_?): existed += 1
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

    /// The cause of the first failure with the outcome of the whole command; nil if no key failed.
    var error: String? {
        guard let failure else { return nil }
        guard mayHaveWritten else { return ErrorReply.text(for: failure) }
        let count = "\(failures) of \(isGivenUp ? "the first " : "")\(parts) keys failed"
        return ErrorReply.text(
            for: Failure(failure.code, cause: "\(count): \(failure.cause)", outcome: .partial))
    }
}
