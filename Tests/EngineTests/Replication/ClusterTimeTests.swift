import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("Cluster time")
struct ClusterTimeTests {
    /// A cluster member whose own clock and peer clocks are set by the test.
    private struct Member {
        var time: ClusterTime
        private var instant = Instant(nanoseconds: 5_000_000_000)
        /// The offsets of the local clock and the peer clocks from true time.
        var own: Duration
        var others: [Duration]

        static let epoch = GrepvineTime(milliseconds: 1_767_323_045_000)

        init(own: Duration = .zero, others: [Duration]) {
            self.own = own
            self.others = others
            time = ClusterTime(at: MonotonicAndWallTime(instant: instant, wall: Self.epoch + own))
            time.members = others.count + 1
        }

        private var trueTime: GrepvineTime {
            Self.epoch + (instant - Instant(nanoseconds: 5_000_000_000))
        }

        /// Returns the offset of the member's cluster time from true time.
        mutating func error() -> Duration {
            time.corrected(MonotonicAndWallTime(instant: instant, wall: trueTime + own)).wall
                - trueTime
        }

        /// Advances time by `seconds`, recording a clock reading from every peer each second.
        mutating func pass(_ seconds: Int, peersReply: Bool = true) {
            for _ in 0..<seconds {
                instant = instant + .seconds(1)
                _ = error()
                for (number, ahead) in others.enumerated() where peersReply {
                    time.recordReading(
                        ClusterTime.ClockReading(wall: trueTime + ahead, clusterTime: nil),
                        of: node(number), sentAt: instant, at: instant)
                }
                time.evaluate(at: instant)
            }
        }

        /// Pauses the node after it sends its clock requests, so the replies are stale when it
        /// reads them.
        mutating func pause(for span: Duration) {
            let sentAt = instant
            let then = trueTime
            instant = instant + span
            for (number, ahead) in others.enumerated() {
                time.recordReading(
                    ClusterTime.ClockReading(wall: then + ahead, clusterTime: then + ahead),
                    of: node(number), sentAt: sentAt, at: instant)
            }
            time.evaluate(at: instant)
        }
    }

    @Test("a node that gets only late replies takes no delay for skew", arguments: [0, 3600])
    func onlyLateReplies(_ seconds: Int) {
        var member = Member(own: .seconds(seconds), others: [.zero, .zero])
        for _ in 0..<4 { member.pause(for: .seconds(3)) }
        #expect(member.time.isKnown && member.error().magnitude <= .seconds(3))
        #expect(member.time.canAssignVersions == (seconds == 0))
    }

    @Test("clock replies that were queued during a pause do not skew cluster time (V3)")
    func lateReplies() {
        var member = Member(own: .seconds(2), others: [.zero, .zero])
        member.pause(for: .seconds(3))
        #expect(!member.time.isKnown, "stale readings must leave the time unknown")
        member.pass(2)
        #expect(member.time.isKnown && member.error().magnitude < .milliseconds(100))
        member.pause(for: .seconds(3))
        #expect(member.error().magnitude < .milliseconds(100))
    }

    @Test(
        "a wrong local clock is ignored while the peer clocks agree (V3)",
        arguments: [Duration.seconds(1), .seconds(7200), .seconds(-3600), .seconds(864_000)])
    func wrong(_ step: Duration) {
        var member = Member(others: [.zero, .milliseconds(50)])
        member.pass(2)
        #expect(member.time.isKnown)
        member.own = step
        #expect(member.error().magnitude < .milliseconds(100), "the step is corrected immediately")
        member.pass(100)
        #expect(member.error().magnitude < .milliseconds(100))
        #expect((member.time.skew - step).magnitude < .milliseconds(100))
        member.own = .zero
        member.pass(2)
        #expect(member.error() == .zero)
    }

    @Test("cluster time follows a fast local clock by at most 200 ms")
    func drift() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        for _ in 0..<50 {
            member.own += .milliseconds(80)
            member.pass(1)
            #expect(member.error().magnitude <= ClusterTime.tolerance)
        }
    }

    @Test("cluster time follows a step of most clocks once the step persists")
    func commonStep() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        let hour = Duration.seconds(3600)
        member.own = hour
        member.others = [hour, hour]
        member.pass(5)
        #expect(member.error() == .zero)
        member.own = .zero
        member.others = [.zero, .zero]
        member.pass(2)
        #expect(member.error() == .zero, "a brief step of all clocks must not expire keys")
        member.own = hour
        member.others = [hour, hour]
        member.pass(15)
        #expect(member.error() == hour)
    }

    @Test("an isolated member does not fall back to its own wrong clock")
    func partition() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        member.own = .seconds(3600)
        member.pass(600, peersReply: false)
        #expect(member.error() == .zero)
    }

    @Test("a member that boots with a wrong clock adopts a peer's cluster time")
    func start() {
        var member = Member(own: .seconds(500), others: [.zero, .zero])
        #expect(!member.time.isKnown)
        let now = Instant(nanoseconds: 5_000_000_000)
        member.time.recordReading(
            .init(wall: Member.epoch + .seconds(9), clusterTime: Member.epoch), of: node(0),
            sentAt: now, at: now)
        #expect(member.time.isKnown)
        #expect(member.error() == .zero)
    }

    @Test("two new members whose clocks differ both choose the earlier clock")
    func pair() {
        for (own, other) in [(0, 60), (60, 0)] {
            var member = Member(own: .seconds(own), others: [.seconds(other)])
            member.pass(3)
            #expect(member.error() == .zero)
        }
    }

    @Test("two distant clocks wait ten seconds for the third member", arguments: [true, false])
    func tie(thirdReplies: Bool) {
        var member = Member(others: [.seconds(-3600)])
        member.time.members = 3
        member.pass(8)
        #expect(!member.time.isKnown)
        if thirdReplies { member.others.append(.zero) }
        member.pass(2)
        #expect(member.time.isKnown)
        #expect(member.error() == .seconds(thirdReplies ? 0 : -3600))
    }

    @Test("a single node accepts a clock step after one minute")
    func alone() {
        var member = Member(others: [])
        member.pass(2)
        #expect(member.time.isKnown)
        member.own = .seconds(7200)
        member.pass(30)
        #expect(member.error() == .zero)
        member.pass(40)
        #expect(member.error() == .seconds(7200))
    }
}

extension Duration {
    fileprivate var magnitude: Duration { self < .zero ? .zero - self : self }
}

private func node(_ number: Int) -> NodeID { NodeID(high: 7, low: UInt64(number)) }
