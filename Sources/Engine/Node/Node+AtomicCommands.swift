import GrepvineDistCore
import GrepvineReplication

/// The steps of atomic commands that the node runs for many keys at once.
extension Node {
    /// Starts the next Paxos round of every key that is ready for one.
    mutating func startRounds() {
        let ready = atomicCommands.queues.takeReady()
        for position in ready.indices {
            let queue = atomicCommands.queues.queue(position, of: ready, replica.store)
            let outer = context.enter(queue.span?.isOpen == true ? queue.span : nil)
            defer { context.enter(outer) }
            startRound(of: queue)
            dispatchEvents()
        }
        atomicCommands.queues.recycle(ready)
    }

    mutating func startRound(of queue: CommandQueue) {
        guard let read = atomicCommands.startRound(of: queue, &context, &replica) else { return }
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

    /// Handles the forwarded commands whose replies are overdue.
    mutating func checkForwardedCommands() {
        for id in atomicCommands.forwarded.takeDue(at: context.now.instant) {
            atomicCommands.handleForwardTimer(id, &context, &replica)
            dispatchEvents()
        }
    }

    /// Starts the transactions that no longer wait for others on this node.
    mutating func startQueuedTransactions() {
        while let id = atomicCommands.transactionQueue.takeReady() {
            let request = atomicCommands.transactions[id]?.request
            let outer = context.enter(request.flatMap { context.spans.span(of: $0) })
            defer { context.enter(outer) }
            atomicCommands.startQueued(id, &context, &replica)
            dispatchEvents()
        }
    }

}
