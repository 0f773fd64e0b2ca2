import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

@Suite("Lifeguard")
struct LifeguardTests {
    @Test("the local health score scales timeouts between 1 and the configured limit")
    func score() {
        var health = LocalHealth(limit: 3)
        health.adjust(-1)
        #expect(health.scaled(.seconds(1)) == .seconds(1))
        health.adjust(1)
        #expect(health.scaled(.seconds(1)) == .seconds(2))
        health.adjust(9)
        #expect(health.scaled(.seconds(1)) == .seconds(3))
        health.adjust(-9)
        #expect(health.score == 0)
    }

    @Test(
        "nodes whose timers are late wait longer for a silent member, but only for a connected one",
        arguments: [false, true], [false, true])
    func gracePeriod(_ areLate: Bool, _ isConnected: Bool) {
        var network = TestNetwork(seed: 1)
        network.form(3)
        if isConnected { network.connectStreams() }
        network.pause(2)
        func run(seconds: Int, delay: Duration) {
            for index in 0..<2 * seconds {
                network.with(index % 2) { node, now, _ in
                    node.recordSchedulingDelay(delay, now: now)
                }
                network.run(for: .milliseconds(500))
            }
        }
        run(seconds: 9, delay: .milliseconds(areLate ? 300 : 2))
        #expect(network.liveness(of: 2, at: 0) == (areLate && isConnected ? .alive : .dead))
        run(seconds: 25, delay: .zero)
        #expect(network.liveness(of: 2, at: 0) == .dead && network.nodes[0]?.gracePeriod == .zero)
    }

    @Test("intermediaries that cannot reach the target send nacks, so health is unaffected")
    func nacks() {
        var network = TestNetwork(seed: 1)
        network.form(6)
        network.run(for: .seconds(30))
        network.crash(5)
        network.run(for: .seconds(2))
        let kind = Int(GossipMessage.nack(nonce: 0).kind)
        let nacks = (0..<5).reduce(0) {
            $0 + (network.nodes[$1]?.statistics.sent.counts[kind].packets ?? 0)
        }
        #expect(nacks > 0)
        #expect((0..<5).allSatisfy { network.nodes[$0]?.health.score == 0 })
    }

    @Test("a node that receives no datagrams slows its probes, and recovers after healing")
    func isolatedNodeSlowsDown() {
        var network = TestNetwork(seed: 2)
        network.form(6)
        network.run(for: .seconds(30))
        let others = [0, 1, 2, 3, 4]
        network.blocked = Set(others.map { TestNetwork.Link(source: $0, target: 5) })
        network.run(for: .seconds(8))
        let score = network.nodes[5]?.health.score ?? 0
        #expect(score >= 3)
        #expect(others.allSatisfy { (network.nodes[$0]?.health.score ?? 9) <= 1 })
        network.heal()
        network.run(for: .seconds(60))
        #expect(network.nodes[5]?.health.score == 0)
    }

    @Test(
        "each missing nack from an intermediary worsens the prober's health score",
        arguments: [0, 3])
    func healthPenalty(nacks: Int) {
        var probe = Probe(
            target: NodeID(high: 1, low: 1), nonce: 1, sent: .start, deadline: .start)
        #expect(probe.healthPenalty == 1)
        probe.intermediaries = 3
        probe.nacks = nacks
        #expect(probe.healthPenalty == 3 - nacks)
    }

    @Test("a ping notifies a suspect of the suspicion only if the buddy system is enabled")
    func buddy() {
        func notifiesSuspect(_ lifeguard: LifeguardFeatures) -> Bool {
            var configuration = GossipConfiguration.lan
            configuration.lifeguard = lifeguard
            var network = TestNetwork(seed: 3, configuration: configuration)
            network.form(3)
            let suspect = TestNetwork.id(2)
            let update = MembershipUpdate(
                id: suspect, name: "node2", address: TestNetwork.address(2),
                state: MemberState(bootEpoch: 1, incarnation: 0, liveness: .suspect),
                accusers: [TestNetwork.id(1)])
            network.deliverUpdates(0, [update], from: 1)
            var piggybacked: [MembershipUpdate] = []
            network.with(0) { node, now, effects in
                // Empty the dissemination queue, so that only the buddy system can add the update.
                node.dissemination = TransmitLimitedQueue<UpdateTopic>()
                effects = []
                node.send(
                    node.pingMessage(1, suspect), to: TestNetwork.address(2), about: suspect,
                    limit: 1400)
                node.flush(into: &effects)
                guard case .send(let bytes, _)? = effects.first,
                    case .body(let body) = GossipDatagramFraming(cluster: "test").unwrap(bytes[...])
                else { return }
                piggybacked = GossipDatagram(body)?.updates ?? []
            }
            return piggybacked.contains { $0.id == suspect && $0.state.liveness == .suspect }
        }
        #expect(notifiesSuspect(.buddy))
        #expect(!notifiesSuspect([]))
    }

    @Test("plain SWIM uses the minimum suspicion timeout regardless of confirmations")
    func withoutSuspicion() {
        var configuration = GossipConfiguration.lan
        configuration.lifeguard = [.probe, .buddy]
        var suspicion = Suspicion(
            start: .start, accusers: [NodeID(high: 0, low: 1)], members: 30,
            configuration: configuration)
        let shortest = Instant.start + configuration.minSuspicionTimeout(members: 30)
        #expect(suspicion.deadline(otherAliveCount: 28) == shortest)
        suspicion.confirm(by: NodeID(high: 0, low: 2))
        #expect(suspicion.deadline(otherAliveCount: 0) == shortest)
    }

    @Test("stream probes keep a member alive when all its datagrams are lost", .long)
    func streamProbe() {
        var network = TestNetwork(seed: 4)
        network.form(5)
        network.connectStreams()
        network.run(for: .seconds(10))
        network.clearEvents()
        network.blocked = Set((0..<4).map { TestNetwork.Link(source: 4, target: $0) })
        network.run(for: .seconds(60))
        #expect((0..<4).allSatisfy { network.eventKinds(about: 4, at: $0).isEmpty })
        let acks = (0..<4).reduce(0) { $0 + (network.nodes[$1]?.statistics.streamAcks ?? 0) }
        #expect(acks > 0)
        // Without streams, the same loss gets the member declared dead.
        network.hasStreams = false
        network.run(for: .seconds(60))
        #expect((0..<4).allSatisfy { network.liveness(of: 4, at: $0) == .dead })
    }
}
