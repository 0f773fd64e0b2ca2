import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// `deltaBatch`: an `acceptBatch` in which each value is a difference from a *base*, a record that
/// the replica probably stores (docs/design/data-types.md). The replica rebuilds each record, so it
/// stores and compares complete records.
enum DeltaBatchMessage {
    /// The part of an item that follows its ID. Its byte strings point into a frame.
    struct Item {
        let baseKey: UnsafeRawBufferPointer
        private let baseVersion: GrepvineVersion
        private let baseHash: UInt64
        /// The bytes of the record before its value.
        private let head: UnsafeRawBufferPointer
        /// The value as an encoded `ByteDelta`.
        private let delta: UnsafeRawBufferPointer
        let suffix: AcceptBatchMessage.Suffix

        init?(from reader: inout BatchFrameReader) {
            guard let baseKey = reader.key(), let version = reader.version(),
                let hash = reader.word(), let head = reader.string(), let delta = reader.string(),
                let suffix = AcceptBatchMessage.Suffix(from: &reader)
            else { return nil }
            self.baseKey = baseKey
            baseVersion = version
            baseHash = hash
            self.head = head
            self.delta = delta
            self.suffix = suffix
        }

        /// Returns whether `base` is the record from which the sender computed the delta.
        func isBased(on base: RecordView) -> Bool {
            base.version == baseVersion && !base.isTombstone
                && ValueDelta.hash(of: base.value.bytes) == baseHash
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

extension ValueDelta {
    /// Encodes the item of a `deltaBatch` from that of an `acceptBatch`.
    func item(replacing accept: UnsafeRawBufferPointer, baseKey: GrepvineKey) -> [UInt8] {
        let record = RecordView(start: accept.baseAddress.unsafelyUnwrapped)
        var item = ByteWriter(
            capacity: 72 + baseKey.bytes.count + accept.count - record.valueLength + encoded.count)
        item.write(uint16Prefixed: baseKey.bytes)
        item.write(baseVersion)
        item.write(baseHash)
        item.write(UInt32(record.valueStart))
        item.write(raw: UnsafeRawBufferPointer(rebasing: accept[..<record.valueStart]))
        item.write(UInt32(encoded.count))
        item.write(raw: encoded)
        item.write(raw: UnsafeRawBufferPointer(rebasing: accept[record.size...]))
        return item.bytes
    }
}
