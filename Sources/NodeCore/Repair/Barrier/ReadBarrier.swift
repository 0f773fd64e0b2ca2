package import GrepvineDistCore

/// A query that waits on this node for a `ReadBarrier`.
package struct BarrierRequest {
    /// The component that gets the result, and its number for the query.
    package enum Waiter {
        case search(UInt64)
        case keyspace(UInt64)
    }

    let waiter: Waiter
    let partitions: PartitionSet
    let level: GrepvineConsistency
    /// The node that coordinates the query. Its zone has the owners of a LOCAL_QUORUM.
    let coordinator: NodeID
    let deadline: Instant

    package init(
        _ waiter: Waiter, for partitions: PartitionSet, at level: GrepvineConsistency,
        coordinator: NodeID, deadline: Instant
    ) {
        self.waiter = waiter
        self.partitions = partitions
        self.level = level
        self.coordinator = coordinator
        self.deadline = deadline
    }
}

/// Makes this replica reflect every write that a read quorum had when a query arrived, so that it
/// can answer a grep, a count or a listing alone (rule G5, docs/design/grep.md).
///
/// The result is `ComponentEvent.barrierPassed`. Requests that arrive during a run share the next.
package struct ReadBarrier {
    private var queue: [BarrierRequest] = []
    private var runs: [BarrierRun] = []
    /// The quorums of the latest run.
    private var quorum: BarrierQuorum?
    /// The owners that have left a request unanswered, and are asked last until they answer.
    private var silent: Set<NodeID> = []
    /// Until when the store keeps the history of its digests; nil while it keeps none.
    private var historyEnd: Instant?

    /// A slow run delays the requests behind it only if there are this many.
    private static let maxRuns = 4
    /// How long the history is kept after the last comparison.
    private static let historyRetention = Duration.seconds(1)

    package init() {}

    package var pendingCount: Int { runs.reduce(queue.count) { $0 + $1.requests.count } }

    package mutating func begin(
        _ request: BarrierRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !context.configuration.plantedBugs.contains(.unvouchedQueries) else {
            return context.emit(.barrierPassed(request.waiter, without: PartitionSet()))
        }
        queue.append(request)
        startRuns(context, replica)
    }

    package mutating func nextWake(_ context: NodeContext) -> Instant {
        runs.reduce(nextStart(context)) { min($0, $1.nextWake(context)) }
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        if nextWake(context) <= context.now.instant { advance(context, replica) }
    }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard let historyEnd, historyEnd <= context.now.instant else { return }
        self.historyEnd = nil
        replica.keepDigestHistory(false)
    }

    /// Gives up on a disconnected owner, which may come back with other records.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        silent.remove(peer)
        for voucher in runs.flatMap(\.vouchers) where voucher.node == peer {
            voucher.withdraw(voucher.candidates)
        }
        advance(context, replica)
    }

    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        advance(context, replica)
    }

    /// Answers the barrier of another owner, which has sent the message in `epoch`.
    package mutating func handleRequest(
        _ message: BarrierMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        keepHistory(context, replica)
        _ = context.send(replica.answer(message, epoch: epoch, context), id, to: peer)
    }

    package mutating func handleReply(
        _ reply: BarrierReplyMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        silent.remove(peer)
        let isAwaited = runs.contains {
            $0.receive(reply, id, from: peer, epoch: epoch, context, replica)
        }
        if isAwaited { advance(context, replica) }
    }

    private mutating func keepHistory(_ context: NodeContext, _ replica: LocalReplica) {
        historyEnd = context.now.instant + Self.historyRetention
        replica.keepDigestHistory(true)
    }

    private mutating func advance(_ context: NodeContext, _ replica: LocalReplica) {
        for run in runs {
            keepHistory(context, replica)
            run.advance(context, replica)
            for voucher in run.vouchers where run.isSilent(voucher, context) {
                silent.insert(voucher.node)
            }
        }
        runs.removeAll { $0.requests.isEmpty }
        startRuns(context, replica)
    }

    /// When the queued requests get their run.
    private func nextStart(_ context: NodeContext) -> Instant {
        guard !queue.isEmpty, runs.count < Self.maxRuns else { return .distantFuture }
        return runs.last.map { $0.startedAt + BarrierRun.hedgeDelay(context) } ?? .start
    }

    private mutating func startRuns(_ context: NodeContext, _ replica: LocalReplica) {
        while nextStart(context) <= context.now.instant {
            guard let topology = context.topology else {
                for request in exchange(&queue, with: []) {
                    context.emit(.barrierPassed(request.waiter, without: request.partitions))
                }
                return
            }
            let run = makeRun(in: topology, context)
            keepHistory(context, replica)
            run.advance(context, replica)
            if !run.requests.isEmpty { runs.append(run) }
        }
    }

    /// Takes the queued requests that have the same quorums as the first.
    private mutating func makeRun(in topology: Topology, _ context: NodeContext) -> BarrierRun {
        func key(of request: BarrierRequest) -> BarrierQuorum.Key {
            let zone =
                request.level == .localQuorum ? topology.member(request.coordinator)?.zone : ""
            return BarrierQuorum.Key(
                cluster: topology.clusterID, epoch: topology.epoch, level: request.level,
                zone: zone ?? "")
        }
        let first = key(of: queue[0])
        let requests = queue.filter { key(of: $0) == first }
        queue.removeAll { key(of: $0) == first }
        let current =
            quorum.flatMap { $0.key == first ? $0 : nil }
            ?? BarrierQuorum(first, in: topology, as: context.id)
        quorum = current
        return BarrierRun(requests, current, now: context.now.instant) { [silent] node in
            guard context.isReachable(node), let peer = context.peers[node] else { return nil }
            if silent.contains(node) || peer.health.isBreakerOpen { return 3 }
            // The coordinator has just sent a message, so it is awake.
            return peer.isInOtherZone ? 2 : node == requests[0].coordinator ? 0 : 1
        }
    }
}
