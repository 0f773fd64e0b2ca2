import GrepvineDistCore

/// Model of the network between machines. It stores no messages; it only decides whether and when
/// each copy of a message arrives. Frames are treated like datagrams, which is harsher than TCP: a
/// partition silently drops frames without breaking the connection.
package struct SimulatedNetwork {
    /// Fault probabilities that apply to all links.
    package struct Conditions: Hashable {
        /// Probability, from 0 to 1, that a message is dropped.
        package var loss = 0.0
        package var duplication = 0.0
        /// Probability that a frame may overtake earlier frames on its connection.
        package var reordering = 0.0
        /// Probability that a message gets an extra delay of up to `longDelay`.
        package var longDelayProbability = 0.0
        package var longDelay = Duration.milliseconds(400)

        package init() {}
    }

    package let count: Int
    package var conditions = Conditions()
    /// The bytes of frames per second that each directed link carries; nil for no limit.
    package var bandwidth: Int?
    package private(set) var lost = 0
    package private(set) var duplicated = 0
    /// The bytes of all frames so far, by the raw value of their kind.
    var frameBytes = [Int](repeating: 0, count: 256)
    /// Base latency of each directed link, in nanoseconds.
    private var delays: [Int64]
    private var hasJitter = true
    /// Number of active faults that block each directed link.
    private var blocks: [Int]
    /// When each directed link has sent all of its frames, in nanoseconds.
    private var idleTimes: [Int64]
    private var random: SeededGenerator

    package init(count: Int, seed: UInt64) {
        self.count = count
        random = SeededGenerator(seed: seed)
        blocks = Array(repeating: 0, count: count * count)
        idleTimes = Array(repeating: 0, count: count * count)
        var delays: [Int64] = []
        for _ in 0..<count * count {
            delays.append(Int64.random(in: 50_000...2_000_000, using: &random))
        }
        self.delays = delays
    }

    /// Gives each link a round-trip time without jitter, by the indices of its ends.
    package mutating func setRoundTrips(_ roundTrip: (Int, Int) -> Duration) {
        delays = (0..<count * count).map { roundTrip($0 / count, $0 % count).wholeNanoseconds / 2 }
        hasJitter = false
    }

    package func isBlocked(from source: Int, to target: Int) -> Bool {
        blocks[source * count + target] > 0
    }

    /// Blocks one direction of a link. Calls nest, so each needs a matching `unblock`.
    package mutating func block(from source: Int, to target: Int) {
        blocks[source * count + target] += 1
    }

    package mutating func unblock(from source: Int, to target: Int) {
        precondition(blocks[source * count + target] > 0, "\(source)→\(target) was not blocked")
        blocks[source * count + target] -= 1
    }

    func idleTime(from source: Int, to target: Int) -> Int64 { idleTimes[source * count + target] }

    /// Queues bytes behind the others on a link, and returns the time during which it sends them.
    mutating func occupy(from source: Int, to target: Int, bytes: Int, at now: Int64) -> Range<
        Int64
    > {
        let start = max(now, idleTime(from: source, to: target))
        let end = start + Int64(bandwidth.map { bytes * 1_000_000_000 / $0 } ?? 0)
        idleTimes[source * count + target] = end
        return start..<end
    }

    /// Removes all blocks and the limit on bandwidth, and resets all fault probabilities.
    package mutating func heal() {
        blocks = Array(repeating: 0, count: count * count)
        conditions = Conditions()
        bandwidth = nil
    }

    /// Decides how a message is delivered. Returns each copy's delay in nanoseconds and whether the
    /// copy keeps its order on a connection. The result is empty if the message is dropped.
    package mutating func copies(
        from source: Int, to target: Int
    ) -> [(delay: Int64, keepsOrder: Bool)] {
        guard !isBlocked(from: source, to: target), !happens(conditions.loss) else {
            lost += 1
            return []
        }
        var copies = [copy(from: source, to: target)]
        if happens(conditions.duplication) {
            duplicated += 1
            copies.append((copy(from: source, to: target).delay, keepsOrder: false))
        }
        return copies
    }

    private mutating func copy(
        from source: Int, to target: Int
    ) -> (delay: Int64, keepsOrder: Bool) {
        let baseDelay = delays[source * count + target]
        var delay = baseDelay
        if hasJitter { delay += Int64.random(in: 0...baseDelay / 4, using: &random) }
        if happens(conditions.longDelayProbability) {
            delay += Int64.random(in: 0...conditions.longDelay.wholeNanoseconds, using: &random)
        }
        return (delay, !happens(conditions.reordering))
    }

    private mutating func happens(_ probability: Double) -> Bool {
        probability > 0 && Double.random(in: 0..<1, using: &random) < probability
    }
}
