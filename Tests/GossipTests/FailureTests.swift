import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@Suite("Failure detection")
struct FailureTests {
    struct CrashCase: Sendable, CustomTestStringConvertible {
        let name: String
        let nodes: Int
        let configuration: GossipConfiguration
        /// Whether the survivors see their connections to the crashed node break immediately.
        let hasBrokenConnections: Bool
        let bound: Duration

        var testDescription: String { name }
    }

    static let crashes = [
        CrashCase(
            name: "3 nodes, lan, broken connections", nodes: 3, configuration: .lan,
            hasBrokenConnections: true, bound: .seconds(3)),
        CrashCase(
            name: "3 nodes, lan, probes alone", nodes: 3, configuration: .lan,
            hasBrokenConnections: false, bound: .seconds(5)),
        CrashCase(
            name: "3 nodes, local, probes alone", nodes: 3, configuration: .local,
            hasBrokenConnections: false, bound: .milliseconds(1300)),
        CrashCase(
            name: "2 nodes, local, probes alone", nodes: 2, configuration: .local,
            hasBrokenConnections: false, bound: .milliseconds(1300)),
        CrashCase(
            name: "16 nodes, lan, probes alone", nodes: 16, configuration: .lan,
            hasBrokenConnections: false, bound: .seconds(12)),
    ]

    @Test("every survivor declares a crashed node dead within the bound", .long, arguments: crashes)
    func crashIsDetected(_ crash: CrashCase) throws {
        var times: [Duration] = []
        for seed in 0..<10 {
            var network = TestNetwork(seed: UInt64(seed), configuration: crash.configuration)
            network.form(crash.nodes)
            network.run(for: .milliseconds(5000 + 37 * seed))
            let victim = crash.nodes - 1
            network.crash(victim)
            let survivors = Array(0..<victim)
            if crash.hasBrokenConnections {
                for index in survivors {
                    network.with(index) {
                        $0.reportUnreachable(TestNetwork.id(victim), now: $1, into: &$2)
                    }
                }
            }
            let time = network.run(until: crash.bound) { network in
                survivors.allSatisfy { network.liveness(of: victim, at: $0) == .dead }
            }
            times.append(try #require(time, "seed \(seed)"))
            #expect(network.agree(survivors))
        }
        // No member is declared dead before it has had time to refute the suspicion.
        #expect(times.min() ?? .zero > crash.configuration.probeInterval * 2)
    }

    @Test("the sole survivor of three nodes detects both crashes without confirmations")
    func soleSurvivor() {
        var network = TestNetwork(seed: 8)
        network.form(3)
        network.crash(1)
        network.crash(2)
        #expect(network.run(until: .seconds(10)) { $0.agree([0]) } != nil)
    }

    @Test("suspecting a member or declaring it dead does not change its incarnation (S1)")
    func foreignIncarnation() throws {
        var network = TestNetwork(seed: 13)
        network.form(5)
        let id = TestNetwork.id(4)
        let before = try #require(network.nodes[4]?.member(id)?.incarnation)
        network.crash(4)
        network.run(for: .seconds(30))
        for index in 0..<4 {
            #expect(network.liveness(of: 4, at: index) == .dead)
            #expect(network.nodes[index]?.member(id)?.incarnation == before)
        }
    }

    @Test("a node that one peer cannot reach directly stays alive by indirect probes")
    func indirectProbes() {
        var network = TestNetwork(seed: 9)
        network.form(4)
        network.clearEvents()
        network.blocked = [.init(source: 0, target: 3), .init(source: 3, target: 0)]
        network.run(for: .seconds(60))
        #expect((0..<4).allSatisfy { network.eventKinds(about: 3, at: $0).isEmpty })
        #expect(network.agree([0, 1, 2, 3]))
    }

    @Test("no member is declared dead at 10 % packet loss", .long)
    func lossyNetwork() {
        var network = TestNetwork(seed: 10)
        network.form(5)
        network.faults.loss = 0.1
        network.clearEvents()
        network.run(for: .seconds(120))
        for index in 0..<5 {
            #expect((network.events[index] ?? []).allSatisfy { $0.kind != .died })
        }
    }

    @Test(
        "a paused node is suspected, refutes on resuming, and suspects no other member", .long,
        arguments: 0..<10)
    func shortPause(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(5)
        network.run(for: .seconds(3))
        network.clearEvents()
        network.pause(2)
        let suspected = network.run(until: .seconds(6)) { network in
            [0, 1, 3, 4].contains { network.liveness(of: 2, at: $0) == .suspect }
        }
        #expect(suspected != nil)
        network.resume(2)
        #expect(network.run(until: .seconds(5)) { $0.agree([0, 1, 2, 3, 4]) } != nil)
        #expect(network.nodes[2]?.member(TestNetwork.id(2))?.incarnation ?? 0 > 0)
        network.run(for: .seconds(20))
        #expect((network.events[2] ?? []).isEmpty)
        #expect(network.agree([0, 1, 2, 3, 4]))
    }

    @Test(
        "a node that was declared dead while paused rejoins automatically", .long, arguments: 0..<10
    )
    func longPause(_ seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        network.pause(1)
        network.run(for: .seconds(40))
        #expect(network.agree([0, 2]))
        #expect(network.liveness(of: 1, at: 0) == .dead)
        network.resume(1)
        #expect(network.run(until: .seconds(30)) { $0.agree([0, 1, 2]) } != nil)
        #expect(network.eventKinds(about: 1, at: 0).last == .recovered)
        #expect(network.events[1]?.contains { $0.kind == .died } == false)
    }

    /// Counter-example: C can no longer accept connections, but still receives datagrams. A cannot
    /// connect, and probes it. If C's reply counted, C would stay alive for ever without serving a
    /// request.
    @Test("a node refutes suspicions only while its data plane is healthy (S4)")
    func unhealthyDataPlane() {
        var network = TestNetwork(seed: 11)
        network.form(4)
        network.with(3) { node, now, _ in node.update(isHealthy: false, now: now) }
        let died = network.run(until: .seconds(12)) { network in
            (0..<3).allSatisfy { network.liveness(of: 3, at: $0) == .dead }
        }
        #expect(died != nil)
        network.with(3) { node, now, _ in node.update(isHealthy: true, now: now) }
        #expect(network.run(until: .seconds(30)) { $0.agree([0, 1, 2, 3]) } != nil)
    }

    @Test("the verdicts of a member that returns do not kill connected members", arguments: 1...8)
    func oldVerdicts(seed: Int) {
        var network = TestNetwork(seed: UInt64(seed))
        network.form(3)
        for (one, other) in [(0, 1), (1, 0)] {
            network.with(one) { node, now, _ in
                node.linkChanged(to: TestNetwork.id(other), isUp: true, now: now)
            }
        }
        network.split([0, 1], [2])
        let gaveUp = network.run(until: .seconds(60)) { network in
            (0..<2).allSatisfy { network.liveness(of: $0, at: 2) == .dead }
        }
        #expect(gaveUp != nil)
        network.heal()
        #expect(network.run(until: .seconds(60)) { $0.agree([0, 1, 2]) } != nil)
        let events = network.eventKinds(about: 1, at: 0) + network.eventKinds(about: 0, at: 1)
        #expect(!events.contains(.died))
    }

    @Test("a graceful leave reaches all members and is not treated as a crash")
    func leave() {
        var network = TestNetwork(seed: 12)
        network.form(6)
        network.clearEvents()
        network.with(5) { $0.leave(now: $1, into: &$2) }
        let elapsed = network.run(until: .seconds(3)) { network in
            (0..<5).allSatisfy { network.liveness(of: 5, at: $0) == .left }
                && network.nodes[5]?.isDrained == true
        }
        #expect(elapsed != nil)
        network.crash(5)
        network.run(for: .seconds(60))
        for index in 0..<5 { #expect(network.eventKinds(about: 5, at: index) == [.left]) }
    }

    @Test("a leave reaches all members directly, even if the process exits at once")
    func leaveAndExit() {
        var network = TestNetwork(seed: 12)
        network.form(12)
        network.with(11) { $0.leave(now: $1, into: &$2) }
        network.crash(11)
        network.run(for: .milliseconds(5))
        for index in 0..<11 { #expect(network.liveness(of: 11, at: index) == .left) }
    }

    @Test(
        "two survivors of five confirm each other's suspicions well before the maximum timeout",
        .long)
    func majorityCrashes() {
        for seed in 0..<200 {
            var network = TestNetwork(seed: UInt64(seed))
            network.form(5)
            network.run(for: .milliseconds(5000 + 37 * seed))
            for victim in 0..<3 {
                network.crash(victim)
                for index in victim + 1..<5 {
                    network.with(index) {
                        $0.reportUnreachable(TestNetwork.id(victim), now: $1, into: &$2)
                    }
                }
                network.run(for: .milliseconds(seed % 20))
            }
            let time = network.run(until: .seconds(6)) { network in
                (0..<3).allSatisfy { network.liveness(of: $0, at: 3) == .dead }
            }
            #expect(time != nil, "seed \(seed)")
        }
    }
}
