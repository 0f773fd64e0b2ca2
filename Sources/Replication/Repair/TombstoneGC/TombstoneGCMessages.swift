package import GrepvineDistCore
import GrepvineTransport

/// Asks a member for its watermark: the timestamp below which it has no writes in flight.
package struct WatermarkMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.watermark
}

/// Carries the sender's watermark. Every write that the sender coordinated below this timestamp has
/// reached all of its owners (rule T1).
package struct WatermarkReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.watermarkReply

    package var watermark: HybridTimestamp

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8)
        body.write(watermark.rawValue)
        return body.bytes
    }

    package init(_ watermark: HybridTimestamp) { self.watermark = watermark }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == 8 else { return nil }
        watermark = HybridTimestamp(rawValue: body.word(at: 0))
    }
}

/// Starts a tombstone GC round. The receiver raises the partition's purge horizon to `limit` and
/// replies with a digest of its records up to that timestamp (rule T2).
package struct HorizonProposeMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.horizonPropose

    package var partition: Partition
    package var limit: HybridTimestamp

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 10)
        body.write(partition.number)
        body.write(limit.rawValue)
        return body.bytes
    }

    init(_ partition: Partition, _ limit: HybridTimestamp) {
        self.partition = partition
        self.limit = limit
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard body.count == 10, let partition = reader.readPartition(),
            let limit = reader.readUInt64()
        else { return nil }
        self.init(partition, HybridTimestamp(rawValue: limit))
    }
}

/// Reply to `HorizonProposeMessage`: the digest of the sender's records up to the proposed purge
/// timestamp, or nil if the sender cannot take part.
package struct HorizonAckMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.horizonAck

    var digest: PartitionDigest?
    /// Whether the round must wait for the sender's `HorizonSyncedMessage`.
    var isUnsynced = false

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 25)
        body.write(UInt8(digest == nil ? 0 : isUnsynced ? 2 : 1))
        if let digest { body.write(digest) }
        return body.bytes
    }

    init(_ digest: PartitionDigest?) { self.digest = digest }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        let status = reader.readUInt8()
        isUnsynced = status == 2
        switch status {
        case 0: digest = nil
        case 1, 2:
            guard let digest = reader.readDigest() else { return nil }
            self.digest = digest
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }
}

/// Second reply to `HorizonProposeMessage`: the sender has the round and its records on disk.
package struct HorizonSyncedMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.horizonSynced

    package var partition: Partition

    init(_ partition: Partition) { self.partition = partition }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 2)
        body.write(partition.number)
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard body.count == 2, let partition = reader.readPartition() else { return nil }
        self.init(partition)
    }
}

/// Completes a tombstone GC round: all participants hold the same records up to the proposed
/// timestamp, so they may purge the tombstones below it (rule T4). Encoded like
/// `HorizonProposeMessage`.
package struct HorizonStableMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.horizonStable

    package var round: HorizonProposeMessage

    init(_ partition: Partition, _ limit: HybridTimestamp) {
        round = HorizonProposeMessage(partition, limit)
    }

    package func encoded() -> [UInt8] { round.encoded() }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let round = HorizonProposeMessage(decoding: body) else { return nil }
        self.round = round
    }
}

/// The sender's purge horizons for a set of partitions. Partitions without a horizon may be
/// omitted.
package struct HorizonList: Equatable {
    var entries: [(partition: Partition, horizon: PurgeHorizon)] = []

    static let entryBytes = 18

    package static func == (left: Self, right: Self) -> Bool {
        left.entries.elementsEqual(right.entries, by: ==)
    }

    subscript(partition: Partition) -> PurgeHorizon {
        entries.first { $0.partition == partition }?.horizon ?? .none
    }

    func write(to writer: inout ByteWriter) {
        writer.write(UInt16(entries.count))
        for (partition, horizon) in entries {
            writer.write(partition.number)
            writer.write(horizon)
        }
    }

    init(_ partition: Partition, _ horizon: PurgeHorizon) { entries = [(partition, horizon)] }

    init(_ partitions: some Sequence<Partition>, in table: PurgeHorizonTable) {
        for partition in partitions where table[partition] != .none {
            entries.append((partition, table[partition]))
        }
    }

    init?(reading reader: inout ByteReader) {
        guard let count = reader.readUInt16(), Int(count) <= Partition.count,
            reader.remaining >= Int(count) * Self.entryBytes
        else { return nil }
        for _ in 0..<count {
            guard let partition = reader.readPartition(), let horizon = reader.readHorizon()
            else { return nil }
            entries.append((partition, horizon))
        }
    }
}

extension ByteWriter {
    mutating func write(_ horizon: PurgeHorizon) {
        write(horizon.limit.rawValue)
        write(horizon.stable.rawValue)
    }
}

extension ByteReader {
    /// Decodes a `PurgeHorizon`. Returns nil if the input is truncated, or if its `stable`
    /// timestamp is above its `limit`, which is never valid.
    mutating func readHorizon() -> PurgeHorizon? {
        guard let horizon = readUInt64(), let stable = readUInt64(), stable <= horizon else {
            return nil
        }
        return PurgeHorizon(
            limit: HybridTimestamp(rawValue: horizon), stable: HybridTimestamp(rawValue: stable))
    }
}
