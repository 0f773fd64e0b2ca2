/// Stamps versions for one node: above the wall clock, above every stamp it gave, above every
/// stamp it has seen (V1).
package struct VersionClock: Sendable {
    package private(set) var origin: UInt64
    private var last = HybridClock(rawValue: 0)
    /// Stamps refused because they were too far ahead of local time (V3).
    package private(set) var refused: UInt64 = 0

    /// How far a stamp may be ahead of local time, or of the highest one that is known (V3).
    package static let tolerance = Duration.milliseconds(500)

    /// - Parameter origin: its lowest bit tells plain writes from operations and is set here.
    package init(origin: UInt64) { self.origin = origin & ~1 }

    /// The highest stamp given or seen.
    package var latest: HybridClock { last }

    /// Stamps under another origin from now on: this life of the node got a new boot epoch (V2).
    package mutating func rename(origin: UInt64) { self.origin = origin & ~1 }

    /// A version above all that this clock has given or seen.
    package mutating func next(at wall: WallTime) -> Version {
        last = max(HybridClock(wall), HybridClock(rawValue: last.rawValue + 1))
        return Version(clock: last, origin: origin)
    }

    /// The next ballot: a version for an operation, which reads before it writes (C2).
    package mutating func nextBallot(at wall: WallTime) -> Version {
        Version(clock: next(at: wall).clock, origin: origin | 1)
    }

    /// A version above `floor`, for a write that must get above another one (W2); nil when that one
    /// is too far ahead of local time (V3).
    package mutating func next(above floor: Version, at wall: WallTime) -> Version? {
        observe(floor.clock, at: wall) ? next(at: wall) : nil
    }

    /// Learns the stamp of a member that knows the time, when this node has just started. Clocks
    /// that were all ahead for a while leave stamps that stay above the time.
    package mutating func follow(_ clock: HybridClock) { last = max(last, clock) }

    /// Learns a stamp from a message. False when it is too far ahead, and then nothing changed.
    package mutating func observe(_ clock: HybridClock, at wall: WallTime) -> Bool {
        guard clock > last else { return true }
        guard clock.wall - max(wall, last.wall) <= Self.tolerance else {
            refused += 1
            return false
        }
        last = clock
        return true
    }
}
