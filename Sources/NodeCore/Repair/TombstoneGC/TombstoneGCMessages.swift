package import GrepvineDistCore

/// Carries the sender's watermark. Every write that the sender coordinated below this timestamp has
/// reached all of its owners (rule T1).
package struct WatermarkReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.watermarkReply
    package static let layout = WireLayout(Self.init, \.watermark)
    package static let isExtensible = false

    package var watermark: HybridTimestamp

    package init(_ watermark: HybridTimestamp) { self.watermark = watermark }
}

/// Starts a tombstone GC round. The receiver raises the partition's purge horizon to `limit` and
/// replies with a digest of its records up to that timestamp (rule T2).
package struct HorizonProposeMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.horizonPropose
    package static let layout = WireLayout(Self.init, \.partition, \.limit)
    package static let isExtensible = false

    package var partition: Partition
    package var limit: HybridTimestamp
}

/// Reply to `HorizonProposeMessage`: the digest of the sender's records up to the proposed purge
/// timestamp, or nil if the sender cannot take part.
package struct HorizonAckMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.horizonAck
    package static let layout = WireLayout(Self.init, \.digest, \.isUnsynced)
    package static let isExtensible = false

    var digest: PartitionDigest?
    /// Whether the round must wait for the sender's `HorizonSyncedMessage`.
    var isUnsynced = false
}

/// Second reply to `HorizonProposeMessage`: the sender has the round and its records on disk.
package struct HorizonSyncedMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.horizonSynced
    package static let layout = WireLayout(Self.init, \.partition)
    package static let isExtensible = false

    package var partition: Partition
}

/// Completes a tombstone GC round: all participants hold the same records up to the proposed
/// timestamp, so they may purge the tombstones below it (rule T4).
package struct HorizonStableMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.horizonStable
    package static let layout = WireLayout(Self.init, \.partition, \.limit)
    package static let isExtensible = false

    package var partition: Partition
    package var limit: HybridTimestamp
}

/// The sender's purge horizons for a set of partitions. Partitions without a horizon may be
/// omitted.
package struct HorizonList: Equatable, WireStruct {
    package static let layout = WireLayout(Self.init, \.entries)

    struct Entry: Equatable, WireStruct {
        static let layout = WireLayout(Self.init, \.partition, \.horizon)

        let partition: Partition
        let horizon: PurgeHorizon
    }

    var entries: [Entry]

    subscript(partition: Partition) -> PurgeHorizon {
        entries.first { $0.partition == partition }?.horizon ?? .none
    }

    package var isValid: Bool { entries.count <= Partition.count }
}

extension HorizonList {
    init(_ partition: Partition, _ horizon: PurgeHorizon) {
        entries = [Entry(partition: partition, horizon: horizon)]
    }

    init(_ partitions: some Sequence<Partition>, in table: PurgeHorizonTable) {
        entries = partitions.map { Entry(partition: $0, horizon: table[$0]) }.filter {
            $0.horizon != .none
        }
    }
}

extension PurgeHorizon: WireValue {
    package func write(to body: inout ByteWriter) { body.write(limit.rawValue, stable.rawValue) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let limit = try body.read(HybridTimestamp.self)
        return try body.read(HybridTimestamp.self) {
            $0 <= limit ? Self(limit: limit, stable: $0) : nil
        }
    }
}
