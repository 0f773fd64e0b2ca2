import GrepvineDistCore
import GrepvineStorage

/// `deltaBatch`: an `acceptBatch` in which each value is a difference from a *base*, a record that
/// the replica probably stores (docs/design/data-types.md). The replica rebuilds each record, so it
/// stores and compares complete records.
enum DeltaBatchMessage {
    /// The part of an item that follows its ID. Its byte strings point into a frame.
    struct Item {
        let baseKey: UnsafeRawBufferPointer
        private let baseVersion: Version
        /// The hash of the base's value. Without it, a damaged base would yield a record that
        /// differs from the other replicas' under the same version.
        private let baseHash: UInt64
        /// The bytes of the record before its value.
        private let head: UnsafeRawBufferPointer
        /// The value as an encoded `ByteDelta`.
        private let delta: UnsafeRawBufferPointer
        let suffix: AcceptBatchMessage.Suffix

        init?(from reader: inout BatchItemReader) {
            guard let baseKey = reader.key(), let version = reader.version(),
                let hash = reader.word(), let head = reader.string(), let delta = reader.string(),
                let suffix = AcceptBatchMessage.Suffix(from: &reader)
            else { return nil }
            (self.baseKey, baseVersion, baseHash) = (baseKey, version, hash)
            (self.head, self.delta, self.suffix) = (head, delta, suffix)
        }

        /// Returns whether `base` is the record from which the sender computed the delta.
        func isBased(on base: RecordView) -> Bool {
            base.version == baseVersion && !base.isTombstone
                && RecordDelta.hash(of: base) == baseHash
        }

        /// Replaces the contents of `record` with the encoded record, which is not validated.
        /// Returns false if the delta is malformed.
        func rebuild(from base: RecordView, into record: inout ByteWriter) -> Bool {
            record.removeAll()
            record.write(raw: head)
            guard ByteDelta.apply(delta.bytes, to: base.value.bytes, into: &record) else {
                return false
            }
            record.write(UInt8(ascii: "\n"))
            record.write(zeroes: -record.bytes.count & 7)
            return true
        }
    }
}

/// The difference between a value and a record in the local store. It is valid until the store
/// changes or decompresses another record.
struct RecordDelta {
    private let base: RecordView
    private let delta: ByteDelta

    /// The largest ratio of the base's size to the value's. It keeps the work for a write
    /// proportional to the size of the write.
    private static let maxBaseRatio = 16

    /// Returns whether a stored record is worth reading as the base of a value.
    static func isBase(_ stored: RecordView, for value: UnsafeRawBufferPointer) -> Bool {
        !stored.isTombstone && !stored.isStub && stored.valueLength <= value.count * maxBaseRatio
    }

    /// Returns nil if the delta would save less than half of the value, or be too large for a
    /// batch.
    init?(_ value: UnsafeRawBufferPointer, against base: RecordView) {
        let maxSize = min(value.count / 2, WritePath.maxFastPathValueSize) - base.keyLength
        guard let delta = ByteDelta(from: base.value.bytes, to: value.bytes, maxSize: maxSize)
        else { return nil }
        (self.base, self.delta) = (base, delta)
    }

    fileprivate static func hash(of base: RecordView) -> UInt64 {
        FastHash.hash(base.value.bytes, seed: 0)
    }

    /// Encodes the item of a `deltaBatch` from that of an `acceptBatch`.
    func item(replacing accept: UnsafeRawBufferPointer) -> [UInt8] {
        let record = RecordView(start: accept.baseAddress.unsafelyUnwrapped)
        var item = ByteWriter(
            capacity: 72 + base.keyLength + accept.count - record.valueLength + delta.encoded.count)
        item.write(UInt16(base.keyLength))
        item.write(raw: base.key)
        item.write(base.version)
        item.write(Self.hash(of: base))
        item.write(UInt32(record.valueStart))
        item.write(raw: UnsafeRawBufferPointer(rebasing: accept[..<record.valueStart]))
        item.write(UInt32(delta.encoded.count))
        item.write(raw: delta.encoded)
        item.write(raw: UnsafeRawBufferPointer(rebasing: accept[record.size...]))
        return item.bytes
    }
}

/// `deltaBaseMissing`: the replica has ignored an item of a `deltaBatch`, and needs the complete
/// record.
package struct DeltaBaseMissingMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.deltaBaseMissing
}
