import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// Authorises commands, and withholds what the connection's user may not see.
extension RedisConnection {
    package var isAuthenticated: Bool { caller.isAuthenticated }

    /// Returns whether the connection has logged in, or has a user's certificate and has been idle
    /// so far.
    package func hasIdentity(node: Node) -> Bool {
        if !hasCaller { openCaller(node: node) }
        return isAuthenticated
    }

    /// Gives the connection the identity that it has without logging in.
    func openCaller(node: Node) {
        caller = node.openCaller(origin, session: id)
        hasCaller = true
        commandStats.users[id] = caller.isAuthenticated ? caller.name : nil
    }

    /// Applies a change of the cluster's users. Returns false if the connection must be closed: its
    /// credentials are no longer valid, or it has lost the right to what it is waiting for.
    package func revalidate(node: Node) -> Bool {
        guard hasCaller else { return true }
        guard node.revalidate(&caller), keepsStandingRights(node: node) else {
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
        var commands: [[[UInt8]]] = []
        let kinds: [(Subscriptions.Kind, String)] = [
            (.channel, "subscribe"), (.pattern, "psubscribe"), (.shard, "ssubscribe"),
        ]
        for (kind, command) in kinds where !caller.permissions.isUnrestricted {
            commands += node.pubSub.subscriptions.names(kind, of: id).map {
                [Array(command.utf8), $0]
            }
        }
        if commandStats.isMonitor(id) {
            commandStats.addMonitor(id, permissions: caller.permissions)
            commands.append([Array("monitor".utf8)])
        }
        if state.tracking != nil {
            commands.append(["client", "tracking", "on"].map { Array($0.utf8) })
        }
        for transaction in transactions.values where transaction.blockTimeout != nil {
            if case .command(let command) = transaction.body { commands.append(command) }
        }
        return commands.allSatisfy { command in
            RESPCommandSpec.named(command[0])?.access.operation(command, database: state.database)
                .map { caller.permissions.denial(of: $0) == nil } ?? false
        }
    }

    /// Returns whether a restricted caller may run this GET or SET on the fast path.
    @inline(__always)
    func mayTakeFastPath(_ parsed: ParsedCommand) -> Bool {
        guard parsed.command.count > 1 else { return false }
        let key = batch[parsed.command, 1]
        return parsed.kind == .get
            ? caller.fastPath.allowsGet(key.bytes)
            : parsed.kind == .set && caller.fastPath.allowsSet(key.bytes)
    }

    /// Returns whether the caller may run every parsed command. Otherwise the node must not load
    /// values from disk for them.
    func mayRunBatch() -> Bool {
        caller.isUnrestricted
            || batch.commands.allSatisfy { parsed in
                let arguments = batch.arguments(of: parsed.command)
                guard let spec = RESPCommandSpec.named(arguments[0]),
                    spec.accepts(arguments: arguments.count),
                    let operation = spec.access.operation(
                        count: arguments.count, database: state.database, { Array(arguments[$0]) })
                else { return false }
                return caller.permissions.denial(of: operation) == nil
            }
    }

    /// Checks a command before it is executed or queued (rule U1). Replies and returns false if it
    /// is refused. An unknown command passes, because its only effect is an error reply.
    func admit(
        _ spec: RESPCommandSpec?, _ arguments: RESPArguments, database: Int, node: Node,
        output: inout IOBuffer
    ) -> Bool {
        var error: String?
        if let spec, spec.accepts(arguments: arguments.count) {
            error = refusal(of: spec, count: arguments.count, database: database, node: node) {
                Array(arguments[$0])
            }
        } else if !caller.isAuthenticated, spec?.traits.contains(.noAuthentication) != true {
            error = AccessDenial.unauthenticated.redisError(user: caller.name)
        }
        guard var error else { return true }
        if spec?.traits.contains(.runsQueue) == true, state.multiState != nil {
            (state.multiState, state.watched) = (nil, nil)
            error = "EXECABORT Transaction discarded because of: " + error
        }
        state.multiState?.isAborted = true
        reply(error: error, &output)
        return false
    }

    /// Checks the queued commands again, because rights may have changed since. Returns the error
    /// for EXEC; if there is none, the administrative commands among them are audited.
    func refusal(ofQueued commands: [[[UInt8]]], node: Node) -> String? {
        guard !caller.isUnrestricted || isAudited(node) else { return nil }
        let specs = commands.compactMap { RESPCommandSpec.named($0[0]) }
        var database = state.database
        for (spec, command) in zip(specs, commands) where !caller.isUnrestricted {
            let error = refusal(
                of: spec, count: command.count, database: database, isRepeated: true, node: node
            ) { command[$0] }
            if let error { return error }
            database = Transaction.selectedDatabase(command) ?? database
        }
        for (spec, command) in zip(specs, commands) where spec.mayNeedAudit {
            audit(spec, count: command.count, node: node) { command[$0] }
        }
        return nil
    }

    /// Checks a command that EXEC runs after its transaction has committed. Rights may have changed
    /// while the transaction ran, and a subscription or a new user would outlast them.
    func refusal(ofDeferred step: ExecPlan.Step, node: Node) -> String? {
        guard !caller.isUnrestricted else { return nil }
        return refusal(
            of: step.spec, count: step.arguments.count, database: state.database, isRepeated: true,
            node: node
        ) { step.arguments[$0] }
    }

    private func refusal(
        of spec: RESPCommandSpec, count: Int, database: Int, isRepeated: Bool = false,
        node: Node, _ argument: (Int) -> [UInt8]
    ) -> String? {
        guard !spec.traits.contains(.noAuthentication) else { return nil }
        guard let operation = spec.access.operation(count: count, database: database, argument)
        else {
            // A subcommand without a rule never reaches its handler.
            let name = String(decoding: argument(1).prefix(64), as: UTF8.self)
            return caller.isAuthenticated
                ? "ERR unknown subcommand '\(name)'. Try \(spec.name.uppercasedKeyword) HELP."
                : AccessDenial.unauthenticated.redisError(user: caller.name)
        }
        let scene = isRepeated || state.multiState != nil ? "multi" : "toplevel"
        let denial = node.authorize(&caller, operation, in: scene, isRepeated: isRepeated)
        return denial?.redisError(user: caller.name)
    }

    /// Logs an administrative command or a flush by its name. Arguments may be secret.
    func audit(
        _ spec: RESPCommandSpec, count: Int, node: Node, _ argument: (Int) -> [UInt8]
    ) {
        guard isAudited(node), let form = spec.access.form(count: count, argument), form.needsAudit
        else { return }
        node.context.audit(form.rule.name, by: caller)
    }

    /// False for an anonymous client, whose name would say nothing.
    private func isAudited(_ node: Node) -> Bool {
        caller.name != Account.defaultName || !node.allowsAnonymousClients
    }

    /// Returns whether the caller may receive a message. A keyspace notification needs the right to
    /// read its key.
    func mayReceive(_ message: PublishedMessage) -> Bool {
        guard !caller.permissions.isUnrestricted,
            let key = PubSub.notifiedKey(channel: message.channel, payload: message.payload)
        else { return true }
        let spec = message.pattern == nil ? Self.subscribeSpec : Self.patternSubscribeSpec
        return caller.permissions.scope(for: spec.access.rule)?.contains(key) ?? true
    }

    private static let subscribeSpec = RESPCommandSpec.table[
        RESPCommandSpec.number(of: "subscribe")]
    private static let patternSubscribeSpec = RESPCommandSpec.table[
        RESPCommandSpec.number(of: "psubscribe")]

    /// Removes from the reply to PUBSUB CHANNELS the channels that the caller may not use, and
    /// those that are named after a key that it may not read.
    func visibleChannels(in reply: CommandReply, _ rule: CommandRule) -> CommandReply {
        let scope = caller.permissions.scope(for: rule)
        let visible = reply.elements.filter { element in
            guard case .bytes(let channel) = element else { return false }
            var operation = Operation(rule)
            operation.channels = [channel]
            let key = PubSub.notifiedKey(channel: channel, payload: nil)
            return caller.permissions.denial(of: operation) == nil
                && key.flatMap { scope?.contains($0) } ?? true
        }
        return .array(visible)
    }
}
