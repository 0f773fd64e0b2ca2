import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineSessions
import GrepvineTransport

/// The clients that stop reading, against which the `MemoryBudget` is enforced by the `SessionTable`.
final class StalledClientWorkload {
    private unowned let simulator: Simulator
    private var random: SeededGenerator

    init(_ simulator: Simulator) {
        self.simulator = simulator
        random = SeededGenerator(seed: simulator.plan.seed ^ 19 << 56)
    }

    /// Serves all stalled clients, and schedules the next step. They all read once the faults end.
    func step() {
        guard simulator.plan.clientMemory != nil else { return }
        let running = simulator.machines.filter { $0.process != nil && !$0.isPaused }
        if simulator.areFaultsEnabled, !running.isEmpty, random.oneIn(6) {
            // Two nodes get all of them, so that they compete.
            addStalledClient(to: random.pick(Array(running.prefix(2))))
        }
        var isBusy = simulator.areFaultsEnabled
        for machine in running {
            guard let process = machine.process, !process.stalledClients.isEmpty else { continue }
            process.node.now = simulator.moment(machine)
            if process.stalledClients.count > 6 { close(process.stalledClients[0], process) }
            for client in process.stalledClients where client.session.server.isOpen {
                serve(client, process)
            }
            simulator.drainEffects(machine)
            let budget = process.node.context.budget
            if budget.hasWaiters { simulator.count("wait for client memory") }
            if budget.bytes(for: .shared) > 0 { simulator.count("shared payload") }
            isBusy = isBusy || process.stalledClients.contains { $0.missingReplies > 0 }
        }
        simulator.queue.add(
            .stalledClients, at: simulator.now + Simulator.second / (isBusy ? 20 : 1))
    }

    private func addStalledClient(to machine: SimulatedMachine) {
        guard let session = simulator.openRedisSession(client: nil, at: machine) else { return }
        let kind = random.pick(StalledClient.Kind.allCases)
        let length = Int.random(in: 4...32, using: &random)
        let stall = random.pick([Simulator.second / 2, 2 * Simulator.second, 60 * Simulator.second])
        let client = StalledClient(
            kind, length: length, on: session, resumesAt: simulator.now + stall)
        machine.process?.stalledClients.append(client)
        simulator.log { "\(kind) \(client.id) stalls at \(machine.name)" }
        simulator.count("stalled \(kind)")
    }

    private func serve(_ client: StalledClient, _ process: SimulatedProcess) {
        let isStalled = simulator.areFaultsEnabled && simulator.now < client.resumesAt
        // A stream that is open when the faults end is left to expire.
        if simulator.areFaultsEnabled, !isStalled || client.requestCount < 2,
            let request = client.request.take()
        {
            client.requestCount += 1
            let id = RequestID(session: client.id, number: client.requestCount)
            process.node.handle(.request(request, id, deadline: nil), at: process.node.now)
        }
        if !isStalled {
            let wasBehind = client.missingReplies > 0
            if !client.read() {
                simulator.violations.append(
                    "a stalled \(client.kind) got an invalid or surplus reply")
            }
            if wasBehind, client.missingReplies <= 0 {
                simulator.count("stalled client that caught up")
            }
            // From now on, the client reads as fast as the node writes.
            client.session.window = .max
            process.sessions.markDirty(client.session.server)
        }
        client.send(isStalled: isStalled)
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

    private func close(_ client: StalledClient, _ process: SimulatedProcess) {
        simulator.log { "\(client.kind) \(client.id) is closed" }
        process.sessions.close(client.session.server)
    }

    /// Checks that every budget returns to zero while idle connections are open, and after the
    /// stalled clients have closed theirs (rule W6).
    func checkClientMemory() {
        awaitEmptyBudgets("with idle connections")
        for machine in simulator.machines {
            guard let process = machine.process, !process.stalledClients.isEmpty else { continue }
            process.node.now = simulator.moment(machine)
            for client in process.stalledClients { close(client, process) }
            simulator.drainEffects(machine)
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
        for _ in 0..<10 where !simulator.machines.compactMap(leak).isEmpty {
            simulator.run(until: simulator.now + Simulator.second)
        }
        simulator.violations += simulator.machines.compactMap(leak)
    }
}
