import GrepvineDistCore
import GrepvineTransport

/// The start time and abbreviated arguments of a command in flight, for SLOWLOG and the latency
/// statistics. Every command that waits has one, so it does not allocate.
struct AskedCommand {
    /// The command's index in `RESPCommandSpec.table`.
    let spec: Int
    let began: Instant
    /// Inline storage for the first 24 bytes of the first argument.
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

    /// The command name and its first argument, truncated as in Redis's SLOWLOG.
    var text: [[UInt8]] {
        let name = Array(RESPCommandSpec.table[spec].name.utf8)
        guard count > 0 else { return [name] }
        let start = withUnsafeBytes(of: words) { Array($0.prefix(count)) }
        guard count > Self.room else { return [name, start] }
        return [name, start + Array("... (\(count - Self.room) more bytes)".utf8)]
    }
}

/// Call counts, slow log, latency history and monitors for the Redis clients of one node (INFO
/// commandstats, SLOWLOG, LATENCY, MONITOR).
///
/// Latency is the time that a client waits for its reply from the replicas. A command that the node
/// replies to immediately is counted but not timed.
package final class CommandLog {
    /// The settings that CONFIG SET can change.
    struct Limits {
        /// `slowlog-log-slower-than` in microseconds. A negative value disables the slow log; 0
        /// logs every timed command.
        var slowerThan: Int64 = 10_000
        var mostSlow = 128
        /// `latency-monitor-threshold` in milliseconds; 0 disables the latency monitor.
        var spikesFrom: Int64 = 0
    }

    /// Call count and latency of one command.
    struct Usage {
        var calls: UInt64 = 0
        /// Number of calls that waited for a reply. `totalMicroseconds` is the sum of their
        /// latencies.
        var waits: UInt64 = 0
        var waited: UInt64 = 0
        /// Call counts, indexed by the bit length of the latency in microseconds.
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

    // Exclusivity checks are unnecessary, because only the node's thread accesses this object.
    @exclusivity(unchecked) private(set) var usage = Array(
        repeating: Usage(), count: RESPCommandSpec.table.count)
    /// The slow log, as a ring buffer that overwrites its oldest entry. Appending must be cheap,
    /// because every command of a long pipeline can be slow.
    @exclusivity(unchecked) private var ring: [Slow] = []
    @exclusivity(unchecked) private var oldest = 0
    /// The ID of the next slow log entry.
    @exclusivity(unchecked) private var nextSlow: UInt64 = 0
    @exclusivity(unchecked) private(set) var limits = Limits()
    /// Latency spikes, oldest first.
    private(set) var spikes: [Spike] = []
    private static let mostSpikes = 160
    /// IDs of the clients in MONITOR mode.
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

    /// The slow log entries, newest first.
    var slow: [Slow] { (ring[oldest...] + ring[..<oldest]).reversed() }

    func forgetSlow() { (ring, oldest) = ([], 0) }

    func forgetSpikes() { spikes = [] }

    /// The values of `InfoReport.counters` at the last CONFIG RESETSTAT. INFO subtracts them.
    private(set) var countsBefore: [String: UInt64] = [:]

    func forgetUsage(_ counts: [String: UInt64]) {
        usage = usage.map { _ in Usage() }
        countsBefore = counts
    }

    package func monitor(_ client: UInt64, isOn: Bool) {
        if isOn { monitors.insert(client) } else { monitors.remove(client) }
    }

    /// Formats a command for MONITOR. Returns the line and the IDs of the clients that receive it.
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

    /// The cumulative histogram: for each power-of-two limit in microseconds, the number of calls
    /// with a lower latency.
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
