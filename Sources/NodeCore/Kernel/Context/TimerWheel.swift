package import GrepvineDistCore

/// A timer wheel with constant-time insertion and no cancellation. An item may fire after its
/// request has finished; the caller looks the request up and ignores stale items.
///
/// Avoid it on the GET and SET path: Swift 6.3 specialises generics across modules only if they are
/// `public`, so an insertion from another module costs about a thousand instructions.
package struct TimerWheel<Item> {
    private var buckets: [Int: [Item]] = [:]
    /// Bitmap of the non-empty buckets, so that the search for the next one skips 64 at a time.
    private var occupied = [UInt64](repeating: 0, count: 8192 / 64)
    /// The first tick that has not been processed.
    private var currentTick: Int64
    private var count = 0
    /// The tick of the earliest non-empty bucket; `.max` if the wheel is empty.
    private var firstTick = Int64.max
    /// Length of a tick in nanoseconds.
    private let tick: Int64

    /// - Parameter tick: The wheel's resolution. An item fires at most two ticks late.
    package init(startingAt now: Instant, tick: Duration = .milliseconds(10)) {
        self.tick = tick.wholeNanoseconds
        currentTick = now.nanoseconds / self.tick
    }

    /// Adds an item. One that is due more than 8191 ticks ahead fires early and must be added
    /// again.
    package mutating func add(_ item: Item, deadline: Instant) {
        let number = max(currentTick, min(deadline.nanoseconds / tick + 1, currentTick + 8191))
        let bucket = Int(number % 8192)
        buckets[bucket, default: []].append(item)
        occupied[bucket / 64] |= 1 << UInt64(bucket % 64)
        firstTick = min(firstTick, number)
        count += 1
    }

    /// Removes and returns all items that are due, ordered by tick and then by insertion.
    package mutating func popExpired(until now: Instant) -> [Item] {
        let target = now.nanoseconds / tick
        guard target >= currentTick else { return [] }
        var expired: [Item] = []
        while firstTick <= target {
            let bucket = Int(firstTick % 8192)
            let items = buckets.removeValue(forKey: bucket) ?? []
            expired += items
            count -= items.count
            occupied[bucket / 64] &= ~(1 << UInt64(bucket % 64))
            advanceFirstTick()
        }
        currentTick = target + 1
        return expired
    }

    /// Advances `firstTick` from a bucket that was just emptied to the next non-empty one.
    private mutating func advanceFirstTick() {
        while count > 0 {
            let bucket = Int(firstTick % 8192)
            let ahead = occupied[bucket / 64] >> UInt64(bucket % 64)
            firstTick += Int64(min(ahead.trailingZeroBitCount, 64 - bucket % 64))
            if ahead != 0 { return }
        }
        firstTick = .max
    }

    /// When the earliest item is due; nil if the wheel is empty.
    package var nextDeadline: Instant? {
        count > 0 ? Instant(nanoseconds: firstTick * tick) : nil
    }
}
