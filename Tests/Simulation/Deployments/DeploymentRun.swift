import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// A random run in which nodes must tell their own cluster from another one of the same name
/// (rules P5 and S1). It has no history to check: each deployment writes one key, which its
/// members must keep and the members of the other must never serve.
///
/// Counter-example: Both deployments have the seed `nodes`, in different DNS domains. One record of
/// staging is outdated. The lists are equal, but staging's leads to both clusters, and production's
/// only to one.
///
/// Counter-example: An empty node of staging joins production by mistake. It has staging's list,
/// which leads to both clusters from either side. It must not speak for production.
///
/// Counter-example: Production's first node has no seeds, and gets the name and the address of a
/// seed that staging has lost. Its other nodes were never staging's. If one node were enough,
/// staging would give up its data.
final class DeploymentRun {
    enum Scenario: String, CaseIterable {
        /// Nodes of a second deployment take over addresses of the first.
        case reusedAddresses = "reused addresses"
        /// One deployment forms two clusters, which meet later.
        case halves = "halves of one deployment"
        /// All seed nodes restart at once, and the other members have a longer list.
        case restartedSeeds = "restarted seed nodes"
        /// A process starts under the name of a member, while another member restarts.
        case repeatedName = "repeated name"
    }

    /// The session of this run's requests.
    static let session: UInt64 = 1 << 30
    private static let machineCount = 12
    private static let step = Simulator.second / 4

    let simulator: Simulator
    private var random: SeededGenerator
    private var deployments: [Deployment] = []
    /// The processes that have been members of their deployment's cluster, and their boot epochs.
    private var members: [(machine: SimulatedMachine, boot: Int, bootEpoch: UInt64)] = []
    /// Whether an empty node has joined the other cluster. Only `--cluster` could prevent that
    /// while its own seeds do not answer.
    private var hasStrayNode = false
    private var lastFreshAddress = 0

    init(seed: UInt64, options: SimulationOptions) {
        random = SeededGenerator(seed: seed ^ 39 << 56)
        let plan = SimulationPlan.deployments(seed: seed, machines: Self.machineCount)
        simulator = Simulator(plan, options: options) { _ in }
        for machine in simulator.machines { machine.isInService = false }
    }

    func run() {
        let scenario = random.pick(Scenario.allCases + [.reusedAddresses, .reusedAddresses])
        simulator.count("run with \(scenario.rawValue)")
        simulator.log { "run with \(scenario.rawValue)" }
        switch scenario {
        case .reusedAddresses: reuseAddresses()
        case .halves: splitDeployment()
        case .restartedSeeds: restartSeedNodes()
        case .repeatedName: repeatName()
        }
    }

    private var isOver: Bool { !simulator.violations.isEmpty }

    private func fail(_ violation: String) {
        guard !isOver else { return }
        simulator.log { violation }
        simulator.violations.append(violation)
    }
}

/// The scenarios.
extension DeploymentRun {
    private func reuseAddresses() {
        let kind = random.pick(Deployment.Kind.allCases)
        let otherKind = random.oneIn(4) ? random.pick(Deployment.Kind.allCases) : kind
        var styles: [(Deployment.Seeds, Deployment.Seeds)] = [
            (.addresses(count: 5), .addresses(count: 5)),
            (.name("first.example"), .name("second.example")),
            (.name("nodes.example"), .name("nodes.example")),
        ]
        if kind == .storeOnDisk, otherKind == kind { styles.append((.firstNode, .firstNode)) }
        let (seeds, otherSeeds) = random.pick(styles)
        let hasEqualNames = random.oneIn(2)
        simulator.count(hasEqualNames ? "equal node names" : "different node names")
        let first = Deployment(
            label: "first", kind: kind, seeds: seeds, founders: machines(from: 0, count: 3...5))
        let second = Deployment(
            label: "second", kind: otherKind, seeds: otherSeeds,
            founders: machines(from: 5, count: 3...5),
            spares: otherSeeds == .firstNode ? [] : machines(from: 10, count: 1...1))
        first.configure(namePrefix: "n")
        second.configure(namePrefix: hasEqualNames ? "n" : "m")
        for deployment in random.oneIn(2) ? [first, second] : [second, first] {
            launch(deployment)
            pause(upTo: 12)
        }
        if random.oneIn(3) {
            simulator.network.conditions.loss = .random(in: 0...0.1, using: &random)
        }
        // Each deployment keeps two of its seeds.
        let count = min(first.founders.count, second.founders.count) - 2
        let takers = second.machines.shuffled(using: &random)
        for (victim, taker) in zip(first.founders.shuffled(using: &random), takers).prefix(count) {
            takeOver(addressOf: victim, in: first, by: taker, in: second)
        }
        simulator.network.heal()
        awaitClusters()
        checkKeys()
    }

    /// Stops a member, and starts a node of the other deployment at its address. The member
    /// returns at a new address.
    private func takeOver(
        addressOf victim: SimulatedMachine, in first: Deployment, by taker: SimulatedMachine,
        in second: Deployment
    ) {
        guard !isOver, !hasStrayNode else { return }
        let address = victim.configuration.address
        simulator.log { "\(taker.label) takes the address of \(victim.label)" }
        simulator.crash(victim.index)
        simulator.crash(taker.index)
        move(victim, to: freshAddress())
        move(taker, to: address)
        pause(upTo: 3)
        taker.isInService = true
        second.publishRecords()
        simulator.start(taker.index)
        pause(upTo: 12)
        // A seedless node at a new address is found only by the members that it remembers.
        if first.seeds != .firstNode {
            wait(for: "the first cluster to report the second", atMost: 15) {
                first.machines.contains {
                    $0.process?.node.health.problem?.contains("second") == true
                }
                    ? nil : "no node reports it"
            }
        }
        if random.oneIn(2) { first.publishRecords() }
        simulator.restartIfDown(victim.index)
        awaitClusters()
        if random.oneIn(2), !isOver {
            let restarted = random.pick(first.founders + second.founders)
            simulator.crash(restarted.index)
            simulator.start(restarted.index)
            awaitClusters()
        }
        first.publishRecords()
    }

    private func splitDeployment() {
        let kind = random.pick(Deployment.Kind.allCases)
        let founders = machines(from: 0, count: 4...7)
        var styles: [Deployment.Seeds] = [
            .addresses(count: founders.count), .addresses(count: 2), .name("nodes.example"),
        ]
        if kind != .storeOnDisk { styles.append(.firstNode) }
        let deployment = Deployment(
            label: "first", kind: kind, seeds: random.pick(styles), founders: founders)
        deployment.configure(namePrefix: "n")
        deployment.publishRecords()
        let side: [SimulatedMachine]
        if deployment.seeds == .firstNode {
            side = restartFirstNode(of: deployment)
        } else {
            side = formApart(deployment)
        }
        guard kind != .cache else {
            return wait(for: "the halves to merge", atMost: 90) { deployment.blocker }
        }
        let rest = founders.filter { machine in !side.contains { $0 === machine } }
        let clusters = founders.map { $0.process?.node.topology?.clusterID }
        func defers(_ machine: SimulatedMachine) -> Bool {
            machine.process?.node.notReadyReason?.contains("second cluster") == true
        }
        func hasDeferred(_ smaller: [SimulatedMachine], to larger: [SimulatedMachine]) -> Bool {
            smaller.count <= larger.count && smaller.allSatisfy(defers)
                && !larger.contains(where: defers)
        }
        for _ in 0..<2 {
            wait(for: "the smaller half to be unready", atMost: 60) {
                hasDeferred(side, to: rest) || hasDeferred(rest, to: side) ? nil : "it is ready"
            }
            pause(upTo: 8)
        }
        if clusters != founders.map({ $0.process?.node.topology?.clusterID }) {
            fail("a member of a store has changed its cluster (P5)")
        }
    }

    /// Starts two groups of nodes on the two sides of a network partition, and heals it once each
    /// has formed a cluster. Returns one of the groups.
    private func formApart(_ deployment: Deployment) -> [SimulatedMachine] {
        // Each side has one of the first two nodes, so it has a seed.
        let others = deployment.founders.dropFirst(2).shuffled(using: &random)
        let size = Int.random(in: 1..<others.count, using: &random)
        let sides = [
            [deployment.founders[0]] + others[..<size], [deployment.founders[1]] + others[size...],
        ]
        let links = sides[0].flatMap { one in
            sides[1].flatMap { [(one.index, $0.index), ($0.index, one.index)] }
        }
        let healAction = simulator.block(links)
        for machine in deployment.founders {
            machine.configuration.expectedNodes = 2
            simulator.start(machine.index)
        }
        for side in sides {
            let half = Deployment(
                label: "one half", kind: deployment.kind, seeds: deployment.seeds, founders: side)
            wait(for: "a half to form", atMost: 60) { half.blocker }
        }
        pause(upTo: 12)
        simulator.apply(healAction)
        return sides[0]
    }

    /// Restarts the node without seeds, which forms a second cluster at once. It may return under
    /// another name, as a container does. Returns that node.
    private func restartFirstNode(of deployment: Deployment) -> [SimulatedMachine] {
        let first = deployment.founders[0]
        for machine in deployment.founders { simulator.start(machine.index) }
        wait(for: "the cluster to form", atMost: 60) { deployment.blocker }
        simulator.crash(first.index)
        // A cache removes the node after 30 seconds.
        pause(upTo: random.oneIn(3) ? 50 : 2)
        if random.oneIn(2) {
            simulator.count("first node with another name")
            first.rename("renamed")
        }
        simulator.start(first.index)
        return [first]
    }

    private func restartSeedNodes() {
        let founders = machines(from: 0, count: 5...7)
        let deployment = Deployment(
            label: "first", kind: .cache, seeds: .addresses(count: founders.count),
            founders: founders)
        deployment.configure(namePrefix: "n")
        for machine in founders { simulator.start(machine.index) }
        wait(for: "the cluster to form", atMost: 60) { deployment.blocker }
        let seedNodes = founders.prefix(2)
        for machine in seedNodes {
            simulator.crash(machine.index)
            machine.configuration.seeds = seedNodes.map(\.configuration.address)
            machine.configuration.expectedNodes = seedNodes.count
        }
        // A cache removes the nodes after 30 seconds.
        pause(upTo: random.pick([1, 10, 50]))
        for machine in seedNodes { simulator.start(machine.index) }
        wait(for: "the seed nodes to rejoin", atMost: 90) { deployment.blocker }
    }

    private func repeatName() {
        let founders = machines(from: 0, count: 3...5)
        let deployment = Deployment(
            label: "first", kind: random.pick(Deployment.Kind.allCases),
            seeds: random.pick([.addresses(count: founders.count), .name("nodes.example")]),
            founders: founders, spares: machines(from: 10, count: 1...1))
        deployment.configure(namePrefix: "n")
        launch(deployment)
        // The members must have been established for longer than a newcomer's probation.
        advance(by: 12 * Simulator.second)
        let duplicate = deployment.spares[0]
        for _ in 0..<3 where !isOver {
            let pair = founders.shuffled(using: &random)
            duplicate.rename(pair[0].name)
            duplicate.persistedState = nil
            duplicate.wal = duplicate.wal.map { _ in SimulatedDisk(isSynced: true) }
            duplicate.isInService = true
            deployment.publishRecords()
            duplicate.isInService = false
            simulator.crash(pair[1].index)
            for machine in [duplicate, pair[1]].shuffled(using: &random) {
                simulator.start(machine.index)
                let longest = random.pick([1, 10, 300]) * Simulator.second / 1000
                advance(by: Int64.random(in: 0...longest, using: &random))
            }
            wait(for: "the second \(duplicate.name) to exit", atMost: 20) {
                duplicate.process == nil ? nil : "it is running"
            }
            awaitClusters()
            advance(by: 12 * Simulator.second)
        }
        checkKeys()
    }
}

/// The steps that the scenarios share.
extension DeploymentRun {
    private func machines(from first: Int, count: ClosedRange<Int>) -> [SimulatedMachine] {
        Array(simulator.machines[first..<first + Int.random(in: count, using: &random)])
    }

    private func freshAddress() -> GrepvineAddress {
        lastFreshAddress += 1
        return GrepvineAddress(host: "10.0.1.\(lastFreshAddress)", port: 7946)
    }

    private func move(_ machine: SimulatedMachine, to address: GrepvineAddress) {
        machine.configuration.address = address
        simulator.addresses[machine.index] = address
    }

    /// Starts the founders, waits for their cluster, and writes its key.
    private func launch(_ deployment: Deployment) {
        deployment.publishRecords()
        for machine in deployment.founders { simulator.start(machine.index) }
        wait(for: "\(deployment.label) to form", atMost: 60) { deployment.blocker }
        let first = deployment.founders[0]
        var launched = deployment
        launched.lineage = first.process?.node.topology?.clusterID.high
        deployments.append(launched)
        send(.set(deployment.key, value: [1], .bytes, .never, .all), to: first)
        advance(by: Self.step)
    }

    private func awaitClusters() {
        wait(for: "each deployment to be one ready cluster", atMost: 90) {
            deployments.lazy.compactMap(\.blocker).first
        }
    }

    /// Runs until `blocker` returns nil. A stray node ends the wait, because its deployment can
    /// then never be complete.
    private func wait(for goal: String, atMost seconds: Int64, _ blocker: () -> String?) {
        let end = simulator.now + seconds * Simulator.second
        while !isOver, !hasStrayNode, let reason = blocker() {
            guard simulator.now < end else {
                return fail("timed out after \(seconds) s waiting for \(goal): \(reason)")
            }
            advance(by: Self.step)
        }
    }

    private func pause(upTo seconds: Int64) {
        advance(by: Int64.random(in: 0...seconds * Simulator.second, using: &random))
    }

    /// Runs for some nanoseconds, and checks the members at every step.
    private func advance(by duration: Int64) {
        let end = simulator.now + duration
        while simulator.now < end, !isOver {
            simulator.run(until: min(end, simulator.now + Self.step))
            checkMembers()
        }
    }

    private func send(_ request: Request, to machine: SimulatedMachine) {
        let id = RequestID(session: Self.session, number: UInt64(simulator.steps))
        simulator.drive(machine.index) { $0.handle(.request(request, id, deadline: nil), at: $1) }
    }
}

/// The checks.
extension DeploymentRun {
    /// Checks that no member has left its cluster, lost its data or served a foreign key. The
    /// simulator itself reports a member that exits.
    private func checkMembers() {
        for deployment in deployments {
            for machine in deployment.machinesInService { check(machine, of: deployment) }
        }
        for (machine, boot, bootEpoch) in members {
            guard let node = machine.process(boot: boot)?.node else { continue }
            if node.notReadyReason?.contains("second cluster") == true {
                fail("\(machine.label) defers to the cluster of another deployment (P5)")
            } else if node.context.bootEpoch != bootEpoch {
                fail("\(machine.label) has given up its data, although it was healthy (P5, S1)")
            }
        }
    }

    private func check(_ machine: SimulatedMachine, of deployment: Deployment) {
        guard let node = machine.process?.node, let topology = node.topology else { return }
        guard topology.clusterID.high == deployment.lineage else {
            hasStrayNode = true
            simulator.count("empty node in the other cluster")
            if simulator.network.conditions.loss == 0 {
                fail("\(machine.label) has joined another cluster than its seeds lead to (P5)")
            }
            return
        }
        if !members.contains(where: { $0.machine === machine && $0.boot == machine.boot }) {
            members.append((machine, machine.boot, node.context.bootEpoch))
        }
        for other in deployments where other.label != deployment.label {
            if node.store.find(other.key) != nil || machine.hasServedValue {
                fail("\(machine.label) serves a key of the other deployment (P5)")
            }
            send(.get(other.key, .one), to: machine)
        }
    }

    /// Checks that every member serves the key of its deployment.
    private func checkKeys() {
        guard !isOver, !hasStrayNode else { return }
        // Replies to the reads of the other key must not be taken for these.
        simulator.run(until: simulator.now + 5 * Simulator.second)
        for deployment in deployments {
            for machine in deployment.machinesInService {
                send(.get(deployment.key, .quorum), to: machine)
                simulator.run(until: simulator.now + Self.step)
                if !machine.hasServedValue { fail("\(machine.label) has lost its key (P5, S1)") }
            }
        }
    }
}
