package import GrepvineDistCore

/// Carries the sender's topology.
package struct TopologyMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.topology
    package static let layout = WireLayout(Self.init, \.topology)

    package var topology: Topology

    package init(_ topology: Topology) { self.topology = topology }
}

/// Gossip broadcast that identifies a newly adopted topology.
package struct TopologyAnnouncement: Hashable {
    var clusterID: NodeID
    var epoch: UInt64
    var digest: UInt64

    init(_ topology: Topology) {
        clusterID = topology.clusterID
        epoch = topology.epoch
        digest = topology.digest
    }

    package init?(_ payload: [UInt8]) {
        var reader = ByteReader(payload)
        guard let id = reader.readNodeID(),
            let epoch = reader.readUInt64(), let digest = reader.readUInt64()
        else { return nil }
        clusterID = id
        (self.epoch, self.digest) = (epoch, digest)
    }

    var encoded: [UInt8] {
        var writer = ByteWriter(capacity: 32)
        for word in [clusterID.high, clusterID.low, epoch, digest] { writer.write(word) }
        return writer.bytes
    }
}
