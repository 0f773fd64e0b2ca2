import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation
@testable import GrepvineStorage

@Suite("Scenarios in which a cache splits and heals without an operator", .long)
struct DisposableScenarioTests {
    private func cache(
        _ nodes: Int, _ configure: (Int, inout NodeConfiguration) -> Void = { _, _ in }
    ) -> Simulator {
        let simulator = Simulator(
            .scripted(nodes: nodes, evictingMemory: 512 << 10), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.seeds = simulator.addresses
            machine.configuration.rebalance.autoRemoveAfter = .after(.seconds(3))
            configure(machine.index, &machine.configuration)
            simulator.start(machine.index)
        }
        simulator.awaitMembers(nodes, on: Array(0..<nodes))
        return simulator
    }

    @Test("neither side of a split serves an overwritten value, and the minority rejoins (M7)")
    func split() throws {
        let simulator = cache(5)
        let topology = simulator.machines[0].process?.node.topology
        let owners = try #require(topology).owners(of: Partition(of: "k"))
        let minority = owners.prefix(2).compactMap { simulator.machine(of: $0)?.index }
        let majority = (0..<5).filter { !minority.contains($0) }
        #expect(simulator.write(1, at: minority[0]))
        let heal = simulator.separate(minority)
        #expect(simulator.write(2, at: minority[0]))
        simulator.awaitMembers(3, on: majority)
        #expect(simulator.read(at: majority[0]) == "miss")
        #expect(simulator.write(3, at: majority[0]))
        #expect(simulator.read(at: minority[0]) == "error")
        simulator.apply(heal)
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(simulator.read(at: minority[0]) == "[3]")
        #expect(simulator.checker.violations == [])
    }

    /// A removed node ignores the earlier epochs that still list it, unless all members of the
    /// later one are alive and have forgotten it. Counter-example: A and B remove X and Y, and only
    /// X learns of it. A and B restart, and take the old epoch from Y. They wait to recover from X,
    /// which waits to be admitted.
    @Test("a node that knows of its removal returns if all others have forgotten it (M7)")
    func forgottenRemoval() {
        let simulator = cache(5)
        let healInformed = simulator.block((0..<3).flatMap { [($0, 3), (3, $0)] })
        let healUninformed = simulator.separate([4])
        simulator.awaitMembers(3, on: [0, 1, 2])
        simulator.apply(healInformed)
        func asksToJoin() -> Bool {
            simulator.machines[3].process.map { $0.node.formation.wantsToJoin($0.node.context) }
                == true
        }
        let deadline = simulator.now + 30 * Simulator.second
        while !asksToJoin(), simulator.now < deadline {
            simulator.run(until: simulator.now + Simulator.second / 10_000)
        }
        #expect(asksToJoin())
        simulator.restart([0, 1, 2])
        simulator.apply(healUninformed)
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(simulator.write(1, at: 3))
    }

    /// Writes 1 to the key, cuts off enough of its owners to leave no quorum, waits until the
    /// others have removed them, and writes 2.
    private func removeOwners(in simulator: Simulator) throws -> (removed: [Int], others: [Int]) {
        let known = simulator.machines[0].process?.node.topology
        let topology = try #require(known)
        let owners = topology.owners(of: Partition(of: "k")).prefix((topology.replicas + 1) / 2)
        let removed = owners.compactMap { simulator.machine(of: $0)?.index }
        let others = simulator.machines.indices.filter { !removed.contains($0) }
        #expect(simulator.write(1, at: removed[0]))
        _ = simulator.separate(removed)
        simulator.awaitMembers(others.count, on: others)
        #expect(removed.allSatisfy { !simulator.holdsLease($0) })
        #expect(simulator.write(2, at: others[0]))
        return (removed, others)
    }

    @Test(
        "a member that restarts beside the removed ones gives them no lease (M7)",
        arguments: [(5, 3), (3, 1)])
    func restartBesideRemoved(nodes: Int, replicas: Int) throws {
        let simulator = cache(nodes) { $1.replicas = replicas }
        let (removed, others) = try removeOwners(in: simulator)
        simulator.network.heal()
        _ = simulator.separate(removed + [others[0]])
        simulator.restart([others[0]])
        for _ in 0..<8 {
            simulator.run(until: simulator.now + Simulator.second)
            #expect(simulator.read(at: removed[0]) == "error")
            #expect(!simulator.write(UInt8(simulator.calls.count), at: others[0]))
        }
        #expect(simulator.checker.violations == [])
    }

    @Test(
        "removed members bring no value back when all the others have restarted (M7)",
        arguments: [(5, 3), (3, 2), (3, 1)])
    func returnToRestartedMembers(nodes: Int, replicas: Int) throws {
        let simulator = cache(nodes) { $1.replicas = replicas }
        let (_, others) = try removeOwners(in: simulator)
        simulator.restart(others)
        simulator.network.heal()
        simulator.awaitMembers(nodes, on: Array(0..<nodes))
        #expect((0..<nodes).allSatisfy { simulator.read(at: $0) == "miss" })
        #expect(simulator.write(3, at: 0) && simulator.checker.violations == [])
    }

    @Test(
        "an outage of the whole network loses no key (M7)",
        arguments: [(5, 3), (9, 3), (5, 1), (5, 2), (6, 5)])
    func outage(nodes: Int, replicas: Int) {
        let simulator = cache(nodes) { $1.replicas = replicas }
        simulator.fill()
        simulator.cutAllLinks()
        simulator.network.heal()
        simulator.awaitMembers(nodes, on: Array(0..<nodes))
        #expect(simulator.missingKeys(at: 0) == [] && simulator.checker.violations == [])
    }

    @Test("a cache heals from an outage with all keys although one member has died (M7)")
    func outageWithFailure() {
        let simulator = cache(5)
        simulator.fill()
        simulator.cutAllLinks()
        simulator.crash(4)
        simulator.network.heal()
        simulator.awaitMembers(4, on: Array(0..<4))
        #expect(simulator.missingKeys(at: 0) == [])
        #expect(simulator.write(2, at: 0) && simulator.checker.violations == [])
    }

    @Test(
        "no member is removed while the links return one by one (M7)",
        arguments: [1, 2] as [UInt64])
    func gradualReturn(seed: UInt64) {
        let simulator = cache(6) { $1.rebalance.autoRemoveAfter = .after(.seconds(8)) }
        let epoch = simulator.machines[0].process?.node.context.epoch
        simulator.fill()
        simulator.cutAllLinks()
        var random = SeededGenerator(testSeed: seed)
        let pairs = (0..<6).flatMap { one in (0..<one).map { (one, $0) } }
        for (one, other) in pairs.shuffled(using: &random) {
            simulator.apply(.unblock([(one, other), (other, one)]))
            simulator.run(until: simulator.now + Simulator.second / 2)
        }
        simulator.awaitMembers(6, on: Array(0..<6))
        #expect(simulator.machines[0].process?.node.context.epoch == epoch)
        #expect(simulator.missingKeys(at: 0) == [])
    }

    @Test("members wait for the voters that have not restarted, and are no sources meanwhile (M7)")
    func lateMajority() {
        let simulator = cache(5) { $1.rebalance.autoRemoveAfter = .after(.seconds(12)) }
        simulator.fill()
        simulator.cutAllLinks()
        simulator.restart([2])
        simulator.network.heal()
        // The restarted member completes a majority for both sides.
        let heal = simulator.block([0, 1].flatMap { [($0, 3), (3, $0), ($0, 4), (4, $0)] })
        simulator.wait(until: "the restarted member to vote", atMost: 20) {
            $0.machines[2].process?.node.context.votes != nil
        }
        simulator.run(until: simulator.now + 4 * Simulator.second)
        #expect((0..<5).map(simulator.holdsLease) == [false, false, true, false, false])
        simulator.apply(heal)
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(simulator.missingKeys(at: 0) == [] && simulator.checker.violations == [])
    }

    @Test("two restarts during an outage lose only the keys that both members own (M7)")
    func restartedMinority() throws {
        let simulator = cache(5)
        let known = simulator.machines[0].process?.node.topology
        let topology = try #require(known)
        let restarted = Set(simulator.machines[3...].map(\.id))
        let shared = Simulator.filledKeys.filter {
            restarted.isSubset(of: topology.owners(of: Partition(of: $0)))
        }
        simulator.fill()
        simulator.cutAllLinks()
        simulator.restart([3, 4])
        simulator.network.heal()
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(Set(simulator.missingKeys(at: 0)).isSubset(of: shared))
        #expect(shared.count < Simulator.filledKeys.count / 2)
    }

    @Test("members stop waiting for a voter that may have accepted their removal (M7)")
    func boundedWait() {
        // With one replica, no other owner's restart hides a record that was kept.
        let simulator = cache(5) { $1.replicas = 1 }
        simulator.fill()
        simulator.cutAllLinks()
        simulator.restart([2, 3])
        simulator.network.heal()
        _ = simulator.block([0, 1].flatMap { [($0, 4), (4, $0)] })
        simulator.wait(until: "the leases", atMost: 20) { [0, 1].allSatisfy($0.holdsLease) }
        #expect(simulator.machines[..<2].map { $0.process?.node.store.liveKeys } == [0, 0])
        #expect(simulator.violations == [])
    }

    @Test("members that return from an outage after a join keep their records (M7)")
    func joinDuringOutage() {
        let simulator = Simulator(
            .scripted(nodes: 6, evictingMemory: 512 << 10), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.seeds = Array(simulator.addresses.prefix(5))
            machine.configuration.expectedNodes = 5
            machine.configuration.rebalance.autoRemoveAfter = .after(.seconds(15))
        }
        for index in 0..<5 { simulator.start(index) }
        simulator.awaitMembers(5, on: Array(0..<5))
        simulator.fill()
        simulator.cutAllLinks()
        simulator.network.heal()
        let heal = simulator.separate([3, 4])
        simulator.start(5)
        simulator.wait(until: "the admission", atMost: 15) {
            $0.machines[0].process?.node.topology?.members.count == 6
        }
        simulator.run(until: simulator.now + 2 * Simulator.second)
        simulator.apply(heal)
        simulator.awaitMembers(6, on: Array(0..<6))
        #expect(simulator.missingKeys(at: 0) == [] && simulator.checker.violations == [])
    }

    @Test("a member without a lease passes on no record or hint (M7)")
    func silentWithoutLease() throws {
        let simulator = cache(5) { $1.rebalance.autoRemoveAfter = .after(.seconds(5)) }
        let known = simulator.machines[0].process?.node.topology
        let owners = try #require(known).owners(of: Partition(of: "k"))
            .compactMap { simulator.machine(of: $0)?.index }
        let holder = owners[0]
        let lagging = owners[2]
        _ = simulator.separate([lagging])
        #expect(simulator.write(1, at: holder))
        simulator.cutAllLinks()
        simulator.network.heal()
        for index in 0..<5 where index != holder && index != lagging {
            _ = simulator.separate([index])
        }
        simulator.wait(until: "the link", atMost: 20) {
            $0.machines[holder].process?.node.context.isReachable($0.machines[lagging].id) == true
        }
        for level in [GrepvineConsistency.one, .quorum] {
            #expect(!simulator.complete(.get, level, at: holder))
            #expect(!simulator.complete(.get, level, at: lagging))
        }
        simulator.run(until: simulator.now + 3 * Simulator.second)
        let node = try #require(simulator.machines[holder].process).node
        let reply = GrepvineKey("k").bytes.withUnsafeBytes {
            node.replica.readReply($0, Partition(of: "k"), node.context)
        }
        #expect(reply.state == .absent && reply.isRecovering)
        #expect(node.store.liveKeys == 1 && node.handoff.count == 1)
        #expect(simulator.machines[lagging].process?.node.store.liveKeys == 0)
        simulator.network.heal()
        simulator.awaitMembers(5, on: Array(0..<5))
        #expect(simulator.read(at: lagging) == "[1]")
    }

    @Test("the nodes of one process keep serving when they do not hear each other (M7)")
    func oneProcess() {
        let simulator = cache(5) { $1.process = "server" }
        #expect(simulator.write(1, at: 0))
        for index in 0..<5 { _ = simulator.separate([index]) }
        simulator.run(until: simulator.now + 8 * Simulator.second)
        #expect((0..<5).allSatisfy(simulator.holdsLease))
    }

    @Test("the voters accept an automatic removal only after the member's lease has ended (M7)")
    func removalOfRunningMembers() throws {
        let simulator = cache(5)
        let known = simulator.machines[0].process?.node.topology
        var draft = TopologyDraft(try #require(known))
        for machine in simulator.machines[3...] { draft.remove(machine.id) }
        draft.replan()
        simulator.drive(0) { node, now in
            node.now = now
            node.register.propose(draft.build(), awaitsLeases: true, node.context)
            node.dispatchEvents()
        }
        // The two keep running, but must not hear of the decision.
        simulator.run(until: simulator.now + Simulator.second)
        _ = simulator.separate([3, 4])
        let start = simulator.now
        simulator.wait(until: "the removal", atMost: 20) {
            $0.machines[0].process?.node.topology?.members.count == 3
        }
        let holders = simulator.machines[3...].count {
            $0.process?.node.replica.partitions.lease.isHeld == true
        }
        #expect(simulator.now > start && holders == 0 && simulator.violations == [])
    }

    /// Counter-example: D replaces Y in the council, and A and Y miss the decision. With X they are
    /// a majority of the old council, but B, C and D can remove X. If the voters granted nothing
    /// instead, a slow decision would end all leases.
    @Test("during an undecided change of the council, a lease needs grants of both councils (M7)")
    func undecidedCouncil() throws {
        let simulator = cache(7)
        let known = simulator.machines[0].process?.node.topology
        let old = try #require(known)
        var draft = TopologyDraft(old)
        draft.remove(old.council[0])
        draft.replan()
        let next = draft.build()
        var votes = RegisterVotes()
        votes.accepted = RegisterVotes.Proposal(ballot: .zero, topology: next)
        func keepUndecided() {
            for _ in 0..<80 {
                for machine in simulator.machines where old.council.contains(machine.id) {
                    simulator.drive(machine.index) { node, _ in
                        // Adopting the topology again keeps the voter from completing the proposal.
                        node.register.adopt(old, after: old, node.context, node.replica)
                        node.context.vote(votes)
                    }
                }
                simulator.run(until: simulator.now + Simulator.second / 10)
            }
        }
        func withoutLease() -> Set<NodeID> {
            Set(
                simulator.machines.filter {
                    $0.process?.node.replica.partitions.lease.isHeld == false
                }.map(\.id))
        }
        keepUndecided()
        #expect(withoutLease() == [old.council[0]])

        // The member that is in neither council reaches a majority of only the old one.
        let both = old.council.filter(next.council.contains)
        let hidden = both.prefix(2) + next.council.filter { !both.contains($0) }
        let outside = simulator.machines.first { !(old.council + next.council).contains($0.id) }
        let holder = try #require(outside)
        let others = hidden.compactMap { simulator.machine(of: $0)?.index }
        _ = simulator.block(others.flatMap { [($0, holder.index), (holder.index, $0)] })
        keepUndecided()
        #expect(withoutLease() == [old.council[0], holder.id])
    }

    @Test("after random outages and restarts, members both keep and drop their records (M7)")
    func randomOutages() {
        let seeds = SeedSearch.first(6) { $0.hasOutages && $0.nodes == 5 }
        var missing: Set = [
            "outage of a cache", "lease that keeps the records", "lease that drops the records",
        ]
        for seed in seeds where !missing.isEmpty {
            let result = Simulation.run(seed: seed)
            #expect(result.violations == [], "seed \(seed)")
            missing.subtract(result.coverage.keys)
        }
        #expect(missing == [])
    }

    @Test("random splits and restarts find a lease that is renewed wrongly (M7)")
    func findsPlantedBug() {
        let seeds = (1000...4000 as ClosedRange<UInt64>).filter {
            SimulationPlan(seed: $0).splitsCache && SimulationPlan(seed: $0).nodes == 5
        }
        #expect(
            SeedSearch.detects(.renewedLease, lastFoundAt: 1043, among: seeds) {
                $0.contains("stale read")
            })
    }

    @Test("a full cache evicts on all members while their memory limits differ (E1)")
    func differentLimits() {
        let simulator = cache(3) { $1.limits.maxMemory = $0 == 0 ? 512 << 10 : 2 << 20 }
        simulator.run(until: simulator.now + Simulator.second)
        for number in 0..<300 {
            let value = Array("\(number)".utf8) + Array(repeating: 46, count: 4000)
            #expect(
                simulator.complete(
                    .set(value: value, expiry: nil), on: GrepvineKey("k\(number)"), .all))
        }
        let problem = simulator.machines[0].process?.node.health.problem
        #expect(problem?.hasSuffix("evicts keys that they have room for") == true)
    }

    /// Counter-example: A and B acknowledge a new value while C is cut off, and both restart empty.
    /// They recover the old value from C.
    @Test("owners that restart together do not recover an overwritten value (M7)")
    func restartedQuorum() {
        let simulator = cache(3) { $1.rebalance.autoRemoveAfter = .never }
        #expect(simulator.write(1, at: 0))
        let heal = simulator.separate([2])
        #expect(simulator.write(2, at: 0))
        for index in 0..<2 { simulator.crash(index) }
        simulator.apply(heal)
        for index in 0..<2 {
            simulator.start(index)
            simulator.run(until: simulator.now + Simulator.second / 10)
        }
        simulator.awaitMembers(3, on: [0, 1, 2])
        simulator.wait(until: "the owners to agree", atMost: 30) { $0.quiescenceBlocker() == nil }
        #expect([0, 1, 2].map(simulator.read) == ["miss", "miss", "miss"])
        #expect(simulator.write(3, at: 2) && simulator.violations == [])
        // With one limit for both restarts, the third owner follows each partition's reset once.
        let resets = simulator.machines[2].process?.node.metrics.tombstoneGC.partitionResets
        #expect(resets ?? .max <= Partition.count)
    }

    @Test(
        "a member that accepts no connection is removed, and joins again later (S4)",
        arguments: [3, 5])
    func closedPort(_ nodes: Int) {
        let simulator = cache(nodes)
        #expect(simulator.write(1, at: 1))
        // The first member of the council would usually decide.
        let first = simulator.machines[0].process?.node.topology?.council[0]
        let closed = first.flatMap(simulator.machine)?.index ?? 0
        let others = (0..<nodes).filter { $0 != closed }
        simulator.refuseConnections(at: closed)
        simulator.awaitMembers(nodes - 1, on: others)
        #expect(simulator.machines[closed].process?.node.notReadyReason != nil)
        #expect(simulator.write(2, at: others[0]))
        #expect(simulator.read(at: closed) == "error")
        simulator.machines[closed].acceptsConnections = true
        simulator.awaitMembers(nodes, on: Array(0..<nodes))
        #expect(simulator.read(at: closed) == "[2]")
    }

    @Test("a member that only a minority of the council cannot reach is reported, and stays (S4)")
    func partlyClosedPort() {
        let simulator = cache(5)
        let council = simulator.machines[0].process?.node.topology?.council ?? []
        let machines = council.compactMap(simulator.machine)
        // The other connections stay open.
        machines[4].acceptsConnections = false
        for connection in simulator.connections
        where connection.callee.machine == machines[4].index
            && machines[..<2].contains(where: { $0.index == connection.caller.machine })
        {
            simulator.sever(connection)
        }
        simulator.run(until: simulator.now + 30 * Simulator.second)
        #expect(machines.map { $0.process?.node.topology?.members.count } == [5, 5, 5, 5, 5])
        let problems = machines.map { $0.process?.node.health.problem?.contains("TCP") == true }
        #expect(problems == [true, true, false, false, false])
    }

    @Test("with the quorum any, both sides continue, and the larger one keeps its data")
    func anyQuorum() {
        let simulator = cache(3) { $1.rebalance.autoRemoveQuorum = .any }
        #expect(simulator.write(1, at: 0))
        let heal = simulator.separate([0])
        simulator.awaitMembers(1, on: [0])
        simulator.awaitMembers(2, on: [1, 2])
        #expect([0, 1].map(simulator.read) == ["miss", "[1]"])
        simulator.apply(heal)
        simulator.awaitMembers(3, on: [0, 1, 2])
        #expect(simulator.read(at: 0) == "[1]")
    }

    @Test("a node that waits to be admitted joins the survivors that bypass their council")
    func joinDuringBypass() {
        let simulator = Simulator(
            .scripted(nodes: 4, evictingMemory: 512 << 10), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.seeds = Array(simulator.addresses.prefix(3))
            machine.configuration.expectedNodes = 3
            machine.configuration.rebalance.autoRemoveAfter = .after(.seconds(3))
            machine.configuration.rebalance.autoRemoveQuorum = .any
        }
        for index in 0..<3 { simulator.start(index) }
        simulator.awaitMembers(3, on: [0, 1, 2])
        simulator.crash(1)
        simulator.crash(2)
        simulator.start(3)
        simulator.awaitMembers(2, on: [0, 3])
        #expect(simulator.write(1, at: 3))
    }

    @Test(
        "the only seed forms a second cluster, and then joins the first or is not ready (P5)",
        arguments: [NodeEviction.s3fifo, .noeviction])
    func restartedSeed(_ eviction: NodeEviction) {
        let simulator = cache(3) { index, configuration in
            configuration.seeds = index == 0 ? [] : [configuration.seeds[0]]
            configuration.expectedNodes = nil
            configuration.limits.eviction = eviction
        }
        #expect(simulator.write(1, at: 0))
        simulator.crash(0)
        simulator.start(0)
        simulator.awaitMembers(1, on: [0])
        if eviction == .s3fifo {
            simulator.awaitMembers(3, on: [0, 1, 2])
        } else {
            simulator.run(until: simulator.now + 10 * Simulator.second)
            let reasons = simulator.machines.map { $0.process?.node.notReadyReason }
            #expect(reasons.map { $0?.contains("second cluster") } == [true, nil, nil])
        }
        #expect(simulator.read(at: 1) == "[1]")
    }
}

extension Simulator {
    fileprivate func awaitMembers(
        _ count: Int, on indexes: [Int], at location: SourceLocation = #_sourceLocation
    ) {
        wait(until: "\(count) members", atMost: 40) { simulator in
            indexes.allSatisfy { index in
                guard let process = simulator.machines[index].process,
                    let topology = process.node.topology
                else { return false }
                return topology.members.count == count && topology.plan == nil
                    && process.node.notReadyReason == nil
            }
        }
        #expect(violations == [], sourceLocation: location)
    }

    fileprivate func separate(_ side: [Int]) -> FaultScheduleState.HealAction {
        let others = machines.indices.filter { !side.contains($0) }
        return block(side.flatMap { one in others.flatMap { [(one, $0), ($0, one)] } })
    }

    fileprivate func holdsLease(_ index: Int) -> Bool {
        machines[index].process?.node.replica.partitions.lease.isHeld == true
    }

    /// Separates all machines until every lease has ended.
    fileprivate func cutAllLinks() {
        let indexes = machines.indices
        _ = block(indexes.flatMap { one in indexes.map { (one, $0) } }.filter(!=))
        wait(until: "the leases to end", atMost: 30) { !indexes.contains(where: $0.holdsLease) }
        run(until: now + 3 * Self.second)
    }

    fileprivate static let filledKeys = (0..<40).map { GrepvineKey("key \($0)") }

    fileprivate func fill() {
        for (number, key) in Self.filledKeys.enumerated() {
            #expect(complete(.set(value: [100, UInt8(number)], expiry: nil), on: key))
        }
    }

    /// The keys of `fill` whose values a read does not return.
    fileprivate func missingKeys(at index: Int) -> [GrepvineKey] {
        Self.filledKeys.enumerated().filter { read($1, at: index) != "[100, \($0)]" }.map(\.element)
    }

    fileprivate func refuseConnections(at index: Int) {
        machines[index].acceptsConnections = false
        for connection in connections where connection.callee.machine == index { sever(connection) }
    }

    fileprivate func restart(_ indexes: [Int]) {
        for index in indexes { crash(index) }
        for index in indexes { start(index) }
    }

    /// Runs an operation, and returns whether it has succeeded.
    @discardableResult
    fileprivate func complete(
        _ kind: HistoryChecker.Kind, on key: GrepvineKey = "k",
        _ level: GrepvineConsistency = .quorum,
        at index: Int = 0
    ) -> Bool {
        let before = checker.succeeded
        let end = now + 10 * Self.second
        call(.init(kind, key, level, usesMinVersion: false), of: 0, at: machines[index])
        while now < end, calls.last?.isOver == false { run(until: now + Self.second / 100) }
        return checker.succeeded > before
    }

    fileprivate func write(_ value: UInt8, at index: Int) -> Bool {
        complete(.set(value: [value], expiry: nil), at: index)
    }

    fileprivate func read(at index: Int) -> String { read("k", at: index) }

    fileprivate func read(_ key: GrepvineKey, at index: Int) -> String {
        isFinalPhase = true
        finalEntries = [:]
        defer { isFinalPhase = false }
        complete(.get, on: key, at: index)
        guard let entry = finalEntries[key] else { return "error" }
        return entry.map { "\($0.value)" } ?? "miss"
    }
}
