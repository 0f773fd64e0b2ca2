package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineStorage

/// Shorthands for the runtime and the front ends.
extension Node {
    package var id: NodeID { context.id }

    @inline(__always)
    package var configuration: NodeConfiguration { context.configuration }

    @inline(__always)
    package var limits: NodeLimits { context.limits }

    package var topology: Topology? { context.topology }

    /// The time of the latest event.
    package var now: MonotonicAndWallTime {
        get { context.now }
        set { context.advance(to: newValue) }
    }

    package var gossip: Membership { context.gossip }

    package var store: RecordStore {
        _read { yield replica.store }
    }

    package var peers: PeerTable { context.peers }

    /// A read copies all metrics, so each turn of the event loop uses the properties below.
    package var metrics: NodeMetrics {
        get { context.metrics }
        _modify { yield &context.metrics }
    }

    package var requestCount: UInt64 { context.metrics.requests }

    package var peerFrameCount: UInt64 { context.metrics.frames }

    package var hasFinishedIngestBatches: Bool { context.metrics.ingest.hasFinishedBatches }

    package var effects: [NodeEffect] {
        get { context.effects }
        set {
            var effects = newValue
            context.swapEffects(with: &effects)
        }
    }

    /// Converts the machine's clock readings to cluster time and advances the node to it. The
    /// runtime calls this once per event-loop iteration and passes the result with every event.
    package func advanceClock(_ raw: MonotonicAndWallTime) -> MonotonicAndWallTime {
        let now = context.correct(raw)
        AbsenceDetector.advance(to: now, context, replica)
        return context.now
    }
}
