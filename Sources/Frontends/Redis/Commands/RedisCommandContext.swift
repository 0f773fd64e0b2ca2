import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// A command handler's access to the connection that sent the command.
///
/// A handler can use the client's state, reply, and submit requests to the node. It cannot reach
/// the parser or the reply queue, so it cannot break the order of replies.
struct RedisCommandContext {
    private let connection: RedisConnection

    init(_ connection: RedisConnection) { self.connection = connection }

    var id: UInt64 { connection.id }

    /// The connection's user and its rights.
    var caller: Caller { connection.caller }

    /// The host that the client connected to; nil if unknown.
    var localHost: String? { connection.localAddress?.host }

    /// Command statistics, the slow log and monitors, shared by all Redis clients of the node.
    var commandStats: CommandMonitoring { connection.commandStats }

    /// Accessed in place, so that queueing a command after MULTI does not copy the queue.
    var state: ClientState {
        get { connection.state }
        nonmutating _modify { yield &connection.state }
    }

    func setReplyMode(_ mode: ReplyQueue.Mode) { connection.queue.setMode(mode) }

    /// Returns the keys that a command may list or count for the client; nil for all keys.
    func scope(of command: RESPArguments) -> KeyScope? {
        connection.gate.caller.isUnrestricted ? nil : caller.scope(for: rule(of: command))
    }

    /// Returns the ACL rule of a known command or subcommand.
    func rule(of command: RESPArguments) -> CommandRule {
        let access = RESPCommandSpec.named(command[0])?.access
        guard let rule = access?.form(count: command.count, { Array(command[$0]) })?.rule else {
            preconditionFailure("a command without a rule reached its handler")
        }
        return rule
    }

    /// Writes a reply, which is sent after the replies to all earlier commands.
    func reply(_ output: inout IOBuffer, _ write: (inout IOBuffer) -> Void) {
        connection.reply(&output, write)
    }

    func reply(_ reply: CommandReply, _ output: inout IOBuffer) {
        let (encoder, version) = (connection.encoder, connection.state.version)
        connection.reply(&output) { encoder.append(reply, version, to: &$0) }
    }

    func reply(error text: String, _ output: inout IOBuffer) {
        connection.reply(error: text, &output)
    }

    /// Sends the requests of a command to the node, subject to back-pressure.
    func submit(
        _ command: PendingCommand, _ arguments: RESPArguments, node: Node,
        output: borrowing IOBuffer
    ) {
        connection.submit(command, arguments, node: node, output: output)
    }

    /// Reserves the next position in the reply order. The handler must send exactly one request
    /// with the returned ID; `size` is the number of bytes that the request holds meanwhile.
    ///
    /// - Parameter isBarrier: Whether later commands wait for the reply.
    func reserveReply(_ format: ReplyFormat, size: Int = 0, isBarrier: Bool = false) -> RequestID {
        let request = connection.nextRequest
        if isBarrier { connection.queue.setBarrier(at: request.number) }
        connection.queue.append(format, connection.state.version, size: size)
        return request
    }

    /// Whether no earlier command of the connection keeps one on this key from starting now.
    func mayStart(on key: GrepvineKey, _ node: Node) -> Bool {
        !connection.deferred.hasTransactions
            && (!connection.mayDefer || key.bytes.withUnsafeBytes { node.isKeyIdle($0, for: id) })
    }

    /// Sends the request for a reply that was reserved with `reserveReply`.
    func submit(_ request: Request, _ id: RequestID, node: Node) {
        connection.submit(request, id, node: node)
    }

    /// Writes the reply to EXEC, given the replies of its transaction.
    func finishExec(
        _ plan: ExecPlan, replies: [CommandReply], node: Node, output: inout IOBuffer
    ) {
        connection.finishExec(plan, replies: replies, node: node, output: &output)
    }

    /// Logs in and replies, as to HELLO if its options are given and otherwise as to AUTH.
    func logIn(
        _ credentials: Credentials, hello: HelloOptions? = nil, node: Node,
        output: inout IOBuffer
    ) {
        connection.logIn(credentials, hello: hello, node: node, output: &output)
    }

    /// Returns the connection to the identity with which it was opened.
    func logOut(node: Node) { connection.openCaller(node: node) }

    /// Returns the error for EXEC if the caller may no longer run one of the queued commands.
    func refusal(ofQueued commands: [[[UInt8]]], node: Node) -> String? {
        connection.gate.refusal(ofQueued: commands, node: node)
    }

    /// Closes the connection once the pending replies are sent.
    func close() { connection.isClosing = true }
}

extension CommandReply {
    static func texts(_ texts: [String]) -> CommandReply { .array(texts.map(text)) }

    static func fields(_ fields: KeyValuePairs<String, CommandReply>) -> CommandReply {
        .map(fields.flatMap { [.text($0.key), $0.value] })
    }

    /// Returns the reply to the HELP subcommand of `command`, from pairs of syntax and description.
    static func help(_ command: String, _ entries: [(String, String)]) -> CommandReply {
        let lines = (entries + [("HELP", "Print this help.")]).flatMap { [$0, "    \($1)"] }
        let heading = "\(command) <subcommand> [<arg> ...]. Subcommands are:"
        return .array(([heading] + lines).map(status))
    }

    /// Returns the error for an unknown subcommand or a wrong number of arguments.
    static func unknownSubcommand(_ subcommand: String, of command: String) -> CommandReply {
        .error(
            "ERR unknown subcommand or wrong number of arguments for '\(subcommand)'."
                + " Try \(command) HELP.")
    }
}
