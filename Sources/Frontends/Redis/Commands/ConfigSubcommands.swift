import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage

/// The subcommands of CONFIG. They expose the settings that Redis tools read, under Redis's names.
/// Only a few can be changed at run time.
enum ConfigSubcommands {
    private static let mutableSettings = [
        "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold", policySetting,
    ]

    private static let keyspaceEventsSetting = "notify-keyspace-events"
    private static let policySetting = "maxmemory-policy"

    /// Returns the policy that may evict the same keys as the named one, of Redis or of Grepvine.
    private static func policy(named name: String) -> NodeEviction? {
        switch name {
        case "allkeys-lru", "allkeys-lfu", "allkeys-random": .s3fifo
        case "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl": .volatileS3fifo
        default: NodeEviction(rawValue: name)
        }
    }

    private static func settings(_ client: RedisConnection, _ node: Node) -> [(
        name: String, value: String
    )] {
        [
            ("appendonly", "no"), ("bind", ""),
            ("cluster-enabled", node.configuration.respMode == .cluster ? "yes" : "no"),
            ("databases", String(DatabaseKeyPrefix.count)), ("dir", ""),
            ("latency-monitor-threshold", String(client.commandStats.settings.latencyThreshold)),
            ("maxclients", String(node.metrics.process.clientLimit)),
            ("maxmemory", String(node.configuration.limits.maxMemory ?? 0)),
            (policySetting, node.configuration.limits.eviction.rawValue),
            (keyspaceEventsSetting, "AKE"),
            ("port", String(node.configuration.respPort)),
            ("proto-max-bulk-len", String(node.limits.maxValueSize)),
            ("replica-read-only", "yes"), ("requirepass", ""), ("save", ""),
            ("slave-read-only", "yes"),
            ("slowlog-log-slower-than", String(client.commandStats.settings.slowlogThreshold)),
            ("slowlog-max-len", String(client.commandStats.settings.slowlogMaxLength)),
            ("tcp-keepalive", "0"),
            ("timeout", "0"),
            ("value-compression", node.configuration.limits.valueCompression.rawValue),
        ]
    }

    static let handler = replying { client, arguments, node in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch (subcommand, arguments.count) {
        case ("GET", 3...):
            let patterns = arguments.dropFirst(2).map {
                Array(String(argument: $0).lowercasedKeyword.utf8)
            }
            let found = settings(client, node).filter { name, _ in
                patterns.contains { RedisGlob.matches($0[...], Array(name.utf8)[...]) }
            }
            return .map(found.flatMap { [.text($0.name), .text($0.value)] })
        case ("SET", 4...) where arguments.count % 2 == 0: return set(client, arguments, node)
        case ("RESETSTAT", 2):
            client.commandStats.resetUsage(node)
            return .ok
        case ("HELP", 2): return .help("CONFIG", help)
        default: return .unknownSubcommand(subcommand, of: "CONFIG")
        }
    }

    private static let help: KeyValuePairs<String, String> = [
        "GET <pattern> [<pattern> ...]":
            "Return the parameters that match the glob-style patterns, with their values.",
        "RESETSTAT": "Reset the statistics reported by INFO.",
        "SET <name> <value> [<name> <value> ...]":
            "Set parameters. Supported: \(mutableSettings.joined(separator: ", ")).",
    ]

    /// Implements CONFIG SET. If any parameter is rejected, none is changed.
    private static func set(
        _ client: RedisConnection, _ arguments: RESPArguments, _ node: Node
    ) -> CommandReply? {
        func reject(_ name: String, _ reason: String) -> CommandReply {
            .error("ERR CONFIG SET failed (possibly related to argument '\(name)') - \(reason)")
        }
        var updated = client.commandStats.settings
        var changesNode = false
        var eviction = node.limits.eviction
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let name = String(argument: arguments[index]).lowercasedKeyword
            let text = String(argument: arguments[index + 1])
            guard let known = settings(client, node).first(where: { $0.name == name }) else {
                return .error(
                    "ERR Unknown option or number of arguments for CONFIG SET - '\(name)'")
            }
            if name == policySetting {
                guard let named = policy(named: text.lowercasedKeyword) else {
                    return reject(
                        name,
                        "use noeviction, s3fifo, volatile-s3fifo or a policy of Redis, such"
                            + " as allkeys-lru")
                }
                eviction = named
                continue
            }
            // Accept any parameter that is set to its current value; applications do this at
            // startup.
            if known.value == text { continue }
            // Keyspace notifications are always on for subscribers, so any supported set of event
            // classes is accepted and ignored.
            if name == keyspaceEventsSetting {
                if text.allSatisfy("AKEg$lshzxetd".contains) { continue }
                return reject(name, "unsupported event class, use only 'AKEg$lshzxetd'")
            }
            guard mutableSettings.contains(name) else {
                return reject(name, "this parameter cannot be changed at run time")
            }
            guard let value = Int64(text), value >= -1,
                value >= 0 || name == "slowlog-log-slower-than"
            else {
                return reject(name, "argument couldn't be parsed into an integer, or is negative")
            }
            changesNode = true
            switch name {
            case "slowlog-log-slower-than": updated.slowlogThreshold = value
            case "slowlog-max-len": updated.slowlogMaxLength = Int(min(value, 10_000))
            default: updated.latencyThreshold = value
            }
        }
        guard eviction != node.limits.eviction else {
            client.commandStats.configure(updated)
            return .ok
        }
        // The council may refuse the policy, which would leave the command applied in part.
        guard !changesNode else {
            return reject(policySetting, "a cluster setting must be changed in a separate command")
        }
        // A Redis user expects evictions at the memory limit, but not the loss of data on disk.
        if eviction == .s3fifo, node.hasSpilledValuesInCluster {
            return reject(
                policySetting,
                "eviction would delete all values that were spilled to disk; to confirm, run:"
                    + " grepvine config set eviction s3fifo")
        }
        let request = Request.topologyChange(.set(name: "eviction", value: eviction.rawValue))
        if let action = request.auditedAction { node.audit(action, by: client.caller) }
        client.submit(request, client.reserveReply(.ok, isBarrier: true), node: node)
        return nil
    }
}
