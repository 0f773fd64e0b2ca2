import GrepvineDistCore
import GrepvineSearch

@testable import GrepvineDataTypes

/// Some keys as a node stores them, whose chunks are loaded only when a command asks for them.
struct Keyspace {
    let chunkSize: Int
    private(set) var records: [GrepvineKey: StoredValue] = [:]
    /// The number of chunks that the last command has loaded.
    private(set) var loadedChunks = 0
    /// The number of chunks that have been written, and the size of all written records.
    private(set) var written = (chunks: 0, bytes: 0)
    private var writes: UInt64 = 0

    init(chunkSize: Int) { self.chunkSize = chunkSize }

    mutating func run(_ line: String) -> CommandReply {
        run([line.split(separator: " ").map { Array($0.utf8) }])[0]
    }

    /// Runs a block, and repeats it until it has all of its inputs.
    mutating func run(_ commands: [[[UInt8]]]) -> [CommandReply] {
        var context = AtomicCommand.Context(
            now: GrepvineTime(milliseconds: 1000), maxValueSize: 1 << 20, pathType: JSONQuery.self)
        context.chunkSize = chunkSize
        var inputs: [GrepvineKey: StoredValue?] = [:]
        while true {
            var transaction = TransactionContext(TransactionInputs(inputs), context)
            let replies = commands.map { transaction.perform(ArgumentVector($0)) }
            guard case .keys(let missing)? = transaction.missingInput else {
                loadedChunks = inputs.keys.count { InternalKey.contains($0.bytes) }
                for entry in transaction.entries where entry.value != entry.original {
                    write(entry.value, to: entry.key)
                }
                return replies
            }
            precondition(missing.contains { inputs[$0] == nil }, "\(missing) are loaded already")
            for key in missing { inputs[key] = .some(records[key]) }
        }
    }

    mutating func write(_ value: StoredValue?, to key: GrepvineKey) {
        writes += 1
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: writes), origin: 7)
        let split = value.flatMap { ChunkedWrite($0, of: key, under: version, size: chunkSize) }
        for chunk in split?.chunks ?? [] { records[chunk.key] = StoredValue(chunk.text, .chunk) }
        records[key] = (split?.value ?? value).map {
            StoredValue($0.bytes, $0.contentType, expiry: $0.expiry)
        }
        let sizes = split?.chunks.map(\.text.count) ?? []
        written.chunks += sizes.count
        written.bytes += sizes.reduce(records[key]?.bytes.count ?? 0, +)
    }

    /// The contents of the clients' keys, without the order of hashes and sets.
    var contents: [String] {
        let keys = records.keys.filter { !InternalKey.contains($0.bytes) }.sorted()
        return keys.map { key in
            var value = records[key]
            value?.chunks = ChunkCache { records[InternalKey.chunk($0, of: key)]?.bytes }
            let whole = try? value?.reassembled(.inspection)
            var lines = String(decoding: whole?.bytes ?? [], as: UTF8.self).split(separator: "\n")
            if whole?.contentType == .hash || whole?.contentType == .set { lines.sort() }
            return "\(key) \(whole?.contentType.redisName ?? "unreadable")"
                + " \(whole?.expiry?.milliseconds ?? 0) \(lines)"
        }
    }

    /// Creates one collection of each kind with `count` elements, and a few small values.
    mutating func fill(count: Int) {
        func add(_ command: String, _ arguments: (Int) -> String) {
            _ = run(command + " " + (0..<count).map(arguments).joined(separator: " "))
        }
        add("hset hash") { "f\($0) \($0)" }
        add("rpush list") { "\($0 % 50)" }
        add("sadd set") { "m\($0)" }
        add("zadd zset") { "\($0 / 2) m\($0)" }
        add("zadd names") { "0 m\($0)" }
        add("geoadd places") { "\(Double($0 % 100) / 10) \(Double($0 / 100) / 10) m\($0)" }
        for id in 1...60 { _ = run("xadd stream \(id)-0 field value") }
        let commands = [
            "xgroup create stream group 0", "xreadgroup group group me count 50 streams stream >",
            "sadd few m1 m70 other", "zadd zfew 5 m1 6 m70 7 other", "set text 10",
            "pfadd counter a", "hset hash f70 7", "hdel hash f3", "srem set m3", "sadd set extra",
            "zadd zset 33 m70", "zrem zset m3", "zrem names m71", "zrem places m3",
        ]
        for command in commands { _ = run(command) }
    }
}
