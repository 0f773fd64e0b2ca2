import GrepvineDistCore

/// Timers and budget for hedged reads, which query one more replica when a read is slow (R3).
struct Hedging {
    /// The hedge timers of general-path reads, by read ID.
    var due: Deadlines<UInt64>
    /// A lower bound on the hedge times of all fast-path reads. Each such read stores its own hedge
    /// time: nearly all finish long before it, and a timer per read would add a tenth to the cost
    /// of a GET.
    var firstLate = Instant.distantFuture
    var budget = HedgeBudget()

    init(startingAt now: Instant) { due = Deadlines(startingAt: now, tick: .milliseconds(1)) }

    /// The earliest time at which a hedge may be due.
    var next: Instant { min(firstLate, due.next ?? .distantFuture) }
}

extension Reads {
    /// Schedules a hedge for when the read exceeds the tail latency of the slowest replica queried.
    mutating func planHedge(of id: UInt64, _ context: inout NodeContext) {
        guard let read = single[id], read.coordinator.canHedge else { return }
        hedging.budget.earn()
        let usual = read.asked.reduce(TailLatency.floor) { longest, ask in
            max(longest, context.peers[ask.owner]?.route.tail.value ?? longest)
        }
        // A later hedge is pointless, because the retry timer resends the requests by then.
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
        // Scan the fast-path reads at most once per millisecond, however many there are.
        hedging.firstLate =
            next == .distantFuture ? next : max(next, context.now.instant + TailLatency.floor)
    }

    /// Queries one more replica if the read is still pending and the budget allows. The first reply
    /// to arrive is used.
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
