import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// FLUSHALL under way: all members forget what is stamped up to one point.
struct Flush {
    let request: RequestID
    /// Members that have not answered, and those that have.
    var waiting: Set<NodeID>
    var done: Set<NodeID> = []
    /// Nil while the members are only asked for their clocks, which no finished write is ahead of.
    var limit: HybridClock?
    var deadline: Instant
}

/// Emptying the cluster takes one mark and no tombstones. The mark is a stable fence (T4): all
/// owners agree that nothing is there up to it. Owners that miss it learn of it like of any fence,
/// and forget what they hold (T5).
struct Flushes {
    private var table: [UInt64: Flush] = [:]

    mutating func begin(_ request: RequestID, _ ground: inout Ground) {
        guard let topology = ground.topology, ground.knowsTime(request) else { return }
        let members = topology.members.map(\.id)
        let others = Set(members.filter { $0 != ground.id && ground.isReachable($0) })
        let flush = Flush(
            request: request, waiting: others, done: [ground.id],
            deadline: ground.now.instant + ground.timeouts.operation)
        let number = ground.nextID()
        table[number] = flush
        ground.deadlines.add(.flush(number), due: ground.now.instant + ground.timeouts.retry)
        guard covers(others.union([ground.id]), ground) else {
            table[number] = nil
            let text =
                "some keys have no majority of their owners within reach; nothing was deleted"
            return ground.reply(.failure(Failure(.unavailable, text)), to: request)
        }
        let message = FlushMessage(HybridClock(rawValue: 0))
        for peer in others.sorted() {
            _ = ground.send(message, number, to: peer, deadline: flush.deadline)
        }
        considerFlush(number, &ground)
    }

    /// Whether these members are a majority of the owners of every partition.
    private func covers(_ members: Set<NodeID>, _ ground: borrowing Ground) -> Bool {
        guard let topology = ground.topology else { return false }
        return Partition.all.allSatisfy { partition in
            let owners = topology.owners(of: partition)
            return owners.count { members.contains($0) }
                >= Consistency.quorum.needed(of: owners.count)
        }
    }

    private mutating func considerFlush(_ number: UInt64, _ ground: inout Ground) {
        guard var flush = table[number], flush.waiting.isEmpty else { return }
        guard flush.limit == nil else {
            table[number] = nil
            ground.log(.warning, "flushed", ["members": .count(flush.done.count)])
            return ground.reply(.operated(.ok, .zero), to: flush.request)
        }
        // Above every stamp of the latest millisecond, and named by this flush alone.
        let latest = max(ground.clock.latest, HybridClock(ground.now.wall)).wall + .milliseconds(1)
        let limit = HybridClock(latest).ofSomeOwners(round: number)
        _ = ground.clock.observe(limit, at: ground.now.wall)
        flush.limit = limit
        (flush.waiting, flush.done) = (flush.done, [])
        table[number] = flush
        let message = FlushMessage(limit)
        for peer in flush.waiting.sorted() where peer != ground.id {
            _ = ground.send(message, number, to: peer, deadline: flush.deadline)
        }
        forgetAll(upTo: limit, number, for: ground.id, &ground)
    }

    /// Tells `peer`, which may be this node, once it would also be so after a restart.
    private mutating func forgetAll(
        upTo limit: HybridClock, _ number: UInt64, for peer: NodeID, _ ground: inout Ground
    ) {
        for partition in ground.topology?.partitions(ownedBy: ground.id) ?? [] {
            ground.fenceTable.begin(partition, above: limit)
            _ = ground.store.forget(partition, upTo: limit)
            ground.store.forgetEvictions(of: partition)
            ground.noteForgetting(partition)
        }
        ground.promises.outbidAll()
        guard ground.store.keeper != nil else { return flushed(number, for: peer, &ground) }
        ground.keeping.flushes.append((number, peer, ground.keeping.noted))
    }

    mutating func flushed(_ number: UInt64, for peer: NodeID, _ ground: inout Ground) {
        guard peer == ground.id else {
            _ = ground.send(FlushReplyMessage(), number, to: peer)
            return
        }
        guard table[number]?.waiting.remove(ground.id) != nil else { return }
        table[number]?.done.insert(ground.id)
        considerFlush(number, &ground)
    }

    /// A member empties the cluster, or asks whether this node is there.
    mutating func onFlush(
        _ message: FlushMessage, _ number: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        // One whose clock is wrong empties nothing (V3).
        guard ground.clock.observe(message.limit, at: ground.now.wall) else { return }
        if message.limit.rawValue > 0 {
            forgetAll(upTo: message.limit, number, for: peer, &ground)
        } else {
            flushed(number, for: peer, &ground)
        }
    }

    mutating func onFlushReply(_ number: UInt64, from peer: NodeID, _ ground: inout Ground) {
        guard table[number]?.waiting.remove(peer) != nil else { return }
        table[number]?.done.insert(peer)
        considerFlush(number, &ground)
    }

    /// Who has not answered by now may be away. With a majority of each key's owners it is done:
    /// the others learn of it.
    mutating func due(_ number: UInt64, _ ground: inout Ground) {
        guard let flush = table[number] else { return }
        if flush.limit == nil, covers(flush.done, ground) {
            table[number]?.waiting = []
            ground.deadlines.add(.flush(number), due: ground.now.instant + ground.timeouts.retry)
            return considerFlush(number, &ground)
        }
        guard covers(flush.done, ground) || flush.deadline <= ground.now.instant else {
            return ground.deadlines.add(.flush(number), due: flush.deadline)
        }
        table[number] = nil
        if covers(flush.done, ground) {
            return ground.reply(.operated(.ok, .zero), to: flush.request)
        }
        let names = flush.waiting.sorted().map { ground.name(of: $0) }.joined(separator: ", ")
        let effect = flush.limit == nil ? "nothing was deleted" : "some keys may be deleted"
        ground.reply(
            .failure(
                Failure(
                    .timedOut, "no answer from \(names); \(effect)",
                    isDefinite: flush.limit == nil)), to: flush.request)
    }

    /// The connection to a member broke: the others may be enough.
    mutating func fail(at peer: NodeID, _ ground: inout Ground) {
        for number in table.keys.sorted() where table[number]?.waiting.contains(peer) == true {
            table[number]?.waiting.remove(peer)
            guard let flush = table[number], covers(flush.done.union(flush.waiting), ground)
            else {
                table[number]?.waiting.insert(peer)
                table[number]?.deadline = ground.now.instant
                due(number, &ground)
                continue
            }
            considerFlush(number, &ground)
        }
    }
}
