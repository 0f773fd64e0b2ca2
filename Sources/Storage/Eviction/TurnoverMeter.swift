/// A leaky bucket of bytes, which tells whether records are replaced too soon to repay work on
/// them. The bucket leaks the store's capacity in ten seconds.
struct TurnoverMeter {
    /// The bytes in excess of that rate.
    private(set) var excessBytes = 0
    private var excessAtLastTick = 0
    /// The number of consecutive ticks in which the level has fallen.
    private var calmTicks = 0

    /// The calm ticks after which the bucket is emptied.
    private static let maxCalmTicks = 5

    mutating func record(_ bytes: Int) { excessBytes += bytes }

    /// Call about ten times per second.
    mutating func tick(capacity: Int) {
        let level = excessBytes - capacity / 100
        calmTicks = level < excessAtLastTick ? calmTicks + 1 : 0
        excessBytes = calmTicks >= Self.maxCalmTicks ? 0 : max(0, min(level, 2 * capacity))
        excessAtLastTick = excessBytes
    }
}
