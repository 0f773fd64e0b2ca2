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

    /// The disk encoding: a one-byte tag, the fixed-width fields, and the key if there is one.
    var encoded: [UInt8] {
        var bytes = ByteWriter(capacity: 64)
        switch self {
        case .horizon(let entry):
            bytes.write(1 as UInt8)
            bytes.write(entry.partition.number)
            let clocks = [entry.horizon.limit, entry.horizon.stable, entry.reportedUpTo]
            for clock in clocks + entry.partialRounds { bytes.write(clock.rawValue) }
        case .promise(let ballot, let key, let transaction):
            bytes.write((transaction == nil ? 2 : 3) as UInt8)
            bytes.write(ballot)
            if let transaction {
                bytes.write(transaction.packed)
                bytes.write(transaction.ballot)
            }
            bytes.write(raw: key.bytes)
        case .released(let ballot, let key), .fulfilled(let ballot, let key):
            if case .released = self { bytes.write(11 as UInt8) } else { bytes.write(12 as UInt8) }
            bytes.write(ballot)
            bytes.write(raw: key.bytes)
        case .provisional(let key):
            bytes.write(10 as UInt8)
            bytes.write(raw: key.bytes)
        case .progress(let marker, let member):
            bytes.write(6 as UInt8)
            bytes.write(marker, of: member)
        case .logEnd(let position):
            bytes.write(7 as UInt8)
            position.encode(into: &bytes)
        case .withheldRoot(let root):
            bytes.write(8 as UInt8)
            bytes.write(raw: root.encoded())
        case .evictions: bytes.write(4 as UInt8)
        case .evictionsUpTo(let clock):
            bytes.write(9 as UInt8)
            bytes.write(clock.rawValue)
        case .evictedRecords(let notices):
            bytes.write(13 as UInt8)
            bytes.write(raw: notices)
        case .clock(let clock):
            bytes.write(5 as UInt8)
            bytes.write(clock.rawValue)
        }
        return bytes.bytes
    }

    /// Decodes a metadata record. Returns nil for an unknown tag or malformed input.
    init?(decoding bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        switch reader.readUInt8() {
        case 1:
            guard let partition = reader.readPartition(), let horizon = reader.readHorizon(),
                let reported = reader.readUInt64(), reader.remaining.isMultiple(of: 8)
            else { return nil }
            var rounds: [HybridTimestamp] = []
            while let round = reader.readUInt64() {
                rounds.append(HybridTimestamp(rawValue: round))
            }
            self = .horizon(
                PurgeHorizonTable.Entry(
                    partition: partition, horizon: horizon,
                    reportedUpTo: HybridTimestamp(rawValue: reported), partialRounds: rounds))
        case 2:
            guard let ballot = reader.readVersion(), let key = reader.readRestOfKey() else {
                return nil
            }
            self = .promise(ballot, key, transaction: nil)
        case 3:
            guard let ballot = reader.readVersion(), let word = reader.readUInt64(),
                let first = reader.readVersion(),
                let transaction = CommitRecord.ID(packed: word, ballot: first),
                let key = reader.readRestOfKey()
            else { return nil }
            self = .promise(ballot, key, transaction: transaction)
        case 4:
            guard reader.remaining == 0 else { return nil }
            self = .evictions
        case 5:
            guard let clock = reader.readUInt64(), reader.remaining == 0 else { return nil }
            self = .clock(HybridTimestamp(rawValue: clock))
        case 6:
            guard let (member, marker) = reader.readMemberMarker(), reader.remaining == 0 else {
                return nil
            }
            self = .progress(marker, of: member)
        case 7:
            guard let position = LogPosition(from: &reader) else { return nil }
            self = .logEnd(position)
        case 8:
            let root = Array(bytes.dropFirst()).withUnsafeBytes {
                RecordView.validated($0, checkingCRC: false)?.record
            }
            guard let root else { return nil }
            self = .withheldRoot(root)
        case 9:
            guard let clock = reader.readUInt64(), reader.remaining == 0 else { return nil }
            self = .evictionsUpTo(HybridTimestamp(rawValue: clock))
        case 10:
            guard let key = reader.readRestOfKey() else { return nil }
            self = .provisional(key)
        case 11, 12:
            guard let ballot = reader.readVersion(), let key = reader.readRestOfKey() else {
                return nil
            }
            self = bytes[0] == 11 ? .released(ballot, key) : .fulfilled(ballot, key)
        case 13: self = .evictedRecords(Array(bytes.dropFirst()))
        default: return nil
        }
    }
}

extension ByteReader {
    fileprivate mutating func readRestOfKey() -> GrepvineKey? {
        guard let bytes = read(count: remaining), (1...GrepvineKey.maxLength).contains(bytes.count)
        else {
            return nil
        }
        return GrepvineKey(Array(bytes))
    }
}
