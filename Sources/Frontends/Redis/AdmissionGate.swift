import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// Authenticates a Redis client, and checks the permissions (rule U1), arity and redirection of
/// each command. Both routes of a `RedisConnection` start here.
///
/// It is noncopyable so that the check of each command borrows it, and retains nothing.
struct AdmissionGate: ~Copyable {
    /// The commands that may take the fast route.
    enum FastRoute {
        case closed
        /// A GET, or a SET that does not depend on the stored value.
        case plain
        case any
    }

    /// The error reply to a command that may not run.
    struct Refusal: Error {
        /// The effect of the refusal on the client's open MULTI block, if any.
        enum Effect { case none, abortsBlock, discardsBlock }

        let text: String
        let effect: Effect
    }

    private enum Identity {
        /// No input has arrived, and `caller` has no rights.
        case unknown
        case known
        /// A password is being checked under this request number. HELLO has options, AUTH none.
        case loggingIn(UInt64, HelloOptions?)
    }

    /// The route and checks that the client's next command needs.
    private enum Mode {
        case fast
        /// Even GET and SET go through the command table.
        case general
        /// A RESP2 subscriber cannot tell messages from replies, so most commands are refused.
        case subscribed
        case multi
    }

    /// The connection's user and its rights.
    private(set) var caller: Caller
    /// The database of the next command's keys.
    private(set) var database = 0
    private var identity = Identity.unknown
    private var mode = Mode.fast

    init(_ origin: ConnectionOrigin, session: UInt64) {
        caller = Caller(origin: origin, session: session)
    }

    /// Follows a change of the client's state.
    @inline(__always)
    mutating func adopt(_ state: borrowing ClientState) {
        database = state.multiState?.database ?? state.database
        if state.multiState != nil {
            mode = .multi
        } else if state.isSubscribed {
            mode = state.version == .two ? .subscribed : .general
        } else {
            mode = state.tracking == nil && state.watched == nil ? .fast : .general
        }
    }

    var hasCaller: Bool { if case .unknown = identity { false } else { true } }

    /// The request number of the login whose password is being checked.
    var pendingLogin: UInt64? {
        if case .loggingIn(let number, _) = identity { number } else { nil }
    }

    /// Gives the connection the identity that it has without logging in.
    mutating func open(_ origin: ConnectionOrigin, node: Node) {
        caller = node.openCaller(origin, session: caller.session)
        identity = .known
    }

    mutating func logIn(
        _ credentials: Credentials, hello: HelloOptions?, _ id: RequestID, node: Node
    )
        -> LoginResult
    {
        invariant(pendingLogin == nil, "login \(id) begins during another one")
        let result = node.logIn(&caller, credentials, id)
        if case .pending = result { identity = .loggingIn(id.number, hello) }
        return result
    }

    mutating func finishLogin(_ response: Response, node: Node) -> (GrepvineError?, HelloOptions?) {
        guard case .loggingIn(_, let hello) = identity else {
            invariantFailure("no login is pending")
        }
        identity = .known
        if case .failure(let reason) = response { return (reason, hello) }
        return (node.completeLogin(&caller), hello)
    }

    /// Applies a change of the cluster's users. Returns false if the account is no longer valid.
    mutating func revalidate(node: Node) -> Bool {
        let isValid = node.revalidate(&caller)
        invariant(
            isValid || !caller.isAuthenticated, rule: "U2", "\(caller.name) outlives its account")
        return isValid
    }

    /// Returns in which forms `admit` would certainly accept a command on one key.
    @inline(__always)
    func fastRoute(for parsed: ParsedCommand, _ arguments: RESPArguments, node: Node) -> FastRoute {
        guard mode == .fast, !node.redirects(parsed.partition) else {
            return .closed
        }
        if database == 0, arguments.count > 1, Self.namesDatabase(arguments[1]) { return .closed }
        if caller.isUnrestricted { return .any }
        guard arguments.count > 1, parsed.kind == .get || parsed.kind == .set else {
            return .closed
        }
        let key = arguments[1]
        guard
            parsed.kind == .get
                ? caller.plainAccess.allowsGet(key.bytes) : caller.plainAccess.allowsSet(key.bytes)
        else { return .closed }
        costlyInvariant(
            caller.permissions.denial(
                of: parsed.kind == .get
                    ? Operation(.get, database: database, keys: [(Array(key), .read)])
                    : Operation(.set, database: database, keys: [(Array(key), .write)])) == nil,
            rule: "U1", "the fast route admits a key that \(caller.name) may not access")
        return .plain
    }

    /// Returns whether the caller has the rights for a command, without counting or logging it.
    func permits(_ arguments: RESPArguments) -> Bool {
        guard let spec = RESPCommandSpec.named(arguments[0]),
            spec.accepts(arguments: arguments.count),
            let operation = spec.access.operation(
                count: arguments.count, database: database, { Array(arguments[$0]) })
        else { return false }
        return caller.permissions.denial(of: operation) == nil
    }

    /// Whether a command waits for EXEC.
    func queues(_ spec: RESPCommandSpec?) -> Bool {
        mode == .multi && spec?.traits.contains(.notQueued) != true
    }

    /// Checks a command before it is executed or queued, and returns its entry in the table.
    mutating func admit(_ arguments: RESPArguments, node: Node) throws(Refusal) -> RESPCommandSpec {
        let spec = RESPCommandSpec.named(arguments[0])
        if !caller.isUnrestricted, let text = denial(of: spec, arguments, node: node) {
            guard mode == .multi, spec?.traits.contains(.runsQueue) == true else {
                throw Refusal(text: text, effect: .abortsBlock)
            }
            throw Refusal(
                text: "EXECABORT Transaction discarded because of: " + text, effect: .discardsBlock)
        }
        let isQueued = queues(spec)
        func refuse(_ text: String) -> Refusal {
            Refusal(text: text, effect: isQueued ? .abortsBlock : .none)
        }
        guard let spec else { throw refuse(Self.unknownCommandError(arguments)) }
        guard spec.accepts(arguments: arguments.count) else {
            throw refuse("ERR wrong number of arguments for '\(spec.name)' command")
        }
        guard mode != .subscribed || spec.traits.contains(.allowedWhileSubscribed) else {
            throw refuse(
                "ERR Can't execute '\(spec.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE /"
                    + " PING / QUIT / RESET are allowed in this context")
        }
        if let text = foreignKeyError(spec, arguments) { throw refuse(text) }
        if let moved = ClusterCommands.redirection(spec, arguments, isQueued: isQueued, node) {
            throw refuse(moved)
        }
        invariant(
            caller.isAuthenticated || spec.traits.contains(.noAuthentication), rule: "U1",
            "\(spec.name) is admitted before a login")
        return spec
    }

    @inline(__always)
    private static func namesDatabase(_ argument: UnsafeRawBufferPointer) -> Bool {
        argument.first == UInt8(ascii: "@") && DatabaseKeyPrefix.split(argument.bytes).database > 0
    }

    /// Returns the error for a command in database 0 that names a key of another database. The keys
    /// of a script are checked when it uses them.
    private func foreignKeyError(_ spec: RESPCommandSpec, _ arguments: RESPArguments) -> String? {
        guard database == 0, arguments.contains(where: Self.namesDatabase),
            !spec.definition.isScript
        else { return nil }
        for position in spec.keys.all(in: arguments.count, { Array(arguments[$0]) }) {
            let name = arguments[position]
            if let text = DatabaseKeyPrefix.error(forNameInDatabaseZero: name.bytes) { return text }
        }
        return nil
    }

    /// An unknown or malformed command needs only a login, because its only effect is an error.
    private mutating func denial(of spec: RESPCommandSpec?, _ arguments: RESPArguments, node: Node)
        -> String?
    {
        if let spec, spec.accepts(arguments: arguments.count) {
            return refusal(of: spec, count: arguments.count, database: database, node: node) {
                Array(arguments[$0])
            }
        }
        return caller.isAuthenticated || spec?.traits.contains(.noAuthentication) == true
            ? nil : AccessDenial.unauthenticated.redisError(user: caller.name)
    }

    private static func unknownCommandError(_ arguments: RESPArguments) -> String {
        let quoted = arguments.prefix(8).map {
            "'\(String(decoding: $0.prefix(64), as: UTF8.self))'"
        }
        return "ERR unknown command \(quoted[0]), with args beginning with: "
            + quoted.dropFirst().joined(separator: " ")
    }

    /// Checks the queued commands again, because rights may have changed since. Returns the error
    /// for EXEC; if there is none, the administrative commands among them are audited.
    mutating func refusal(ofQueued commands: [ArgumentVector], node: Node) -> String? {
        guard !caller.isUnrestricted || isAudited(node) else { return nil }
        let specs = commands.compactMap { RESPCommandSpec.named($0.id) }
        var database = database
        for (spec, command) in zip(specs, commands) where !caller.isUnrestricted {
            let error = refusal(
                of: spec, count: command.count, database: database, isRepeated: true, node: node
            ) { Array(command[$0]) }
            if let error { return error }
            database = Transaction.selectedDatabase(command) ?? database
        }
        for (spec, command) in zip(specs, commands) where spec.mayNeedAudit {
            audit(spec, count: command.count, node: node) { Array(command[$0]) }
        }
        return nil
    }

    /// Checks a command that EXEC runs after its transaction has committed. Rights may have changed
    /// while the transaction ran, and a subscription or a new user would outlast them.
    mutating func refusal(ofDeferred step: ExecPlan.Step, node: Node) -> String? {
        guard !caller.isUnrestricted else { return nil }
        return refusal(
            of: step.spec, count: step.arguments.count, database: database, isRepeated: true,
            node: node
        ) { Array(step.arguments[$0]) }
    }

    private mutating func refusal(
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
        let scene = isRepeated || mode == .multi ? "multi" : "toplevel"
        let denial = node.authorize(&caller, operation, in: scene, isRepeated: isRepeated)
        return denial?.redisError(user: caller.name)
    }

    /// Logs an administrative command or a flush by its name. Arguments may be secret.
    func audit(_ spec: RESPCommandSpec, count: Int, node: Node, _ argument: (Int) -> [UInt8]) {
        guard isAudited(node), let form = spec.access.form(count: count, argument), form.needsAudit
        else { return }
        node.audit(form.rule.name, by: caller)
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
