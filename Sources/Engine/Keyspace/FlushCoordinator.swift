import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A FLUSHALL in progress. Phase one collects the members' clocks and suspends their Paxos
/// promises; phase two instructs them to drop all records up to a later timestamp.
struct PendingFlush {
    let request: RequestID
    /// The members that have not replied in this phase, and the members that have.
    var waiting: Set<NodeID>
    var acknowledged: Set<NodeID> = []
    /// The timestamp to flush up to. Nil during phase one, which collects the members' clocks as an
    /// upper bound for all completed writes.
    var limit: HybridTimestamp?
    var deadline: Instant
}

/// Coordinates FLUSHALL without writing tombstones (design decision 0035). A flush sets the purge
/// horizon to a timestamp up to which all owners treat every record as deleted (rule T4). An owner
/// that misses the flush learns that timestamp from its peers later and then drops its records
/// (rule T5).
struct FlushCoordinator {
    private var pending: [UInt64: PendingFlush] = [:]
    /// Number of flushes that this node has applied since it started.
    private(set) var appliedCount: UInt64 = 0

    mutating func begin(
        _ request: RequestID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let topology = context.topology, context.requireClusterTime(request) else { return }
        let members = topology.members.map(\.id)
        let others = Set(members.filter { $0 != context.id && context.isReachable($0) })
        let flush = PendingFlush(
            request: request, waiting: others, acknowledged: [context.id],
            deadline: context.now.instant + context.timeouts.operation)
        let flushID = context.nextID()
        pending[flushID] = flush
        context.timers.add(.flush(flushID), due: context.now.instant + context.timeouts.retry)
        guard coversAllQuorums(others.union([context.id]), context) else {
            pending[flushID] = nil
            let text =
                "a majority of replicas is unreachable for some keys; nothing was deleted"
            return context.reply(.failure(Failure(.unavailable, text)), to: request)
        }
        // A single node completes both phases in this call.
        if !others.isEmpty {
            replica.flushFences.set(isRaised: true, flushID, of: context.id, context)
        }
        let message = FlushMessage(HybridTimestamp(rawValue: 0))
        for peer in others.sorted() {
            _ = context.send(message, flushID, to: peer, deadline: flush.deadline)
        }
        advanceFlush(flushID, &context, &replica)
    }

    /// Whether `members` includes a majority of the owners of every partition.
    private func coversAllQuorums(_ members: Set<NodeID>, _ context: borrowing NodeContext) -> Bool
    {
        guard let topology = context.topology else { return false }
        return Partition.all.allSatisfy { partition in
            let owners = topology.owners(of: partition)
            return owners.count { members.contains($0) }
                >= Consistency.quorum.repliesNeeded(of: owners.count)
        }
    }

    private mutating func advanceFlush(
        _ flushID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var flush = pending[flushID], flush.waiting.isEmpty else { return }
        guard flush.limit == nil else {
            pending[flushID] = nil
            context.log(.warning, "flushed", ["members": .count(flush.acknowledged.count)])
            return context.reply(.atomic(.ok, .zero), to: flush.request)
        }
        // Choose the timestamp to flush up to: later than all timestamps of the latest millisecond
        // seen, and unique to this flush.
        let latest =
            max(context.clock.latest, HybridTimestamp(context.now.wall)).wall + .milliseconds(1)
        let limit = HybridTimestamp(latest).partialLimit(round: flushID)
        _ = context.clock.observe(limit, at: context.now.wall)
        flush.limit = limit
        (flush.waiting, flush.acknowledged) = (flush.acknowledged, [])
        pending[flushID] = flush
        let message = FlushMessage(limit)
        for peer in flush.waiting.sorted() where peer != context.id {
            _ = context.send(message, flushID, to: peer, deadline: flush.deadline)
        }
        flushLocally(upTo: limit, flushID, for: context.id, &context, &replica)
    }

    /// Flushes the local replica, and acknowledges to `peer` (possibly this node) once the flush
    /// would survive a restart.
    private mutating func flushLocally(
        upTo limit: HybridTimestamp, _ flushID: UInt64, for peer: NodeID,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        appliedCount += 1
        if !context.isSoleOwner {
            replica.flushFences.set(isRaised: false, flushID, of: peer, context)
        }
        if replica.flush(upTo: limit, flushID, for: peer, context) {
            acknowledge(flushID, for: peer, &context, &replica)
        }
    }

    mutating func acknowledge(
        _ flushID: UInt64, for peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard peer == context.id else {
            _ = context.send(FlushReplyMessage(), flushID, to: peer)
            return
        }
        guard pending[flushID]?.waiting.remove(context.id) != nil else { return }
        pending[flushID]?.acknowledged.insert(context.id)
        advanceFlush(flushID, &context, &replica)
    }

    /// Handles either phase of a flush that another member coordinates.
    mutating func handleFlush(
        _ message: FlushMessage, _ flushID: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        // Ignore a flush from a member whose clock is too far ahead (rule V3).
        guard context.clock.observe(message.limit, at: context.now.wall) else { return }
        if message.limit.rawValue > 0 {
            flushLocally(upTo: message.limit, flushID, for: peer, &context, &replica)
        } else {
            replica.flushFences.set(isRaised: true, flushID, of: peer, context)
            acknowledge(flushID, for: peer, &context, &replica)
        }
    }

    mutating func handleFlushReply(
        _ flushID: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard pending[flushID]?.waiting.remove(peer) != nil else { return }
        pending[flushID]?.acknowledged.insert(peer)
        advanceFlush(flushID, &context, &replica)
    }

    /// Stops waiting for members that have not replied, since they may be down. A phase succeeds if
    /// a majority of every partition's owners has replied; the others learn of the flush later.
    /// Otherwise the flush fails at its deadline.
    mutating func handleTimeout(
        _ flushID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let flush = pending[flushID] else { return }
        if flush.limit == nil, coversAllQuorums(flush.acknowledged, context) {
            pending[flushID]?.waiting = []
            context.timers.add(.flush(flushID), due: context.now.instant + context.timeouts.retry)
            return advanceFlush(flushID, &context, &replica)
        }
        guard coversAllQuorums(flush.acknowledged, context) || flush.deadline <= context.now.instant
        else {
            return context.timers.add(.flush(flushID), due: flush.deadline)
        }
        pending[flushID] = nil
        if coversAllQuorums(flush.acknowledged, context) {
            return context.reply(.atomic(.ok, .zero), to: flush.request)
        }
        replica.flushFences.set(isRaised: false, flushID, of: context.id, context)
        let names = flush.waiting.sorted().map { context.name(of: $0) }.joined(separator: ", ")
        let outcome: Failure.Outcome = flush.limit == nil ? .notApplied : .partial
        let failure = Failure(.timedOut, cause: "no reply from \(names)", outcome: outcome)
        context.reply(.failure(failure), to: flush.request)
    }

    /// Stops waiting for a disconnected member. The flush continues if the remaining members form a
    /// majority for every partition, and fails otherwise.
    mutating func handleDisconnect(
        from peer: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        replica.flushFences.liftAll(of: peer)
        for flushID in pending.keys.sorted() {
            // A member that has replied in phase one lifts its fence when the link breaks.
            let wasFenced =
                pending[flushID]?.limit == nil && pending[flushID]?.acknowledged.remove(peer) != nil
            guard wasFenced || pending[flushID]?.waiting.remove(peer) != nil else { continue }
            guard let flush = pending[flushID],
                coversAllQuorums(flush.acknowledged.union(flush.waiting), context)
            else {
                pending[flushID]?.waiting.insert(peer)
                pending[flushID]?.deadline = context.now.instant
                handleTimeout(flushID, &context, &replica)
                continue
            }
            advanceFlush(flushID, &context, &replica)
        }
    }
}
