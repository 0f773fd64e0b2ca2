public import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// A change in an embedded node's readiness or in its view of the cluster.
@nonexhaustive public enum GrepvineServerEvent: Hashable, Sendable {
    /// A summary of the topology, which assigns partitions to members.
    public struct Topology: Hashable, Sendable {
        /// The version of the topology. It rises with each change.
        public let epoch: UInt64
        /// The names of the members in ascending order, including those that are joining, leaving
        /// or down.
        public let members: [String]
        /// Whether partitions are moving between members.
        public let isRebalancing: Bool
    }

    /// A member, as this node sees it. Membership spreads by gossip, so nodes may briefly disagree.
    public struct Member: Hashable, Sendable {
        /// The member's node name.
        public let name: String
        /// The address for RPC and gossip.
        public let address: GrepvineAddress
        /// The member's availability zone.
        public let zone: String
        /// The member's state in SWIM's failure detector: `alive`, `suspect`, `dead` or `left`.
        public let liveness: String

        fileprivate init(_ status: MemberStatus) {
            name = status.name
            address = status.address
            zone = status.zone
            liveness = status.liveness.rawValue
        }
    }

    /// The node has become ready.
    case ready
    /// The node is not ready, for this reason.
    case notReady(reason: String)
    /// A node has appeared, has restarted, or has a new liveness or address. The embedded node
    /// reports itself too.
    case memberChanged(Member)
    /// A node is neither in the topology nor running any more.
    case memberRemoved(Member)
    /// The node has adopted a topology.
    case topologyChanged(Topology)
}

/// The events of an embedded node.
///
/// Each iteration begins with events that describe the current state, and ends when the node has
/// stopped. Events are the differences between states that are sampled about every 100 ms. A slow
/// consumer therefore needs no buffer: it skips intermediate states, and always gets the latest.
public struct GrepvineServerEvents: AsyncSequence, Sendable {
    let lifecycle: ServerLifecycle

    /// An iterator over a node's events.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var statuses: AsyncStream<ServerStatus>.Iterator
        fileprivate var seen: ServerStatus?
        fileprivate var pending: ArraySlice<GrepvineServerEvent> = []

        /// Waits for the next event, and returns nil once the node has stopped.
        ///
        /// - Throws: `CancellationError` if the task is cancelled.
        public mutating func next() async throws -> GrepvineServerEvent? {
            defer { keepCallerIsolation() }
            try Task.checkCancellation()
            while pending.isEmpty {
                let status = await statuses.next(isolation: #isolation)
                try Task.checkCancellation()
                guard let status else { return nil }
                pending = status.events(since: seen)[...]
                seen = status
            }
            return pending.popFirst()
        }
    }

    /// Starts to observe the node.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(statuses: lifecycle.observe().makeAsyncIterator())
    }
}

/// The state from which events are derived.
struct ServerStatus: Sendable {
    var notReadyReason: String?
    var members: [MemberStatus]
    var topology: GrepvineServerEvent.Topology?

    /// Returns the events that lead from `old`, or from nothing, to this state.
    func events(since old: ServerStatus?) -> [GrepvineServerEvent] {
        var known = Dictionary(uniqueKeysWithValues: (old?.members ?? []).map { ($0.id, $0) })
        var events: [GrepvineServerEvent] = []
        for member in members {
            let before = known.removeValue(forKey: member.id)
            if before?.liveness != member.liveness || before?.bootEpoch != member.bootEpoch
                || before?.address != member.address
            {
                events.append(.memberChanged(.init(member)))
            }
        }
        events += known.values.sorted { $0.id < $1.id }.map { .memberRemoved(.init($0)) }
        if let topology, topology != old?.topology { events.append(.topologyChanged(topology)) }
        if old.map({ ($0.notReadyReason == nil) != (notReadyReason == nil) }) ?? true {
            events.append(notReadyReason.map { .notReady(reason: $0) } ?? .ready)
        }
        return events
    }
}

extension GrepvineServer {
    /// The changes of the node's readiness, of the members and of the topology. Any number of tasks
    /// may iterate over them.
    public var events: GrepvineServerEvents { GrepvineServerEvents(lifecycle: lifecycle) }

    /// Makes the readiness visible to other threads, and samples the status if it is observed.
    func publishStatus() {
        let reason = stopDeadline == nil ? node.notReadyReason : "the node is stopping"
        guard lifecycle.update(notReadyReason: reason), nextStatus <= now.instant else { return }
        nextStatus = now.instant + .milliseconds(50)
        lifecycle.publish(status(notReadyReason: reason))
    }

    func status(notReadyReason: String?) -> ServerStatus {
        let members = node.members()
        let summary = node.topology.map { topology in
            GrepvineServerEvent.Topology(
                epoch: topology.epoch,
                members: members.filter { topology.member($0.id) != nil }.map(\.name).sorted(),
                isRebalancing: topology.plan != nil)
        }
        return ServerStatus(notReadyReason: notReadyReason, members: members, topology: summary)
    }
}
