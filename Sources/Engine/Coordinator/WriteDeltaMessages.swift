import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// `writeDelta`: a `write` whose value is given as a difference from a record that the replica
/// probably stores (design decision 0091). The replica rebuilds the body of the `write` and handles
/// that, so it stores and compares the complete record.
struct WriteDeltaMessage: DecodablePeerMessage, Equatable {
    static let kind = PeerMessageKind.writeDelta

    let baseKey: Key
    let baseVersion: Version
    /// The hash of the base's value. Without it, a damaged base would yield a record that differs
    /// from the other replicas' under the same version.
    let baseHash: UInt64
    /// The bytes of the `write` body before the record's value.
    var head: [UInt8] = []
    /// The bytes of the `write` body after the record's value.
    let trailer: [UInt8]
    /// The value as an encoded `ByteDelta`.
    let delta: [UInt8]

    /// The largest ratio of the base's size to the value's. It keeps the work for a write
    /// proportional to the size of the write.
    private static let maxBaseRatio = 16

    /// Encodes a record against a base, without the `head`. Returns nil if that would save less
    /// than half of the value.
    init?(_ record: RecordView, against base: RecordView) {
        guard !base.isTombstone, !base.isStub,
            base.valueLength <= record.valueLength * Self.maxBaseRatio,
            let delta = ByteDelta(
                from: base.value.bytes, to: record.value.bytes,
                maxSize: record.valueLength / 2 - base.keyLength)
        else { return nil }
        (baseKey, baseVersion) = (Key(Array(base.key)), base.version)
        baseHash = Self.hash(of: base)
        trailer = Array(record.encoded[(record.valueStart + record.valueLength)...])
        self.delta = delta.encoded
    }

    private static func hash(of base: RecordView) -> UInt64 {
        FastHash.hash(base.value.bytes, seed: 0)
    }

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 40 + baseKey.bytes.count + head.count + delta.count)
        body.write(baseVersion.clock.rawValue)
        body.write(baseVersion.origin)
        body.write(baseHash)
        body.write(uint16Prefixed: baseKey.bytes)
        body.write(UInt32(head.count))
        body.write(raw: head)
        body.write(uint8Prefixed: trailer)
        body.write(raw: delta)
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let clock = reader.readUInt64(), let origin = reader.readUInt64(),
            let hash = reader.readUInt64(), let key = reader.readUInt16Prefixed(), !key.isEmpty,
            let headLength = reader.readUInt32(), let head = reader.read(count: Int(headLength)),
            let trailer = reader.readUInt8Prefixed(),
            let delta = reader.read(count: reader.remaining)
        else { return nil }
        baseVersion = Version(clock: HybridTimestamp(rawValue: clock), origin: origin)
        (baseKey, baseHash) = (Key(Array(key)), hash)
        (self.head, self.trailer, self.delta) = (Array(head), Array(trailer), Array(delta))
    }

    /// Returns the body of the `write`, or nil if `base` is not the record that the sender used.
    func writeBody(from base: RecordView) -> [UInt8]? {
        guard base.version == baseVersion, !base.isTombstone, Self.hash(of: base) == baseHash
        else { return nil }
        var body = ByteWriter(capacity: head.count + base.valueLength + delta.count + trailer.count)
        body.write(raw: head)
        guard ByteDelta.apply(delta.span.bytes, to: base.value.bytes, into: &body) else {
            return nil
        }
        body.write(raw: trailer)
        return body.bytes
    }

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let body = baseKey.bytes.withUnsafeBytes { key in
            let hash = node.replica.store.hash(of: key, partition: Partition(of: baseKey))
            return node.replica.load(key, hash, &node.context).flatMap(writeBody)
        }
        guard let body else {
            _ = node.context.send(DeltaBaseMissingMessage(), envelope.request, to: envelope.sender)
            return
        }
        if !body.withUnsafeBytes({ WriteMessage.receive($0, envelope, at: &node) }) {
            node.context.metrics.invalidFrames += 1
        }
    }
}

/// `deltaBaseMissing`: the replica has ignored a `writeDelta`, and needs the complete record.
struct DeltaBaseMissingMessage: EmptyMessage {
    static let kind = PeerMessageKind.deltaBaseMissing

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.writes.sendComplete(
            envelope.request, to: envelope.sender, &node.context, &node.replica)
    }
}
