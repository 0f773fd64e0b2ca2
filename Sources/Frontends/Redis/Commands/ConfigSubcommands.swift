import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// The subcommands of CONFIG. They expose the settings that Redis tools read, under Redis's names.
/// Only a few can be changed at run time.
enum ConfigSubcommands {
    private static let mutableSettings = [
        "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold",
    ]

    private static let keyspaceEventsSetting = "notify-keyspace-events"

    private static func settings(_ client: RedisCommandContext, _ node: borrowing Node) -> [(
        name: String, value: String
    )] {
        [
            ("appendonly", "no"), ("bind", ""),
            ("cluster-enabled", node.context.configuration.respMode == .cluster ? "yes" : "no"),
            ("databases", String(DatabaseKeyPrefix.count)), ("dir", ""),
            ("latency-monitor-threshold", String(client.commandStats.settings.latencyThreshold)),
            ("maxclients", String(node.context.metrics.process.clientLimit)),
            ("maxmemory", String(node.context.configuration.limits.maxMemory ?? 0)),
            ("maxmemory-policy", node.context.configuration.limits.eviction.rawValue),
            (keyspaceEventsSetting, "AKE"),
            ("port", String(node.context.configuration.respPort)), ("replica-read-only", "yes"),
            ("requirepass", ""), ("save", ""),
            ("slowlog-log-slower-than", String(client.commandStats.settings.slowlogThreshold)),
            ("slowlog-max-len", String(client.commandStats.settings.slowlogMaxLength)),
            ("tcp-keepalive", "0"),
            ("timeout", "0"),
            ("value-compression", node.context.configuration.limits.valueCompression.rawValue),
        ]
    }

    static func run(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: inout Node,
        output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch (subcommand, arguments.count) {
        case ("GET", 3...):
            let patterns = arguments.dropFirst(2).map {
                Array(String(argument: $0).lowercasedKeyword.utf8)
            }
            let found = settings(client, node).filter { name, _ in
                patterns.contains { RedisGlob.matches($0[...], Array(name.utf8)[...]) }
            }
            client.reply(&output) {
                $0.appendMapHeader(found.count, client.state.version)
                for (name, value) in found {
                    $0.appendBulk(name)
                    $0.appendBulk(value)
                }
            }
        case ("SET", 4...) where arguments.count % 2 == 0: set(client, arguments, &node, &output)
        case ("RESETSTAT", 2):
            client.commandStats.resetUsage(node)
            client.reply(&output) { $0.appendOK() }
        case ("HELP", 2):
            client.replyWithHelp(
                "CONFIG",
                [
                    (
                        "GET <pattern> [<pattern> ...]",
                        "Return the parameters that match the glob-style patterns, with"
                            + " their values."
                    ),
                    ("RESETSTAT", "Reset the statistics reported by INFO."),
                    (
                        "SET <name> <value> [<name> <value> ...]",
                        "Set parameters. Supported: \(mutableSettings.joined(separator: ", "))."
                    ),
                ], &output)
        default: client.rejectSubcommand("CONFIG", subcommand, &output)
        }
    }

    /// Implements CONFIG SET. If any parameter is rejected, none is changed.
    private static func set(
        _ client: RedisCommandContext, _ arguments: RESPArguments, _ node: inout Node,
        _ output: inout IOBuffer
    ) {
        var updated = client.commandStats.settings
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let name = String(argument: arguments[index]).lowercasedKeyword
            // Accept any parameter that is set to its current value; applications do this at
            // startup.
            if let known = settings(client, node).first(where: { $0.name == name }),
                known.value == String(argument: arguments[index + 1])
            {
                continue
            }
            // Keyspace notifications are always on for subscribers, so any supported set of event
            // classes is accepted and ignored.
            if name == keyspaceEventsSetting,
                String(argument: arguments[index + 1]).allSatisfy("AKEg$lshzxetd".contains)
            {
                continue
            }
            guard name != keyspaceEventsSetting else {
                return client.reply(
                    error: "ERR CONFIG SET failed (possibly related to argument '\(name)') -"
                        + " unsupported event class, use only 'AKEg$lshzxetd'", &output)
            }
            guard mutableSettings.contains(name) else {
                let isKnown = settings(client, node).contains { $0.name == name }
                return client.reply(
                    error: isKnown
                        ? "ERR CONFIG SET failed (possibly related to argument"
                            + " '\(name)') - this parameter cannot be changed at run"
                            + " time"
                        : "ERR Unknown option or number of arguments for CONFIG SET - '\(name)'",
                    &output)
            }
            guard let value = Int64(String(argument: arguments[index + 1])), value >= -1,
                value >= 0 || name == "slowlog-log-slower-than"
            else {
                return client.reply(
                    error: "ERR CONFIG SET failed (possibly related to argument '\(name)') -"
                        + " argument couldn't be parsed into an integer, or is negative", &output)
            }
            switch name {
            case "slowlog-log-slower-than": updated.slowlogThreshold = value
            case "slowlog-max-len": updated.slowlogMaxLength = Int(min(value, 10_000))
            default: updated.latencyThreshold = value
            }
        }
        client.commandStats.configure(updated)
        client.reply(&output) { $0.appendOK() }
    }
}
