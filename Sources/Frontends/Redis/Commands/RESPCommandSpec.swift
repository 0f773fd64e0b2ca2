import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// An entry of the Redis command table. Dispatch, arity checks, COMMAND INFO and COMMAND DOCS all
/// use it.
struct RESPCommandSpec: Sendable {
    /// Executes a command, given the client, the arguments, the node and the output buffer.
    typealias Handler = @Sendable (RedisConnection, RESPArguments, Node, inout IOBuffer) -> Void

    /// The special treatment that a queued command gets from EXEC.
    enum ExecRole {
        /// A script that the command loads is available to the transaction.
        case scriptLoad
        /// The handler that replaces the usual one.
        case handler(Handler)
    }

    let definition: CommandDefinition
    let handler: Handler
    let execRole: ExecRole?
    /// Whether the command or one of its subcommands goes to the audit log.
    let mayNeedAudit: Bool
    /// The command's index in the table.
    private(set) var number = 0

    init(_ definition: CommandDefinition, exec: ExecRole? = nil, _ handler: @escaping Handler) {
        self.definition = definition
        execRole = exec
        self.handler = handler
        let access = definition.access
        mayNeedAudit = ([access.command] + access.subcommands.values).contains { $0.needsAudit }
    }

    /// Declares a command that only the front end implements. See `CommandDefinition`.
    init(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: KeySpec = KeySpec(),
        traits: CommandTraits = [], categories: CommandCategories? = nil,
        access: CommandAccess.KeyRights? = nil, reach: CommandAccess.Reach? = nil,
        subcommands: [Subcommands] = [], exec: ExecRole? = nil, _ handler: @escaping Handler
    ) {
        let definition = CommandDefinition(
            name, arity, group, summary, keys: keys, traits: traits, categories: categories,
            access: access, reach: reach, subcommands: subcommands)
        self.init(definition, exec: exec, handler)
    }

    // MARK: - Lookup

    /// All commands, in the order in which COMMAND lists them.
    static let table: [RESPCommandSpec] = {
        let groups = [
            DataCommands.specs, StringCommands.specs, ScriptingCommands.specs,
            PubSubCommands.specs, TransactionCommands.specs, KeyspaceCommands.specs,
            GrepCommands.specs, ClusterCommands.extensionSpecs, ConnectionCommands.specs,
            ClusterCommands.modeSpecs, ConnectionCommands.extensionSpecs, ServerCommands.specs,
            ClusterCommands.specs,
        ]
        return groups.joined().enumerated().map { number, spec in
            var spec = spec
            spec.number = number
            return spec
        }
    }()

    private static let index = CommandIndex(table.map(\.definition))

    /// Returns the table index of a command. The command must exist.
    static func number(of name: String) -> Int {
        guard let number = index.position(of: CommandID(name)) else {
            preconditionFailure("\(name) is not a command")
        }
        return number
    }

    static func named(_ id: CommandID) -> RESPCommandSpec? {
        index.position(of: id).map { table[$0] }
    }

    /// Looks up a command by its case-insensitive name.
    static func named(_ name: UnsafeRawBufferPointer) -> RESPCommandSpec? {
        named(CommandID(name.bytes))
    }

    // MARK: - Metadata

    var name: String { definition.name }
    var arity: Int { definition.arity }
    var isWrite: Bool { definition.isWrite }
    var keys: KeySpec { definition.keys }
    var traits: CommandTraits { definition.traits }
    var access: CommandAccess { definition.access }

    /// The command's ACL categories, without the leading `@`.
    var categories: [String] { access.rule.categories.names }

    func accepts(arguments count: Int) -> Bool { definition.accepts(arguments: count) }

    /// The flags that COMMAND INFO reports. Cluster clients call COMMAND GETKEYS for commands with
    /// `movablekeys`.
    var flags: [String] {
        var flags = definition.group == "pubsub" ? ["pubsub"] : [isWrite ? "write" : "readonly"]
        if keys.movable != .none { flags.append("movablekeys") }
        return flags
    }
}

/// Returns the handler of a command that computes its reply. `body` returns nil instead if it has
/// reserved the reply for a response of the node.
func replying(
    _ body:
        @escaping @Sendable (RedisConnection, RESPArguments, Node) throws(CommandFailure) ->
        CommandReply?
) -> RESPCommandSpec.Handler {
    { client, arguments, node, output in
        do throws(CommandFailure) {
            if let reply = try body(client, arguments, node) { client.reply(reply, &output) }
        } catch {
            client.reply(error: error.text, &output)
        }
    }
}

/// Returns the handler of a command that the node answers. `body` returns the requests to submit.
func submitting(
    _ body:
        @escaping @Sendable (RedisConnection, RESPArguments, Node) throws(CommandFailure) ->
        PendingCommand
) -> RESPCommandSpec.Handler {
    { client, arguments, node, output in
        do throws(CommandFailure) {
            client.submit(try body(client, arguments, node), arguments, node: node, output: output)
        } catch {
            client.reply(error: error.text, &output)
        }
    }
}
