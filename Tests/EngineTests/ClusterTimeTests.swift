import GrepvineDistCore
import GrepvineEngine
import Testing

@Suite("The time of the cluster")
struct ClusterTimeTests {
    /// One member among others whose clocks are moved by hand.
    private struct Member {
        var time: ClusterTime
        private var instant = Instant(nanoseconds: 5_000_000_000)
        /// How far the own clock and those of the others are ahead of true time.
        var own: Duration
        var others: [Duration]

        static let epoch = WallTime(milliseconds: 1_767_323_045_000)

        init(own: Duration = .zero, others: [Duration]) {
            (self.own, self.others) = (own, others)
            time = ClusterTime(at: EventTime(instant: instant, wall: Self.epoch + own))
            time.members = others.count + 1
        }

        private var truth: WallTime { Self.epoch + (instant - Instant(nanoseconds: 5_000_000_000)) }

        /// How far the time that it goes by is ahead of true time.
        mutating func error() -> Duration {
            time.corrected(EventTime(instant: instant, wall: truth + own)).wall - truth
        }

        /// Seconds pass, in each of which all others answer what time it is.
        mutating func pass(_ seconds: Int, isHeard: Bool = true) {
            for _ in 0..<seconds {
                instant = instant + .seconds(1)
                _ = error()
                for (number, ahead) in others.enumerated() where isHeard {
                    time.recordReading(
                        ClusterTime.ClockReading(wall: truth + ahead, clusterTime: nil),
                        of: node(number), sentAt: instant, at: instant)
                }
                time.evaluate(at: instant)
            }
        }

        /// The node stands still between its question and the answers, which are from before.
        mutating func standStill(for span: Duration) {
            let (asked, then) = (instant, truth)
            instant = instant + span
            for (number, ahead) in others.enumerated() {
                time.recordReading(
                    ClusterTime.ClockReading(wall: then + ahead, clusterTime: then + ahead),
                    of: node(number), sentAt: asked, at: instant)
            }
            time.evaluate(at: instant)
        }
    }

    @Test("an answer that waited for a node that stood still tells it no wrong time (V3)")
    func lateAnswers() {
        var member = Member(own: .seconds(2), others: [.zero, .zero])
        member.standStill(for: .seconds(3))
        #expect(!member.time.isKnown, "better none than one that is wrong")
        member.pass(2)
        #expect(member.time.isKnown && member.error().magnitude < .milliseconds(100))
        member.standStill(for: .seconds(3))
        #expect(member.error().magnitude < .milliseconds(100))
    }

    @Test(
        "a clock that is wrong by any amount is not followed while the others agree (V3)",
        arguments: [Duration.seconds(1), .seconds(7200), .seconds(-3600), .seconds(864_000)])
    func wrong(_ step: Duration) {
        var member = Member(others: [.zero, .milliseconds(50)])
        member.pass(2)
        #expect(member.time.isKnown)
        member.own = step
        #expect(member.error().magnitude < .milliseconds(100), "not for a moment")
        member.pass(100)
        #expect(member.error().magnitude < .milliseconds(100))
        #expect((member.time.skew - step).magnitude < .milliseconds(100))
        member.own = .zero
        member.pass(2)
        #expect(member.error() == .zero)
    }

    @Test("a clock that runs fast is followed for a fifth of a second and no further")
    func drift() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        for _ in 0..<50 {
            member.own += .milliseconds(80)
            member.pass(1)
            #expect(member.error().magnitude <= ClusterTime.tolerance)
        }
    }

    @Test("a step of most clocks is followed once it has lasted")
    func commonStep() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        let hour = Duration.seconds(3600)
        (member.own, member.others) = (hour, [hour, hour])
        member.pass(5)
        #expect(member.error() == .zero)
        (member.own, member.others) = (.zero, [.zero, .zero])
        member.pass(2)
        #expect(member.error() == .zero, "a short mistake of all clocks expires nothing")
        (member.own, member.others) = (hour, [hour, hour])
        member.pass(15)
        #expect(member.error() == hour)
    }

    @Test("cut off from all others, a member does not begin to believe its own clock")
    func partition() {
        var member = Member(others: [.zero, .zero])
        member.pass(2)
        member.own = .seconds(3600)
        member.pass(600, isHeard: false)
        #expect(member.error() == .zero)
    }

    @Test("a member that starts with a wrong clock takes the time from one that knows it")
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

    @Test("two new clocks that differ: the earlier one, on both sides")
    func pair() {
        for (own, other) in [(0, 60), (60, 0)] {
            var member = Member(own: .seconds(own), others: [.seconds(other)])
            member.pass(3)
            #expect(member.error() == .zero)
        }
    }

    @Test("alone, a step is believed after a minute")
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
