import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import GrepvineSimulation

@Suite("Jobs in a simulated cluster", .long)
struct JobScenarioTests {
    /// Plans with data directories, at least three founders, a spare machine and enough memory.
    /// The tests look for text in the stored bytes, so values must not be compressed.
    private static func isSuitable(_ plan: SimulationPlan) -> Bool {
        plan.isPersistent && plan.nodes >= 3 && plan.machineCount > plan.nodes
            && plan.memoryLimit == nil && !plan.hasCompression
    }

    private static let seeds = Array(
        (UInt64(0)...).lazy.filter { isSuitable(SimulationPlan(seed: $0)) }.prefix(2))
    /// A plan whose rounds have one phase, and one whose rounds have two.
    private static let roundSeeds = [true, false].compactMap { allowsOnePhaseRounds in
        (UInt64(0)...).first {
            let plan = SimulationPlan(seed: $0)
            return isSuitable(plan) && plan.allowsOnePhaseRounds == allowsOnePhaseRounds
        }
    }

    @Test(
        "it removes all that matches and nothing else, across a full restart, a crash and a join",
        arguments: roundSeeds)
    func deletion(seed: UInt64) throws {
        let scenario = try JobScenario(seed: seed)
        let simulator = scenario.simulator
        let keys = (0..<300).map { GrepvineKey("doc\($0)") }
        try scenario.write(keys[..<250], "needle")
        try scenario.write(keys[250...], "hay")
        try scenario.createJob()
        try scenario.write(keys[..<20], "hay")

        try scenario.wait("a part is done") { scenario.job?.doneParts ?? 0 > 0 }
        for machine in simulator.machinesInService { simulator.crash(machine.index) }
        try #require(scenario.nodes.isEmpty)
        for machine in simulator.machinesInService { simulator.start(machine.index) }

        let victim = try scenario.crashWorkerDuringPaxos()
        simulator.run(until: simulator.now + 3 * Simulator.second)
        if !simulator.plan.allowsOnePhaseRounds {
            #expect(scenario.nodes.contains { $0.node.metrics.abandonedPromises > 0 })
        }
        simulator.start(victim)
        simulator.clusterOperator.steps = [.join(1)]
        simulator.operate()

        try scenario.wait("the job ends", step: 10_000_000) { scenario.job?.isFinished == true }
        try scenario.wait("the node joins", step: 100_000_000) {
            simulator.clusterOperator.steps.isEmpty
        }
        let job = try #require(scenario.job)
        #expect(job.state == .completed && job.repeatedParts > 0)
        #expect((100...250).contains(job.counts.applied))
        let expected = Array(keys[..<20]) + Array(keys[250...])
        #expect(keys.filter(scenario.exists) == expected)
    }

    @Test(
        "a compaction under writes survives a crash, and names a node that is down",
        arguments: seeds)
    func compaction(seed: UInt64) throws {
        let scenario = try JobScenario(seed: seed)
        let simulator = scenario.simulator
        let staysDown = seed == Self.seeds[0]
        let keys = (0..<100).map { GrepvineKey("doc\($0)") }
        try scenario.write(keys[...], "needle")
        try scenario.write(keys[...], "hay")
        func hasNeedle(_ process: SimulatedProcess) -> Bool {
            process.node.store.snapshot().contains { $0.bytes.firstRange(of: "needle".utf8) != nil }
        }
        #expect(scenario.nodes.contains(where: hasNeedle))
        try scenario.createJob(.compact([]))
        try scenario.wait("a node rewrites") {
            simulator.machines[1].process?.node.jobs.compaction?.work.remainingBytes ?? 0 > 0
        }
        simulator.crash(1)
        if !staysDown { simulator.start(1) }
        try scenario.wait("the job ends", step: 20_000_000) {
            let value = Array("hay \(simulator.calls.count)".utf8)
            simulator.call(
                .init(.set(value: value, expiry: nil), keys[0], .quorum), of: 0,
                at: simulator.machines[0])
            return scenario.job?.isFinished == true
        }
        let codes = try #require(scenario.job).errors.map(\.code)
        #expect(staysDown ? codes.contains("unreached") : codes.isEmpty)
        #expect(keys.allSatisfy(scenario.exists) && !scenario.nodes.contains(where: hasNeedle))
    }
}

/// A simulated cluster without random faults, whose clocks differ by up to 200 ms.
private final class JobScenario {
    let simulator: Simulator

    init(seed: UInt64) throws {
        simulator = Simulator(SimulationPlan(seed: seed), options: SimulationOptions())
        simulator.areFaultsEnabled = false
        for machine in simulator.machines {
            machine.setClock(ahead: .milliseconds(machine.index % 3 * 100))
        }
        for machine in simulator.machinesInService { simulator.start(machine.index) }
        try wait("the cluster forms", step: 100_000_000) {
            simulator.quiescenceBlocker() == nil
                && nodes.allSatisfy { $0.node.topology?.settings.version ?? 0 > 0 }
        }
    }

    var nodes: [SimulatedProcess] { simulator.machines.compactMap(\.process) }

    var job: Job? {
        let record = newest(SystemRecordRequest.read(name: Job.recordName("j")).key)
        return record?.value.withUnsafeBytes { try? Job(decoding: $0) }
    }

    func exists(_ key: GrepvineKey) -> Bool { newest(key)?.isLive(at: simulator.wall) ?? false }

    func write(_ keys: ArraySlice<GrepvineKey>, _ text: String) throws {
        let first = simulator.calls.count
        for (index, key) in keys.enumerated() {
            simulator.call(
                .init(.set(value: Array("\(text) \(key)".utf8), expiry: nil), key, .quorum), of: 0,
                at: simulator.machines[index % 3])
        }
        try wait("the writes end") { simulator.calls[first...].allSatisfy(\.isOver) }
    }

    func createJob(_ work: JobSpecification = .grep(GrepJob(GrepQuery("needle"), .delete))) throws {
        simulator.drive(0) { node, moment in
            node.now = moment
            let id = RequestID(session: SimulatedOperator.session, number: 1)
            let caller = node.openCaller(ConnectionOrigin(address: "test"), session: id.session)
            node.submit(.create(work, id: "j"), by: caller, id)
        }
        try wait("the job exists") { job != nil }
    }

    /// Crashes a node during the round of one of its own deletions, and returns the index of its
    /// machine. If a peer holds the round's promise, the document gets a new version.
    func crashWorkerDuringPaxos() throws -> Int {
        func hasRound(_ machine: SimulatedMachine) -> Bool {
            guard let node = machine.process?.node, node.atomicCommands.proposer.count > 0 else {
                return false
            }
            return node.atomicCommands.proposer.queues.running.contains { queue in
                let round = queue.round
                guard round.ballot != nil, round.base != nil || !round.isAccepting,
                    case .client = round.batch[0].requester
                else { return false }
                return queue.key.bytes.starts(with: "doc".utf8)
            }
        }
        try wait("a worker has a round") { simulator.machines.contains(where: hasRound) }
        let victim = try #require(simulator.machines.firstIndex(where: hasRound))
        simulator.crash(victim)
        return victim
    }

    /// - Parameter step: The simulated time between two checks, in nanoseconds.
    func wait(_ goal: String, step: Int64 = 200_000, _ condition: () -> Bool) throws {
        let end = simulator.now + 90 * Simulator.second
        while !condition(), simulator.now < end { simulator.run(until: simulator.now + step) }
        try #require(condition(), "timed out waiting until \(goal)")
    }

    private func newest(_ key: GrepvineKey) -> Record? {
        nodes.filter { $0.node.context.isOwner(of: Partition(of: key)) }
            .compactMap { $0.node.store.find(key)?.record }.max { $0.version < $1.version }
    }
}
