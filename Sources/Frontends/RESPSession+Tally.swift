import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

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
            return RESPSession.error(failure)
        }
        var first = failure
        let effect = "; nothing was written"
        if first.message.hasSuffix(effect) { first.message.removeLast(effect.count) }
        let rest = isGivenUp ? "; those behind them were left out" : ""
        return RESPSession.error(first)
            + "; so \(failures) of \(parts) keys failed, each on its own" + rest
    }
}

extension RESPSession {
    /// Replies to the oldest parts, which belong to a command with several keys; when they are not
    /// all of it, their values leave already. False when that can no longer end well.
    func take(
        _ count: Int, isAll: Bool, to output: inout IOBuffer, node: inout Node
    ) -> Bool {
        let hasBegun = tally.parts > 0 && tally.failure == nil
        for place in 0..<count { tally.add(queue[place].answer) }
        guard case .values = queue[0].form else {
            if case .watched = queue[0].form { noteWatched(count) }
            if isAll { finish(&output) }
            return true
        }
        if let failure = tally.failure {
            if hasBegun {
                breakOff(failure, node: &node)
            } else if isAll {
                finish(&output)
            }
            return !hasBegun
        }
        if !hasBegun { output.appendArrayHeader(isAll ? count : asking?.parts ?? count) }
        for place in 0..<count {
            guard case .response(.entry(let entry)) = queue[place].answer else { continue }
            appendText(entry, queue[place].version, to: &output)
        }
        return true
    }

    private func noteWatched(_ count: Int) {
        for place in 0..<count {
            if case .response(.operated(_, let version)) = queue[place].answer {
                noteWatched(version)
            }
        }
    }

    private func finish(_ output: inout IOBuffer) {
        if let error = tally.error { return output.appendError(error) }
        switch queue[0].form {
        case .ok, .watched: return output.appendOK()
        default: break
        }
        output.appendInteger(tally.existed)
    }

    /// Half of a reply has left, so its end is the only way to say that there is no other half.
    private func breakOff(_ failure: Failure, node: inout Node) {
        node.ground.warn(
            "reply-broken-off", ["address": .text(address), "reason": .text(failure.message)])
        asking = nil
        isOver = true
        queue.removeAll()
    }
}
