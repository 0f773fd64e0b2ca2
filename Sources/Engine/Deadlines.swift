package import GrepvineDistCore

/// When waiting things are due: a wheel of buckets, so that adding one costs nothing and nothing is
/// ever cancelled. What comes due may be long gone; the owner looks it up and ignores it.
///
/// Not for what happens with every GET or SET: Swift 6.3 makes fast code for the types of another
/// module only from what is `public`, so that adding an item costs a thousand instructions there.
package struct Deadlines<Item> {
    private var buckets: [[Item]]
    /// One bit for each bucket that holds anything, so that finding the next one skips 64 at once.
    private var filled = [UInt64](repeating: 0, count: 8192 / 64)
    /// The first tick that has not been taken.
    private var current: Int64
    private var count = 0
    /// The first bucket that holds anything, while there is one.
    private var first = Int64.max
    /// In nanoseconds.
    private let tick: Int64

    /// - Parameter tick: things come due at most two of these late.
    package init(startingAt now: Instant, tick: Duration = .milliseconds(10)) {
        self.tick = tick.wholeNanoseconds
        buckets = Array(repeating: [], count: 8192)
        current = now.nanoseconds / self.tick
    }

    /// At most 8191 ticks ahead; what is later comes due early and must be added again.
    package mutating func add(_ item: Item, due: Instant) {
        let number = max(current, min(due.nanoseconds / tick + 1, current + 8191))
        let bucket = Int(number % 8192)
        buckets[bucket].append(item)
        filled[bucket / 64] |= 1 << UInt64(bucket % 64)
        first = min(first, number)
        count += 1
    }

    /// Takes everything that is due, oldest bucket first, in the order of adding.
    package mutating func take(until now: Instant) -> [Item] {
        let target = now.nanoseconds / tick
        guard target >= current else { return [] }
        var due: [Item] = []
        while first <= target {
            let bucket = Int(first % 8192)
            due.append(contentsOf: buckets[bucket])
            count -= buckets[bucket].count
            // Not kept: what the busiest moment took would add up over all buckets.
            buckets[bucket] = []
            filled[bucket / 64] &= ~(1 << UInt64(bucket % 64))
            findFirst()
        }
        current = target + 1
        return due
    }

    /// Moves `first` on from a bucket that has just been emptied.
    private mutating func findFirst() {
        while count > 0 {
            let bucket = Int(first % 8192)
            let ahead = filled[bucket / 64] >> UInt64(bucket % 64)
            first += Int64(min(ahead.trailingZeroBitCount, 64 - bucket % 64))
            if ahead != 0 { return }
        }
        first = .max
    }

    /// When to look next: the first bucket that holds anything.
    package var next: Instant? {
        count > 0 ? Instant(nanoseconds: first * tick) : nil
    }
}
