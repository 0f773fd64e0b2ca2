import GrepvineCompression
import GrepvineDistCore

/// A record that describes the log itself, so that a restart can tell what is missing
/// (docs/design/storage.md). It is a metadata record with version zero, which all other readers of
/// the log skip.
enum LogMarker {
    /// Precedes a write batch whose records have this many bytes.
    case batch(size: Int)
    /// Begins a file for new records, and names the end of the previous one.
    case follows(LogPosition.Extent)
    /// Stands for a large record or batch, which has a file of its own.
    case includes(LogPosition.Extent)
    /// The log has been synced up to this position.
    case synced(LogPosition)
    /// Holds a dictionary, in a file without other records.
    case dictionary(ValueDictionary)
    /// Was written over bytes that an earlier restart found invalid.
    case padding

    /// The size of the records of `follows` and `includes`.
    static let linkSize = LogMarker.follows(LogPosition.Extent()).record.encodedSize

    /// The marker's record. Its key is `@` and a letter for the kind.
    var record: Record {
        var value = ByteWriter(capacity: 72)
        let kind: Unicode.Scalar
        switch self {
        case .batch(let size):
            kind = "b"
            value.write(UInt64(size))
        case .follows(let extent):
            kind = "f"
            extent.write(to: &value)
        case .includes(let extent):
            kind = "i"
            extent.write(to: &value)
        case .synced(let position):
            kind = "s"
            position.write(to: &value)
        case .dictionary(let dictionary):
            kind = "d"
            value.write(raw: dictionary.content.bytes)
        case .padding: kind = "n"
        }
        return Record(
            key: GrepvineKey([UInt8(ascii: "@"), UInt8(ascii: kind)]), version: .zero,
            contentType: .metadataRecord, value: value.bytes)
    }

    /// Decodes a marker. Returns nil for any other record.
    init?(_ record: RecordView) {
        guard record.contentType == .metadataRecord, record.clock.rawValue == 0 else { return nil }
        let bytes = record.value
        var value = bytes.bytes
        let marker: LogMarker? =
            switch record.key.last.map(Unicode.Scalar.init) {
            case "b":
                try? LogMarker.batch(
                    size: Int(min(value.read(UInt64.self), UInt64(RecordTable.maxBatchSize))))
            case "f": try? LogMarker.follows(value.read())
            case "i": try? LogMarker.includes(value.read())
            case "s": try? LogMarker.synced(value.read())
            case "d" where record.valueLength <= BlockDictionary.maxSize:
                .dictionary(ValueDictionary(BlockDictionary(record.value)))
            default: .padding
            }
        guard let marker else { return nil }
        self = marker
    }
}

extension PersistedSegment {
    /// Adds the records of incomplete batches to the dead records of the last checkpoint.
    ///
    /// A header that the checkpoint lists as dead was synced with its whole batch, which was
    /// damaged later. The records that the batch replaced may be gone, so the rest of it is kept.
    func addingIncompleteBatches(to dead: DeadRecordBitmap) -> DeadRecordBitmap {
        let torn = incompleteBatches.filter { !dead.contains($0.lowerBound) }
        return torn.isEmpty ? dead : adding(torn, to: dead)
    }

    /// Adds the records that start within the byte ranges to the dead records.
    func adding(_ ranges: [Range<Int>], to dead: DeadRecordBitmap) -> DeadRecordBitmap {
        var result = DeadRecordBitmap()
        for record in records {
            let offset = offset(of: record)
            guard dead.contains(offset) || ranges.contains(where: { $0.contains(offset) }) else {
                continue
            }
            _ = result.insert(offset, capacity: segment.capacity)
        }
        return result
    }
}
