import GrepvineDistCore
import GrepvineEngine
package import GrepvineTransport

/// Commands for those who operate a node: CONFIG, SLOWLOG, LATENCY, MONITOR and ACL.
extension RESPSession {
    func module(_ arguments: Arguments, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        guard word == "LIST" else { return refuse("MODULE LIST or MODULE", word, &output) }
        respond(&output) { $0.appendArrayHeader(0) }
    }

    /// Tells those who watch (MONITOR).
    func show(_ arguments: Arguments, to node: inout Node) {
        let (text, clients) = log.line(arguments, from: self, now: node.now.wall)
        for client in clients { node.ground.effects.append(.line(text, to: client)) }
    }

    /// A line of MONITOR. Who does not read fast enough misses some.
    package func deliver(line: [UInt8], output: inout IOBuffer) {
        guard output.count < Self.pauseOutput else { return }
        respond(&output) { $0.append(line) }
    }

    private func refuse(_ command: String, _ word: String, _ output: inout IOBuffer) {
        respond(&output) {
            $0.appendError(
                "ERR unknown subcommand or wrong number of arguments for '\(word)'."
                    + " Try \(command) HELP.")
        }
    }

    func slowlog(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("LEN", 2): respond(&output) { $0.appendInteger(log.slow.count) }
        case ("RESET", 2):
            log.forgetSlow()
            respond(&output) { $0.appendOK() }
        case ("GET", 2...3):
            let count = arguments.count == 3 ? Int(text(arguments[2])) : 10
            guard let count, count >= -1 else {
                return respond(&output) {
                    $0.appendError("ERR count should be greater than or equal to -1")
                }
            }
            let found = count < 0 ? log.slow[...] : log.slow.prefix(count)
            respond(&output) { output in
                output.appendArrayHeader(found.count)
                for command in found {
                    output.appendArrayHeader(6)
                    output.appendInteger(Int64(clamping: command.id))
                    output.appendInteger(command.time.milliseconds / 1000)
                    output.appendInteger(command.microseconds)
                    let words = command.command.text
                    output.appendArrayHeader(words.count)
                    for word in words { output.appendBulk(word) }
                    output.appendBulk(command.address)
                    output.appendBulk(command.name)
                }
            }
        case ("HELP", 2):
            help(
                "SLOWLOG",
                [
                    ("GET [<count>]", "Commands whose clients waited for long, latest first."),
                    ("LEN", "How many are known."), ("RESET", "Forgets them."),
                ], &output)
        default: refuse("SLOWLOG", word, &output)
        }
    }

    func latency(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        let spikes = log.spikes
        switch (word, arguments.count) {
        case ("LATEST", 2):
            respond(&output) { output in
                output.appendArrayHeader(spikes.isEmpty ? 0 : 1)
                guard let last = spikes.last else { return }
                output.appendArrayHeader(4)
                output.appendBulk("command")
                output.appendInteger(last.time.milliseconds / 1000)
                output.appendInteger(last.milliseconds)
                output.appendInteger(spikes.map(\.milliseconds).max() ?? 0)
            }
        case ("HISTORY", 3):
            let known = text(arguments[2]).lowercased() == "command" ? spikes : []
            respond(&output) { output in
                output.appendArrayHeader(known.count)
                for spike in known {
                    output.appendArrayHeader(2)
                    output.appendInteger(spike.time.milliseconds / 1000)
                    output.appendInteger(spike.milliseconds)
                }
            }
        case ("RESET", 2...):
            let names = arguments.dropFirst(2).map { text($0).lowercased() }
            let isMeant = !spikes.isEmpty && (names.isEmpty || names.contains("command"))
            if isMeant { log.forgetSpikes() }
            respond(&output) { $0.appendInteger(isMeant ? 1 : 0) }
        case ("HISTOGRAM", 2...): histogram(arguments, node, &output)
        case ("HELP", 2):
            help(
                "LATENCY",
                [
                    (
                        "HISTOGRAM [<command> ...]",
                        "How long clients waited for others, in microseconds."
                    ),
                    ("HISTORY command", "Waits above latency-monitor-threshold."),
                    ("LATEST", "The latest and the longest of them."),
                    ("RESET [command]", "Forgets them."),
                ], &output)
        default: refuse("LATENCY", word, &output)
        }
    }

    private func histogram(
        _ arguments: Arguments, _ node: borrowing Node, _ output: inout IOBuffer
    ) {
        let names = Set(arguments.dropFirst(2).map { text($0).lowercased() })
        let usage = log.usage
        let found = usage.indices.filter { index in
            usage[index].waits > 0
                && (names.isEmpty || names.contains(RESPCommandSpec.table[index].name))
        }
        respond(&output) { output in
            output.appendMapHeader(found.count, version)
            for index in found {
                let buckets = usage[index].buckets
                output.appendBulk(RESPCommandSpec.table[index].name)
                output.appendMapHeader(2, version)
                output.appendBulk("calls")
                output.appendInteger(Int64(clamping: usage[index].waits))
                output.appendBulk("histogram_usec")
                output.appendMapHeader(buckets.count, version)
                for bucket in buckets {
                    output.appendInteger(Int64(clamping: bucket.limit))
                    output.appendInteger(Int64(clamping: bucket.count))
                }
            }
        }
    }

    /// There are no users: whoever reaches the port may do everything.
    func access(_ arguments: Arguments, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("WHOAMI", 2): respond(&output) { $0.appendBulk("default") }
        case ("USERS", 2):
            respond(&output) {
                $0.appendArrayHeader(1)
                $0.appendBulk("default")
            }
        case ("LIST", 2):
            respond(&output) {
                $0.appendArrayHeader(1)
                $0.appendBulk("user default on nopass sanitize-payload ~* &* +@all")
            }
        case ("CAT", 2):
            let categories = Set(RESPCommandSpec.table.flatMap(\.categories)).sorted()
            respond(&output) {
                $0.appendArrayHeader(categories.count)
                for category in categories { $0.appendBulk(category) }
            }
        case ("CAT", 3):
            let category = text(arguments[2]).lowercased()
            let specs = RESPCommandSpec.table.filter { $0.categories.contains(category) }
            guard !specs.isEmpty else {
                return respond(&output) { $0.appendError("ERR Unknown category '\(category)'") }
            }
            respond(&output) {
                $0.appendArrayHeader(specs.count)
                for spec in specs { $0.appendBulk(spec.name) }
            }
        case ("HELP", 2):
            help(
                "ACL",
                [
                    ("CAT [<category>]", "Categories of commands, or the commands of one."),
                    ("LIST", "The rules of all users."), ("USERS", "There is one: default."),
                    ("WHOAMI", "default"),
                ], &output)
        default:
            respond(&output) {
                $0.appendError(
                    "ERR ACL \(word) is not there: every client is the user 'default', who may do"
                        + " everything")
            }
        }
    }
}

/// Settings under Redis's names: those that its tools ask for, and the few that may change.
extension RESPSession {
    private static let changeable = [
        "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold",
    ]

    private static let notifications = "notify-keyspace-events"

    private func settings(_ node: borrowing Node) -> [(name: String, value: String)] {
        [
            ("appendonly", "no"), ("bind", ""),
            ("cluster-enabled", node.ground.configuration.respMode == .cluster ? "yes" : "no"),
            ("databases", String(Database.count)), ("dir", ""),
            ("latency-monitor-threshold", String(log.limits.spikesFrom)),
            ("maxclients", String(node.ground.metrics.process.clientLimit)),
            ("maxmemory", String(node.ground.configuration.limits.memory ?? 0)),
            ("maxmemory-policy", node.ground.configuration.limits.eviction.rawValue),
            (Self.notifications, "AKE"),
            ("port", String(node.ground.configuration.respPort)), ("replica-read-only", "yes"),
            ("requirepass", ""), ("save", ""),
            ("slowlog-log-slower-than", String(log.limits.slowerThan)),
            ("slowlog-max-len", String(log.limits.mostSlow)), ("tcp-keepalive", "0"),
            ("timeout", "0"),
        ]
    }

    func config(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("GET", 3...):
            let patterns = arguments.dropFirst(2).map { Array(text($0).lowercased().utf8) }
            let found = settings(node).filter { name, _ in
                patterns.contains { RedisGlob.matches($0[...], Array(name.utf8)[...]) }
            }
            respond(&output) {
                $0.appendMapHeader(found.count, version)
                for (name, value) in found {
                    $0.appendBulk(name)
                    $0.appendBulk(value)
                }
            }
        case ("SET", 4...) where arguments.count % 2 == 0: change(arguments, &node, &output)
        case ("RESETSTAT", 2):
            log.forgetUsage(NodeReport.counts(node))
            respond(&output) { $0.appendOK() }
        case ("HELP", 2):
            help(
                "CONFIG",
                [
                    ("GET <pattern> [<pattern> ...]", "Settings under Redis's names."),
                    ("RESETSTAT", "INFO counts anew."),
                    (
                        "SET <name> <value> [<name> <value> ...]",
                        "Changes \(Self.changeable.joined(separator: ", "))."
                    ),
                ], &output)
        default: refuse("CONFIG", word, &output)
        }
    }

    /// All of them or none.
    private func change(_ arguments: Arguments, _ node: inout Node, _ output: inout IOBuffer) {
        var limits = log.limits
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let name = text(arguments[index]).lowercased()
            // What it is already, as programs say to be sure of it.
            if let known = settings(node).first(where: { $0.name == name }),
                known.value == text(arguments[index + 1])
            {
                continue
            }
            // Who listens hears of them, and nobody else has any trouble with it.
            if name == Self.notifications,
                text(arguments[index + 1]).allSatisfy("AKEg$lshzxetd".contains)
            {
                continue
            }
            guard name != Self.notifications else {
                return respond(&output) {
                    $0.appendError(
                        "ERR CONFIG SET failed (possibly related to argument '\(name)') - take no"
                            + " letters but those of AKEg$lshzxetd: other events are not told")
                }
            }
            guard Self.changeable.contains(name) else {
                let isKnown = settings(node).contains { $0.name == name }
                return respond(&output) {
                    $0.appendError(
                        isKnown
                            ? "ERR CONFIG SET failed (possibly related to argument '\(name)') -"
                                + " set it when the node starts"
                            : "ERR Unknown option or number of arguments for CONFIG SET - '\(name)'"
                    )
                }
            }
            guard let value = Int64(text(arguments[index + 1])), value >= -1,
                value >= 0 || name == "slowlog-log-slower-than"
            else {
                return respond(&output) {
                    $0.appendError(
                        "ERR CONFIG SET failed (possibly related to argument '\(name)') -"
                            + " argument couldn't be parsed into an integer, or is negative")
                }
            }
            switch name {
            case "slowlog-log-slower-than": limits.slowerThan = value
            case "slowlog-max-len": limits.mostSlow = Int(min(value, 10_000))
            default: limits.spikesFrom = value
            }
        }
        log.change(limits)
        respond(&output) { $0.appendOK() }
    }
}
