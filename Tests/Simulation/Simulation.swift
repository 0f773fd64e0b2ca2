import GrepvineDistCore
import GrepvineEngine
package import GrepvineNodeCore
import GrepvineStorage

/// Options for a simulation run. All but `keepsTrace` change what happens for a seed:
/// `recordsSpans` splits batch frames, and `plantedBug` is a bug that the checks should catch.
package struct SimulationOptions: Sendable {
    package var plantedBug: NodeConfiguration.PlantedBug?
    /// Whether to record a readable log of the run.
    package var keepsTrace = false
    /// Whether the nodes trace all requests of Redis and direct clients, and their background work.
    package var recordsSpans = false
    /// Whether every seed gives a `DeploymentRun`.
    package var runsDeployments = false

    package init() {}
}

/// The results and statistics of one simulation run.
package struct SimulationReport: Sendable {
    package let seed: UInt64
    /// Descriptions of the violated invariants; empty if the run passed.
    package let violations: [String]
    /// The first assertion that failed. It is among the `violations` unless a bug was planted.
    package let brokenInvariant: BrokenInvariant?
    /// Hash of the run's events. It is equal for all runs of a seed if the simulation is
    /// deterministic.
    package let traceHash: UInt64
    package let nodes: Int
    package let calls: Int
    package let succeeded: Int
    package let greps: Int
    /// Number of greps that covered all partitions and whose per-key results were checked for
    /// staleness like reads.
    package let checkedGreps: Int
    /// Number of committed multi-key transactions.
    package let transfers: Int
    /// Number of jobs that clients dequeued.
    package let jobs: Int
    /// Number of writes that were retried with their original version.
    package let retries: Int
    /// Number of injected faults, by name.
    package let faults: [String: Int]
    /// How often each kind of run, operation and rare outcome occurred, by name.
    package let coverage: [String: Int]
    package let steps: Int
    package let virtualTime: Duration
    package let trace: [String]
}

/// Entry point of deterministic simulation testing: runs a cluster under faults from one seed.
package enum Simulation {
    package static func run(
        seed: UInt64, options: SimulationOptions = SimulationOptions()
    ) -> SimulationReport {
        let simulator: Simulator
        if options.runsDeployments {
            let run = DeploymentRun(seed: seed, options: options)
            simulator = run.simulator
            simulator.invariants.observing(run.run)
        } else {
            simulator = Simulator(SimulationPlan(seed: seed), options: options) { _ in }
            simulator.runAll()
        }
        var violations = simulator.checker.violations + simulator.violations
        let broken = simulator.invariants.first
        if simulator.invariants.hasEndedRun, let broken {
            // The final checks would fail only because the assertion has stopped the run.
            violations =
                simulator.checker.violations
                + simulator.violations.prefix { $0 != broken.description } + [broken.description]
        }
        var faults: [String: Int] = [:]
        for (fault, count) in simulator.faultCounts { faults[fault.rawValue] = count }
        faults["blackout"] = simulator.blackouts
        faults["failed sync"] = simulator.failedSyncs
        faults["lost message"] = simulator.network.lost
        faults["duplicated message"] = simulator.network.duplicated
        let evictions = simulator.machines.compactMap {
            $0.process?.node.store.statistics.evictions
        }
        faults["evicted value"] = evictions.reduce(0) { $0 + Int($1.total) }
        faults["spilled value"] = evictions.reduce(0) { $0 + Int($1.spilled) }
        return SimulationReport(
            seed: seed, violations: violations, brokenInvariant: broken,
            traceHash: simulator.trace.hash, nodes: simulator.plan.nodes,
            calls: simulator.checker.completed, succeeded: simulator.checker.succeeded,
            greps: simulator.greps, checkedGreps: simulator.checkedGreps,
            transfers: simulator.ledger.history.transferCount,
            jobs: simulator.ledger.jobs.dequeuedCount, retries: simulator.retries,
            faults: faults, coverage: simulator.coverage, steps: simulator.steps,
            virtualTime: .nanoseconds(simulator.now), trace: simulator.trace.lines)
    }
}

extension Simulator {
    static let second: Int64 = 1_000_000_000

    /// Runs all phases: cluster formation, workload under faults, healing, quiescence and final
    /// checks.
    func runAll() {
        invariants.observing {
            runWorkload()
            if !invariants.hasEndedRun { runFinalChecks() }
        }
    }

    private func runWorkload() {
        countKindOfRun()
        for machine in machinesInService { start(machine.index) }
        if plan.formsUnderFaults { beginFaults() }
        wait(until: "the cluster to form", atMost: 30) { simulator in
            simulator.machines.contains { $0.process?.node.topology != nil }
        }
        if !plan.formsUnderFaults {
            wait(until: "all nodes to join", atMost: 30) { $0.quiescenceBlocker() == nil }
            if plan.hasRecords { records.write() }
            if plan.isFullCache { fillCache() }
            beginFaults()
        }
        beginClients()
        beginRedisClients()
        nearCaches.begin()
        followers.begin()
        stalledClients.step()
        if let script = plan.topologyScript {
            runScript(script)
        } else {
            run(until: now + plan.faultPhaseDuration.wholeNanoseconds)
            endFaults()
        }
        // The workload continues briefly while the cluster heals.
        run(until: now + Self.second)
        areClientsEnabled = false
        for machine in machines { checkCompression(on: machine) }
        for machine in machines { checkPrefixLookup(on: machine) }
        run(until: now + 3 * Self.second)
        followers.suspend()
        checkFullRecoveries()
        deleteBallast()
        wait(until: "the cluster to converge", atMost: 60) { $0.quiescenceBlocker() == nil }
    }

    private func runFinalChecks() {
        nearCaches.check(around: runFinalReads)
        checkChunks()
        followers.check(around: checkRedisHistory)
        checkSpans()
        stalledClients.checkClientMemory()
        checkSlowTransfer()
        if plan.topologyScript?.isUnattended ?? plan.splitsCache { checkWritableKeys() }
        if plan.evictingMemory != nil, plan.bandwidth == nil, violations.isEmpty,
            let machine = machinesInService.randomElement(using: &random)
        {
            checkPopularKey(readAt: random.oneIn(2) ? .one : .quorum, through: machine)
        }
        if let failure = plan.finalFailure, violations.isEmpty { checkFullCache(through: failure) }
        if plan.losesUnsyncedWrites { checkPowerFailures() }
        for process in machines.compactMap(\.process) { countRareEvents(of: process) }
        for machine in machines { checkCompression(on: machine) }
    }

    private func countKindOfRun() {
        if plan.machineCount == 1 { count("run on one node") }
        if plan.topologyScript != nil { count("run with topology changes") }
        if plan.isFaultless { count("run without faults") }
        if plan.splitsCache { count("run with a split cache") }
        if plan.isFullCache { count("run with a full cache") }
        if plan.replicas == 5 { count("run with five replicas") }
        if plan.hasRedisClients { count("run with Redis clients") }
        if plan.flushesDatabases { count("run with FLUSHDB") }
        if plan.hasDirectClients { count("run with direct clients") }
        if plan.hasNearCaches { count("run with near caches") }
        if plan.hasFollowers { count("run with followers") }
        if plan.clientMemory != nil { count("run with stalled clients") }
        if plan.fullMemory != nil { count("run with full memory") }
        if plan.fullMemory != nil, plan.topologyScript != nil {
            count("run with full memory and topology changes")
        }
        if plan.hasSearchWorkers { count("run with search workers") }
        if plan.hasCompression { count("run with compression") }
        if plan.bandwidth != nil { count("run with slow links") }
        if !plan.allowsOnePhaseRounds { count("run without one-phase rounds") }
    }

    /// Runs until the condition is true. A timeout is reported as a liveness violation.
    func wait(until goal: String, atMost seconds: Int64, _ condition: (Simulator) -> Bool) {
        let end = now + seconds * Self.second
        while !condition(self), !invariants.hasEndedRun {
            guard now < end else {
                return violations.append(
                    "timed out after \(seconds) s waiting for \(goal): \(quiescenceBlocker() ?? "")"
                )
            }
            run(until: now + Self.second / 4)
        }
    }
}
