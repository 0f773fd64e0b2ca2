import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Enforcement of the `MemoryBudget` on client connections (docs/design/node.md).
extension Server {
    /// Counts what a client's connection holds.
    @inline(__always)
    func countMemory(of session: ServerSession) {
        guard session.isClient else { return }
        let connection = session.connection
        session.budget.update(
            session.memory, input: &connection.input, output: &connection.output,
            &node.context.budget)
    }

    /// Returns whether more input of the connection may be read or decompressed.
    @inline(__always)
    func reserveInput(of session: ServerSession) -> Bool {
        // The input of a client in this process takes memory whether or not it is read.
        guard session.isClient, session.inProcessID == nil else { return true }
        return session.budget.reserveInput(session.memory, session.connection.input, &node.context)
    }

    /// Lets the kernel take the bursts of a lagging subscriber, which is cheaper than queueing
    /// them. Together such sockets hold at most half as much as the budget.
    func enlargeSocket(of session: ServerSession) {
        let size = 2 << 20
        guard session.frontend == .resp,
            enlargedSockets.count < node.context.budget.limit / 2 / size,
            enlargedSockets.insert(session.id).inserted
        else { return }
        session.connection.limitKernelOutput(to: size)
    }

    /// Frees memory if the budget is short, and continues the work that has waited for it.
    func balanceMemory() {
        node.context.budget.countSharedPayloads()
        guard node.context.budget.isShort || node.context.budget.hasWaiters else { return }
        if nextEviction <= now.instant {
            nextEviction = now.instant + .milliseconds(10)
            evictClients()
        }
        node.grantMemory()
        drainEffects()
    }

    private func evictClients() {
        let holders = node.context.budget.sessions.compactMap { sessions[$0] }
        for session in holders {
            let wasWaiting = session.budget.isWaiting
            countMemory(of: session)
            if wasWaiting != session.budget.isWaiting || session.canResume { markDirty(session) }
        }
        let clients = holders.filter(\.isClient).map {
            ClientEviction.Client(
                session: $0.id,
                bytes: node.context.budget.bytes(ofSession: $0.id) + $0.memory.shared,
                progress: $0.connection.bytesSent &+ $0.connection.bytesReceived,
                isBlocking: $0.isBlocking)
        }
        let budget = node.context.budget
        if eviction.evict(among: clients, budget, at: now.instant, close: evict) {
            node.context.budget.promoteNewest()
        }
    }

    /// Closes a connection, and returns the bytes that the budget then holds.
    private func evict(_ client: ClientEviction.Client) -> Int {
        if let session = sessions[client.session] {
            node.context.metrics.evictedClients += 1
            logEvent(
                LogEvent(
                    .warning, "client-evicted",
                    [
                        "address": .text(session.connection.peer.description),
                        "user": .text(node.context.budget.user(of: session.id)),
                        "bytes": .count(client.bytes),
                    ]))
            closeSession(session)
        }
        node.context.budget.countSharedPayloads()
        return node.context.budget.bytes
    }
}
