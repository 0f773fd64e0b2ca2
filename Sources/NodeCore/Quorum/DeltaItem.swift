import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// An item of a `deltaBatch`: a `WriteItem` whose value is a difference from a *base*, a record
/// that the replica probably stores (docs/design/data-types.md). The replica rebuilds the record,
/// so it stores and compares complete records. The item points into the frame.
struct DeltaItem {
    let id: UInt64
    let terms: WriteTerms
    let baseKey: UnsafeRawBufferPointer
    private let baseVersion: GrepvineVersion
    private let baseHash: UInt64
    /// The bytes of the record before its value.
    private let head: UnsafeRawBufferPointer
    /// The value as an encoded `ByteDelta`.
    private let delta: UnsafeRawBufferPointer
    let replies: UnsafeRawBufferPointer

    init?(from reader: inout BatchFrameReader) {
        guard let id = reader.word(), let (terms, length) = WriteTerms.read(from: &reader),
            let baseKey = reader.key(), let version = reader.version(), let hash = reader.word(),
            let head = reader.string(), let delta = reader.string(),
            let replies = reader.take(length)
        else { return nil }
        self.id = id
        self.terms = terms
        self.baseKey = baseKey
        baseVersion = version
        baseHash = hash
        self.head = head
        self.delta = delta
        self.replies = replies
    }

    /// Returns whether `base` is the record from which the sender computed the delta.
    func isBased(on base: RecordView) -> Bool {
        base.version == baseVersion && !base.isTombstone
            && ValueDelta.hash(of: base.value.bytes) == baseHash
    }

    /// Replaces the contents of `record` with the encoded record, which is not validated. Returns
    /// false if the delta is malformed.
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

extension ValueDelta {
    /// Creates the difference between a value and the local record under the key `base`, if that
    /// is worth sending instead of the value.
    init?(
        _ value: UnsafeRawBufferPointer, against base: GrepvineKey, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // The value is small, or the base is not at hand or much larger than the value.
        guard value.count >= context.limits.minDeltaSize, context.routes.maxOwnerCount > 1,
            let stored = replica.store.find(base), !stored.isTombstone, !stored.isStub,
            stored.valueLength <= value.count * ValueDelta.maxBaseRatio,
            let base = replica.store.original(of: stored)
        else { return nil }
        self.init(
            value.bytes, against: base.value.bytes, version: base.version, overhead: base.keyLength)
    }

    /// Encodes what follows the terms in a `DeltaItem`.
    ///
    /// - Parameter payload: The record, followed by the replies.
    func payload(replacing payload: UnsafeRawBufferPointer, baseKey: GrepvineKey) -> [UInt8] {
        let record = RecordView(start: payload.baseAddress.unsafelyUnwrapped)
        var item = ByteWriter(
            capacity: 72 + baseKey.bytes.count + payload.count - record.valueLength + encoded.count)
        item.write(uint16Prefixed: baseKey.bytes)
        item.write(baseVersion)
        item.write(baseHash)
        item.write(UInt32(record.valueStart))
        item.write(raw: UnsafeRawBufferPointer(rebasing: payload[..<record.valueStart]))
        item.write(UInt32(encoded.count))
        item.write(raw: encoded)
        item.write(raw: UnsafeRawBufferPointer(rebasing: payload[record.size...]))
        return item.bytes
    }
}
