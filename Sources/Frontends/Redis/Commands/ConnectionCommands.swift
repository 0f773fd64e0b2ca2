import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// Commands that inspect or change the connection itself.
enum ConnectionCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.ping, ping),
        RESPCommandSpec(.echo) { client, arguments, _, output in
            client.reply(&output) { $0.appendBulk(arguments[1]) }
        },
        RESPCommandSpec(
            "hello", -1, "connection",
            "Selects RESP2 or RESP3, optionally logs in, and returns the server's properties.",
            traits: [.fast, .skipMonitor, .noAuthentication], hello),
        RESPCommandSpec(
            "auth", -2, "connection", "Logs in with a user name and a password, or with a token.",
            traits: [.fast, .skipMonitor, .noAuthentication], auth),
        RESPCommandSpec(
            "client", -2, "connection", "Inspects and manages client connections. See CLIENT HELP.",
            traits: [.keepsCaching, .setsCaching],
            subcommands: [
                Subcommands("caching capa getname getredir help id info no-touch", .connection),
                Subcommands("setinfo setname tracking trackinginfo", .connection),
                Subcommands("reply", .connection, traits: .noMulti),
                Subcommands("kill list no-evict unblock", [.admin, .dangerous, .connection]),
            ], ClientSubcommands.handler),
        RESPCommandSpec(.select, select),
        RESPCommandSpec(
            "reset", 1, "connection", "Resets the connection to its initial state.",
            traits: [.fast, .notQueued, .allowedWhileSubscribed, .noAuthentication], reset),
        RESPCommandSpec(
            "quit", -1, "connection", "Closes the connection.",
            traits: [.fast, .notQueued, .allowedWhileSubscribed, .noAuthentication]
        ) { client, _, _, output in
            client.reply(&output) { $0.appendOK() }
            client.isClosing = true
        },
    ]

    /// Commands that Redis does not have.
    static let extensionSpecs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "consistency", -1, "grepvine",
            "Returns or sets the connection's consistency level: ONE, LOCAL_QUORUM, QUORUM or ALL.",
            traits: .fast, categories: .connection, consistency)
    ]

    private static let auth: RESPCommandSpec.Handler = { client, arguments, node, output in
        guard arguments.count <= 3 else {
            return client.reply(error: CommandFailure.syntax.text, &output)
        }
        let credentials = Credentials(
            user: arguments.count == 3 ? String(argument: arguments[1]) : nil,
            secret: Array(arguments[arguments.count - 1]))
        guard credentials.user != nil || credentials.tokenID != nil || !node.allowsAnonymousClients
        else {
            return client.reply(
                error: "ERR AUTH <password> called without any password configured for the default"
                    + " user. Are you sure your configuration is correct?", &output)
        }
        client.logIn(credentials, hello: nil, node: node, output: &output)
    }

    private static let reset = replying { client, _, node in
        client.state = ClientState(library: client.state.library)
        node.pubSub.subscriptions.removeAll(of: client.id)
        node.stopTracking(client.id)
        node.setNoTouch(false, for: client.id)
        client.commandStats.forget(client.id)
        client.openCaller(node: node)
        client.queue.setMode(.on)
        return .status("RESET")
    }

    private static let ping: RESPCommandSpec.Handler = { client, arguments, _, output in
        if client.state.isSubscribed, client.state.version == .two, arguments.count < 3 {
            return client.reply(&output) {
                $0.appendArrayHeader(2)
                $0.appendBulk("pong")
                if arguments.count == 2 { $0.appendBulk(arguments[1]) } else { $0.appendBulk("") }
            }
        }
        client.reply(&output) {
            switch arguments.count {
            case 1: $0.appendPong()
            case 2: $0.appendBulk(arguments[1])
            default: $0.appendError("ERR wrong number of arguments for 'ping' command")
            }
        }
    }

    private static let hello: RESPCommandSpec.Handler = { client, arguments, node, output in
        do throws(CommandFailure) {
            var options = try HelloOptions(arguments, client.state)
            if let credentials = options.credentials.take() {
                return client.logIn(credentials, hello: options, node: node, output: &output)
            }
            guard client.caller.isAuthenticated else {
                throw .error(
                    "NOAUTH HELLO must be called with the client already authenticated, or"
                        + " with the option AUTH <user> <password>")
            }
            client.reply(options.apply(to: client, node), &output)
        } catch {
            client.reply(error: error.text, &output)
        }
    }

    private static let select = replying { (client, arguments, _) throws(CommandFailure) in
        guard let number = Int(String(decoding: arguments[1], as: UTF8.self)) else {
            throw .notInteger
        }
        guard (0..<DatabaseKeyPrefix.count).contains(number) else {
            return .error("ERR DB index is out of range")
        }
        client.state.database = number
        return .ok
    }

    /// Implements `CONSISTENCY [[READ|WRITE] level]`. Without arguments it returns the current
    /// levels.
    private static let consistency = replying { client, arguments, node in
        if arguments.count == 1 {
            let read = client.state.readLevel ?? node.configuration.readConsistency
            let write = client.state.writeLevel ?? node.configuration.writeConsistency
            return .fields(["read": .text(read.rawValue), "write": .text(write.rawValue)])
        }
        let target =
            arguments.count == 3 ? String(argument: arguments[1]).uppercasedKeyword : "BOTH"
        guard arguments.count <= 3,
            let level = GrepvineConsistency(String(argument: arguments.last!)),
            ["READ", "WRITE", "BOTH"].contains(target)
        else {
            return .error(
                "ERR syntax error, expected CONSISTENCY [READ|WRITE]"
                    + " ONE|LOCAL_QUORUM|QUORUM|ALL")
        }
        if target != "WRITE" { client.state.readLevel = level }
        if target != "READ" { client.state.writeLevel = level }
        return .ok
    }
}
