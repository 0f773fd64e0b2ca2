import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

@testable import GrepvineSimulation

/// A simulated cluster loaded with documents, with random faults disabled.
final class SimulatedGrepCluster {
    struct WaitTimeout: Error {
        let expectation: String
    }

    private let simulator: Simulator

    init(seed: UInt64, _ documents: [(String, [UInt8])]) throws {
        simulator = Simulator(SimulationPlan(basicSeed: seed), options: SimulationOptions())
        simulator.areFaultsEnabled = false
        for machine in simulator.machines {
            machine.setClock(ahead: .zero)
            simulator.start(machine.index)
        }
        try wait("the cluster forms") {
            self.simulator.quiescenceBlocker() == nil
                && self.simulator.machines.allSatisfy { $0.process?.node.notReadyReason == nil }
        }
        for (index, document) in documents.enumerated() {
            let machine = simulator.machines[index % 3]
            let number = simulator.calls.count
            simulator.call(
                .init(.set(value: document.1, expiry: nil), GrepvineKey(document.0), .quorum),
                of: 0,
                at: machine)
            try wait("\(document.0) is stored") { self.simulator.calls[number].isOver }
        }
    }

    func kill(_ index: Int) {
        simulator.crash(index)
        advance()
    }

    /// Restarts a node, which recovers its data from its peers.
    func restart(_ index: Int) {
        simulator.start(index)
        advance()
    }

    /// Advances simulated time by five seconds.
    func advance() { simulator.run(until: simulator.now + 5_000_000_000) }

    func isUp(_ index: Int) -> Bool { simulator.machines[index].process != nil }

    /// Returns one page of a grep, or nil if the grep failed or was incomplete.
    func page(
        _ query: GrepQuery, at machine: Int
    ) throws -> (hits: [GrepHit], cursor: String?)? {
        let number = simulator.calls.count
        simulator.grep(query, of: 0, at: simulator.machines[machine])
        try wait("a page of \(query.pattern) ends") { self.simulator.calls[number].isOver }
        guard case .grep(let grep) = simulator.calls[number].purpose,
            let summary = grep.summary, summary.isComplete
        else { return nil }
        return (grep.hits, summary.cursor)
    }

    /// Runs a grep while the machine `victim` is paused, and returns the result and elapsed time.
    /// Times are in nanoseconds.
    func grep(
        _ query: GrepQuery, at machine: Int, pausing victim: Int, after delay: Int64,
        for pause: Int64, loss: Double = 0
    ) throws -> (hits: [GrepHit], summary: GrepSummary?, elapsed: Int64) {
        let number = simulator.calls.count
        let start = simulator.now
        simulator.network.conditions.loss = loss
        simulator.grep(query, of: 0, at: simulator.machines[machine])
        simulator.run(until: start + delay)
        simulator.machines[victim].isPaused = true
        var hits = [GrepHit]()
        var summary = GrepSummary?.none
        var elapsed = Int64(0)
        try wait("a grep for \(query.pattern) ends", step: 10_000_000) {
            if self.simulator.now >= start + delay + pause { self.resume(victim) }
            guard self.simulator.calls[number].isOver else { return false }
            elapsed = self.simulator.now - start
            return true
        }
        if case .grep(let grep) = simulator.calls[number].purpose {
            hits = grep.hits
            summary = grep.summary
        }
        simulator.network.conditions.loss = 0
        resume(victim)
        advance()
        return (hits, summary, elapsed)
    }

    private func resume(_ index: Int) {
        if simulator.machines[index].isPaused { simulator.resume(index) }
    }

    /// Returns a node's metrics since its last start.
    func metrics(_ index: Int) -> NodeMetrics? { simulator.machines[index].process?.node.metrics }

    /// Invariant violations that the simulator has recorded.
    var violations: [String] { simulator.violations }

    /// Runs a grep and returns the matching lines as sorted `key:line:text` strings.
    func grep(_ pattern: String, at machine: Int) throws -> [String] {
        let number = simulator.calls.count
        simulator.grep(GrepQuery(pattern), of: 0, at: simulator.machines[machine])
        try wait("grep \(pattern) ends") { self.simulator.calls[number].isOver }
        guard case .grep(let grep) = simulator.calls[number].purpose else { return [] }
        return grep.hits.flatMap { hit in
            hit.lines.filter(\.isMatch).map {
                "\(hit.key):\($0.number):\(String(decoding: $0.bytes, as: UTF8.self))"
            }
        }.sorted()
    }

    private func wait(
        _ expectation: String, step: Int64 = 50_000_000, _ condition: () -> Bool
    ) throws {
        let end = simulator.now + 60_000_000_000
        while !condition() {
            guard simulator.now < end else { throw WaitTimeout(expectation: expectation) }
            simulator.run(until: simulator.now + step)
        }
    }
}
