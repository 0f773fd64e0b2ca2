import GrepvineDistCore
import GrepvineTransport

/// A command whose reply waits for others, as SLOWLOG tells it: no memory of its own, for there is
/// one with every command that waits.
struct AskedCommand {
    /// In `RESPCommandSpec.table`.
    let spec: Int
    let began: Instant
    /// The first bytes of the first argument.
    private var words: (UInt64, UInt64, UInt64) = (0, 0, 0)
    private let count: Int

    private static let room = 24

    init(_ spec: Int, _ arguments: RESPArguments, at began: Instant) {
        self.spec = spec
        self.began = began
        guard arguments.count > 1 else {
            count = 0
            return
        }
        let argument = arguments[1]
        count = argument.count
        withUnsafeMutableBytes(of: &words) {
            $0.copyMemory(
                from: UnsafeRawBufferPointer(rebasing: argument[..<min(argument.count, Self.room)]))
        }
    }

    /// Name and first argument, which may be cut.
    var text: [[UInt8]] {
        let name = Array(RESPCommandSpec.table[spec].name.utf8)
        guard count > 0 else { return [name] }
        let start = withUnsafeBytes(of: words) { Array($0.prefix(count)) }
        guard count > Self.room else { return [name, start] }
        return [name, start + Array("... (\(count - Self.room) more bytes)".utf8)]
    }
}

/// What the Redis clients of this node ask, for those who operate it: how often each command, which
/// of them waited for long, and every one as it comes (SLOWLOG, LATENCY, MONITOR, INFO).
///
/// Time is what clients wait for other owners. What a node does by itself takes no time here.
package final class CommandLog {
    /// What CONFIG SET may change.
    struct Limits {
        /// Microseconds; negative for none, 0 for all.
        var slowerThan: Int64 = 10_000
        var mostSlow = 128
        /// Milliseconds; 0 for none.
        var spikesFrom: Int64 = 0
    }

    struct Usage {
        var calls: UInt64 = 0
        /// Calls that waited, and for how many microseconds in all.
        var waits: UInt64 = 0
        var waited: UInt64 = 0
        /// By the number of binary digits of the microseconds.
        var histogram: [UInt64] = []
    }

    struct Slow {
        let id: UInt64
        let time: WallTime
        let microseconds: Int64
        let command: AskedCommand
        let address: String
        let name: String
    }

    struct Spike {
        let time: WallTime
        let milliseconds: Int64
    }

    // The thread of the node is the only user.
    @exclusivity(unchecked) private(set) var usage = Array(
        repeating: Usage(), count: RESPCommandSpec.table.count)
    /// The latest slow commands. Once there are as many as are kept, the next one takes the place
    /// of the oldest: when a client sends much at once, all of it is slow.
    @exclusivity(unchecked) private var ring: [Slow] = []
    @exclusivity(unchecked) private var oldest = 0
    /// The number of the next slow command.
    @exclusivity(unchecked) private var nextSlow: UInt64 = 0
    @exclusivity(unchecked) private(set) var limits = Limits()
    /// Earliest first.
    private(set) var spikes: [Spike] = []
    private static let mostSpikes = 160
    /// Clients that see every command.
    private var monitors: Set<UInt64> = [] { didSet { isMonitored = !monitors.isEmpty } }
    @exclusivity(unchecked) private(set) var isMonitored = false

    package init() {}

    func count(_ spec: Int) { usage[spec].calls &+= 1 }

    func answered(_ command: AskedCommand, for session: RedisConnection, now: Moment) {
        let microseconds = max(0, now.instant.nanoseconds - command.began.nanoseconds) / 1000
        usage[command.spec].note(UInt64(microseconds))
        if limits.slowerThan >= 0, microseconds >= limits.slowerThan, limits.mostSlow > 0 {
            keep(
                Slow(
                    id: nextSlow, time: now.wall, microseconds: microseconds, command: command,
                    address: session.address, name: session.state.name))
            nextSlow += 1
        }
        if limits.spikesFrom > 0, microseconds / 1000 >= limits.spikesFrom {
            spikes.append(Spike(time: now.wall, milliseconds: microseconds / 1000))
            if spikes.count > Self.mostSpikes { spikes.removeFirst() }
        }
    }

    func change(_ limits: Limits) {
        (ring, oldest) = (slow.prefix(limits.mostSlow).reversed(), 0)
        self.limits = limits
    }

    private func keep(_ command: Slow) {
        guard ring.count == limits.mostSlow else { return ring.append(command) }
        ring[oldest] = command
        oldest = (oldest + 1) % ring.count
    }

    /// Latest first.
    var slow: [Slow] { (ring[oldest...] + ring[..<oldest]).reversed() }

    func forgetSlow() { (ring, oldest) = ([], 0) }

    func forgetSpikes() { spikes = [] }

    /// What INFO does not count any more (`NodeReport.counts`).
    private(set) var countsBefore: [String: UInt64] = [:]

    func forgetUsage(_ counts: [String: UInt64]) {
        usage = usage.map { _ in Usage() }
        countsBefore = counts
    }

    package func monitor(_ client: UInt64, isOn: Bool) {
        if isOn { monitors.insert(client) } else { monitors.remove(client) }
    }

    /// The line that MONITOR shows of a command, and who sees it.
    func line(
        _ arguments: RESPArguments, from session: RedisConnection, now: WallTime
    ) -> (text: [UInt8], clients: [UInt64]) {
        let rest = String(now.milliseconds % 1000 * 1000)
        var line = Array(
            ("+\(now.milliseconds / 1000)." + String(repeating: "0", count: 6 - rest.count) + rest
                + " [\(session.state.database) \(session.address)]").utf8)
        for argument in arguments {
            line += [0x20, 0x22]
            for byte in argument.prefix(Self.longestWord) {
                switch byte {
                case 0x22, 0x5c: line += [0x5c, byte]
                case 0x20..<0x7f: line.append(byte)
                case 0x0a: line += Array("\\n".utf8)
                case 0x0d: line += Array("\\r".utf8)
                case 0x09: line += Array("\\t".utf8)
                default: line += Array("\\x\(byte < 16 ? "0" : "")\(String(byte, radix: 16))".utf8)
                }
            }
            line.append(0x22)
        }
        return (line + [13, 10], monitors.sorted())
    }

    /// Maximum length of an argument that MONITOR shows, in bytes.
    private static let longestWord = 1024
}

extension CommandLog.Usage {
    mutating func note(_ microseconds: UInt64) {
        waits &+= 1
        waited &+= microseconds
        if histogram.isEmpty { histogram = Array(repeating: 0, count: 65) }
        histogram[64 - microseconds.leadingZeroBitCount] += 1
    }

    /// Microseconds, powers of two, and how many commands waited no longer.
    var buckets: [(limit: UInt64, count: UInt64)] {
        var sum: UInt64 = 0
        var buckets: [(limit: UInt64, count: UInt64)] = []
        for (digits, count) in histogram.enumerated() where count > 0 && digits < 64 {
            sum += count
            buckets.append((1 << UInt64(digits), sum))
        }
        return buckets
    }
}
