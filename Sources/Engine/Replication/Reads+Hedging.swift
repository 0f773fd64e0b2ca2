import GrepvineDistCore

/// What a node needs to ask one more owner of a read that takes long (R3).
struct Hedging {
    /// Reads that are coordinated one by one, by the time when their answers are late.
    var due: Deadlines<UInt64>
    /// No ordinary read is late before. The reads know their times themselves: nearly all of them
    /// end long before, and noting each of them elsewhere would cost a tenth of what a GET does.
    var firstLate = Instant.distantFuture
    var budget = HedgeBudget()

    init(startingAt now: Instant) { due = Deadlines(startingAt: now, tick: .milliseconds(1)) }

    /// When to look next.
    var next: Instant { min(firstLate, due.next ?? .distantFuture) }
}

extension Reads {
    /// Notes when the owners that were asked will have taken longer than they usually do.
    mutating func planHedge(of id: UInt64, _ context: inout NodeContext) {
        guard let read = single[id], read.coordinator.canHedge else { return }
        hedging.budget.earn()
        let usual = read.asked.reduce(TailLatency.floor) { longest, ask in
            max(longest, context.peers[ask.owner]?.route.tail.value ?? longest)
        }
        // Then every silent owner is asked again anyway.
        guard usual < context.timeouts.retry else { return }
        hedging.due.add(id, due: context.now.instant + usual)
    }

    mutating func hedgeDue(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        for id in hedging.due.take(until: context.now.instant) { hedgeDue(id, &context, &replica) }
        guard hedging.firstLate <= context.now.instant else { return }
        var next = Instant.distantFuture
        for index in ordinary.indices where !ordinary.isOver(at: index) {
            if ordinary[index].late <= context.now.instant {
                ordinary[index].late = .distantFuture
                hedge(index, &context)
            } else {
                next = min(next, ordinary[index].late)
            }
        }
        // No more than once a millisecond, however many there are.
        hedging.firstLate =
            next == .distantFuture ? next : max(next, context.now.instant + TailLatency.floor)
    }

    /// The read, if it still waits, is asked of the next owner, and whoever answers first counts.
    private mutating func hedgeDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let read = single[id], read.began != nil, read.coordinator.canHedge else { return }
        guard hedging.budget.spend() else {
            context.metrics.readHedgesSpared += 1
            return
        }
        context.metrics.readHedges += 1
        single[id]?.began = nil
        for ask in read.asked {
            guard let index = context.peers.position(of: ask.owner) else { continue }
            context.peers.all[index].route.tail.exceeded()
        }
        if let hedge = single[id]?.coordinator.hedge() { ask([hedge], for: id, &context, &replica) }
    }
}
