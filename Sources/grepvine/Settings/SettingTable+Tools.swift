/// The flags of `load` and `bench`.
extension Setting {
    static let load: [Setting] = [
        Setting(
            flag: "prefix", .raw("TEXT"), default: .text(""), .load, for: ["load"],
            "Put this before every key."),
        Setting(
            flag: "strip", .raw("TEXT"), default: .text(""), .load, for: ["load"],
            "Take this off the front of every path that begins with it."),
        Setting(
            flag: "concurrency", .integer(1...4096), default: .text("64"), .load,
            for: ["load"], "Documents in flight at once."),
    ]

    static let bench: [Setting] = [
        measured(
            "resp", .list(.address(port: nil)),
            "Measure servers that speak the Redis protocol, at these addresses."),
        measured(
            "mode", .choice(["proxy", "direct", "both"]), default: "both",
            "How requests are routed: proxy sends all through one node, direct sends each to the "
                + "key's replicas."),
        measured(
            "test", .list(.choice(["get", "set"])), default: "get,set",
            "Commands to run in the benchmark."),
        measured(
            "clients", .integer(1...10_000), default: "50",
            "Number of concurrent requests, or of connections with --resp."),
        measured(
            "pipeline", .list(.integer(1...1024)), default: "1",
            "With --resp: commands in flight on each connection; several values are measured in "
                + "turn."
        ),
        measured(
            "keys", .integer(1...100_000_000), default: "1000000",
            "Number of keys, loaded first and then picked uniformly at random."),
        measured("size", .integer(1...(1 << 20)), default: "64", "Bytes in each value."),
        measured(
            "seconds", .integer(1...3600), default: "2",
            "Duration of one benchmark round, in seconds."),
        measured(
            "rounds", .integer(1...100), default: "5",
            "Number of benchmark rounds; the median is reported."),
        measured(
            "rate", .integer(1...100_000_000),
            "With --resp: offer this many operations a second, whatever the server does, and "
                + "measure from when each was due. Default: as many as it answers."),
        measured(
            "server-pid", .list(.integer(1...Int.max)),
            "With --resp: also report the processor time that these processes, one for each "
                + "server, spend on an operation."),
        measured(
            "grep", .repeated(.text("PATTERN")),
            "Measure greps of what the cluster holds instead, one after the other; several "
                + "patterns are measured in turn."),
        measured(
            "seed", .integer(0...Int.max), default: "1",
            "Seed for the random choice of keys."),
        measured(
            "skip-load", .toggle,
            "Skip loading the keys, because they already exist."),
    ]

    private static func measured(
        _ flag: String, _ kind: SettingKind, default fallback: String? = nil, _ help: String
    ) -> Setting {
        Setting(
            flag: flag, kind, default: fallback.map { .text($0) } ?? .none, .load,
            for: ["bench"], help)
    }
}
