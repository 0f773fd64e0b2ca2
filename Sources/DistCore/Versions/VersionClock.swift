/// A node's hybrid logical clock. Each version that it generates is at least the wall-clock time
/// and above every timestamp that it has generated or observed (rule V1).
package final class VersionClock {
    package private(set) var origin: UInt64
    /// The highest timestamp generated or observed.
    package private(set) var latest = HybridTimestamp(rawValue: 0)
    /// The timestamp of the last generated version. It is kept apart from `latest`, which other
    /// methods change too, and only an assertion reads it.
    private var generated = HybridTimestamp(rawValue: 0)

    /// How far a received timestamp may be ahead of both local time and the highest known timestamp
    /// (rule V3).
    package static let tolerance = Duration.milliseconds(500)

    /// - Parameter origin: the writer's ID. Its lowest bit is cleared, because that bit marks Paxos
    ///   ballots.
    package init(origin: UInt64) { self.origin = origin & ~1 }

    /// Sets the writer ID for all later versions, after the running node was given a new boot epoch
    /// (rule V2).
    package func update(origin: UInt64) { self.origin = origin & ~1 }

    /// Returns a version above all that this clock has generated or observed.
    package func next(at wall: GrepvineTime) -> GrepvineVersion {
        latest = max(HybridTimestamp(wall), HybridTimestamp(rawValue: latest.rawValue + 1))
        invariant(latest > generated, rule: "V1", "the timestamp \(latest) follows \(generated)")
        generated = latest
        invariant(origin & 1 == 0, rule: "V2", "the origin \(origin) is that of ballots")
        return GrepvineVersion(clock: latest, origin: origin)
    }

    /// Returns a new Paxos ballot, which is also the version that the atomic command will write
    /// (rule C2).
    package func nextBallot(at wall: GrepvineTime, isCompute: Bool = false) -> GrepvineVersion {
        .ballot(next(at: wall).clock, writer: origin, isCompute: isCompute)
    }

    /// Advances to a peer's timestamp without the tolerance check, at startup. Existing timestamps
    /// can be far ahead of the current time if all clocks once ran fast.
    package func advance(_ clock: HybridTimestamp) {
        // The limit is after the year 6000, and leaves room for increments.
        latest = max(latest, min(clock, HybridTimestamp(rawValue: 1 << 63)))
    }

    /// Advances the clock to a timestamp from a message. Returns false, leaving the clock
    /// unchanged, if the timestamp is too far in the future.
    package func observe(_ clock: HybridTimestamp, at wall: GrepvineTime) -> Bool {
        guard clock > latest else { return true }
        guard clock.wall - max(wall, latest.wall) <= Self.tolerance else { return false }
        latest = clock
        return true
    }
}
