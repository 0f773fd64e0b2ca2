package import GrepvineDistCore
import GrepvineStorage

/// Requests one page of a partition's records, for recovery or a move. If the digests match at the
/// first page, the peer sends no records.
package struct RecoveryPullMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.pull
    package static let layout = WireLayout(
        Self.init, \.partition, \.cursor, \.digest, \.horizon, \.purpose, \.fingerprints)

    package var partition: Partition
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
    enum Purpose: UInt8, WireValue {
        /// The sender has lost records (rule R5).
        case recovery
        /// The partition is about to move to the sender, which is not an owner yet.
        case copy
        /// The partition is in its joint phase, and the sender must catch up (rule M3).
        case catchUp

        var kind: TransferKind {
            switch self {
            case .recovery: .recovery
            case .copy: .copy
            case .catchUp: .catchUp
            }
        }

        var spanName: String {
            switch self {
            case .recovery: "recovery"
            case .copy: "rebalance copy"
            case .catchUp: "rebalance catch-up"
            }
        }
    }

    static let maxFingerprints = 1 << 20
}

/// The eviction history of one partition: key hashes, each with the timestamp up to which that key
/// was evicted. Up to the timestamp `floor`, any key may have been evicted, listed or not.
struct EvictionList: WireValue {
    var floor = HybridTimestamp(rawValue: 0)
    var entries: [(name: UInt64, clock: HybridTimestamp)] = []

    var latest: HybridTimestamp { entries.map(\.clock).reduce(floor, max) }

    static let maxEntries = 16_384

    var isValid: Bool { entries.count <= Self.maxEntries }

    func write(to body: inout ByteWriter) {
        floor.write(to: &body)
        body.write(UInt32(entries.count))
        for (name, clock) in entries { body.write(name, clock.rawValue) }
    }

    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var list = EvictionList(floor: try body.read())
        for _ in 0..<(try body.read(UInt32.self)) {
            list.entries.append(try (body.read(), body.read()))
        }
        return list
    }
}

/// One page of a partition, in reply to `RecoveryPullMessage`.
struct RecoveryPullReplyMessage: RecordPageMessage, WireStruct {
    static let layout = WireLayout(
        Self.init, \.status, \.next, \.isRecovering, \.horizon, \.evictions, \.isServingClients,
        \.withholdsRoots, \.skippedKeys, \.resetLimit, \.condition, \.frequencies)

    /// What the sender has found.
    enum Status: UInt8, WireValue {
        case equal = 0
        case page = 1
        /// The sender does not own the partition, or the two nodes are in different epochs.
        case notOwner = 2
        /// The digests differ, and the request had no fingerprints.
        case differs = 3
        /// Promises from before the joint phase have yet to end (rule M3), or a purge round from
        /// before the copy (rule M8).
        case draining = 4
    }

    var status: Status
    /// The cursor of the next page; nil on the last page.
    var next: UInt64?
    /// Whether the sender is recovering too, and so may lack writes that it acknowledged (rule R5).
    var isRecovering = false
    /// The sender's tombstone GC state for the partition: the timestamps up to which it rejects
    /// writes and may have purged tombstones.
    var horizon: PurgeHorizon
    var evictions = EvictionList()
    var isServingClients = false
    /// Whether the sender has `WithheldRecords` that it may yet store, and that the page lacks.
    var withholdsRoots = false
    /// The hashes of the keys that were left out for their fingerprints. Only a node that has
    /// evicted lists them, because the receiver then drops the old records that the sender lacks.
    var skippedKeys: [UInt64] = []
    /// The sender's `ReplicaRecovery.limitOfLostWrites`.
    var resetLimit: HybridTimestamp?
    var condition = LogCondition.complete
    /// The count of recent reads of each record in the page, if the cluster evicts (rule E2).
    var frequencies: [UInt8] = []
}
