import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// Logs the connection in, for AUTH and HELLO.
extension RedisConnection {
    /// A login whose password is being checked. Later commands wait for it.
    struct PendingLogin {
        let number: UInt64
        /// The settings that HELLO applies if the login succeeds; nil for AUTH.
        let hello: HelloOptions?
    }

    /// A client that has not logged in is disconnected once this many bytes of replies are unsent.
    static let maxOutputBeforeLogin = 64 << 10

    private static let wrongPassword =
        "WRONGPASS invalid username-password pair or user is disabled."

    func logIn(
        _ credentials: Credentials, hello: HelloOptions?, node: Node, output: inout IOBuffer
    ) {
        guard pendingLogin == nil else {
            return reply(error: "ERR another login is in progress", &output)
        }
        // A caller with all rights can list the users, so a quick answer tells it nothing new.
        if caller.isUnrestricted, credentials.tokenID == nil, let name = credentials.user,
            !name.isEmpty, node.access.user(named: name) == nil
        {
            return reply(error: Self.wrongPassword, &output)
        }
        let number = queue.nextNumber
        var failure: GrepvineFailure?
        switch node.logIn(&caller, credentials, RequestID(session: id, number: number)) {
        case .pending:
            queue.append(.ok, state.version)
            (pendingLogin, barrierRequest) = (PendingLogin(number: number, hello: hello), number)
            return
        case .refused(let reason): failure = reason
        case .accepted: break
        }
        let text = concludeLogin(failure, hello: hello, node: node)
        reply(&output) { $0.append(text) }
    }

    /// Handles the node's response to the pending login.
    func finish(
        _ login: PendingLogin, _ response: Response, node: Node, output: inout IOBuffer
    ) {
        pendingLogin = nil
        let failure: GrepvineFailure? =
            if case .failure(let reason) = response { reason } else { node.completeLogin(&caller) }
        let text = concludeLogin(failure, hello: login.hello, node: node)
        _ = queue.receive(.bytes(text), size: text.count, login.number)
        flush(&output, node: node)
    }

    /// Applies the outcome of a login to the connection, and returns the encoded reply.
    private func concludeLogin(_ failure: GrepvineFailure?, hello: HelloOptions?, node: Node)
        -> [UInt8]
    {
        var text = IOBuffer()
        if let failure {
            text.appendError(
                failure.code == .unauthenticated
                    ? Self.wrongPassword
                    : ErrorReply.text(for: failure))
            return text.bytes
        }
        commandStats.users[id] = caller.name
        _ = revalidate(node: node)
        if let hello {
            hello.apply(to: RedisCommandContext(self), node, reply: &text)
        } else {
            text.appendOK()
        }
        return text.bytes
    }
}
