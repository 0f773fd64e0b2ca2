import GrepvineDistCore

/// The wire encoding of batches of documents and of their results. The system record of an
/// idempotent request stores a result, so its format must stay readable.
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

    mutating func write(_ result: IngestResult) {
        writeArray(count: result.failure == nil ? 3 : 5)
        write(count: result.stored)
        write(count: result.rejected)
        writeArray(count: result.errors.count)
        for error in result.errors {
            writeArray(count: 3)
            write(count: error.line)
            write(error.code)
            write(error.reason)
        }
        guard let failure = result.failure else { return }
        write(count: result.unconfirmed)
        write(failure)
    }
}

extension MsgpackReader {
    mutating func readIngestBatch() throws(MsgpackError) -> IngestBatch {
        try enterArray(9)
        let prefix = try readBytes()
        let keys: IngestBatch.Keys =
            try readBool() ? .generated(stem: try readBytes()) : .field(try readBytes())
        return IngestBatch(
            prefix: prefix, keys: keys, expiration: try readExpiration(),
            consistency: try readConsistency(), acceptsRecords: try readBool(),
            isText: try readBool(), documents: try readDocuments())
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

    mutating func readIngestResult() throws(MsgpackError) -> IngestResult {
        let count = try readArrayCount(upTo: 5)
        guard count == 3 || count == 5 else { throw .invalid("an array of 3 or 5 elements") }
        var result = IngestResult(
            stored: try readCount(), rejected: try readCount(),
            errors: try readList { (reader) throws(MsgpackError) in
                try reader.enterArray(3)
                return IngestError(
                    line: try reader.readCount(), code: try reader.readString(),
                    reason: try reader.readString())
            })
        guard count == 5 else { return result }
        result.unconfirmed = try readCount()
        if try !readNilIfPresent() { result.failure = try readFailure() }
        return result
    }
}
