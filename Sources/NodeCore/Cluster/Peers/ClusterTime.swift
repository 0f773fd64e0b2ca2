package import GrepvineDistCore

/// A node's estimate of the cluster's time: its own wall clock while a majority of members agree
/// with it, and otherwise the majority's time. A single wrong clock therefore does no harm
/// (docs/design/membership.md).
///
/// Between readings of peer clocks, time advances with the monotonic clock, which neither an
/// operator nor NTP can step. A step of the local wall clock is followed only after a majority has
/// shown the new time for the confirmation period.
package struct ClusterTime: Sendable {
    /// The time that a member reports to its peers.
    package struct ClockReading: Hashable, Sendable {
        package var wall: GrepvineTime
        /// The member's estimate of cluster time; nil until it has one.
        package var clusterTime: GrepvineTime?
    }

    /// A peer's wall clock and cluster time, as offsets in nanoseconds from this node's monotonic
    /// clock.
    private struct PeerClock {
        var wall: Int64
        var clusterTime: Int64?
        var receivedAt: Instant
    }

    /// Two clocks count as agreeing if they differ by at most this much. This is less than half the
    /// amount by which a version's timestamp may be in the future (rule V3).
    package static let tolerance = Duration.milliseconds(200)
    /// How long a majority must show a different time before the node adopts it. A single node
    /// waits longer, because no peer can confirm the change.
    package static let confirmationPeriod = Duration.seconds(10)
    package static let singleNodeConfirmationPeriod = Duration.seconds(60)
    /// A peer's clock reading is ignored once it is older than this, because the clock may have
    /// been stepped since.
    private static let maxReadingAge = Duration.seconds(60)

    /// The local wall clock minus the monotonic clock, in nanoseconds.
    private var localOffset: Int64
    /// Cluster time minus the monotonic clock, in nanoseconds.
    private var offset: Int64
    /// Cluster time minus the monotonic clock when a time was last adopted, in nanoseconds. The
    /// local wall clock is followed only while its offset stays within `tolerance` of this.
    private var anchor: Int64
    private var followsLocalClock = true
    private var peers: [NodeID: PeerClock] = [:]
    /// A majority time that differs from the current cluster time and awaits confirmation, and when
    /// it was first seen.
    private var candidate: (offset: Int64, since: Instant)?
    private let startedAt: Instant
    private var latest: Instant
    /// Number of cluster members, including this node; 0 until it is known.
    package var members = 0
    /// Whether cluster time is established, by agreement of enough clocks or from a member that
    /// knows it. Until then the node assigns no versions to client writes.
    package private(set) var isKnown = false

    package init(at raw: MonotonicAndWallTime) {
        localOffset = Self.offset(raw.wall, raw.instant)
        offset = localOffset
        anchor = localOffset
        startedAt = raw.instant
        latest = raw.instant
    }

    /// Converts a reading of the local clocks to cluster time.
    @inline(__always)
    package mutating func corrected(_ raw: MonotonicAndWallTime) -> MonotonicAndWallTime {
        localOffset = Self.offset(raw.wall, raw.instant)
        latest = raw.instant
        if followsLocalClock {
            followsLocalClock = !isKnown || Self.agree(localOffset, anchor)
            if followsLocalClock { offset = localOffset }
        }
        return followsLocalClock
            ? raw : MonotonicAndWallTime(instant: raw.instant, wall: clusterTime(at: raw.instant))
    }

    private func clusterTime(at instant: Instant) -> GrepvineTime {
        GrepvineTime(milliseconds: instant.nanoseconds.addingSaturated(offset) / 1_000_000)
    }

    /// How far the local wall clock is ahead of cluster time.
    package var skew: Duration {
        Duration(wholeNanoseconds: localOffset.subtractingSaturated(offset))
    }

    /// Whether the node may assign versions to writes: cluster time is known and the local wall
    /// clock is close enough to it (rule V3).
    package var canAssignVersions: Bool {
        guard isKnown else { return false }
        return localOffset == offset || max(skew, .zero - skew) <= VersionClock.tolerance
    }

    /// The reading that this node reports to its peers.
    package func reading(at now: Instant) -> ClockReading {
        let wall = now.nanoseconds.addingSaturated(localOffset) / 1_000_000
        return ClockReading(
            wall: GrepvineTime(milliseconds: wall),
            clusterTime: isKnown ? clusterTime(at: now) : nil)
    }

    /// How far a peer's wall clock is ahead of cluster time; nil if there is no recent reading.
    package func skew(of peer: NodeID) -> Duration? {
        guard let clock = peers[peer], latest - clock.receivedAt < Self.maxReadingAge else {
            return nil
        }
        return .nanoseconds(clock.wall.subtractingSaturated(offset))
    }

    /// Records a peer's clock reading from a request that was sent at `sentAt` and completed at
    /// `now`.
    package mutating func recordReading(
        _ reading: ClockReading, of peer: NodeID, sentAt: Instant, at now: Instant
    ) {
        // Ignore a slow reply: this node may have been paused, so the time of the reading is
        // uncertain. Accept it only if cluster time is still unknown after the confirmation period.
        let isLate = now - sentAt > Self.tolerance * 2
        guard !isLate || !isKnown && now - startedAt >= Self.confirmationPeriod else { return }
        // The peer read its clock at some time during the round trip. Of a long one, assume the
        // time that best fits the local clock, so that delay alone is never taken for skew.
        func offset(of wall: GrepvineTime) -> Int64 {
            guard isLate else { return Self.offset(wall, sentAt + (now - sentAt) / 2) }
            return min(max(localOffset, Self.offset(wall, now)), Self.offset(wall, sentAt))
        }
        let clock = PeerClock(
            wall: offset(of: reading.wall), clusterTime: reading.clusterTime.map(offset(of:)),
            receivedAt: now)
        peers[peer] = clock
        if !isKnown, let clusterTime = clock.clusterTime { adopt(clusterTime) }
        evaluate(at: now)
    }

    /// Discards the readings of nodes that are no longer members.
    package mutating func removePeers(where isGone: (NodeID) -> Bool) {
        for peer in peers.keys where isGone(peer) { peers[peer] = nil }
    }

    /// Updates cluster time if a majority of the cluster's clocks agree.
    package mutating func evaluate(at now: Instant) {
        let recent = peers.values.filter { now - $0.receivedAt < Self.maxReadingAge }
        guard members > 0 else { return }
        guard let agreed = majorityOffset(among: recent.map(\.wall) + [localOffset]) else {
            candidate = nil
            return convergeWithoutMajority(recent, now)
        }
        // Follow gradual drift of the majority at once; a jump needs confirmation.
        if !isKnown || Self.agree(agreed, offset) {
            candidate = nil
            return adopt(agreed)
        }
        guard let known = candidate, Self.agree(known.offset, agreed) else {
            candidate = (agreed, now)
            return
        }
        let confirmationPeriod =
            members == 1 ? Self.singleNodeConfirmationPeriod : Self.confirmationPeriod
        if now - known.since >= confirmationPeriod {
            candidate = nil
            adopt(agreed)
        }
    }

    /// Picks a common time when no majority of wall clocks agrees. Uses the cluster time that a
    /// majority already follows or, at startup, the median clock of a majority. Of two middle
    /// clocks it takes the earlier, because keys that expire late do less harm than keys that
    /// expire early.
    private mutating func convergeWithoutMajority(_ recent: [PeerClock], _ now: Instant) {
        let clusterTime = recent.compactMap(\.clusterTime) + (isKnown ? [offset] : [])
        if let common = majorityOffset(among: clusterTime) {
            if !isKnown || !Self.agree(common, offset) { adopt(common) }
        } else if !isKnown, recent.count + 1 > members / 2, members > 1 {
            let sorted = (recent.map(\.wall) + [localOffset]).sorted()
            // Either of two distant clocks may be the wrong one, so wait for a third to decide.
            let gap = Duration(wholeNanoseconds: sorted[1].subtractingSaturated(sorted[0]))
            let isTied = sorted.count == 2 && members > 2 && gap > VersionClock.tolerance * 2
            guard !isTied || now - startedAt >= Self.confirmationPeriod else { return }
            adopt(sorted[(sorted.count - 1) / 2])
        } else if !isKnown, now - startedAt >= Self.confirmationPeriod {
            // Too few peers have replied, so fall back to the local clock.
            adopt(localOffset)
        }
    }

    private mutating func adopt(_ newOffset: Int64) {
        isKnown = true
        followsLocalClock = Self.agree(localOffset, newOffset)
        anchor = newOffset
        offset = followsLocalClock ? localOffset : newOffset
    }

    /// Returns the median of the largest group of agreeing clocks, or nil if that group is not a
    /// majority of all members.
    private func majorityOffset(among clocks: [Int64]) -> Int64? {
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

    private static func offset(_ wall: GrepvineTime, _ instant: Instant) -> Int64 {
        let time = Int64(clamping: Int128(wall.milliseconds) * 1_000_000)
        return time.subtractingSaturated(instant.nanoseconds)
    }
}

extension Int64 {
    fileprivate func addingSaturated(_ other: Int64) -> Int64 {
        Int64(clamping: Int128(self) + Int128(other))
    }

    fileprivate func subtractingSaturated(_ other: Int64) -> Int64 {
        Int64(clamping: Int128(self) - Int128(other))
    }
}
