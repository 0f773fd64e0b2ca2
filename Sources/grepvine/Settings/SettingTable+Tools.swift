import GrepvineDistCore
import GrepvineTools

/// The flags of `load`, `import`, `export` and `bench`.
extension Setting {
    static let load: [Setting] = [
        Setting(
            flag: "prefix", .raw("TEXT"), default: .text(""), .load, for: ["load", "import"],
            "Prefix to prepend to every key."),
        Setting(
            flag: "strip", .raw("TEXT"), default: .text(""), .load, for: ["load"],
            "Prefix to remove from each path when forming its key."),
        Setting(
            flag: "concurrency", .integer(1...4096), default: .text("64"), .load,
            for: ["load"], "Maximum number of documents in flight."),
    ]

    static let importAndExport: [Setting] = [
        Setting(
            flag: "format", .choice(["json", "lines"]), default: .text("json"), .load,
            for: ["import"], "json reads NDJSON or a JSON array; lines stores each line as text."),
        Setting(
            flag: "key", .text("FIELD"), .load, for: ["import"],
            "Member that holds each key, such as id or user.id. Default: keys are generated."),
        Setting(
            flag: "ttl", .duration(.milliseconds(1)...DurationFormat.maxDuration), .load,
            for: ["import"],
            "Time until each document expires. Default: as exported, or by its prefix rule."),
        Setting(
            flag: "restart", .toggle, .load, for: ["import"],
            "Cancel an unfinished import of this file and start from its first line."),
        Setting(
            flag: "retry-for", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .load,
            for: ["import"], "How long to retry a request while the cluster is unavailable."),
        Setting(
            flag: "max-line-size", .bytes(1...(4 << 30)), default: .text("64m"), .load,
            for: ["import"], "Longer lines are rejected without being held in memory."),
        Setting(
            flag: "part-size", .bytes((1 << 10)...(1 << 40)), default: .text("16m"), .load,
            for: ["import"], "Size of the parts that importers claim; there are at most 256."),
        Setting(
            flag: "documents", .toggle, .output, for: ["export"],
            "Write only the values, one JSON object per line, without keys and expiry times."),
    ]

    static let bench: [Setting] = [
        benchFlag(
            "mode", .choice(["proxy", "direct", "both"]), default: "both",
            "How requests are routed: proxy sends all through one node, direct sends each to the "
                + "key's replicas."),
        benchFlag(
            "test", .list(.choice(["get", "set", "incr"])), default: "get,set",
            "Commands to run in the benchmark: get, set or incr, which increments "
                + "the keys counter:0, counter:1 and so on."),
        benchFlag(
            "clients", .integer(1...10_000), default: "50",
            "Number of concurrent requests."),
        benchFlag(
            "keys", .integer(1...100_000_000), default: "1000000",
            "Number of keys, loaded first and then picked uniformly at random."),
        benchFlag(
            "prefix", .text("TEXT"), default: "",
            "Prefix of every key, for a user who is restricted to one."),
        benchFlag("size", .integer(1...(1 << 20)), default: "64", "Size of each value, in bytes."),
        benchFlag(
            "seconds", .integer(1...3600), default: "2",
            "Duration of one benchmark round, in seconds."),
        benchFlag(
            "rounds", .integer(1...100), default: "5",
            "Number of benchmark rounds; the median is reported."),
        benchFlag(
            "rate", .integer(1...100_000_000),
            "Schedule this many requests per second, and"
                + " measure latency from each scheduled send time. Default: no rate limit."),
        benchFlag(
            "grep", .repeated(.text("PATTERN")),
            "Benchmark grep with this pattern on the cluster's existing data, one query"
                + " at a time. May be given several times."),
        benchFlag(
            "seed", .integer(0...Int.max), default: "1",
            "Seed for the random choice of keys."),
        benchFlag(
            "skip-load", .toggle,
            "Skip the load phase and use the keys of an earlier run with --keep-keys."),
        benchFlag("keep-keys", .toggle, "Do not delete the benchmark's keys at the end."),
    ]

    private static func benchFlag(
        _ flag: String, _ kind: SettingKind, default defaultValue: String? = nil, _ help: String
    ) -> Setting {
        Setting(
            flag: flag, kind, default: defaultValue.map { .text($0) } ?? .none, .load,
            for: ["bench"], help)
    }
}
