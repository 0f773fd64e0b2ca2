package import GrepvineDistCore

/// The wire encoding of `Request`: a msgpack array of the opcode followed by the case's associated
/// values in order, except that the consistency level directly follows the key.
extension Request {
    /// The wire code of each `Request` case.
    enum Opcode: UInt8, CaseIterable {
        case get = 1
        case set = 2
        case delete = 3
        case expire = 4
        case grep = 5
        case grepNext = 6
        case grepCancel = 7
        case topology = 8
        case members = 9
        case explain = 10
        case settings = 11
        case keyring = 12
        case repair = 13
        case chaos = 14
        case condition = 15
        case atomic = 16
        case flush = 17
        case topologyChange = 18
        case topologyReport = 19
        case stopCheck = 20
        case access = 21
        case ingest = 22
        case job = 23
        case trackedGet = 24
        case invalidations = 25
        case changes = 26
        case changesNext = 27
        case changesCancel = 28
        case statistics = 29
        case prefixRule = 30
        case commands = 31
        case subscription = 32

        /// The length of the request's msgpack array, including the opcode.
        var elementCount: Int {
            switch self {
            case .set: 7
            case .get, .delete, .expire, .statistics: 4
            case .trackedGet, .invalidations, .atomic, .commands: 3
            case .changes, .changesNext, .changesCancel, .subscription: 2
            case .ingest, .prefixRule, .job: 2
            case .grep, .grepNext, .grepCancel, .explain, .keyring, .repair, .chaos: 2
            case .topologyChange, .topologyReport, .stopCheck, .access: 2
            case .topology, .members, .settings, .condition, .flush: 1
            }
        }
    }

    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        encode(into: &writer)
        return writer.bytes
    }

    /// Appends the encoded request to `writer`. Clear and reuse the writer to encode without
    /// allocating.
    package func encode(into writer: inout MsgpackWriter) {
        switch self {
        case .get(let key, let level, let atLeast, let mode):
            writer.begin(.get, key, level, optionalCount: mode == .value ? 0 : 1)
            writer.write(atLeast)
            if mode != .value { writer.write(UInt64(mode.rawValue)) }
        case .delete(let key, let level, let retrying, let reportsExistence):
            writer.begin(.delete, key, level, optionalCount: reportsExistence ? 0 : 1)
            writer.write(retrying)
            if !reportsExistence { writer.write(false) }
        case .set(let key, let value, let contentType, let expiration, let level, let retrying):
            writer.begin(.set, key, level)
            writer.write(binary: value)
            writer.write(UInt64(contentType.rawValue))
            writer.write(expiration)
            writer.write(retrying)
        case .expire(let key, let expiration, let level):
            writer.begin(.expire, key, level)
            writer.write(expiration)
        case .atomic(let key, let command):
            writer.begin(.atomic)
            writer.write(key)
            writer.writeArray(count: command.arguments.count)
            for argument in command.arguments { writer.write(binary: argument) }
        case .commands(let commands, let isTransaction):
            writer.begin(.commands)
            writer.writeArray(count: commands.count)
            for command in commands {
                writer.writeArray(count: command.count)
                for argument in command { writer.write(binary: argument) }
            }
            writer.write(isTransaction)
        case .subscription(let request): writer.write(.subscription, request)
        case .trackedGet(let key, let atLeast):
            writer.begin(.trackedGet, key)
            writer.write(atLeast)
        case .invalidations(let sequence, let hits):
            writer.begin(.invalidations, sequence)
            writer.write(hits)
        case .grep(let query): writer.begin(.grep, query)
        case .grepNext(let stream): writer.begin(.grepNext, stream)
        case .grepCancel(let stream): writer.begin(.grepCancel, stream)
        case .changes(let query): writer.begin(.changes, query)
        case .changesNext(let stream): writer.begin(.changesNext, stream)
        case .changesCancel(let stream): writer.begin(.changesCancel, stream)
        case .statistics(let query):
            writer.begin(.statistics)
            writer.write(binary: query.prefix)
            writer.write(count: query.limit)
            writer.write(query.includesSizes)
        case .prefixRule(let key): writer.begin(.prefixRule, key)
        case .explain(let key): writer.begin(.explain, key)
        case .topology: writer.begin(.topology)
        case .members: writer.begin(.members)
        case .settings: writer.begin(.settings)
        case .flush: writer.begin(.flush)
        case .health: writer.begin(.condition)
        case .keyring(let request): writer.write(.keyring, request)
        case .repair(let request): writer.write(.repair, request)
        case .chaos(let request): writer.write(.chaos, request)
        case .job(let request): writer.write(.job, request)
        case .topologyChange(let change): writer.write(.topologyChange, change)
        case .topologyReport(let change): writer.write(.topologyReport, change)
        case .access(let request): writer.write(.access, request)
        case .systemRecord: preconditionFailure("a request for a system record is never sent")
        case .ingest(let batch):
            writer.begin(.ingest)
            writer.write(batch)
        case .stopCheck(let names): writer.write(.stopCheck, names)
        }
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try Request(from: &reader)
        }
    }

    private init(from reader: inout MsgpackReader) throws(MsgpackError) {
        let count = try reader.readArrayCount()
        guard let opcode = Opcode(rawValue: try reader.read()) else {
            throw .invalid("a request opcode")
        }
        guard count >= opcode.elementCount else {
            throw .invalid("an array of at least \(opcode.elementCount) elements")
        }
        let limit = MsgpackReader.maxRequestValues
        var unreadCount = count - opcode.elementCount
        switch opcode {
        case .get:
            self = .get(
                try reader.read(), try reader.read(), atLeast: try reader.read(),
                mode: unreadCount > 0 ? try Self.readMode(from: &reader) : .value)
            unreadCount = max(0, unreadCount - 1)
        case .set: self = try Self.readSet(from: &reader)
        case .delete:
            self = .delete(
                try reader.read(), try reader.read(), retrying: try reader.read(),
                reportsExistence: unreadCount > 0 ? try reader.read(Bool?.self) ?? true : true)
            unreadCount = max(0, unreadCount - 1)
        case .expire:
            let key = try reader.read(GrepvineKey.self)
            let level = try reader.read(GrepvineConsistency?.self)
            self = .expire(key, try reader.read(), level)
        case .atomic:
            let key = try reader.read(GrepvineKey.self)
            let command = AtomicCommand(try Self.readCommand(from: &reader))
            // The validator cannot count the arguments inside a batch.
            guard command.argumentCount <= MsgpackValidator.defaultLimit else {
                throw .mismatch(expected: .array)
            }
            self = .atomic(key, command)
        case .commands:
            let commands = try reader.readList(Self.readCommand)
            self = .commands(commands, isTransaction: try reader.readBool())
        case .subscription: self = .subscription(try reader.decode(limit: limit))
        case .trackedGet:
            self = .trackedGet(try reader.read(), atLeast: try reader.read())
        case .invalidations:
            self = .invalidations(after: try reader.readUInt(), hits: try Self.readHits(&reader))
        case .grep: self = .grep(try reader.read())
        case .grepNext: self = .grepNext(stream: try reader.readUInt())
        case .grepCancel: self = .grepCancel(stream: try reader.readUInt())
        case .changes: self = .changes(try reader.read())
        case .changesNext: self = .changesNext(stream: try reader.readUInt())
        case .changesCancel: self = .changesCancel(stream: try reader.readUInt())
        case .statistics:
            let prefix = try reader.readKeyPrefix()
            let limit = try reader.readCount()
            self = .statistics(
                StatisticsQuery(prefix: prefix, limit: limit, includesSizes: try reader.readBool()))
        case .topology: self = .topology
        case .members: self = .members
        case .prefixRule: self = .prefixRule(try reader.read())
        case .explain: self = .explain(try reader.read())
        case .settings: self = .settings
        case .flush: self = .flush
        case .condition: self = .health
        case .keyring: self = .keyring(try reader.decode(limit: limit))
        case .repair: self = .repair(try reader.decode(limit: limit))
        case .chaos: self = .chaos(try reader.decode(limit: limit, skipsUnknownFields: false))
        case .job: self = .job(try reader.decode(limit: limit, skipsUnknownFields: false))
        case .topologyChange: self = .topologyChange(try reader.decode(limit: limit))
        case .topologyReport: self = .topologyReport(after: try reader.decode(limit: limit))
        case .ingest: self = .ingest(try reader.readIngestBatch())
        case .access: self = .access(try reader.decode(limit: limit))
        case .stopCheck: self = .stopCheck(try reader.decode(limit: limit))
        }
        for _ in 0..<unreadCount { try reader.skip() }
    }

    /// Any mode but `header` is served with the whole value.
    private static func readMode(from reader: inout MsgpackReader) throws(MsgpackError) -> ReadMode
    {
        try reader.readNilIfPresent() ? .value : ReadMode(rawValue: reader.read()) ?? .value
    }

    private static func readHits(_ reader: inout MsgpackReader) throws(MsgpackError)
        -> [GrepvineKey]
    {
        let count = try reader.readArrayCount()
        guard count <= InvalidationPoll.maxHits else {
            throw .invalid("at most \(InvalidationPoll.maxHits) hits")
        }
        var hits: [GrepvineKey] = []
        for _ in 0..<count { hits.append(try reader.read()) }
        return hits
    }

    private static func readCommand(from reader: inout MsgpackReader) throws(MsgpackError)
        -> ArgumentVector
    {
        let count = try reader.readArrayCount()
        var arguments: [UnsafeRawBufferPointer] = []
        for _ in 0..<count { arguments.append(try reader.readSlice()) }
        var buffer = CommandBuffer(count: count, size: arguments.reduce(0) { $0 + $1.count })
        for argument in arguments { buffer.append(argument) }
        return buffer.last
    }

    private static func readSet(from reader: inout MsgpackReader) throws(MsgpackError) -> Request {
        let key = try reader.read(GrepvineKey.self)
        let level = try reader.read(GrepvineConsistency?.self)
        let value = try reader.readBytes()
        let contentType = GrepvineContentType(rawValue: try reader.read())
        return .set(
            key, value: value, contentType, try reader.read(), level, retrying: try reader.read())
    }
}

extension MsgpackWriter {
    fileprivate mutating func write(_ opcode: Request.Opcode, _ message: (any Encodable)?) {
        begin(opcode)
        encode(message)
    }

    fileprivate mutating func begin(_ opcode: Request.Opcode, optionalCount: Int = 0) {
        writeArray(count: opcode.elementCount + optionalCount)
        write(UInt64(opcode.rawValue))
    }

    fileprivate mutating func begin(
        _ opcode: Request.Opcode, _ key: GrepvineKey, _ level: GrepvineConsistency?,
        optionalCount: Int = 0
    ) {
        begin(opcode, optionalCount: optionalCount)
        write(key)
        write(level)
    }

    fileprivate mutating func begin(_ opcode: Request.Opcode, _ first: some MsgpackValue) {
        begin(opcode)
        write(first)
    }
}
