import GrepvineDistCore
import GrepvineReplication

/// The steps of atomic commands that the node runs for many keys at once.
extension Node {
    /// Starts the next Paxos round of every key that is ready for one.
    mutating func startRounds() {
        while let queue = atomicCommands.proposer.takeReady(replica.store) {
            let outer = context.enter(queue.span?.isOpen == true ? queue.span : nil)
            defer { context.enter(outer) }
            startRound(of: queue)
            dispatchEvents()
        }
    }

    mutating func startRound(of queue: CommandQueue) {
        guard let read = atomicCommands.proposer.startRound(of: queue, &context, &replica) else {
            return
        }
        reads.read(read, &context, &replica)
    }

    /// Continues the postponed work until the time slice is over.
    mutating func resumePostponed() {
        while let (event, span) = context.takePostponed() {
            let outer = context.enter(span)
            defer { context.enter(outer) }
            context.events.append(event)
            dispatchEvents()
        }
    }

    /// Starts the transactions that no longer wait for others on this node.
    mutating func startQueuedTransactions() {
        while let (id, request) = transactions.takeReady() {
            let outer = context.enter(request.flatMap { context.spans.span(of: $0) })
            defer { context.enter(outer) }
            transactions.startQueued(id, &context, &replica)
            dispatchEvents()
        }
    }

}
