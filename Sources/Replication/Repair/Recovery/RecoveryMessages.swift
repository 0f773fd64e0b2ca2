import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Requests one page of a partition's records, for recovery or a move. If the digests match at the
/// first page, the peer sends no records.
package struct RecoveryPullMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.pull

    var partition: Partition
    /// 0 for the first page; afterwards the `next` cursor of the previous reply.
    var cursor: UInt64
    var digest: PartitionDigest
    /// The sender's tombstone GC state for the partition: the timestamps up to which it rejects
    /// writes and may have purged tombstones.
    var horizon: PurgeHorizon
    var purpose = Purpose.recovery
    /// The records that the sender has, and that the peer leaves out. If nil, the peer only reports
    /// whether the digests differ.
    var fingerprints: [UInt64]?

    /// Why a partition is copied.
    enum Purpose: UInt8 {
        /// The sender has lost records (rule R5).
        case recovery
        /// The partition is about to move to the sender, which is not an owner yet.
        case copy
        /// The partition is in its joint phase, and the sender must catch up (rule M3).
        case catchUp

        var spanName: String {
            switch self {
            case .recovery: "recovery"
            case .copy: "rebalance copy"
            case .catchUp: "rebalance catch-up"
            }
        }
    }

    static let maxFingerprints = 1 << 20

    /// A hash of the record's key and version.
    static func fingerprint(of record: RecordView) -> UInt64 {
        SketchEntryHasher.of(key: record.key.bytes, version: record.version, salt: 0)
    }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 52 + 8 * (fingerprints?.count ?? 0))
        body.write(partition.number)
        body.write(cursor)
        body.write(digest)
        body.write(horizon)
        body.write(purpose.rawValue)
        body.write(UInt8(fingerprints == nil ? 0 : 1))
        for fingerprint in fingerprints ?? [] { body.write(fingerprint) }
        return body.bytes
    }
}

extension RecoveryPullMessage {
    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let partition = reader.readPartition(),
            let cursor = reader.readUInt64(), let digest = reader.readDigest(),
            let horizon = reader.readHorizon()
        else { return nil }
        self.init(partition: partition, cursor: cursor, digest: digest, horizon: horizon)
        guard let purpose = reader.readUInt8().flatMap(Purpose.init),
            let hasFingerprints = reader.readUInt8(), hasFingerprints <= 1,
            reader.remaining.isMultiple(of: 8), hasFingerprints == 1 || reader.remaining == 0
        else { return nil }
        self.purpose = purpose
        guard hasFingerprints == 1 else { return }
        fingerprints = stride(from: 52, to: body.count, by: 8).map { body.word(at: $0) }
    }
}

/// The eviction history of one partition: key hashes, each with the timestamp up to which that key
/// was evicted. Up to the timestamp `floor`, any key may have been evicted, listed or not.
struct EvictionList {
    var floor = HybridTimestamp(rawValue: 0)
    var entries: [(name: UInt64, clock: HybridTimestamp)] = []

    var latest: HybridTimestamp { entries.map(\.clock).reduce(floor, max) }

    static let entryBytes = 16
    static let maxEntries = 16_384
}

/// One page of a partition, in reply to `RecoveryPullMessage`. The body is a 64-byte header, 16
/// bytes per eviction entry (final reply only), the skipped keys, and the concatenated records in
/// their storage encoding. In the header's second word, bit 0 means that another page follows,
/// bit 1 that the sender is recovering, bit 2 that it serves clients, bit 3 that it withholds
/// roots, and the upper half is the number of skipped keys.
struct RecoveryPullReplyMessage {
    /// What the sender has found.
    enum Status: UInt64 {
        case equal = 0
        case page = 1
        /// The sender does not own the partition, or the two nodes are in different epochs.
        case notOwner = 2
        /// The digests differ, and the request had no fingerprints.
        case differs = 3
        /// Promises from before the joint phase have yet to end (rule M3).
        case draining = 4
    }

    var status: Status
    /// The cursor of the next page; nil on the last page.
    var next: UInt64?
    /// Whether the sender is recovering too, and so may lack writes that it acknowledged (rule R5).
    var isRecovering: Bool
    /// The sender's tombstone GC state for the partition: the timestamps up to which it rejects
    /// writes and may have purged tombstones.
    var horizon: PurgeHorizon
    var evictions: EvictionList
    var isServingClients = false
    /// Whether the sender has `WithheldRecords` that it may yet store, and that the page lacks.
    var withholdsRoots = false
    /// The hashes of the keys that were left out for their fingerprints. Only a node that has
    /// evicted lists them, because the receiver then drops the old records that the sender lacks.
    var skippedKeys: [UInt64] = []
    /// The sender's `ReplicaRecovery.limitOfLostWrites`.
    var resetLimit: HybridTimestamp?

    static let size = 64

    func encoded(with records: [UInt8] = []) -> [UInt8] {
        var body = ByteWriter(capacity: Self.size + records.count)
        body.write(status.rawValue)
        let flags = [next != nil, isRecovering, isServingClients, withholdsRoots]
        body.write(flags.reversed().reduce(0 as UInt32) { $0 << 1 | ($1 ? 1 : 0) })
        body.write(UInt32(skippedKeys.count))
        body.write(next ?? 0)
        body.write(horizon)
        body.write(evictions.floor.rawValue)
        body.write(UInt64(evictions.entries.count))
        body.write(resetLimit?.rawValue ?? 0)
        for (name, clock) in evictions.entries {
            body.write(name)
            body.write(clock.rawValue)
        }
        for key in skippedKeys { body.write(key) }
        body.write(raw: records)
        return body.bytes
    }

    init(
        _ status: Status, next: UInt64? = nil, isRecovering: Bool = false, horizon: PurgeHorizon,
        evictions: EvictionList = EvictionList()
    ) {
        self.status = status
        self.next = next
        self.isRecovering = isRecovering
        self.horizon = horizon
        self.evictions = evictions
    }

    /// Decodes the message and returns it with the bytes of its records, which are not validated
    /// here.
    static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (message: RecoveryPullReplyMessage, records: UnsafeRawBufferPointer)? {
        guard body.count >= size, let status = Status(rawValue: body.word(at: 0)),
            body.word(at: 8) & 0xffff_ffff <= 15, body.word(at: 32) <= body.word(at: 24)
        else { return nil }
        let horizon = PurgeHorizon(
            limit: HybridTimestamp(rawValue: body.word(at: 24)),
            stable: HybridTimestamp(rawValue: body.word(at: 32)))
        let next = body.word(at: 8) & 1 == 1 ? body.word(at: 16) : nil
        guard let (evictions, start) = decode(evictions: body) else { return nil }
        let end = start + Int(body.word(at: 8) >> 32) * 8
        guard end <= body.count else { return nil }
        var message = RecoveryPullReplyMessage(
            status, next: next, isRecovering: body.word(at: 8) & 2 == 2, horizon: horizon,
            evictions: evictions)
        message.isServingClients = body.word(at: 8) & 4 == 4
        message.withholdsRoots = body.word(at: 8) & 8 == 8
        if body.word(at: 56) > 0 {
            message.resetLimit = HybridTimestamp(rawValue: body.word(at: 56))
        }
        message.skippedKeys = stride(from: start, to: end, by: 8).map { body.word(at: $0) }
        return (message, UnsafeRawBufferPointer(rebasing: body[end...]))
    }

    private static func decode(
        evictions body: UnsafeRawBufferPointer
    ) -> (list: EvictionList, end: Int)? {
        let count = body.word(at: 48)
        guard count <= EvictionList.maxEntries else { return nil }
        let end = size + Int(count) * EvictionList.entryBytes
        guard body.count >= end else { return nil }
        var list = EvictionList(floor: HybridTimestamp(rawValue: body.word(at: 40)))
        for offset in stride(from: size, to: end, by: EvictionList.entryBytes) {
            let clock = HybridTimestamp(rawValue: body.word(at: offset + 8))
            list.entries.append((body.word(at: offset), clock))
        }
        return (list, end)
    }
}

extension ByteWriter {
    mutating func write(_ digest: PartitionDigest) {
        write(digest.count)
        write(digest.low)
        write(digest.high)
    }
}

extension ByteReader {
    mutating func readDigest() -> PartitionDigest? {
        guard let count = readUInt64(), let low = readUInt64(), let high = readUInt64() else {
            return nil
        }
        return PartitionDigest(count: count, low: low, high: high)
    }

    mutating func readPartition() -> Partition? {
        guard let number = readUInt16(), Int(number) < Partition.count else { return nil }
        return Partition(number: number)
    }
}
