import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("Fault injection")
struct FaultInjectorTests {
    private static let one = NodeID(high: 1, low: 0)
    private static let two = NodeID(high: 2, low: 0)
    private static let now = Instant(nanoseconds: 1_000_000_000)

    private static func faults(
        drop: UInt32 = 0, duplicate: UInt32 = 0, delay: Int = 0, jitter: Int = 0,
        cut: Bool = false
    ) -> LinkFaults {
        var faults = LinkFaults()
        faults.drop = Probability(millionths: drop) ?? .always
        faults.duplicate = Probability(millionths: duplicate) ?? .always
        faults.delay = .milliseconds(delay)
        faults.jitter = .milliseconds(jitter)
        faults.isCut = cut
        return faults
    }

    private static func injector(
        _ faults: LinkFaults, peer: NodeID? = one, _ directions: ChaosDirections = .both,
        until end: Instant? = nil
    ) -> FaultInjector {
        var injector = FaultInjector(seed: 7)
        for direction in directions.injectorDirections {
            injector.set(faults, on: .init(peer: peer, direction: direction), until: end)
        }
        return injector
    }

    struct Case: Sendable {
        var faults: LinkFaults
        var peer: NodeID? = one
        var directions = ChaosDirections.both
        /// The peer that sends or receives the traffic.
        var of: NodeID? = one
        var direction = FaultInjector.Direction.incoming
        var expectedVerdict: FaultInjector.Verdict
        var isCut = false
    }

    static let cases = [
        Case(faults: .none, expectedVerdict: .pass),
        Case(faults: faults(drop: 1_000_000), expectedVerdict: .dropped),
        Case(faults: faults(drop: 1_000_000, delay: 9), of: two, expectedVerdict: .pass),
        Case(faults: faults(drop: 1_000_000), peer: nil, of: two, expectedVerdict: .dropped),
        Case(faults: faults(drop: 1_000_000), peer: nil, of: nil, expectedVerdict: .dropped),
        Case(faults: faults(drop: 1_000_000), of: nil, expectedVerdict: .pass),
        Case(faults: faults(drop: 1_000_000), directions: .outgoing, expectedVerdict: .pass),
        Case(
            faults: faults(drop: 1_000_000), directions: .outgoing, direction: .outgoing,
            expectedVerdict: .dropped),
        Case(faults: faults(cut: true), expectedVerdict: .dropped, isCut: true),
        // A connection needs both directions.
        Case(faults: faults(cut: true), directions: .outgoing, expectedVerdict: .pass, isCut: true),
        Case(faults: faults(duplicate: 1_000_000), expectedVerdict: .init(copies: 2)),
        Case(
            faults: faults(delay: 20),
            expectedVerdict: .init(copies: 1, due: now + .milliseconds(20))),
        Case(
            faults: faults(duplicate: 1_000_000, delay: 20),
            expectedVerdict: .init(copies: 2, due: now + .milliseconds(20))),
    ]

    @Test("each fault applies only to its peer and direction", arguments: cases)
    func verdicts(_ row: Case) {
        for kind in [FaultInjector.TrafficKind.datagram, .frame] {
            var injector = Self.injector(row.faults, peer: row.peer, row.directions)
            let verdict = injector.verdict(of: kind, row.of, row.direction, now: Self.now)
            #expect(verdict == row.expectedVerdict)
            #expect(injector.isCut(Self.one) == row.isCut)
            #expect(injector.counts.dropped == (verdict.copies == 0 ? 1 : 0))
            #expect(injector.counts.duplicated == (verdict.copies == 2 ? 1 : 0))
            #expect(injector.counts.delayed == (verdict.due == nil ? 0 : 1))
        }
    }

    @Test("a per-peer rule overrides the rule for all peers until it is removed")
    func peerRule() {
        var injector = Self.injector(Self.faults(cut: true), peer: nil)
        injector.set(.none, on: .init(peer: Self.one, direction: .incoming), until: nil)
        #expect(injector.verdict(of: .frame, Self.one, .incoming, now: Self.now) == .pass)
        #expect(injector.verdict(of: .frame, Self.two, .incoming, now: Self.now) == .dropped)
        injector.heal(Self.one)
        #expect(injector.verdict(of: .frame, Self.one, .incoming, now: Self.now) == .dropped)
        injector.heal(nil)
        #expect(injector.verdict(of: .frame, Self.one, .incoming, now: Self.now) == .pass)
        #expect(!injector.affects(Self.one, .incoming, Self.now))
    }

    @Test("a rule with a deadline expires and is reported once")
    func expiry() {
        let end = Self.now + .seconds(30)
        var injector = Self.injector(Self.faults(cut: true), .incoming, until: end)
        #expect(injector.nextExpiry == end)
        #expect(injector.expire(end - .nanoseconds(1)) == [])
        #expect(injector.isCut(Self.one))
        #expect(injector.expire(end) == [.init(peer: Self.one, direction: .incoming)])
        #expect(injector.expire(end) == [])
        #expect(!injector.isCut(Self.one))
        #expect(injector.nextExpiry == .distantFuture)
    }

    @Test("faults occur at the configured probability and are reproducible from the seed")
    func probabilities() {
        var verdicts: [[FaultInjector.Verdict]] = []
        for _ in 0..<2 {
            var injector = Self.injector(Self.faults(drop: 100_000, duplicate: 10_000))
            verdicts.append(
                (0..<100_000).map { _ in
                    injector.verdict(of: .datagram, Self.one, .outgoing, now: Self.now)
                })
        }
        #expect(verdicts[0] == verdicts[1])
        #expect((9_500...10_500).contains(verdicts[0].count { $0.copies == 0 }))
        #expect((800...1_000).contains(verdicts[0].count { $0.copies == 2 }))
    }

    @Test("jitter is two-sided, never yields a past time, and reorders datagrams but not frames")
    func jitter() {
        for kind in [FaultInjector.TrafficKind.datagram, .frame] {
            var injector = Self.injector(Self.faults(delay: 5, jitter: 10))
            let dues = (0..<1000).map { _ in
                injector.verdict(of: kind, Self.one, .outgoing, now: Self.now).due ?? Self.now
            }
            #expect(dues.allSatisfy { $0 >= Self.now && $0 <= Self.now + .milliseconds(15) })
            #expect(dues.contains { $0 > Self.now + .milliseconds(14) })
            let isInOrder = zip(dues, dues.dropFirst()).allSatisfy { $0 <= $1 }
            #expect(isInOrder == (kind == .frame))
            if kind == .datagram { #expect(dues.contains(Self.now)) }
        }
    }

    @Test("frames sent after healing wait for earlier delayed frames")
    func healing() {
        var injector = Self.injector(Self.faults(delay: 20))
        let due = Self.now + .milliseconds(20)
        #expect(injector.verdict(of: .frame, Self.one, .outgoing, now: Self.now).due == due)
        injector.heal(nil)
        let later = Self.now + .milliseconds(5)
        #expect(injector.affects(Self.one, .outgoing, later))
        #expect(injector.verdict(of: .frame, Self.one, .outgoing, now: later).due == due)
        #expect(injector.verdict(of: .datagram, Self.one, .outgoing, now: later) == .pass)
        #expect(!injector.affects(Self.one, .outgoing, due))
        #expect(injector.verdict(of: .frame, Self.one, .outgoing, now: due) == .pass)
    }

    @Test(
        "a probability is formatted as a percentage",
        arguments: [
            (0, "0%"), (1, "0.0001%"), (5_000, "0.5%"), (10_000, "1%"), (123_400, "12.34%"),
            (1_000_000, "100%"),
        ])
    func text(millionths: UInt32, text: String) {
        #expect(Probability(millionths: millionths)?.description == text)
    }

    @Test("a probability above 100% is rejected")
    func probabilityAboveOne() {
        #expect(Probability(millionths: 1_000_001) == nil)
    }
}
