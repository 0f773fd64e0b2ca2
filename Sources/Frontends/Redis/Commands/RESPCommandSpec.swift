import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// One command of the Redis face, declared once: dispatch, arity checks, COMMAND and its
/// documentation follow from it.
struct RESPCommandSpec: Sendable {
    /// Does the command: the client that sent it, its words, the node, and where replies go.
    typealias Action =
        @Sendable (ClientHandle, RESPArguments, inout Node, inout IOBuffer) -> Void

    struct Traits: OptionSet {
        let rawValue: UInt8

        /// Done at once also behind MULTI, where others wait for EXEC.
        static let immediate = Traits(rawValue: 1)
        /// A client that has subscribed may still say it, whatever its protocol.
        static let whileListening = Traits(rawValue: 2)
        /// MONITOR does not show it.
        static let secret = Traits(rawValue: 4)
    }

    let name: String
    /// Arguments with the name: exactly so many, or at least −n when negative.
    let arity: Int
    let isWrite: Bool
    let keys: KeyPlaces
    let traits: Traits
    let group: String
    let summary: String
    let action: Action
    /// The command's index in the table.
    private(set) var number = 0

    init(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, write: Bool = false,
        keys: KeyPlaces = KeyPlaces(), traits: Traits = [],
        _ action: @escaping Action
    ) {
        self.name = name
        self.arity = arity
        isWrite = write
        self.keys = keys
        self.traits = traits
        self.group = group
        self.summary = summary
        self.action = action
    }

    // MARK: - Finding one

    /// All commands, in the order in which COMMAND lists them.
    static let table: [RESPCommandSpec] = {
        let groups = [
            DataCommands.rows, StringCommands.rows, GenericCommands.rows, ScriptingCommands.rows,
            PubSubCommands.rows, TransactionCommands.rows, KeyspaceCommands.rows,
            GrepCommands.rows, ClusterCommands.extensionRows, ConnectionCommands.rows,
            ClusterCommands.modeRows, ConnectionCommands.extensionRows, ServerCommands.rows,
            ClusterCommands.rows,
        ]
        return groups.joined().enumerated().map { number, spec in
            var spec = spec
            spec.number = number
            return spec
        }
    }()

    private static let byName = Dictionary(
        uniqueKeysWithValues: table.map { ($0.name, $0) })

    /// The place of a command that is there.
    static func number(of name: String) -> Int { byName[name]?.number ?? 0 }

    /// The command of this name in any case.
    static func named(_ name: UnsafeRawBufferPointer) -> RESPCommandSpec? {
        guard name.count <= 24 else { return nil }
        return byName[String(decoding: name, as: UTF8.self).lowercased()]
    }

    // MARK: - What it says of itself

    func accepts(arguments count: Int) -> Bool { arity >= 0 ? count == arity : count >= -arity }

    /// The positions of the arguments that get the prefix of the selected database. A script gets
    /// the database number instead, because it builds key names itself.
    func prefixedPositions(in arguments: [[UInt8]]) -> [Int] {
        group == "scripting" ? [] : keys.allWithPatterns(in: arguments)
    }

    /// In Redis's words. Clients of a cluster ask for the keys of what has `movablekeys`.
    var flags: [String] {
        var flags = group == "pubsub" ? ["pubsub"] : [isWrite ? "write" : "readonly"]
        if keys.further != .none { flags.append("movablekeys") }
        return flags
    }

    /// As Redis sorts commands for its access lists.
    var categories: [String] {
        let kind = isWrite ? "write" : "read"
        switch group {
        case "generic": return ["keyspace", kind]
        case "string", "bitmap", "hash", "list", "set", "sortedset", "stream", "geo",
            "hyperloglog":
            return [group, kind]
        case "connection": return ["connection", "fast"]
        default: return ["slow"]
        }
    }
}
