import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
import GrepvineNodeCore
package import GrepvineServices
import GrepvineTransport

/// Applies logins and changes of accounts to the rest of the connection.
extension RedisConnection {
    package var caller: Caller { gate.caller }

    /// Returns whether the connection has logged in, or has a user's certificate and has been idle
    /// so far.
    package func hasIdentity(node: Node) -> Bool {
        if !gate.hasCaller { openCaller(node: node) }
        return gate.caller.isAuthenticated
    }

    func openCaller(node: Node) {
        gate.open(origin, node: node)
        commandStats.users[id] = caller.isAuthenticated ? caller.name : nil
    }

    /// Applies a change of the cluster's users. Returns false if the connection must be closed: its
    /// credentials are no longer valid, or it has lost the right to what it is waiting for.
    package func revalidate(node: Node) -> Bool {
        guard gate.hasCaller else { return true }
        guard gate.revalidate(node: node), keepsStandingRights(node: node) else {
            node.pubSub.subscriptions.removeAll(of: id)
            commandStats.forget(id)
            kill(node: node)
            return false
        }
        revalidateTracking(node: node)
        return true
    }

    /// Returns whether the caller may continue its subscriptions, its MONITOR, its client-side
    /// caching and its blocking command.
    private func keepsStandingRights(node: Node) -> Bool {
        var commands: [ArgumentVector] = []
        let kinds: [(Subscriptions.Kind, String)] = [
            (.channel, "subscribe"), (.pattern, "psubscribe"), (.shard, "ssubscribe"),
        ]
        for (kind, command) in kinds where !caller.permissions.isUnrestricted {
            commands += node.pubSub.subscriptions.names(kind, of: id).map {
                ArgumentVector([Array(command.utf8), $0])
            }
        }
        if commandStats.isMonitor(id) {
            commandStats.addMonitor(id, permissions: caller.permissions)
            commands.append([Array("monitor".utf8)])
        }
        if state.tracking != nil {
            commands.append(ArgumentVector(["client", "tracking", "on"].map { Array($0.utf8) }))
        }
        for transaction in transactions.values where transaction.blockTimeout != nil {
            if case .command(let command) = transaction.body { commands.append(command) }
        }
        return commands.allSatisfy { command in
            RESPCommandSpec.named(command.id)?.access.operation(command, database: state.database)
                .map { caller.permissions.denial(of: $0) == nil } ?? false
        }
    }

    private static let wrongPassword =
        "WRONGPASS invalid username-password pair or user is disabled."

    func logIn(
        _ credentials: Credentials, hello: HelloOptions?, node: Node, output: inout IOBuffer
    ) {
        guard gate.pendingLogin == nil else {
            return reply(error: "ERR another login is in progress", &output)
        }
        // A caller with all rights can list the users, so a quick answer tells it nothing new.
        if caller.isUnrestricted, credentials.tokenID == nil, let name = credentials.user,
            !name.isEmpty, node.access.user(named: name) == nil
        {
            return reply(error: Self.wrongPassword, &output)
        }
        var failure: GrepvineError?
        switch gate.logIn(credentials, hello: hello, nextRequest, node: node) {
        case .pending:
            queue.setBarrier(at: queue.nextNumber)
            return queue.append(.ok, state.version)
        case .refused(let reason): failure = reason
        case .accepted: break
        }
        let text = concludeLogin(failure, hello: hello, node: node)
        reply(&output) { $0.append(text) }
    }

    func finishLogin(_ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer) {
        let (failure, hello) = gate.finishLogin(response, node: node)
        let text = concludeLogin(failure, hello: hello, node: node)
        complete(number, with: .bytes(text), size: text.count, node: node, output: &output)
    }

    /// Applies the outcome of a login to the connection, and returns the encoded reply.
    private func concludeLogin(_ failure: GrepvineError?, hello: HelloOptions?, node: Node)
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
        let reply = hello?.apply(to: self, node) ?? .ok
        encoder.append(reply, state.version, to: &text)
        return text.bytes
    }
}
