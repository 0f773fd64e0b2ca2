import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineTransport

/// Drives the clients that stop reading, and enforces the `MemoryBudget` as the server does.
extension Simulator {
    /// Serves all stalled clients, and schedules the next step. They all read once the faults end.
    func stepStalledClients() {
        guard plan.clientMemory != nil else { return }
        let running = machines.filter { $0.process != nil && !$0.isPaused }
        if areFaultsEnabled, !running.isEmpty, stallRandom.oneIn(6) {
            // Two nodes get all of them, so that they compete.
            addStalledClient(to: stallRandom.pick(Array(running.prefix(2))))
        }
        var isBusy = areFaultsEnabled
        for machine in running {
            guard let process = machine.process, !process.stalledClients.isEmpty else { continue }
            process.node.now = moment(machine)
            if process.stalledClients.count > 6 { close(process.stalledClients[0], process) }
            for client in process.stalledClients { serve(client, process) }
            evictClients(of: process)
            drainEffects(machine)
            isBusy = isBusy || process.stalledClients.contains { $0.missingReplies > 0 }
        }
        queue.add(.stalledClients, at: now + Self.second / (isBusy ? 20 : 1))
    }

    private func addStalledClient(to machine: SimulatedMachine) {
        guard let session = openRedisSession(client: nil, at: machine) else { return }
        let kind = stallRandom.pick(StalledClient.Kind.allCases)
        let length = Int.random(in: 4...32, using: &stallRandom)
        let stall = stallRandom.pick([Self.second / 2, 2 * Self.second, 60 * Self.second])
        let client = StalledClient(kind, length: length, on: session, resumesAt: now + stall)
        machine.process?.stalledClients.append(client)
        log { "\(kind) \(client.id) stalls at \(machine.name)" }
        count("stalled \(kind)")
    }

    private func serve(_ client: StalledClient, _ process: SimulatedProcess) {
        let isStalled = areFaultsEnabled && now < client.resumesAt
        // A stream that is open when the faults end is left to expire.
        if areFaultsEnabled, !isStalled || client.requestCount < 2,
            let request = client.request.take()
        {
            client.requestCount += 1
            let id = RequestID(session: client.id, number: client.requestCount)
            process.node.handle(.request(request, id, deadline: nil), at: process.node.now)
        }
        if !isStalled {
            let wasBehind = client.missingReplies > 0
            if !client.read(from: &process.node) {
                violations.append("a stalled \(client.kind) got an invalid or surplus reply")
            }
            if wasBehind, client.missingReplies <= 0 { count("stalled client that caught up") }
        }
        let session = client.session
        repeat {
            if session.connection.wantsInput, !session.output.isBacklogged {
                execute(session, process)
            }
        } while client.send(isStalled: isStalled, &process.node.context)
        if session.connection.isClosing { close(client, process) }
        process.countClientMemory()
    }

    /// Handles a batch of a grep or of the change feed.
    func receive(_ response: Response, by client: StalledClient) {
        switch response {
        case .changes(let batch): client.request = .changesNext(stream: batch.stream)
        case .hits(let batch) where batch.summary == nil:
            client.request = .grepNext(stream: batch.stream)
        default: break
        }
    }

    private func evictClients(of process: SimulatedProcess) {
        let budget = process.node.context.budget
        if budget.hasWaiters { count("wait for client memory") }
        if budget.bytes(for: .shared) > 0 { count("shared payload") }
        guard budget.isShort || budget.hasWaiters else { return }
        let clients = process.stalledClients.map { client in
            ClientEviction.Client(
                session: client.id,
                bytes: budget.bytes(ofSession: client.id) + client.session.connection.memory.shared,
                progress: client.transferred, isBlocking: client.isBlocking)
        }
        let (holders, time) = (clients.filter { $0.bytes > 0 }, process.node.now.instant)
        let hasEvicted = process.eviction.evict(among: holders, budget, at: time) { victim in
            count("evicted client")
            if let client = process.stalledClient(victim.session) { close(client, process) }
            return process.node.context.budget.bytes
        }
        if hasEvicted { process.node.context.budget.promoteNewest() }
    }

    private func close(_ client: StalledClient, _ process: SimulatedProcess) {
        log { "\(client.kind) \(client.id) is closed" }
        process.stalledClients.removeAll { $0 === client }
        process.redisSessions.removeAll { $0 === client.session }
        client.session.connection.discardReplies()
        process.node.handle(.sessionClosed(client.id), at: process.node.now)
        process.node.context.budget.countSharedPayloads()
    }

    /// Checks that every budget returns to zero while idle connections are open, and after the
    /// stalled clients have closed theirs (rule W6).
    func checkClientMemory() {
        awaitEmptyBudgets("with idle connections")
        for machine in machines {
            guard let process = machine.process, !process.stalledClients.isEmpty else { continue }
            process.node.now = moment(machine)
            for client in process.stalledClients { close(client, process) }
            drainEffects(machine)
        }
        awaitEmptyBudgets("after the connections closed")
    }

    private func awaitEmptyBudgets(_ phase: String) {
        func leak(of machine: SimulatedMachine) -> String? {
            guard let process = machine.process else { return nil }
            let budget = process.node.context.budget
            let unanswered = process.stalledClients.filter { $0.missingReplies > 0 }.map(\.id)
            guard budget.bytes != 0 || budget.hasWaiters || !unanswered.isEmpty else { return nil }
            let uses = MemoryHolder.Use.allCases.filter { budget.bytes(for: $0) != 0 }
            return "\(machine.name) holds \(budget.bytes) bytes of client memory for \(uses)"
                + " \(phase); \(budget.waiterCount) wait, and \(unanswered) lack replies (W6)"
        }
        for _ in 0..<10 where !machines.compactMap(leak).isEmpty { run(until: now + Self.second) }
        violations += machines.compactMap(leak)
    }
}
