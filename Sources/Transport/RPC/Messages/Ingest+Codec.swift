package import GrepvineDistCore

/// The wire encoding of batches of documents.
extension MsgpackWriter {
    mutating func write(_ batch: IngestBatch) {
        writeArray(count: 9)
        write(binary: batch.prefix)
        switch batch.keys {
        case .field(let name):
            write(false)
            write(binary: name)
        case .generated(let stem):
            write(true)
            write(binary: stem)
        }
        write(batch.expiration)
        write(batch.consistency)
        write(batch.acceptsRecords)
        write(batch.isText)
        write(binary: batch.documents.bytes[..<batch.documents.size])
        var table = ByteWriter(capacity: 20 * batch.documents.count)
        for entry in batch.documents.entries {
            table.write(UInt32(entry.range.count))
            table.write(UInt64(entry.line))
            table.write(entry.ordinal)
        }
        write(binary: table.bytes)
    }
}

extension MsgpackReader {
    mutating func readIngestBatch() throws(MsgpackError) -> IngestBatch {
        try enterArray(9)
        let prefix = try readBytes()
        let keys: IngestBatch.Keys =
            try readBool() ? .generated(stem: try readBytes()) : .field(try readBytes())
        return try IngestBatch(
            prefix: prefix, keys: keys, expiration: read(), consistency: read(),
            acceptsRecords: readBool(), isText: readBool(), documents: readDocuments())
    }

    private mutating func readDocuments() throws(MsgpackError) -> DocumentBuffer {
        var documents = DocumentBuffer(bytes: try readBytes())
        var table = ByteReader(try readBytes())
        while table.remaining > 0 {
            guard documents.count < DocumentBuffer.maxCount, let length = table.readUInt32(),
                let line = table.readUInt64(), let ordinal = table.readUInt64(),
                Int(length) <= documents.bytes.count - documents.size, (line | ordinal) >> 48 == 0
            else { throw .invalid("a table of documents") }
            documents.addDocument(length: Int(length), line: Int(line), ordinal: ordinal)
        }
        guard documents.size == documents.bytes.count else {
            throw .invalid("a table that covers all documents")
        }
        return documents
    }
}

/// The system record of an idempotent request stores a result, so its format must stay readable.
/// Only a result with a failure has the last two fields.
extension IngestResult: MsgpackStruct {
    package static let msgpack = MsgpackLayout(
        defaults: Self(),
        [
            .field(\.stored), .field(\.rejected), .field(\.firstErrors), .field(\.unconfirmed),
            .field(\.failure),
        ])

    private var firstErrors: [IngestError] {
        get { errors }
        set { add(Self(errors: newValue)) }
    }

    package func write(to writer: inout MsgpackWriter) {
        write(to: &writer, fields: failure == nil ? 3 : 5)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let count = try reader.readArrayCount(upTo: 5)
        guard count == 3 || count == 5 else { throw .invalid("an array of 3 or 5 elements") }
        return try read(from: &reader, fields: count)
    }
}

extension IngestError: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init, \.line, \.code, \.reason)
}
