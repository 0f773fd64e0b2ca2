package import GrepvineDistCore

/// The wire encoding of `Response`: a two-element msgpack array of the case's tag and its payload.
extension Response {
    /// The wire code of each `Response` case.
    fileprivate enum Tag: UInt8 {
        case entry = 1
        case written = 2
        case hits = 3
        case topology = 4
        case members = 5
        case explanation = 6
        case settings = 7
        case failure = 8
        case keyring = 9
        case repair = 10
        case chaos = 11
        case condition = 12
        case commandReply = 13
        case topologyReport = 14
        case stopCheck = 15
        case access = 16
        case ingested = 17
        case job = 18
        case tracked = 19
        case invalidations = 20
        case changes = 21
        case statistics = 22
        case prefixRule = 23
    }

    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        encode(into: &writer)
        return writer.bytes
    }

    /// Appends the encoded response to `writer`. Clear and reuse the writer to encode without
    /// allocating.
    package func encode(into writer: inout MsgpackWriter) {
        switch self {
        case .entry(let entry): writer.begin(.entry, entry)
        case .tracked(let entry): writer.begin(.tracked, entry)
        case .invalidations(let batch):
            writer.begin(.invalidations)
            writer.write(batch)
        case .written(let receipt): writer.begin(.written, receipt)
        case .atomic(let reply, let version):
            writer.begin(.commandReply)
            writer.writeArray(count: 2)
            writer.write(reply)
            writer.write(version)
        case .hits(let batch): writer.begin(.hits, batch)
        case .changes(let batch):
            writer.begin(.changes)
            writer.write(batch)
        case .statistics(let statistics): writer.write(.statistics, statistics)
        case .topology(let topology): writer.begin(.topology, topology)
        case .members(let members): writer.write(.members, members)
        case .prefixRule(let rule): writer.write(.prefixRule, rule)
        case .explanation(let explanation): writer.write(.explanation, explanation)
        case .settings(let settings): writer.write(.settings, settings)
        case .keyring(let report): writer.write(.keyring, report)
        case .repair(let report): writer.write(.repair, report)
        case .chaos(let report): writer.write(.chaos, report)
        case .health(let condition): writer.write(.condition, condition)
        case .job(let report): writer.write(.job, report)
        case .topologyReport(let report): writer.write(.topologyReport, report)
        case .ingested(let result): writer.begin(.ingested, result)
        case .stopCheck(let reasons): writer.write(.stopCheck, reasons)
        case .access(let report): writer.write(.access, report)
        case .failure(let failure): writer.begin(.failure, failure)
        }
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        // A command's reply has as many elements as fit into a frame. Each takes at least a byte.
        let limit = max(bytes.count, MsgpackValidator.defaultLimit)
        self = try decodeMessage(bytes, limit: limit) { (reader) throws(MsgpackError) in
            try reader.enterArray(2)
            guard let tag = Tag(rawValue: try reader.read()) else {
                throw .invalid("a response tag")
            }
            return try Response(tag, from: &reader)
        }
    }

    private init(_ tag: Tag, from reader: inout MsgpackReader) throws(MsgpackError) {
        switch tag {
        case .entry: self = .entry(try reader.read())
        case .tracked: self = .tracked(try reader.read())
        case .invalidations: self = .invalidations(try reader.readInvalidationBatch())
        case .written: self = .written(try reader.read())
        case .commandReply:
            try reader.enterArray(2)
            self = .atomic(try reader.readCommandReply(), try reader.read())
        case .hits: self = .hits(try reader.read())
        case .changes: self = .changes(try reader.readChangeBatch())
        case .statistics: self = .statistics(try reader.decode())
        case .topology: self = .topology(try reader.read())
        case .members: self = .members(try reader.decode())
        case .prefixRule: self = .prefixRule(try reader.decode())
        case .explanation: self = .explanation(try reader.decode())
        case .settings: self = .settings(try reader.decode())
        case .keyring: self = .keyring(try reader.decode())
        case .repair: self = .repair(try reader.decode())
        case .chaos: self = .chaos(try reader.decode())
        case .condition: self = .health(try reader.decode())
        case .job: self = .job(try reader.decode())
        case .topologyReport: self = .topologyReport(try reader.decode())
        case .ingested: self = .ingested(try reader.read())
        case .stopCheck: self = .stopCheck(reasons: try reader.decode())
        case .access: self = .access(try reader.decode())
        case .failure: self = .failure(try reader.read())
        }
    }
}

extension MsgpackWriter {
    fileprivate mutating func write(_ tag: Response.Tag, _ message: (any Encodable)?) {
        begin(tag)
        encode(message)
    }

    fileprivate mutating func begin(_ tag: Response.Tag) {
        writeArray(count: 2)
        write(UInt64(tag.rawValue))
    }

    fileprivate mutating func begin(_ tag: Response.Tag, _ payload: some MsgpackValue) {
        begin(tag)
        write(payload)
    }
}

extension StoredEntry: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 6)
        writer.write(binary: value)
        writer.write(contentType)
        writer.write(version)
        writer.write(expiry)
        writer.write(mayBeStale)
        writer.write(stamp)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.enterArray(6)
        return try Self(
            value: reader.readBytes(), contentType: reader.read(), version: reader.read(),
            expiry: reader.read(), mayBeStale: reader.readBool(), stamp: reader.readUInt())
    }
}

extension GrepvineWriteReceipt: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 4)
        writer.write(version)
        writer.write(count: acks)
        writer.write(count: owners)
        writer.write(existed)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.enterArray(4)
        return try Self(
            version: reader.read(), acks: reader.readCount(), owners: reader.readCount(),
            existed: reader.readBool())
    }
}
