import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A FLUSHALL in progress. Phase one collects the members' clocks; phase two instructs them to drop
/// all records up to a later timestamp.
struct Flush {
    let request: RequestID
    /// The members that have not replied in this phase, and the members that have.
    var waiting: Set<NodeID>
    var done: Set<NodeID> = []
    /// The timestamp to flush up to. Nil during phase one, which collects the members' clocks as an
    /// upper bound for all completed writes.
    var limit: HybridClock?
    var deadline: Instant
}

/// Coordinates FLUSHALL without writing tombstones (decision 0035). A flush sets a stable purge
/// horizon below which all owners agree that no records exist (T4). An owner that misses the flush
/// learns the horizon from its peers later and then drops its records (T5).
struct Flushes {
    private var table: [UInt64: Flush] = [:]

    mutating func begin(
        _ request: RequestID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let topology = context.topology, context.knowsTime(request) else { return }
        let members = topology.members.map(\.id)
        let others = Set(members.filter { $0 != context.id && context.isReachable($0) })
        let flush = Flush(
            request: request, waiting: others, done: [context.id],
            deadline: context.now.instant + context.timeouts.operation)
        let number = context.nextID()
        table[number] = flush
        context.timers.add(.flush(number), due: context.now.instant + context.timeouts.retry)
        guard covers(others.union([context.id]), context) else {
            table[number] = nil
            let text =
                "a majority of replicas is unreachable for some keys; nothing was deleted"
            return context.reply(.failure(Failure(.unavailable, text)), to: request)
        }
        let message = FlushMessage(HybridClock(rawValue: 0))
        for peer in others.sorted() {
            _ = context.send(message, number, to: peer, deadline: flush.deadline)
        }
        considerFlush(number, &context, &replica)
    }

    /// Whether `members` includes a majority of the owners of every partition.
    private func covers(_ members: Set<NodeID>, _ context: borrowing NodeContext) -> Bool {
        guard let topology = context.topology else { return false }
        return Partition.all.allSatisfy { partition in
            let owners = topology.owners(of: partition)
            return owners.count { members.contains($0) }
                >= Consistency.quorum.needed(of: owners.count)
        }
    }

    private mutating func considerFlush(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var flush = table[number], flush.waiting.isEmpty else { return }
        guard flush.limit == nil else {
            table[number] = nil
            context.log(.warning, "flushed", ["members": .count(flush.done.count)])
            return context.reply(.operated(.ok, .zero), to: flush.request)
        }
        // The limit is above every timestamp of the latest millisecond and unique to this flush.
        let latest =
            max(context.clock.latest, HybridClock(context.now.wall)).wall + .milliseconds(1)
        let limit = HybridClock(latest).ofSomeOwners(round: number)
        _ = context.clock.observe(limit, at: context.now.wall)
        flush.limit = limit
        (flush.waiting, flush.done) = (flush.done, [])
        table[number] = flush
        let message = FlushMessage(limit)
        for peer in flush.waiting.sorted() where peer != context.id {
            _ = context.send(message, number, to: peer, deadline: flush.deadline)
        }
        forgetAll(upTo: limit, number, for: context.id, &context, &replica)
    }

    /// Flushes the local replica, and acknowledges to `peer` (possibly this node) once the flush
    /// would survive a restart.
    private mutating func forgetAll(
        upTo limit: HybridClock, _ number: UInt64, for peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if replica.flush(upTo: limit, number, for: peer, context) {
            flushed(number, for: peer, &context, &replica)
        }
    }

    mutating func flushed(
        _ number: UInt64, for peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard peer == context.id else {
            _ = context.send(FlushReplyMessage(), number, to: peer)
            return
        }
        guard table[number]?.waiting.remove(context.id) != nil else { return }
        table[number]?.done.insert(context.id)
        considerFlush(number, &context, &replica)
    }

    /// Handles either phase of a flush that another member coordinates.
    mutating func onFlush(
        _ message: FlushMessage, _ number: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        // Ignore a flush from a member whose clock is too far ahead (V3).
        guard context.clock.observe(message.limit, at: context.now.wall) else { return }
        if message.limit.rawValue > 0 {
            forgetAll(upTo: message.limit, number, for: peer, &context, &replica)
        } else {
            flushed(number, for: peer, &context, &replica)
        }
    }

    mutating func onFlushReply(
        _ number: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard table[number]?.waiting.remove(peer) != nil else { return }
        table[number]?.done.insert(peer)
        considerFlush(number, &context, &replica)
    }

    /// Stops waiting for members that have not replied, since they may be down. A phase succeeds if
    /// a majority of every partition's owners has replied; the others learn of the flush later.
    /// Otherwise the flush fails at its deadline.
    mutating func due(_ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        guard let flush = table[number] else { return }
        if flush.limit == nil, covers(flush.done, context) {
            table[number]?.waiting = []
            context.timers.add(.flush(number), due: context.now.instant + context.timeouts.retry)
            return considerFlush(number, &context, &replica)
        }
        guard covers(flush.done, context) || flush.deadline <= context.now.instant else {
            return context.timers.add(.flush(number), due: flush.deadline)
        }
        table[number] = nil
        if covers(flush.done, context) {
            return context.reply(.operated(.ok, .zero), to: flush.request)
        }
        let names = flush.waiting.sorted().map { context.name(of: $0) }.joined(separator: ", ")
        let outcome: Failure.Outcome = flush.limit == nil ? .notApplied : .partial
        let failure = Failure(.timedOut, cause: "no reply from \(names)", outcome: outcome)
        context.reply(.failure(failure), to: flush.request)
    }

    /// Stops waiting for a disconnected member. The flush continues if the remaining members form a
    /// majority for every partition, and fails otherwise.
    mutating func fail(at peer: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        for number in table.keys.sorted() where table[number]?.waiting.contains(peer) == true {
            table[number]?.waiting.remove(peer)
            guard let flush = table[number], covers(flush.done.union(flush.waiting), context)
            else {
                table[number]?.waiting.insert(peer)
                table[number]?.deadline = context.now.instant
                due(number, &context, &replica)
                continue
            }
            considerFlush(number, &context, &replica)
        }
    }
}
