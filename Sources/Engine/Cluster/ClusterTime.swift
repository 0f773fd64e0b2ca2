package import GrepvineDistCore

/// A node's estimate of the cluster's time: its own wall clock while a majority of members agree
/// with it, and otherwise the majority's time. A single wrong clock therefore does no harm
/// (decision 0031).
///
/// Between readings of peer clocks, time advances with the monotonic clock, which neither an
/// operator nor NTP can step. A step of the local wall clock is followed only after a majority has
/// shown the new time for the confirmation period.
package struct ClusterTime: Sendable {
    /// The time that a member reports to its peers.
    package struct Reading: Hashable, Sendable {
        /// The member's wall clock.
        package var wall: WallTime
        /// The member's estimate of cluster time; nil until it has one.
        package var believed: WallTime?

        package init(wall: WallTime, believed: WallTime?) {
            self.wall = wall
            self.believed = believed
        }
    }

    /// A peer's wall clock and cluster time, as offsets in nanoseconds from this node's monotonic
    /// clock.
    private struct Clock {
        var wall: Int64
        var believed: Int64?
        var read: Instant
    }

    /// Clocks that differ by at most this much agree. It is less than half of how far a version's
    /// timestamp may be ahead (V3).
    package static let tolerance = Duration.milliseconds(200)
    /// How long a majority must show a different time before the node adopts it. A single node
    /// waits longer, because no peer can confirm the change.
    package static let patience = Duration.seconds(10)
    package static let patienceAlone = Duration.seconds(60)
    /// Older readings are ignored, because the peer's clock may have been stepped since.
    private static let longestMemory = Duration.seconds(60)

    /// The local wall clock minus the monotonic clock, in nanoseconds.
    private var own: Int64
    /// Cluster time minus the monotonic clock, in nanoseconds.
    private var offset: Int64
    /// The clock offset at the latest agreement, which bounds how far local drift is followed.
    private var anchor: Int64
    private var followsOwn = true
    private var peers: [NodeID: Clock] = [:]
    /// A majority time that differs from the current cluster time and awaits confirmation, and when
    /// it was first seen.
    private var other: (offset: Int64, since: Instant)?
    private let began: Instant
    private var latest: Instant
    /// Number of cluster members, including this node; 0 until it is known.
    package var members = 0
    /// Whether cluster time is established, by agreement of enough clocks or from a member that
    /// knows it. Until then the node assigns no versions to client writes.
    package private(set) var isKnown = false

    package init(at raw: Moment) {
        own = Self.offset(raw.wall, raw.instant)
        (offset, anchor) = (own, own)
        began = raw.instant
        latest = raw.instant
    }

    /// Converts a reading of the local clocks to cluster time.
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

    /// How far the local wall clock is ahead of cluster time.
    package var error: Duration { Duration(wholeNanoseconds: own.subtractingSaturated(offset)) }

    /// Whether the node may assign versions to writes: cluster time is known and the local wall
    /// clock is close enough to it (V3).
    package var mayStamp: Bool {
        guard isKnown else { return false }
        return own == offset || max(error, .zero - error) <= VersionClock.tolerance
    }

    /// The reading that this node reports to its peers.
    package func reading(at now: Instant) -> Reading {
        let wall = now.nanoseconds.addingSaturated(own) / 1_000_000
        return Reading(
            wall: WallTime(milliseconds: wall), believed: isKnown ? believed(at: now) : nil)
    }

    /// How far a peer's wall clock is ahead of cluster time; nil if there is no recent reading.
    package func error(of peer: NodeID) -> Duration? {
        guard let clock = peers[peer], latest - clock.read < Self.longestMemory else { return nil }
        return .nanoseconds(clock.wall.subtractingSaturated(offset))
    }

    /// Records a peer's clock reading from a request that was sent at `sentAt` and completed at
    /// `now`.
    package mutating func learn(
        _ reading: Reading, of peer: NodeID, asked: Instant, at now: Instant
    ) {
        // Ignore a slow reply: this node may have been paused, so the time of the reading is
        // uncertain. Accept it only if cluster time is still unknown after the confirmation period.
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

    /// Discards the readings of nodes that are no longer members.
    package mutating func forget(where isGone: (NodeID) -> Bool) {
        for peer in peers.keys where isGone(peer) { peers[peer] = nil }
    }

    /// Updates cluster time if a majority of the cluster's clocks agree.
    package mutating func look(at now: Instant) {
        let heard = peers.values.filter { now - $0.read < Self.longestMemory }
        guard members > 0 else { return }
        guard let agreed = agreed(among: heard.map(\.wall) + [own]) else {
            other = nil
            return settle(heard, now)
        }
        // Follow gradual drift of the majority at once; a jump needs confirmation.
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

    /// Picks a common time when no majority of wall clocks agrees. Uses the cluster time that a
    /// majority already follows or, at startup, the median clock of a majority. Of two middle
    /// clocks it takes the earlier, because keys that expire late do less harm than keys that
    /// expire early.
    private mutating func settle(_ heard: [Clock], _ now: Instant) {
        let believed = heard.compactMap(\.believed) + (isKnown ? [offset] : [])
        if let common = agreed(among: believed) {
            if !isKnown || !Self.agree(common, offset) { adopt(common) }
        } else if !isKnown, heard.count + 1 > members / 2, members > 1 {
            let sorted = (heard.map(\.wall) + [own]).sorted()
            adopt(sorted[(sorted.count - 1) / 2])
        } else if !isKnown, now - began >= Self.patience {
            // Too few peers have replied, so fall back to the local clock.
            adopt(own)
        }
    }

    private mutating func adopt(_ agreed: Int64) {
        isKnown = true
        followsOwn = Self.agree(own, agreed)
        anchor = agreed
        offset = followsOwn ? own : agreed
    }

    /// Returns the median of the largest group of agreeing clocks, or nil if that group is not a
    /// majority of all members.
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
