package import GrepvineDistCore

/// Carries the sender's topology.
package struct TopologyMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.topology
    package static let layout = WireLayout(Self.init, \.topology)

    package var topology: Topology

    package init(_ topology: Topology) { self.topology = topology }
}

/// Gossip broadcast that identifies a newly adopted topology.
package struct TopologyAnnouncement: WireStruct {
    package static let layout = WireLayout(Self.init, \.clusterID, \.epoch, \.digest)

    var clusterID: NodeID
    var epoch: UInt64
    var digest: UInt64
}
