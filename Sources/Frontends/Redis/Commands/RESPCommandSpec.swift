import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// An entry of the Redis command table. Dispatch, arity checks, COMMAND INFO and COMMAND DOCS all
/// use it.
struct RESPCommandSpec: Sendable {
    /// Executes a command, given the client, the arguments, the node and the output buffer.
    typealias Handler =
        @Sendable (RedisCommandContext, RESPArguments, inout Node, inout IOBuffer) -> Void

    /// Flags that change how a command is dispatched.
    struct Traits: OptionSet {
        let rawValue: UInt8

        /// The command runs immediately after MULTI instead of being queued for EXEC.
        static let notQueued = Traits(rawValue: 1)
        /// The command is allowed for a RESP2 client in subscribed mode.
        static let allowedWhileSubscribed = Traits(rawValue: 2)
        /// The arguments may hold a secret, so MONITOR and SLOWLOG leave the command out.
        static let skipMonitor = Traits(rawValue: 4)
        /// Every client may send the command, also before it has logged in.
        static let noAuthentication = Traits(rawValue: 8)
    }

    let name: String
    /// Number of arguments, including the command name. As in Redis, -N means at least N.
    let arity: Int
    let isWrite: Bool
    let keys: KeySpec
    let traits: Traits
    /// Whether the command or one of its subcommands goes to the audit log.
    let mayNeedAudit: Bool
    let group: String
    let summary: String
    let handler: Handler
    /// The command's index in the table.
    private(set) var number = 0

    init(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, write: Bool = false,
        keys: KeySpec = KeySpec(), traits: Traits = [],
        _ handler: @escaping Handler
    ) {
        self.name = name
        self.arity = arity
        isWrite = write
        self.keys = keys
        self.traits = traits
        let access = CommandAccess(name, group: group, isWrite: write, keys: keys)
        mayNeedAudit = ([access.rule] + access.subcommands.values).contains(where: Self.needsAudit)
        self.group = group
        self.summary = summary
        self.handler = handler
    }

    // MARK: - Lookup

    /// All commands, in the order in which COMMAND lists them.
    static let table: [RESPCommandSpec] = {
        let groups = [
            DataCommands.specs, StringCommands.specs, GenericCommands.specs,
            ScriptingCommands.specs,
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

    private static let byName = Dictionary(uniqueKeysWithValues: table.map { ($0.name, $0) })

    /// Returns the table index of a command. The command must exist.
    static func number(of name: String) -> Int { byName[name]?.number ?? 0 }

    /// Looks up a command by its case-insensitive name.
    static func named(_ name: UnsafeRawBufferPointer) -> RESPCommandSpec? {
        guard name.count <= 24 else { return nil }
        return byName[String(decoding: name, as: UTF8.self).lowercasedKeyword]
    }

    static func named(_ name: [UInt8]) -> RESPCommandSpec? { name.withUnsafeBytes { named($0) } }

    // MARK: - Metadata

    /// The rights that the command needs. They are stored apart, because dispatch copies a spec.
    var access: CommandAccess { Self.accessTable[number] }

    private static let accessTable = table.map {
        CommandAccess($0.name, group: $0.group, isWrite: $0.isWrite, keys: $0.keys)
    }

    /// The command's ACL categories, without the leading `@`.
    var categories: [String] { access.rule.categories.names }

    /// Whether the front end audits a command. The node audits changes of users, in more detail.
    static func needsAudit(_ rule: CommandRule) -> Bool {
        guard rule.name != "acl|setuser", rule.name != "acl|deluser" else { return false }
        return rule.categories.contains(.admin) || rule.name.hasPrefix("flush")
    }

    func accepts(arguments count: Int) -> Bool { arity >= 0 ? count == arity : count >= -arity }

    /// The positions of the arguments that get the prefix of the selected database. A script gets
    /// the database number instead, because it builds key names itself.
    func prefixedPositions(in arguments: [[UInt8]]) -> [Int] {
        group == "scripting" ? [] : keys.allWithPatterns(in: arguments)
    }

    /// The flags that COMMAND INFO reports. Cluster clients call COMMAND GETKEYS for commands with
    /// `movablekeys`.
    var flags: [String] {
        var flags = group == "pubsub" ? ["pubsub"] : [isWrite ? "write" : "readonly"]
        if keys.movable != .none { flags.append("movablekeys") }
        return flags
    }
}
