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
    private var areDefinite = true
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
        case .written(let receipt): existed += receipt.existed ? 1 : 0
        case .failure(let failure):
            failures += 1
            areDefinite = areDefinite && failure.isDefinite
            self.failure = self.failure ?? failure
        default: break
        }
    }

    /// The first failure, and what it does not say about the other keys. Nil without one.
    var error: String? {
        guard let failure else { return nil }
        guard failures < parts || !areDefinite || isGivenUp else {
            return ErrorReply.text(for: failure)
        }
        var first = failure
        let effect = "; nothing was written"
        if first.message.hasSuffix(effect) { first.message.removeLast(effect.count) }
        let rest = isGivenUp ? "; those behind them were left out" : ""
        return ErrorReply.text(for: first)
            + "; so \(failures) of \(parts) keys failed, each on its own" + rest
    }
}
