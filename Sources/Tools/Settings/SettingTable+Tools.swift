import GrepvineDistCore
import GrepvineDocuments

/// The flags of `load`, `import`, `export` and `bench`.
extension Setting {
    package static let loadFlags: [Setting] = [
        addedPrefix, strip, concurrency, maxValueSize,
    ]

    package static let addedPrefix = Flag<RawArgument>(
        flag: "prefix", .raw("TEXT"), default: .text(""), .load, for: ["load", "import"],
        "Prefix to prepend to every key.")
    static let strip = Flag<RawArgument>(
        flag: "strip", .raw("TEXT"), default: .text(""), .load, for: ["load"],
        "Prefix to remove from each path when forming its key.")
    static let concurrency = Flag<Int>(
        flag: "concurrency", .integer(1...4096), default: .text("64"), .load, for: ["load"],
        "Maximum number of documents in flight.")
    package static let maxValueSize = Flag<Int>(
        key: "max.value_size", .bytes(1...Record.maxValueSize),
        default: .text(ByteSizeFormat.text(Record.defaultMaxValueSize)), .limits,
        for: ["serve", "dev", "config show", "load"],
        "Maximum size of a string or of one element of a collection, up to 16m.")

    package static let importAndExportFlags: [Setting] = [
        format, keyField, numericColumns, decimalMark, cellSeparator, importTTL, restart, retryFor,
        maxLineSize, partSize, documents,
    ]

    static let format = Flag<InputFormat?>(
        flag: "format", .choice(of: InputFormat.self), .load, for: ["import"],
        "json reads objects or an array of them, csv and tsv read a table with a header, and lines"
            + " stores each line as text. Default: csv or tsv for a file with that extension,"
            + " otherwise json.")
    package static let numericColumns = Flag<[String]>(
        flag: "numeric", .list(.text("COLUMN")), .load, for: ["import"],
        "Columns of a table whose cells are numbers. Default: all cells are strings.")
    static let decimalMark = Flag<TableOptions.DecimalMark?>(
        flag: "decimal", .choice(of: TableOptions.DecimalMark.self), .load, for: ["import"],
        "Decimal mark of the numeric columns. Default: as in their first cell with a mark.")
    static let cellSeparator = Flag<TableOptions.Separator?>(
        flag: "separator", .choice(of: TableOptions.Separator.self), .load, for: ["import"],
        "Separator of a table's cells. Default: as in the header.")
    package static let keyField = Flag<RawArgument?>(
        flag: "key", .text("FIELD"), .load, for: ["import"],
        "Member or column with each key, such as id or user.id. Default: keys are generated.")
    package static let importTTL = Flag<Duration?>(
        flag: "ttl", .duration(.milliseconds(1)...DurationFormat.maxDuration), .load,
        for: ["import"],
        "Time until each document expires. Default: as exported, or by its prefix rule.")
    package static let restart = Flag<Bool>(
        flag: "restart", .toggle, .load, for: ["import"],
        "Cancel an unfinished import of this file and start from its first line.")
    static let retryFor = Flag<Duration>(
        flag: "retry-for", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .load,
        for: ["import"], "How long to retry a request while the cluster is unavailable.")
    static let maxLineSize = Flag<Int>(
        flag: "max-line-size", .bytes(1...(4 << 30)), default: .text("64m"), .load, for: ["import"],
        "Longer lines are rejected without being held in memory.")
    static let partSize = Flag<Int>(
        flag: "part-size", .bytes((1 << 10)...(1 << 40)), default: .text("16m"), .load,
        for: ["import"], isStable: false,
        "Size of the parts that importers claim; there are at most 256.")
    static let documents = Flag<Bool>(
        flag: "documents", .toggle, .output, for: ["export"],
        "Write only the values, one JSON object per line, without keys and expiry times.")

    package static let benchFlags: [Setting] = [
        mode, test, clients, benchKeys, benchPrefix, size, seconds, rounds, benchRate,
        benchPatterns, seed, skipLoad, keepKeys,
    ]

    package static let mode = Flag<BenchMode>(
        flag: "mode", .choice(of: BenchMode.self), default: .text("both"), .load,
        for: ["bench"],
        "How requests are routed: proxy sends all through one node, direct sends each to the "
            + "key's replicas.")
    static let test = Flag<[BenchOperation]>(
        flag: "test", .list(.choice(of: BenchOperation.self)), default: .text("get,set"),
        .load,
        for: ["bench"],
        "Commands to run in the benchmark: get, set, incr or delete. incr increments the keys "
            + "\(BenchKey.namespace)counter:0 and so on. A round of delete removes each key at "
            + "most once, and the keys are loaded again after it.")
    package static let clients = Flag<[Int]>(
        flag: "clients", .list(.integer(1...10_000)), default: .text("4,16,50"), .load,
        for: ["bench"], "Numbers of concurrent calls, each of which is measured separately.")
    package static let benchKeys = Flag<Int>(
        flag: "keys", .integer(1...100_000_000), default: .text("10000"), .load, for: ["bench"],
        "Number of keys, loaded first and then picked uniformly at random.")
    package static let benchPrefix = Flag<String>(
        flag: "prefix", .text("TEXT"), default: .text(""), .load, for: ["bench"],
        "Text before the \(BenchKey.namespace) of every key, for a user with a key prefix.")
    static let size = Flag<Int>(
        flag: "size", .integer(1...(1 << 20)), default: .text("64"), .load, for: ["bench"],
        "Size of each value, in bytes.")
    package static let seconds = Flag<Int>(
        flag: "seconds", .integer(1...3600), default: .text("1"), .load, for: ["bench"],
        "Duration of one round in seconds, which its modes and loads share equally.")
    static let rounds = Flag<Int>(
        flag: "rounds", .integer(1...100), default: .text("7"), .load, for: ["bench"],
        "Number of rounds; their median and spread are reported.")
    package static let benchRate = Flag<Int?>(
        flag: "rate", .integer(1...100_000_000), .load, for: ["bench"],
        "Measure only latency, at this many calls per second. Default when both modes run:"
            + " \(BenchSchedule.loadPercent) % of the slower one's throughput.")
    package static let benchPatterns = Flag<[String]>(
        flag: "grep", .repeated(.text("PATTERN")), .load, for: ["bench"],
        "Benchmark grep with this pattern on the cluster's existing data, one query"
            + " at a time. May be given several times.")
    static let seed = Flag<Int>(
        flag: "seed", .integer(0...Int.max), default: .text("1"), .load, for: ["bench"],
        "Seed for the random choice of keys.")
    static let skipLoad = Flag<Bool>(
        flag: "skip-load", .toggle, .load, for: ["bench"], isStable: false,
        "Skip the load phase and use the keys of an earlier run with --keep-keys.")
    static let keepKeys = Flag<Bool>(
        flag: "keep-keys", .toggle, .load, for: ["bench"], isStable: false,
        "Do not delete the benchmark's keys at the end.")
}
