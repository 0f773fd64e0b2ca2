import GrepvineDistCore
import GrepvineEngine
import GrepvineServices
import GrepvineTransport

/// The subcommands of ACL. Users belong to the cluster, so a change applies to every node.
enum ACLSubcommands {
    /// The part of an `AccessReport` that a subcommand returns.
    enum Reply { case ok, changedCount, names, rules }

    static func run(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        let rest = arguments.dropFirst(2).compactMap { String(validating: $0, as: UTF8.self) }
        guard rest.count == arguments.count - 2 else {
            return client.reply(error: "ERR ACL arguments must be UTF-8", &output)
        }
        func submit(_ request: AccessRequest, _ reply: Reply) {
            let id = client.reserveReply(.access(reply), isBarrier: true)
            node.submit(request, by: client.caller, id, knownCommands: RedisCommandNames.contains)
        }
        switch (subcommand, rest.count) {
        case ("WHOAMI", 0): client.reply(&output) { $0.appendBulk(client.caller.name) }
        case ("USERS", 0): submit(.list, .names)
        case ("LIST", 0): submit(.list, .rules)
        case ("SETUSER", 1...):
            submit(.setUser(name: rest[0], rules: Array(rest[1...]), mustBeNew: false), .ok)
        case ("DELUSER", 1...): submit(.deleteUsers(rest), .changedCount)
        case ("GETUSER", 1):
            let user = node.access.user(named: rest[0])
            client.reply(&output) { append(user, client.state.version, to: &$0) }
        case ("LOG", 0...1): log(client, rest.first ?? "10", node: node, output: &output)
        case ("CAT", 0): client.reply(&output) { append(CommandCategories.names, to: &$0) }
        case ("CAT", 1):
            let name = String(argument: arguments[2]).lowercasedKeyword
            guard let category = CommandCategories(name: name) else {
                return client.reply(error: "ERR Unknown category '\(name)'", &output)
            }
            let rules = RedisCommandNames.rules.filter { $0.categories.contains(category) }
            client.reply(&output) { append(rules.map(\.name), to: &$0) }
        case ("HELP", 0): client.replyWithHelp("ACL", help, &output)
        default: client.rejectSubcommand("ACL", subcommand, &output)
        }
    }

    private static let help = [
        ("CAT [<category>]", "List the command categories, or the commands in <category>."),
        ("DELUSER <username> [<username> ...]", "Delete users and close their connections."),
        ("GETUSER <username>", "Return the rules of a user."),
        ("LIST", "List the users and their rules."),
        ("LOG [<count> | RESET]", "Return or clear the recent refusals on this node."),
        ("SETUSER <username> [<rule> ...]", "Create or change a user on every node."),
        ("USERS", "List the user names."),
        ("WHOAMI", "Return the user of the current connection."),
    ]

    static func append(_ report: AccessReport, as reply: Reply, to output: inout IOBuffer) {
        guard report.unconfirmed.isEmpty else {
            return output.appendError(
                "ERR the change was stored, but these nodes have not confirmed it and apply it"
                    + " when they reconnect: " + report.unconfirmed.joined(separator: ", "))
        }
        switch reply {
        case .ok: output.appendOK()
        case .changedCount: output.appendInteger(report.changedCount)
        case .names: append(report.users.map(\.name), to: &output)
        case .rules: append(report.users.map { "user \($0.name) \($0.rules)" }, to: &output)
        }
    }

    private static func append(_ texts: [String], to output: inout IOBuffer) {
        output.appendArrayHeader(texts.count)
        for text in texts { output.appendBulk(text) }
    }

    private static func append(_ user: Account?, _ version: RESPVersion, to output: inout IOBuffer)
    {
        guard let user else { return output.appendNull(version) }
        let flags = [user.isEnabled ? "on" : "off"] + (user.acceptsAnyPassword ? ["nopass"] : [])
        output.appendMapHeader(8, version)
        output.appendBulk("flags")
        output.appendSetHeader(flags.count, version)
        for flag in flags { output.appendBulk(flag) }
        output.appendBulk("passwords")
        append(user.passwords.map(\.fingerprint), to: &output)
        appendFields(of: user.selectors[0], to: &output)
        output.appendBulk("selectors")
        output.appendArrayHeader(user.selectors.count - 1)
        for selector in user.selectors.dropFirst() {
            output.appendMapHeader(4, version)
            appendFields(of: selector, to: &output)
        }
        output.appendBulk("limits")
        output.appendBulk(user.limits.rules.joined(separator: " "))
    }

    private static func appendFields(of selector: Selector, to output: inout IOBuffer) {
        let fields = [
            ("commands", selector.commandRules), ("keys", selector.keyRules),
            ("channels", selector.channelRules), ("databases", [selector.databaseRule]),
        ]
        for (name, rules) in fields {
            output.appendBulk(name)
            output.appendBulk(rules.joined(separator: " "))
        }
    }

    /// Implements ACL LOG. It leaves out refused keys that the caller may not read.
    private static func log(
        _ client: RedisCommandContext, _ argument: String, node: Node, output: inout IOBuffer
    ) {
        guard argument.uppercasedKeyword != "RESET" else {
            node.access.log.reset()
            return client.reply(&output) { $0.appendOK() }
        }
        guard let count = Int(argument), count >= 0 else {
            return client.reply(error: RESPArgumentError.notInteger.text, &output)
        }
        let scope = client.caller.permissions.scope(for: .administrative("acl|log"))
        let entries = node.access.log.entries
            .filter { $0.reason != "key" || scope?.contains($0.object) ?? true }.prefix(count)
        let now = node.now.wall
        client.reply(&output) { output in
            output.appendArrayHeader(entries.count)
            for entry in entries { append(entry, now: now, client.state.version, to: &output) }
        }
    }

    private static func append(
        _ entry: AccessLog.Entry, now: GrepvineTime, _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        output.appendMapHeader(10, version)
        output.appendBulk("count")
        output.appendInteger(entry.count)
        let texts = [
            ("reason", Array(entry.reason.utf8)), ("context", Array(entry.context.utf8)),
            ("object", entry.object), ("username", Array(entry.user.utf8)),
        ]
        for (name, text) in texts {
            output.appendBulk(name)
            output.appendBulk(text)
        }
        output.appendBulk("age-seconds")
        output.appendDouble(Double((now - entry.updated).wholeMilliseconds) / 1000, version)
        output.appendBulk("client-info")
        output.appendBulk("addr=\(entry.address)")
        let numbers = [
            ("entry-id", Int64(clamping: entry.id)),
            ("timestamp-created", entry.created.milliseconds),
            ("timestamp-last-updated", entry.updated.milliseconds),
        ]
        for (name, number) in numbers {
            output.appendBulk(name)
            output.appendInteger(number)
        }
    }
}
