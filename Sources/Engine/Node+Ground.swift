package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineStorage

/// What the runtime and the front ends see of a node without going through its ground.
extension Node {
    package var id: NodeID { ground.id }
    package var bootEpoch: UInt64 { ground.bootEpoch }

    package var configuration: NodeConfiguration {
        _read { yield ground.configuration }
    }

    package var topology: Topology? {
        _read { yield ground.topology }
    }

    /// The time of the latest event.
    package var now: Moment {
        get { ground.now }
        set { ground.now = newValue }
    }

    package var gossip: Membership {
        _read { yield ground.gossip }
    }

    package var store: RecordStore {
        _read { yield ground.store }
    }

    package var peers: PeerTable {
        _read { yield ground.peers }
    }

    package var metrics: NodeMetrics {
        _read { yield ground.metrics }
        _modify { yield &ground.metrics }
    }

    package var effects: [Effect] {
        _read { yield ground.effects }
        _modify { yield &ground.effects }
    }

    /// The time that this node goes by when the clocks of its machine say `raw`. The runtime asks
    /// once a turn, and gives every event the answer.
    package mutating func moment(_ raw: Moment) -> Moment {
        ground.advance(to: ground.time.moment(raw))
        return ground.now
    }

    /// The wall time that this node goes by when its clocks say `raw`, without advancing the node.
    package func wall(at raw: Moment) -> WallTime {
        var time = ground.time
        return time.moment(raw).wall
    }
}
