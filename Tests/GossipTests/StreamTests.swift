import GrepvineDistCore
import Testing

@testable import GrepvineGossip

@Suite("Member table synchronisation over streams")
struct StreamTests {
    @Test("member tables converge by exchanging only their differences (S5)")
    func differences() {
        var network = TestNetwork(seed: 1)
        let known = (10..<210).map { Self.update($0, incarnation: 0) }
        let newer = [Self.update(10, incarnation: 3), Self.update(11, incarnation: 2)]
        network.start(0, seeds: [1], remembered: known)
        network.start(
            1, seeds: [0], remembered: newer + known[2..<199] + [Self.update(300, incarnation: 0)])
        network.connectStreams()
        network.run(for: .milliseconds(100))
        network.with(0) { node, _, effects in
            node.startSync(with: TestNetwork.id(1))
            node.flush(into: &effects)
        }
        network.run(for: .milliseconds(100))
        let one = network.nodes[0]!
        let other = network.nodes[1]!
        #expect(one.table.digest == other.table.digest)
        #expect(one.member(TestNetwork.id(300)) != nil)
        #expect(one.member(TestNetwork.id(10))?.incarnation == 3)
        #expect(other.member(TestNetwork.id(209)) != nil)
        // The tables differ in four entries, so far fewer than all 200 are sent.
        #expect(one.statistics.syncedUpdates + other.statistics.syncedUpdates <= 24)
    }

    @Test("a node does not reply to a comparison when the tables are equal")
    func equality() {
        var network = TestNetwork(seed: 2)
        network.form(4)
        network.connectStreams()
        network.run(for: .seconds(20))
        let before = network.nodes[1]?.statistics.sent.counts[0]
        network.with(0) { node, _, effects in
            node.startSync(with: TestNetwork.id(1))
            node.flush(into: &effects)
        }
        #expect(network.nodes[1]?.statistics.sent.counts[0] == before)
    }

    @Test("a death learned through table synchronisation is treated as a suspicion")
    func deathBecomesSuspicion() {
        var network = TestNetwork(seed: 3)
        network.form(3)
        network.connectStreams()
        var update = Self.update(2, incarnation: 0)
        update.state.liveness = .dead
        let bytes = GossipStreamMessage.updates([update], wanted: []).wireBytes
        network.with(0) { node, now, effects in
            #expect(
                node.receive(
                    stream: bytes[...], from: TestNetwork.id(1), now: now, into: &effects))
        }
        #expect(network.liveness(of: 2, at: 0) == .suspect)
        #expect(network.run(until: .seconds(10)) { $0.agree([0, 1, 2]) } != nil)
    }

    @Test("a new stream to a dead member triggers an immediate contact attempt (S3)")
    func reconnectContactsDeadMember() {
        var network = TestNetwork(seed: 4)
        network.form(3)
        network.split([2], [0, 1])
        network.run(for: .seconds(300))
        #expect(network.liveness(of: 2, at: 0) == .dead)
        network.heal()
        for index in 0..<2 {
            network.with(index) { node, now, _ in
                node.linkChanged(to: TestNetwork.id(2), isUp: true, now: now)
            }
        }
        #expect(network.run(until: .seconds(4)) { $0.agree([0, 1, 2]) } != nil)
    }

    static func update(_ index: Int, incarnation: UInt64) -> MembershipUpdate {
        MembershipUpdate(
            id: TestNetwork.id(index), name: "node\(index)", address: TestNetwork.address(index),
            state: MemberState(bootEpoch: 1, incarnation: incarnation, liveness: .alive),
            versionedMetadata: VersionedMetadata(version: 1, metadata: TestNetwork.metadata))
    }
}
