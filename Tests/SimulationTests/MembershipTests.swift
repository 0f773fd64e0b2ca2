import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@testable import GrepvineSimulation

/// Runs the experiments of `grepvine-sim membership` at small sizes.
@Suite("Membership experiments", .long)
struct MembershipTests {
    @Test("all nodes detect a crash within the suspicion timeout plus a few gossip rounds")
    func crash() throws {
        let experiment = CrashExperiment(nodes: 20, crashes: 4, seed: 3)
        let slowest = try #require(experiment.slowest)
        // With 20 nodes the minimum suspicion timeout is 5.2 s. The maximum, six times that,
        // applies only to unconfirmed suspicions.
        #expect(slowest > .seconds(5) && slowest < .seconds(16))
        #expect(experiment.falsePositives == 0)
    }

    @Test("gossip traffic per node does not grow with the cluster size")
    func traffic() {
        let small = TrafficExperiment(nodes: 8, seconds: 20, seed: 1)
        let large = TrafficExperiment(nodes: 48, seconds: 20, seed: 1)
        #expect(abs(large.bytes - small.bytes) < small.bytes * 0.1)
        #expect(large.packets < 2.2)
    }

    @Test("Lifeguard keeps healthy nodes from being declared dead while others stall")
    func lifeguard() {
        let rhythm = StallExperiment.StallPattern(
            stall: .milliseconds(8192), pause: .milliseconds(64))
        func falsePositives(_ lifeguard: LifeguardFeatures) -> Int {
            StallExperiment.run(
                nodes: 30, stalling: 3, pattern: rhythm, lifeguard: lifeguard, length: .seconds(60),
                seed: 1
            ).falsePositivesAtHealthy
        }
        let off = falsePositives([])
        #expect(off >= 50)
        #expect(falsePositives(.all) * 50 <= off)
    }

    @Test(
        "the halves of a partitioned cluster converge within 30 s of healing (S3)", arguments: 1...3
    )
    func partition(seed: UInt64) {
        let time = MembershipConvergenceExperiment.partition(
            nodes: 20, lasting: .seconds(120), seed: seed)
        #expect(time != nil)
    }

    @Test("no stale member remains after all nodes are killed and restarted", arguments: 1...3)
    func massRestart(seed: UInt64) {
        #expect(MembershipConvergenceExperiment.massRestart(nodes: 20, seed: seed) != nil)
    }

    @Test("two halves that started partitioned merge into one membership", arguments: 1...3)
    func bootedApart(seed: UInt64) {
        #expect(MembershipConvergenceExperiment.bootedApart(nodes: 16, seed: seed) != nil)
    }
}
