import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

@Suite("Steady state and dissemination")
struct SteadyStateTests {
    @Test(
        "a healthy cluster sends only probes, and its state does not change", .long,
        arguments: [3, 9, 24])
    func silence(_ count: Int) {
        var network = TestNetwork(seed: UInt64(count))
        network.form(count)
        network.run(for: .seconds(30))
        network.clearEvents()
        let before = network.nodes
        let sent = network.sent
        network.run(for: .seconds(300))
        // One ping and one ack per node per second.
        #expect(network.sent - sent <= 2 * 301 * count)
        for index in 0..<count {
            #expect(network.events[index] == nil)
            let own = network.nodes[index]?.member(TestNetwork.id(index))
            #expect(own?.incarnation == before[index]?.member(TestNetwork.id(index))?.incarnation)
            #expect(network.nodes[index]?.isDrained == true)
            let old = before[index]?.statistics
            let new = network.nodes[index]?.statistics
            let pull = Int(GossipMessage.pull(nonce: 0, after: nil).kind)
            #expect(old?.sent.counts[pull] == new?.sent.counts[pull])
            #expect(new?.failedProbes == old?.failedProbes)
        }
    }

    @Test(
        "a metadata change reaches all members in O(log n) rounds", .long, arguments: [3, 10, 64])
    func metadata(_ count: Int) {
        var network = TestNetwork(seed: UInt64(count))
        network.form(count)
        network.run(for: .seconds(20))
        var metadata = TestNetwork.metadata
        for round in 1...3 {
            metadata.topologyEpoch = UInt64(round)
            network.with(count - 1) { [metadata] node, now, _ in
                node.update(metadata: metadata, now: now)
            }
            let time = network.run(until: .milliseconds(200 * 8)) { [metadata] network in
                (0..<count).allSatisfy {
                    network.nodes[$0]?.member(TestNetwork.id(count - 1))?.metadata == metadata
                }
            }
            #expect(time != nil, "round \(round)")
        }
        #expect(
            network.eventKinds(about: count - 1, at: 0).filter { $0 == .metadataChanged }.count == 3
        )
        #expect(network.nodes[0]?.member(TestNetwork.id(count - 1))?.incarnation == 0)
    }

    @Test("metadata arrives even when most gossip is lost", .long, arguments: 0..<10)
    func metadataUnderLoss(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(6)
        network.run(for: .seconds(20))
        network.faults.loss = 0.9
        var metadata = TestNetwork.metadata
        metadata.viewDigest = 42
        network.with(0) { [metadata] node, now, _ in node.update(metadata: metadata, now: now) }
        network.run(for: .seconds(2))
        network.faults.loss = 0
        let time = network.run(until: .seconds(20)) { [metadata] network in
            (1..<6).allSatisfy {
                network.nodes[$0]?.member(TestNetwork.id(0))?.metadata == metadata
            }
        }
        #expect(time != nil)
    }

    @Test("a broadcast reaches each member once, even during a burst of updates (S5)")
    func broadcast() {
        var network = TestNetwork(seed: 1)
        for index in 0..<20 { network.start(index, seeds: [0]) }
        network.run(for: .milliseconds(600))
        let payload = [UInt8](repeating: 7, count: GossipLimit.maxBroadcastSize)
        network.with(0) { node, now, _ in
            node.broadcast(BroadcastKind(rawValue: 3)!, payload, now: now)
        }
        network.run(for: .seconds(5))
        let expected = GossipEffect.broadcast(
            GossipBroadcast(
                origin: MemberIdentity(id: TestNetwork.id(0), bootEpoch: 1),
                kind: BroadcastKind(rawValue: 3)!, sequence: 1,
                payload: payload))
        for index in 1..<20 {
            #expect(network.effects[index]?.filter { $0 == expected }.count == 1, "node \(index)")
        }
        #expect(network.effects[0]?.contains(expected) == false)
    }

    @Test("the same seed gives the same trace, and a different seed a different one", .long)
    func determinism() {
        func trace(_ seed: UInt64) -> UInt64 {
            var network = TestNetwork(seed: seed)
            network.faults = .init(loss: 0.1, duplication: 0.1, delay: 100_000...50_000_000)
            network.form(7, seeds: 2)
            network.crash(3)
            network.run(for: .seconds(30))
            network.start(3, seeds: [1], bootEpoch: 2)
            network.run(for: .seconds(30))
            return network.trace
        }
        #expect(trace(1) == trace(1))
        #expect(trace(1) != trace(2))
    }

    @Test("an early or repeated timer wake-up has no effect")
    func spuriousWakes() {
        var network = TestNetwork(seed: 3)
        network.form(3)
        network.with(0) { node, now, effects in
            let due = node.nextWake
            #expect(due > now)
            node.wake(now: now, into: &effects)
            #expect(effects.isEmpty && node.nextWake == due)
            node.wake(now: due, into: &effects)
            let count = effects.count
            node.wake(now: due, into: &effects)
            #expect(effects.count == count)
            effects = []
        }
    }
}
