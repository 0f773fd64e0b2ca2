package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineStorage

/// Shorthands for the runtime and the front ends.
extension Node {
    package var id: NodeID { context.id }
    package var bootEpoch: UInt64 { context.bootEpoch }

    package var configuration: NodeConfiguration {
        _read { yield context.configuration }
    }

    package var topology: Topology? {
        _read { yield context.topology }
    }

    /// The time of the latest event.
    package var now: Moment {
        get { context.now }
        set { context.now = newValue }
    }

    package var gossip: Membership {
        _read { yield context.gossip }
    }

    package var store: RecordStore {
        _read { yield replica.store }
    }

    package var peers: PeerTable {
        _read { yield context.peers }
    }

    package var metrics: NodeMetrics {
        _read { yield context.metrics }
        _modify { yield &context.metrics }
    }

    package var effects: [Effect] {
        _read { yield context.effects }
        _modify { yield &context.effects }
    }

    /// The time that this node goes by when the clocks of its machine say `raw`. The runtime asks
    /// once a turn, and gives every event the answer.
    package mutating func moment(_ raw: Moment) -> Moment {
        let now = context.time.moment(raw)
        replica.advance(to: now, &context)
        return context.now
    }

    /// The wall time that this node goes by when its clocks say `raw`, without advancing the node.
    package func wall(at raw: Moment) -> WallTime {
        var time = context.time
        return time.moment(raw).wall
    }
}
