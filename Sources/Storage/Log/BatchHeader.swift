import GrepvineDistCore

/// The metadata record that precedes a write batch in the log and states its size, so that a
/// restart can tell whether the whole batch was written (design decision 0061).
enum BatchHeader {
    private static let key = Key(Array("@b".utf8))

    /// Returns the header for `size` bytes of records. With version zero, it is padding to
    /// everything else that reads the log.
    static func record(forBatchOf size: Int) -> Record {
        var value = ByteWriter(capacity: 8)
        value.write(UInt64(size))
        return Record(key: key, version: .zero, contentType: .metadataRecord, value: value.bytes)
    }

    /// Returns the size in bytes of the records that follow a header; nil for any other record.
    static func batchSize(_ record: RecordView) -> Int? {
        guard record.contentType == .metadataRecord, record.key.elementsEqual(key.bytes) else {
            return nil
        }
        var value = ByteReader(Array(record.value))
        return value.readUInt64().map { Int(min($0, UInt64(RecordStore.maxBatchSize))) }
    }
}

extension PersistedSegment {
    /// Adds the records of incomplete batches to the dead records of the last checkpoint.
    ///
    /// A header that the checkpoint lists as dead was synced with its whole batch, which was
    /// damaged later. The records that the batch replaced may be gone, so the rest of it is kept.
    package func addingIncompleteBatches(to dead: DeadRecordBitmap) -> DeadRecordBitmap {
        let torn = incompleteBatches.filter { !dead.contains($0.lowerBound) }
        guard !torn.isEmpty else { return dead }
        var result = DeadRecordBitmap()
        for record in records {
            let offset = offset(of: record)
            guard dead.contains(offset) || torn.contains(where: { $0.contains(offset) }) else {
                continue
            }
            _ = result.insert(offset, capacity: segment.capacity)
        }
        return result
    }
}
