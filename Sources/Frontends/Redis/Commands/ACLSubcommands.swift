import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineServices

/// The subcommands of ACL. Users belong to the cluster, so a change applies to every node.
enum ACLSubcommands {
    /// The part of an `AccessReport` that a subcommand returns.
    enum Reply { case ok, changedCount, names, rules }

    static let handler = replying { (client, arguments, node) throws(CommandFailure) in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        let rest = arguments.dropFirst(2).compactMap { String(validating: $0, as: UTF8.self) }
        guard rest.count == arguments.count - 2 else {
            return .error("ERR ACL arguments must be UTF-8")
        }
        func submit(_ request: AccessRequest, _ reply: Reply) -> CommandReply? {
            let id = client.reserveReply(.access(reply), isBarrier: true)
            node.submit(request, by: client.caller, id, knownCommands: RedisCommandNames.contains)
            return nil
        }
        switch (subcommand, rest.count) {
        case ("WHOAMI", 0): return .text(client.caller.name)
        case ("USERS", 0): return submit(.list, .names)
        case ("LIST", 0): return submit(.list, .rules)
        case ("SETUSER", 1...):
            return submit(.setUser(name: rest[0], rules: Array(rest[1...]), mustBeNew: false), .ok)
        case ("DELUSER", 1...): return submit(.deleteUsers(rest), .changedCount)
        case ("GETUSER", 1): return node.access.user(named: rest[0]).map(describe) ?? .null
        case ("LOG", 0...1): return try log(client, rest.first ?? "10", node)
        case ("CAT", 0): return .texts(CommandCategories.names)
        case ("CAT", 1):
            let name = String(argument: arguments[2]).lowercasedKeyword
            guard let category = CommandCategories(name: name) else {
                return .error("ERR Unknown category '\(name)'")
            }
            let rules = RedisCommandNames.rules.filter { $0.categories.contains(category) }
            return .texts(rules.map(\.name))
        case ("HELP", 0): return .help("ACL", help)
        default: return .unknownSubcommand(subcommand, of: "ACL")
        }
    }

    private static let help: KeyValuePairs<String, String> = [
        "CAT [<category>]": "List the command categories, or the commands in <category>.",
        "DELUSER <username> [<username> ...]": "Delete users and close their connections.",
        "GETUSER <username>": "Return the rules of a user.",
        "LIST": "List the users and their rules.",
        "LOG [<count> | RESET]": "Return or clear the recent refusals on this node.",
        "SETUSER <username> [<rule> ...]": "Create or change a user on every node.",
        "USERS": "List the user names.",
        "WHOAMI": "Return the user of the current connection.",
    ]

    static func reply(from report: AccessReport, as reply: Reply) -> CommandReply {
        guard report.unconfirmed.isEmpty else {
            return .error(
                "ERR the change was stored, but these nodes have not confirmed it and apply it"
                    + " when they reconnect: " + report.unconfirmed.joined(separator: ", "))
        }
        switch reply {
        case .ok: return .ok
        case .changedCount: return .count(report.changedCount)
        case .names: return .texts(report.users.map(\.name))
        case .rules: return .texts(report.users.map { "user \($0.name) \($0.rules)" })
        }
    }

    private static func describe(_ user: Account) -> CommandReply {
        let flags = [user.isEnabled ? "on" : "off"] + (user.acceptsAnyPassword ? ["nopass"] : [])
        let login = CommandReply.fields([
            "flags": .set(flags.map(CommandReply.text)),
            "passwords": .texts(user.passwords.map(\.fingerprint)),
        ])
        let rest = CommandReply.fields([
            "selectors": .array(user.selectors.dropFirst().map(rules)),
            "limits": .text(user.limits.rules.joined(separator: " ")),
        ])
        return .map([login, rules(of: user.selectors[0]), rest].flatMap(\.elements))
    }

    private static func rules(of selector: Selector) -> CommandReply {
        .fields([
            "commands": .text(selector.commandRules.joined(separator: " ")),
            "keys": .text(selector.keyRules.joined(separator: " ")),
            "channels": .text(selector.channelRules.joined(separator: " ")),
            "databases": .text(selector.databaseRule),
        ])
    }

    /// Implements ACL LOG. It leaves out refused keys that the caller may not read.
    private static func log(
        _ client: RedisConnection, _ argument: String, _ node: Node
    ) throws(CommandFailure) -> CommandReply {
        guard argument.uppercasedKeyword != "RESET" else {
            node.access.log.reset()
            return .ok
        }
        guard let count = Int(argument), count >= 0 else { throw .notInteger }
        let scope = client.caller.permissions.scope(for: .administrative("acl|log"))
        let entries = node.access.log.entries
            .filter { $0.reason != "key" || scope?.contains($0.object) ?? true }.prefix(count)
        return .array(entries.map { describe($0, now: node.now.wall) })
    }

    private static func describe(_ entry: AccessLog.Entry, now: GrepvineTime) -> CommandReply {
        .fields([
            "count": .count(entry.count), "reason": .text(entry.reason),
            "context": .text(entry.context), "object": .bytes(entry.object),
            "username": .text(entry.user),
            "age-seconds": .double(Double((now - entry.updated).wholeMilliseconds) / 1000),
            "client-info": .text("addr=\(entry.address)"),
            "entry-id": .integer(Int64(clamping: entry.id)),
            "timestamp-created": .integer(entry.created.milliseconds),
            "timestamp-last-updated": .integer(entry.updated.milliseconds),
        ])
    }
}
