import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

@Suite("Restarts")
struct RestartTests {
    @Test(
        "a restart with a higher boot epoch replaces the previous boot", arguments: [true, false])
    func restart(isQuick: Bool) {
        var network = TestNetwork(seed: 1)
        network.form(3)
        network.crash(1)
        if !isQuick { network.run(for: .seconds(30)) }
        network.clearEvents()
        var metadata = TestNetwork.metadata
        metadata.respPort = 6380
        network.start(1, seeds: [0], bootEpoch: 2, metadata: metadata)
        let back = network.run(until: .seconds(5)) { network in
            network.agree([0, 1, 2])
                && [0, 2].allSatisfy {
                    network.nodes[$0]?.member(TestNetwork.id(1))?.bootEpoch == 2
                        && network.nodes[$0]?.member(TestNetwork.id(1))?.metadata == metadata
                }
        }
        #expect(back != nil)
        for index in [0, 2] {
            #expect(network.eventKinds(about: 1, at: index).first == .restarted)
            #expect(network.eventKinds(about: 1, at: index).contains(.died) == false)
        }
    }

    @Test("a node that receives its own challenge reports no duplicate")
    func ownPing() {
        var network = TestNetwork(seed: 1)
        network.form(3)
        // The node advertises another address than the one that its datagrams come from.
        let source = GrepvineAddress(host: "10.9.9.9", port: 7000)
        network.with(0) { node, now, _ in
            var effects: [GossipEffect] = []
            node.challenge(source, now: now)
            node.flush(into: &effects)
            var index = 0
            var challenges = 0
            while index < min(effects.count, 100) {
                defer { index += 1 }
                if case .rejected(let rejection) = effects[index] { Issue.record("\(rejection)") }
                guard case .send(let bytes, let target) = effects[index] else { continue }
                if target == source { challenges += 1 }
                node.receive(bytes, from: source, now: now, into: &effects)
            }
            #expect(challenges == 1)
        }
    }

    @Test("a probe that the previous boot missed does not make the restarted node a suspect")
    func probedBefore() {
        var network = TestNetwork(seed: 9)
        network.form(3)
        network.crash(1)
        for index in [0, 2] {
            network.with(index) { $0.reportUnreachable(TestNetwork.id(1), now: $1, into: &$2) }
        }
        network.run(for: .milliseconds(100))
        network.clearEvents()
        network.start(1, seeds: [0], bootEpoch: 2)
        network.run(for: .seconds(3))
        for index in [0, 2] {
            #expect(network.eventKinds(about: 1, at: index).first == .restarted)
            #expect(!network.eventKinds(about: 1, at: index).contains(.suspected))
        }
    }

    @Test("a dead member that restarts without seeds is found by peers that remember it")
    func restartWithoutSeeds() {
        var network = TestNetwork(seed: 2)
        network.form(3)
        network.crash(1)
        network.run(for: .seconds(120))
        network.start(1, seeds: [], bootEpoch: 2)
        #expect(network.run(until: .seconds(32)) { $0.agree([0, 1, 2]) } != nil)
    }

    /// Counter-example: C restarts without a disk, and takes its boot epoch from a clock that was
    /// set back. A and B remember a higher one, and have declared that boot dead. Every update from
    /// C loses against that verdict, so C would stay dead.
    @Test("a node whose boot epoch is lower than its peers remember is notified and recovers")
    func behind() {
        var network = TestNetwork(seed: 3)
        network.form(3)
        network.crash(1)
        network.start(1, seeds: [0], bootEpoch: 7)
        network.run(for: .seconds(5))
        network.crash(1)
        network.start(1, seeds: [0], bootEpoch: 4)
        let notified = network.run(until: .seconds(3)) { network in
            network.effects[1]?.contains(.bootEpochBehind(known: 7)) == true
        }
        #expect(notified != nil)
        network.with(1) { node, now, _ in node.adopt(bootEpoch: 8, now: now) }
        let back = network.run(until: .seconds(10)) { network in
            network.agree([0, 1, 2])
                && network.nodes[2]?.member(TestNetwork.id(1))?.bootEpoch == 8
        }
        #expect(back != nil)
    }

    @Test(
        "with a duplicate node ID, both processes are notified and the newer yields (S1)", .long,
        arguments: 0..<20)
    func duplicateID(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.run(for: .seconds(15))
        network.start(3, seeds: [[0, 2], [2], [1]][seed % 3], bootEpoch: 2, identity: 1)
        network.run(for: .seconds(8))
        func rejection(_ index: Int) -> GossipEffect {
            .rejected(.duplicateID(TestNetwork.id(1), address: TestNetwork.address(index)))
        }
        #expect(network.effects[1]?.contains(rejection(3)) == true)
        #expect(network.effects[3]?.contains(rejection(1)) == true)
        #expect(network.effects[3]?.contains(.displaced(by: TestNetwork.address(1))) == true)
        #expect(network.effects[1]?.contains(.displaced(by: TestNetwork.address(3))) == false)
    }

    @Test(
        "members that are connected to a node ignore its duplicates, however often they start (S1)",
        arguments: [[0], [1], [2, 1, 0]])
    func ignoredDuplicate(seeds: [Int]) {
        var network = TestNetwork(seed: 3)
        network.form(3)
        network.connectStreams()
        for bootEpoch in 2...8 as ClosedRange<UInt64> {
            network.clearEvents()
            network.start(3, seeds: seeds, bootEpoch: bootEpoch, identity: 1)
            network.runRaisingEpochs([1, 3], for: .seconds(3))
            #expect(network.isDisplaced(3))
            #expect(network.nodes[1]?.identity.bootEpoch == 1)
            #expect(network.eventKinds(about: 1, at: 0) + network.eventKinds(about: 1, at: 2) == [])
        }
    }

    @Test("a node wins back the members that have followed its duplicate", arguments: 0..<10)
    func followedDuplicate(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.run(for: .seconds(15))
        network.start(3, seeds: [0], bootEpoch: 2, identity: 1)
        network.runRaisingEpochs([1, 3], for: .seconds(5))
        #expect(network.isDisplaced(3))
        #expect(network.nodes[0]?.member(TestNetwork.id(1))?.address == TestNetwork.address(1))
    }

    @Test("a node that restarts at another address is accepted although its old stream is open")
    func movedWithOpenStream() {
        var network = TestNetwork(seed: 3)
        network.form(3)
        network.connectStreams()
        network.crash(1)
        network.hasStreams = false
        network.start(3, seeds: [0], bootEpoch: 2, identity: 1)
        let accepted = network.run(until: .seconds(15)) {
            $0.nodes[2]?.member(TestNetwork.id(1))?.address == TestNetwork.address(3)
        }
        #expect(accepted != nil)
    }

    @Test(
        "a node that was replaced during a network partition yields to its replacement", .long,
        arguments: 0..<20)
    func replacedWhileCutOff(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.run(for: .seconds(15))
        network.split([1], [0, 2, 3])
        network.run(for: .seconds(20))
        network.start(3, seeds: [0, 2], bootEpoch: 2, identity: 1)
        network.run(for: .seconds(20))
        network.heal()
        network.runRaisingEpochs([1, 3], for: .seconds(40))
        #expect(network.isDisplaced(1))
        #expect(!network.isDisplaced(3))
    }

    @Test(
        "a duplicate that never reached a peer yields to one that did, whatever its uptime", .long,
        arguments: 0..<20)
    func lonelyRival(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.run(for: .seconds(15))
        network.split([3], [0, 1, 2])
        network.start(3, seeds: [0, 2], bootEpoch: 2, identity: 1)
        network.run(for: .seconds(60))
        network.heal()
        network.runRaisingEpochs([1, 3], for: .seconds(40))
        #expect(network.isDisplaced(3))
        #expect(!network.isDisplaced(1))
    }

    @Test("a node that restarts at another address is not treated as a duplicate", arguments: 0..<4)
    func movedNode(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.run(for: .seconds(15))
        network.crash(1)
        network.start(3, seeds: [0, 2], bootEpoch: 2, identity: 1)
        network.run(for: .seconds(30))
        #expect(
            network.effects[3]?.contains { if case .displaced = $0 { true } else { false } } != true
        )
        #expect(network.nodes[0]?.member(TestNetwork.id(1))?.address == TestNetwork.address(3))
        #expect(network.liveness(of: 1, at: 0) == .alive)
    }

    @Test(
        "of two new nodes with one ID the earlier stays, even if boot epochs are raised", .long,
        arguments: 0..<20)
    func twoNewcomers(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(2)
        network.faults.delay = 100_000...60_000_000
        network.start(2, seeds: [0], bootEpoch: 5, identity: 7)
        network.run(for: .milliseconds(Int64(seed) * 40))
        network.start(3, seeds: [0], bootEpoch: 6, identity: 7)
        network.runRaisingEpochs([2, 3], for: .seconds(8))
        #expect(network.isDisplaced(3))
        #expect(!network.isDisplaced(2))
    }

    @Test(
        "after a mass restart no previous boot stays alive, despite delayed datagrams", .long,
        arguments: 0..<4)
    func massRestart(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.faults = .init(loss: 0.05, duplication: 0.2, delay: 100_000...2_000_000_000)
        for index in 0..<8 { network.start(index, seeds: [0, 1]) }
        network.run(for: .seconds(10))
        for index in 0..<8 { network.crash(index) }
        // One node stays down. Delayed datagrams about previous boots reach the restarted nodes.
        for index in 0..<7 { network.start(index, seeds: [0, 1], bootEpoch: 2) }
        network.run(for: .seconds(15))
        network.faults = .init()
        #expect(network.run(until: .seconds(60)) { $0.agree(Array(0..<7)) } != nil)
        network.run(for: .seconds(30))
        for index in 0..<7 {
            let others = network.nodes[index]?.members.filter { $0.liveness == .alive } ?? []
            #expect(others.allSatisfy { $0.bootEpoch == 2 })
        }
    }

    /// Counter-example: B has just joined, and the first thing that it hears of C is that C is
    /// dead. B ignores that. A delayed update from before the crash then makes B add C as a live
    /// member.
    @Test("an update that an unknown member is dead is stored, and the member refutes it (S2)")
    func unknownDead() {
        var network = TestNetwork(seed: 5)
        network.start(0, seeds: [])
        let update = MembershipUpdate(
            id: TestNetwork.id(1), name: "node1", address: TestNetwork.address(1),
            state: MemberState(bootEpoch: 1, incarnation: 100, liveness: .dead))
        network.deliverUpdates(0, [update], from: 9)
        #expect(network.liveness(of: 1, at: 0) == .dead)
        // The member starts with the same boot epoch at incarnation 0 and knows no peers.
        network.start(1, seeds: [])
        #expect(network.run(until: .seconds(31)) { $0.agree([0, 1]) } != nil)
        #expect(network.nodes[1]?.member(TestNetwork.id(1))?.incarnation == 101)
    }
}

extension TestNetwork {
    /// Advances time and handles effects as a real node does: raises a boot epoch that is behind,
    /// and stops a node that a duplicate has displaced.
    mutating func runRaisingEpochs(_ indices: [Int], for time: Duration) {
        var seen: [Int: Int] = [:]
        let end = now + time
        while now < end {
            run(for: .milliseconds(10))
            for index in indices {
                for effect in (effects[index] ?? []).dropFirst(seen[index] ?? 0) {
                    guard case .bootEpochBehind(let known) = effect else { continue }
                    with(index) { node, now, _ in
                        guard known >= node.identity.bootEpoch else { return }
                        node.adopt(bootEpoch: known + 1, now: now)
                    }
                }
                seen[index] = effects[index]?.count
                if isDisplaced(index) { crash(index) }
            }
        }
    }

    func isDisplaced(_ index: Int) -> Bool {
        effects[index]?.contains { if case .displaced = $0 { true } else { false } } == true
    }

    /// Delivers membership updates to a node as if `sender` had gossiped them.
    mutating func deliverUpdates(_ index: Int, _ updates: [MembershipUpdate], from sender: Int) {
        let bytes = GossipDatagramFraming(cluster: "test")
            .wrap(encoded(.gossip, sender: sender, updates: updates))
        with(index) { node, now, effects in
            node.receive(bytes, from: Self.address(sender), now: now, into: &effects)
        }
    }
}
