package import GrepvineDistCore

/// What time a node takes it to be: that of its own wall clock while most members agree with it,
/// and otherwise theirs. So one clock that is wrong, however it became so, harms nobody
/// (docs/decisions/0031).
///
/// Between two looks at the other clocks time goes on by the monotonic clock, which no operator and
/// no time service sets. A step of the own wall clock is therefore not followed until most members
/// show the same time, and have done so for a while.
package struct ClusterTime: Sendable {
    /// What another member said of its clock.
    package struct Reading: Hashable, Sendable {
        /// The member's wall clock.
        package var wall: WallTime
        /// The time that it goes by, once it knows one.
        package var believed: WallTime?

        package init(wall: WallTime, believed: WallTime?) {
            self.wall = wall
            self.believed = believed
        }
    }

    /// Another member's clocks, as distances from this node's monotonic clock in nanoseconds.
    private struct Clock {
        var wall: Int64
        var believed: Int64?
        var read: Instant
    }

    /// Clocks that differ by so much agree. Half of what stamps may be ahead (V3).
    package static let tolerance = Duration.milliseconds(200)
    /// A time that most clocks show and that is not the one believed so far must have lasted so
    /// long. Alone there is nobody to ask.
    package static let patience = Duration.seconds(10)
    package static let patienceAlone = Duration.seconds(60)
    /// Readings that are older tell nothing about steps since.
    private static let longestMemory = Duration.seconds(60)

    /// The own wall clock less the monotonic clock, in nanoseconds.
    private var own: Int64
    /// The believed time minus the monotonic clock, in nanoseconds.
    private var offset: Int64
    /// The clock offset at the latest agreement, which bounds how far local drift is followed.
    private var anchor: Int64
    private var followsOwn = true
    private var peers: [NodeID: Clock] = [:]
    /// A time that differs from the believed one, and since when most clocks have shown it.
    private var other: (offset: Int64, since: Instant)?
    private let began: Instant
    private var latest: Instant
    /// Members of the cluster, this node too; 0 before it knows.
    package var members = 0
    /// Enough clocks agreed, or a member that knew the time told it. Before that a node stamps
    /// nothing for others.
    package private(set) var isKnown = false

    package init(at raw: Moment) {
        own = Self.offset(raw.wall, raw.instant)
        (offset, anchor) = (own, own)
        began = raw.instant
        latest = raw.instant
    }

    /// The time that the node goes by when its own clocks say `raw`.
    @inline(__always)
    package mutating func moment(_ raw: Moment) -> Moment {
        own = Self.offset(raw.wall, raw.instant)
        latest = raw.instant
        if followsOwn {
            followsOwn = !isKnown || Self.agree(own, anchor)
            if followsOwn { offset = own }
        }
        return followsOwn ? raw : Moment(instant: raw.instant, wall: believed(at: raw.instant))
    }

    private func believed(at instant: Instant) -> WallTime {
        WallTime(milliseconds: instant.nanoseconds.addingSaturated(offset) / 1_000_000)
    }

    /// How far the own wall clock is ahead of the time that the node goes by.
    package var error: Duration { Duration(wholeNanoseconds: own.subtractingSaturated(offset)) }

    /// The time is known, and the own wall clock is near enough to it for stamping writes (V3).
    package var mayStamp: Bool {
        guard isKnown else { return false }
        return own == offset || max(error, .zero - error) <= VersionClock.tolerance
    }

    /// What this node tells other members.
    package func reading(at now: Instant) -> Reading {
        let wall = now.nanoseconds.addingSaturated(own) / 1_000_000
        return Reading(
            wall: WallTime(milliseconds: wall), believed: isKnown ? believed(at: now) : nil)
    }

    /// How far a member's wall clock is ahead of the time that this node goes by; nil when the
    /// member has not been heard for a while.
    package func error(of peer: NodeID) -> Duration? {
        guard let clock = peers[peer], latest - clock.read < Self.longestMemory else { return nil }
        return .nanoseconds(clock.wall.subtractingSaturated(offset))
    }

    /// Another member has told its time, in an answer to a question that took from `asked` until
    /// `now`.
    package mutating func learn(
        _ reading: Reading, of peer: NodeID, asked: Instant, at now: Instant
    ) {
        // Nobody knows when on its way a late answer was given: this node may have stood still.
        // Where all answers are late, one of them is better than none.
        let isLate = now - asked > Self.tolerance * 2
        guard !isLate || !isKnown && now - began >= Self.patience else { return }
        let middle = asked + (now - asked) / 2
        let clock = Clock(
            wall: Self.offset(reading.wall, middle),
            believed: reading.believed.map { Self.offset($0, middle) }, read: now)
        peers[peer] = clock
        if !isKnown, let believed = clock.believed { adopt(believed) }
        look(at: now)
    }

    /// Members that are none any more.
    package mutating func forget(where isGone: (NodeID) -> Bool) {
        for peer in peers.keys where isGone(peer) { peers[peer] = nil }
    }

    /// Looks whether most clocks of the cluster show one time.
    package mutating func look(at now: Instant) {
        let heard = peers.values.filter { now - $0.read < Self.longestMemory }
        guard members > 0 else { return }
        guard let agreed = agreed(among: heard.map(\.wall) + [own]) else {
            other = nil
            return settle(heard, now)
        }
        // The believed time may drift with the clocks that agree, but it does not jump.
        if !isKnown || Self.agree(agreed, offset) {
            other = nil
            return adopt(agreed)
        }
        guard let known = other, Self.agree(known.offset, agreed) else {
            other = (agreed, now)
            return
        }
        let patience = members == 1 ? Self.patienceAlone : Self.patience
        if now - known.since >= patience {
            other = nil
            adopt(agreed)
        }
    }

    /// No time is shown by most clocks. Then the members keep to one that they have in common: what
    /// most of them go by already, or else, to begin with, the middle one of a majority. Of two
    /// clocks that is the earlier one, because what lives too long does less harm than what is
    /// gone too soon.
    private mutating func settle(_ heard: [Clock], _ now: Instant) {
        let believed = heard.compactMap(\.believed) + (isKnown ? [offset] : [])
        if let common = agreed(among: believed) {
            if !isKnown || !Self.agree(common, offset) { adopt(common) }
        } else if !isKnown, heard.count + 1 > members / 2, members > 1 {
            let sorted = (heard.map(\.wall) + [own]).sorted()
            adopt(sorted[(sorted.count - 1) / 2])
        } else if !isKnown, now - began >= Self.patience {
            // Nobody answers, so nobody is harmed.
            adopt(own)
        }
    }

    private mutating func adopt(_ agreed: Int64) {
        isKnown = true
        followsOwn = Self.agree(own, agreed)
        anchor = agreed
        offset = followsOwn ? own : agreed
    }

    /// The middle one of the clocks that agree, if they are more than half of all members.
    private func agreed(among clocks: [Int64]) -> Int64? {
        let sorted = clocks.sorted()
        var best: ArraySlice<Int64> = []
        var end = 0
        for start in sorted.indices {
            end = max(end, start)
            while end < sorted.count, Self.agree(sorted[end], sorted[start]) { end += 1 }
            if end - start > best.count { best = sorted[start..<end] }
        }
        guard best.count > members / 2 else { return nil }
        return best[best.startIndex + best.count / 2]
    }

    private static func agree(_ left: Int64, _ right: Int64) -> Bool {
        left.subtractingSaturated(right).magnitude <= tolerance.wholeNanoseconds.magnitude
    }

    private static func offset(_ wall: WallTime, _ instant: Instant) -> Int64 {
        let (nanoseconds, overflow) = wall.milliseconds.multipliedReportingOverflow(by: 1_000_000)
        let time = overflow ? (wall.milliseconds < 0 ? .min : .max) : nanoseconds
        return time.subtractingSaturated(instant.nanoseconds)
    }
}

extension Int64 {
    fileprivate func addingSaturated(_ other: Int64) -> Int64 {
        let (sum, overflow) = addingReportingOverflow(other)
        return overflow ? (other < 0 ? .min : .max) : sum
    }

    fileprivate func subtractingSaturated(_ other: Int64) -> Int64 {
        let (difference, overflow) = subtractingReportingOverflow(other)
        return overflow ? (other < 0 ? .max : .min) : difference
    }
}
