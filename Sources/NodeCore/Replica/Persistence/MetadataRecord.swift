import GrepvineDistCore
import GrepvineStorage

/// Replica state that must survive a restart but is not a key's record. Each metadata record is
/// appended to the write-ahead log when it takes effect, and every checkpoint contains the ones
/// still in effect.
enum MetadataRecord: Hashable {
    /// The purge horizon of a partition (rules T2–T4).
    case horizon(PurgeHorizonTable.Entry)
    /// A Paxos promise: the replica accepts no version of the key below the ballot until the atomic
    /// command or transaction ends (rule C2).
    case promise(GrepvineVersion, GrepvineKey, transaction: CommitRecord.ID?)
    /// The proposer has released its promise without a write.
    case released(GrepvineVersion, GrepvineKey)
    /// A write has ended the key's promises up to this ballot. Logged only for a locked key.
    case fulfilled(GrepvineVersion, GrepvineKey)
    /// The key must be rewritten before it is read (rule C2).
    case provisional(GrepvineKey)
    /// Values were evicted, so repair must not restore older versions from other owners (rule E1).
    case evictions
    /// Replaces `evictions` under `volatile-s3fifo`: no later version is in the eviction history.
    case evictionsUpTo(HybridTimestamp)
    /// The records of these `PeerEvictionNotice`s were evicted. A checkpoint lists them as dead.
    case evictedRecords([UInt8])
    /// The highest timestamp seen. Timestamps can remain ahead of the wall clock after the
    /// cluster's clocks ran fast for a while (rule V3).
    case clock(HybridTimestamp)
    /// The latest progress marker of this node or of another member (rule D2).
    case progress(ProgressMarker, of: NodeID)
    /// Where the log ended. Only in checkpoints.
    case logEnd(LogPosition)
    /// A root among the `WithheldRecords`. Only in checkpoints.
    case withheldRoot(Record)
    /// The bytes of records in each log file, by its serial number. Only in checkpoints.
    case fileLengths([UInt64: UInt64])
    /// The description of damage that recovery has yet to repair. Only in checkpoints.
    case damage(String)
    /// The epochs of this directory's boots that began without a topology. Only in checkpoints.
    case bootsWithoutTopology([UInt64])
    /// The node is recovering, but has lost only unsynced records. Only in checkpoints.
    case startedComplete
    /// A member's entry in `MissedWrites`, which replaces its earlier ones.
    case missedWrites(PartitionSet, by: NodeID)

    /// Whether the record begins, changes or ends a promise.
    var concernsPromise: Bool {
        switch self {
        case .promise, .released, .fulfilled, .provisional: true
        default: false
        }
    }

    /// The disk encoding: a one-byte tag, the fixed-width fields, and the key if there is one.
    var encoded: [UInt8] {
        var bytes = ByteWriter(capacity: 64)
        switch self {
        case .horizon(let entry):
            bytes.write(case: 1, entry.partition, entry.horizon, entry.reportedUpTo)
            for clock in entry.partialRounds { bytes.write(clock.rawValue) }
        case .promise(let ballot, let key, let transaction):
            bytes.write((transaction == nil ? 2 : 3) as UInt8)
            bytes.write(ballot)
            if let transaction { bytes.write(fields: transaction.packed, transaction.ballot) }
            bytes.write(raw: key.bytes)
        case .released(let ballot, let key), .fulfilled(let ballot, let key):
            if case .released = self { bytes.write(11 as UInt8) } else { bytes.write(12 as UInt8) }
            bytes.write(ballot)
            bytes.write(raw: key.bytes)
        case .provisional(let key):
            bytes.write(10 as UInt8)
            bytes.write(raw: key.bytes)
        case .progress(let marker, let member): bytes.write(case: 6, member, marker)
        case .logEnd(let position): bytes.write(case: 7, position)
        case .withheldRoot(let root):
            bytes.write(8 as UInt8)
            bytes.write(raw: root.encoded())
        case .evictions: bytes.write(4 as UInt8)
        case .evictionsUpTo(let clock): bytes.write(case: 9, clock)
        case .evictedRecords(let notices):
            bytes.write(13 as UInt8)
            bytes.write(raw: notices)
        case .clock(let clock): bytes.write(case: 5, clock)
        case .fileLengths(let lengths): bytes.write(case: 14, lengths)
        case .damage(let description): bytes.write(case: 15, description)
        case .bootsWithoutTopology(let epochs): bytes.write(case: 16, epochs)
        case .startedComplete: bytes.write(17 as UInt8)
        case .missedWrites(let partitions, let member): bytes.write(case: 18, partitions, member)
        }
        return bytes.bytes
    }

    /// Decodes a metadata record. Returns nil for an unknown tag or malformed input.
    init?(decoding bytes: [UInt8]) {
        var rest = bytes.span.bytes
        guard let record = try? Self.read(from: &rest), rest.isEmpty else { return nil }
        self = record
    }

    private static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 1:
            let partition = try body.read(Partition.self)
            let horizon = try body.read(PurgeHorizon.self)
            let reported = try body.read(HybridTimestamp.self)
            var rounds: [HybridTimestamp] = []
            while !body.isEmpty { rounds.append(try body.read()) }
            return .horizon(
                PurgeHorizonTable.Entry(
                    partition: partition, horizon: horizon, reportedUpTo: reported,
                    partialRounds: rounds))
        case 2: return try .promise(body.read(), body.readRestOfKey(), transaction: nil)
        case 3:
            let ballot = try body.read(GrepvineVersion.self)
            let packed = try body.read(UInt64.self)
            let id = try body.read(GrepvineVersion.self) {
                CommitRecord.ID(packed: packed, ballot: $0)
            }
            return .promise(ballot, try body.readRestOfKey(), transaction: id)
        case 4: return .evictions
        case 5: return .clock(try body.read())
        case 6:
            let member = try body.read(NodeID.self)
            return .progress(try body.read(), of: member)
        case 7:
            let position = try body.read(LogPosition.self)
            _ = try body.readRest()
            return .logEnd(position)
        case 8:
            return try body.read(count: body.byteCount) {
                $0.withUnsafeBytes { RecordView.validated($0, checkingCRC: false)?.record }.map(
                    withheldRoot)
            }
        case 9: return .evictionsUpTo(try body.read())
        case 10: return .provisional(try body.readRestOfKey())
        case 11: return try .released(body.read(), body.readRestOfKey())
        case 12: return try .fulfilled(body.read(), body.readRestOfKey())
        case 13: return .evictedRecords(try body.readRest())
        case 14: return .fileLengths(try body.read())
        case 15: return .damage(try body.read())
        case 16: return .bootsWithoutTopology(try body.read())
        case 17: return .startedComplete
        case 18: return try .missedWrites(body.read(), by: body.read())
        default: throw MalformedMessage()
        }
    }
}

extension RawSpan {
    fileprivate mutating func readRest() throws(MalformedMessage) -> [UInt8] {
        try read(count: byteCount) { [UInt8](copying: $0) }
    }

    fileprivate mutating func readRestOfKey() throws(MalformedMessage) -> GrepvineKey {
        guard (1...GrepvineKey.maxLength).contains(byteCount) else { throw MalformedMessage() }
        return GrepvineKey(try readRest())
    }
}
