package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineServices

/// A login whose message stays in the input buffer while the node checks the password. The session
/// decodes the message again when the result has arrived, and repeats its call of `logIn`.
package struct ResumableLogin {
    private enum State {
        case idle, pending
        case answered(GrepvineError?)
    }

    private var state = State.idle

    package init() {}

    package var isPending: Bool { if case .pending = state { true } else { false } }
    package var isAnswered: Bool { if case .answered = state { true } else { false } }

    package mutating func logIn(
        _ caller: inout Caller, _ credentials: Credentials, _ id: RequestID, node: Node
    ) -> LoginResult {
        guard case .answered(let failure) = state else {
            let result = node.logIn(&caller, credentials, id)
            state = result == .pending ? .pending : .idle
            return result
        }
        state = .idle
        return (failure ?? node.completeLogin(&caller)).map(LoginResult.refused) ?? .accepted
    }

    package mutating func receive(_ response: Response) {
        if case .failure(let failure) = response {
            state = .answered(failure)
        } else {
            state = .answered(nil)
        }
    }
}
