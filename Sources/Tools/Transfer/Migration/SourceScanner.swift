import GrepvineDataTypes
import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

/// A key that was found on the source, with the result of reading it.
struct SourceKey: Sendable {
    enum Content: Sendable {
        case value(StoredValue)
        /// The key has expired or was deleted since the scan found it.
        case gone
        case unreadable(reason: String)
    }

    let database: Int
    let name: [UInt8]
    /// The reply to TYPE.
    var type = "unknown type"
    /// The estimated size in bytes until the key is read, and then the size of its value.
    var size = 0
    var content = Content.gone

    /// Whether the key is a document of RedisJSON or valkey-json, whose dumps only they can read.
    var isJSON: Bool { type == "ReJSON-RL" }
    var readCommand: String { isJSON ? "JSON.GET" : "DUMP" }
}

/// Reads all keys of one Redis server with SCAN and DUMP, in batches of bounded size. Its calls
/// block.
///
/// `@unchecked Sendable`: one call runs at a time, although not always on the same thread.
final class SourceScanner: @unchecked Sendable {
    /// The size in bytes at which a batch ends. The server buffers all replies to a pipeline, so
    /// this also limits the estimated size of the values that are requested at once.
    private static let maxBatchBytes = 8 << 20
    /// The beginnings of errors that concern the server rather than one key. Redis 6.2 and 7.0
    /// refuse even reads within a transaction when they are out of memory.
    private static let serverErrors = [
        "CLUSTERDOWN The cluster", "LOADING", "BUSY", "MASTERDOWN", "NOAUTH", "OOM",
    ]

    private let address: GrepvineAddress
    private let initial: SourceState
    private let options: MigrationOptions
    private var connection: SourceConnection?
    /// The databases whose scan is unfinished. The first is the current one.
    private var databases: ArraySlice<Int>
    private var selected = 0
    private var cursor = Array("0".utf8)
    /// The keys of the last SCAN that have not been returned, and how many of them are requested.
    private var found: ArraySlice<SourceKey> = []
    private var requested = 0

    init(_ address: GrepvineAddress, _ state: SourceState, _ options: MigrationOptions) {
        self.address = address
        initial = state
        self.options = options
        databases = options.databases(of: state)[...]
    }

    /// Returns the next keys, which may be none, or nil at the end. A lost connection, such as one
    /// that the server closed as idle, is replaced once.
    func next() throws(SourceError) -> [SourceKey]? {
        guard !found.isEmpty || !databases.isEmpty else { return nil }
        do {
            return try read()
        } catch  where error.kind == .disconnected {
            disconnect()
            return try read()
        }
    }

    private func read() throws(SourceError) -> [SourceKey] {
        let connection = try connected(to: found.first?.database ?? databases[databases.startIndex])
        if found.isEmpty { try scan(connection) }
        if requested == 0 { request(connection) }
        var batch = [SourceKey]()
        var bytes = 0
        for var key in found.prefix(min(requested, options.batchSize))
        where bytes < Self.maxBatchBytes && self.connection != nil {
            do {
                key.content = try receiveContent(of: key, from: connection)
            } catch  where error.kind == .tooLarge {
                key.content = tooLarge
                disconnect()
            }
            if case .value(let value) = key.content { key.size = value.bytes.count }
            bytes += key.size
            batch.append(key)
        }
        found = found.dropFirst(batch.count)
        requested = max(0, requested - batch.count)
        return batch
    }

    private func disconnect() {
        connection = nil
        selected = 0
        requested = 0
    }

    private func connected(to database: Int) throws(SourceError) -> SourceConnection {
        let source: SourceConnection
        if let connection {
            source = connection
        } else {
            source = try SourceConnection.open(address, options)
            guard try SourceState(of: source).runID == initial.runID else {
                throw SourceError(.refused, "it was restarted or replaced during the copy")
            }
            connection = source
        }
        guard database != selected else { return source }
        let reply = try source.ask("SELECT", "\(database)")
        guard reply == .simple("OK") else { throw SourceError(reply: reply, to: "SELECT") }
        selected = database
        return source
    }

    /// Finds the next keys, with their types and estimated sizes. The cursor advances only if all
    /// of that succeeds.
    private func scan(_ connection: SourceConnection) throws(SourceError) {
        let match = options.pattern.map { [Array("MATCH".utf8), $0] } ?? []
        let count = [Array("COUNT".utf8), Array("\(options.batchSize)".utf8)]
        connection.send("SCAN", [cursor] + match + count)
        let reply = try connection.receive()
        guard let parts = reply.elements, parts.count == 2, case .bulk(let next) = parts[0],
            let names = parts[1].elements
        else { throw SourceError(reply: reply, to: "SCAN") }
        var keys: [SourceKey] = []
        for element in names {
            guard case .bulk(let name) = element else {
                throw SourceError(reply: reply, to: "SCAN")
            }
            keys.append(SourceKey(database: selected, name: name))
            connection.send("TYPE", [name])
            connection.send("MEMORY", [Array("USAGE".utf8), name])
        }
        for index in keys.indices {
            if case .simple(let type) = try connection.receive() {
                keys[index].type = type.utf8.prefix(40).printable
            }
            keys[index].size =
                switch try connection.receive() {
                case .integer(let size): Int(max(0, min(size, Int64(Self.maxBatchBytes))))
                case .null: 0
                // Without an estimate, few values are requested at once.
                default: Self.maxBatchBytes / 32
                }
        }
        found = keys[...]
        cursor = next
        if next == Array("0".utf8) { databases.removeFirst() }
    }

    /// Requests the leading keys. A transaction keeps each value together with its expiry.
    private func request(_ connection: SourceConnection) {
        var bytes = 0
        for key in found where bytes < Self.maxBatchBytes {
            connection.send("MULTI")
            connection.send(initial.hasAbsoluteExpiry ? "PEXPIRETIME" : "PTTL", [key.name])
            connection.send(key.readCommand, [key.name])
            connection.send("EXEC")
            bytes += key.size
            requested += 1
        }
    }

    private func receiveContent(of key: SourceKey, from connection: SourceConnection)
        throws(SourceError) -> SourceKey.Content
    {
        let start = try connection.receive()
        guard start == .simple("OK") else { throw SourceError(reply: start, to: "MULTI") }
        let queued = [try connection.receive(), try connection.receive()]
        let result = try connection.receive(limit: options.maxKeySize + 64)
        let replies = result.elements ?? []
        if let error = (queued + [result] + replies).lazy.compactMap(\.errorText).first {
            guard Self.serverErrors.contains(where: error.hasPrefix) else {
                return .unreadable(reason: "the source replied: \(error)")
            }
            throw SourceError(.refused, error)
        }
        if replies.count == 2, replies[1] == .null { return .gone }
        guard replies.count == 2, case .integer(let time) = replies[0],
            case .bulk(let payload) = replies[1]
        else { throw SourceError(reply: result, to: key.readCommand) }
        // Before version 7, a key can expire within a transaction.
        guard time >= -1 else { return .gone }
        guard !key.isJSON || payload.count <= options.maxKeySize else { return tooLarge }
        return decode(payload, isJSON: key.isJSON, expiry: time == -1 ? nil : expiry(time))
    }

    private func expiry(_ time: Int64) -> GrepvineTime {
        guard !initial.hasAbsoluteExpiry else { return GrepvineTime(milliseconds: time) }
        let (sum, overflows) = SystemClock.wall().milliseconds.addingReportingOverflow(time)
        return GrepvineTime(milliseconds: overflows ? .max : sum)
    }

    private func decode(_ payload: [UInt8], isJSON: Bool, expiry: GrepvineTime?)
        -> SourceKey.Content
    {
        do {
            var value =
                isJSON
                ? StoredValue(payload, .json)
                : try RedisDump.decode(payload, maxSize: options.maxKeySize)
            value.cacheEncoding()
            value.expiry = expiry
            return value.unexpired(at: SystemClock.wall()).map { .value($0) } ?? .gone
        } catch {
            switch error {
            case .tooLarge: return tooLarge
            case .unsupportedType(let code):
                return .unreadable(reason: "Grepvine does not support RDB type \(code)")
            case .wrongChecksum: return .unreadable(reason: "its payload has a wrong checksum")
            case .malformed: return .unreadable(reason: "its payload cannot be decoded")
            }
        }
    }

    private var tooLarge: SourceKey.Content {
        .unreadable(reason: "it has more than \(options.maxKeySize) bytes (--max-key-size)")
    }
}
