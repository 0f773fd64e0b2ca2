package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// A FLUSHALL in progress. Phase one collects the members' clocks and suspends their Paxos
/// promises; phase two instructs them to drop all records up to a later timestamp.
struct PendingFlush {
    let request: RequestID
    /// The database of a FLUSHDB, which must be the only one with keys; nil for FLUSHALL.
    let onlyDatabase: Int?
    /// The nodes that were sent this phase, and those of them that have and have not replied.
    var asked: Set<NodeID> = []
    var acknowledged: Set<NodeID> = []
    var waiting: Set<NodeID> = []
    /// The members that did not reply to phase one in time. Phase two waits for them only if it
    /// lacks a quorum.
    var slow: Set<NodeID> = []
    /// Whether this phase has stopped waiting for members that no quorum needs.
    var isOverdue = false
    /// The highest epoch of any reply. In an older topology, the replies could seem to cover a
    /// partition that has moved on (rule M1).
    var epoch: UInt64 = 0
    /// The timestamp to flush up to. Nil during phase one, which collects the members' clocks as an
    /// upper bound for all completed writes.
    var limit: HybridTimestamp?
    var deadline: Instant
}

/// Coordinates FLUSHALL without writing tombstones (docs/design/deletion.md). A flush sets the
/// purge horizon to a timestamp up to which all owners treat every record as deleted (rule T4). An
/// owner that misses the flush learns that timestamp from its peers later and then drops its
/// records (rule T5).
package struct FlushCoordinator {
    private var pending: [UInt64: PendingFlush] = [:]

    package init() {}

    /// The reply to a flush of one database that would also delete keys of another.
    package static let refusal = GrepvineError.notApplied(
        .conflict, "another database has keys; nothing was deleted")

    /// - Parameter onlyDatabase: If set, the flush fails with `refusal` unless all keys are in this
    ///   database. In a cluster, it can still delete a key that is written to another meanwhile.
    package mutating func begin(
        _ request: RequestID, onlyDatabase: Int? = nil, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let topology = context.topology, context.requireClusterTime(request) else { return }
        guard !replica.hasKeys(outside: onlyDatabase) else {
            return context.reply(.failure(Self.refusal), to: request)
        }
        let reachable = Set(topology.members.map(\.id).filter { context.isReachable($0) })
        guard coversAllQuorums(reachable, context) else {
            let text = "a majority of replicas is unreachable for some keys; nothing was deleted"
            return context.reply(.failure(.notApplied(.unavailable, text)), to: request)
        }
        let flushID = context.nextID()
        pending[flushID] = PendingFlush(
            request: request, onlyDatabase: onlyDatabase, asked: [context.id],
            acknowledged: [context.id], deadline: context.now.instant + context.timeouts.operation)
        context.schedule(.flush(FlushID(flushID)), after: context.timeouts.retry)
        // A single node completes both phases in this call.
        if reachable != [context.id] {
            replica.flushSuspensions.set(isActive: true, flushID, of: context.id, context)
        }
        advanceFlush(flushID, context, replica)
    }

    /// Whether `members` includes a quorum of every partition, which is a joint quorum during a
    /// move (rule M2).
    private func coversAllQuorums(_ members: Set<NodeID>, _ context: NodeContext) -> Bool {
        context.topology?.partitionsWithoutQuorum(among: members.contains).isEmpty ?? false
    }

    /// Sends the current phase to the members that have not had it, and ends the phase if the
    /// replies suffice.
    private mutating func advanceFlush(
        _ flushID: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        askMembers(flushID, context)
        guard var flush = pending[flushID], flush.epoch <= context.epoch,
            flush.isOverdue || flush.waiting.isSubset(of: flush.slow),
            coversAllQuorums(flush.acknowledged, context)
        else { return }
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
        flush.slow = flush.waiting
        flush.isOverdue = false
        flush.asked = [context.id]
        flush.waiting = [context.id]
        flush.acknowledged = []
        pending[flushID] = flush
        askMembers(flushID, context)
        flushLocally(upTo: limit, flushID, for: context.id, context, replica)
    }

    /// Includes the members that have appeared, and stops waiting for those that are gone. A member
    /// that appears in phase two gets only the limit, which makes a suspension unnecessary.
    private mutating func askMembers(_ flushID: UInt64, _ context: NodeContext) {
        guard var flush = pending[flushID], let topology = context.topology else { return }
        let message =
            flush.limit.map(FlushMessage.drop) ?? .suspend(onlyDatabase: flush.onlyDatabase)
        for peer in topology.members.map(\.id)
        where !flush.asked.contains(peer) && context.isReachable(peer) {
            flush.asked.insert(peer)
            flush.waiting.insert(peer)
            _ = context.send(message, flushID, to: peer, deadline: flush.deadline)
        }
        let own = context.id
        flush.waiting = flush.waiting.filter { $0 == own || topology.position(of: $0) != nil }
        pending[flushID] = flush
    }

    /// Judges the flushes in progress by the topology that the node has just adopted.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for flushID in pending.keys.sorted() { advanceFlush(flushID, context, replica) }
    }

    /// Flushes the local replica, and acknowledges to `peer` (possibly this node) once the flush
    /// would survive a restart.
    private mutating func flushLocally(
        upTo limit: HybridTimestamp, _ flushID: UInt64, for peer: NodeID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if !context.isSoleOwner {
            replica.flushSuspensions.set(isActive: false, flushID, of: peer, context)
        }
        if replica.flush(upTo: limit, flushID, for: peer, context) {
            acknowledge(flushID, for: peer, context, replica)
        }
    }

    package mutating func acknowledge(
        _ flushID: UInt64, for peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard peer == context.id else {
            _ = context.send(FlushReplyMessage.dropped, flushID, to: peer)
            return
        }
        guard pending[flushID]?.waiting.remove(context.id) != nil else { return }
        pending[flushID]?.acknowledged.insert(context.id)
        advanceFlush(flushID, context, replica)
    }

    /// Handles either phase of a flush that another member coordinates.
    package mutating func handleFlush(
        _ message: FlushMessage, _ flushID: UInt64, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        switch message {
        case .suspend(let database) where replica.hasKeys(outside: database):
            _ = context.send(FlushReplyMessage.refused, flushID, to: peer)
        case .suspend:
            replica.flushSuspensions.set(isActive: true, flushID, of: peer, context)
            _ = context.send(FlushReplyMessage.suspended, flushID, to: peer)
        case .drop(let limit):
            // Ignore a flush from a member whose clock is too far ahead (rule V3).
            guard context.clock.observe(limit, at: context.now.wall) else { return }
            flushLocally(upTo: limit, flushID, for: peer, context, replica)
        case .cancel: replica.flushSuspensions.set(isActive: false, flushID, of: peer, context)
        }
    }

    package mutating func handleFlushReply(
        _ reply: FlushReplyMessage, _ envelope: MessageEnvelope, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let flushID = envelope.request
        let peer = envelope.sender
        guard let flush = pending[flushID], (flush.limit != nil) == (reply == .dropped),
            pending[flushID]?.waiting.remove(peer) != nil
        else { return }
        guard reply != .refused else {
            pending[flushID] = nil
            for member in flush.asked.sorted() {
                _ = context.send(FlushMessage.cancel, flushID, to: member)
            }
            return context.reply(.failure(Self.refusal), to: flush.request)
        }
        // A member whose clock is too far ahead to be adopted may hold writes above the limit.
        let clock = HybridTimestamp(rawValue: envelope.header.clock)
        if reply == .dropped || context.clock.observe(clock, at: context.now.wall) {
            pending[flushID]?.acknowledged.insert(peer)
        }
        pending[flushID]?.epoch = max(flush.epoch, envelope.header.epoch)
        advanceFlush(flushID, context, replica)
    }

    /// Stops waiting for members that have not replied, since they may be down. A phase succeeds if
    /// a majority of every partition's owners has replied; the others learn of the flush later.
    /// Otherwise the flush fails at its deadline.
    package mutating func handleTimeout(
        _ timer: FlushID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let flushID = timer.number
        pending[flushID]?.isOverdue = true
        advanceFlush(flushID, context, replica)
        guard let flush = pending[flushID] else { return }
        // A phase two that has only just begun gets one retry interval.
        guard flush.isOverdue, flush.deadline <= context.now.instant else {
            let next = context.now.instant + context.timeouts.retry
            return context.timers.add(
                .flush(FlushID(flushID)), due: flush.isOverdue ? min(next, flush.deadline) : next)
        }
        pending[flushID] = nil
        replica.flushSuspensions.set(isActive: false, flushID, of: context.id, context)
        let names = flush.waiting.sorted().map { context.name(of: $0) }.joined(separator: ", ")
        let outcome: GrepvineError.Outcome = flush.limit == nil ? .notApplied : .partial
        let cause = names.isEmpty ? "too few owners replied" : "no reply from \(names)"
        let failure = GrepvineError(.timedOut, cause: cause, outcome: outcome)
        context.reply(.failure(failure), to: flush.request)
    }

    /// Stops waiting for a disconnected member. The flush continues if the remaining members form a
    /// majority for every partition, and fails otherwise.
    package mutating func linkDown(
        _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        replica.flushSuspensions.endAll(of: peer)
        for flushID in pending.keys.sorted() {
            // A member that has replied in phase one resumes its promises when the link breaks.
            let wasSuspended =
                pending[flushID]?.limit == nil && pending[flushID]?.acknowledged.remove(peer) != nil
            guard wasSuspended || pending[flushID]?.waiting.remove(peer) != nil else { continue }
            guard let flush = pending[flushID],
                coversAllQuorums(flush.acknowledged.union(flush.waiting), context)
            else {
                pending[flushID]?.waiting.insert(peer)
                pending[flushID]?.deadline = context.now.instant
                handleTimeout(FlushID(flushID), context, replica)
                continue
            }
            advanceFlush(flushID, context, replica)
        }
    }
}

extension LocalReplica {
    /// Whether a database is given, and this replica has keys in another.
    fileprivate func hasKeys(outside database: Int?) -> Bool {
        guard let database else { return false }
        return store.databaseSizes(in: Partition.all).contains { $0 != database && $1.keys > 0 }
    }
}
