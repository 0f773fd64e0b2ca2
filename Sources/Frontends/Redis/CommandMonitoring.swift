import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices

/// The start time and abbreviated arguments of a command in flight, for SLOWLOG and the latency
/// statistics. Every command that waits has one, so it does not allocate.
struct CommandLatencyTimer {
    /// The command's index in `RESPCommandSpec.table`.
    let spec: Int
    let startedAt: Instant
    /// Inline storage for the first 24 bytes of the first argument.
    private var argumentPrefix: (UInt64, UInt64, UInt64) = (0, 0, 0)
    private let argumentLength: Int
    /// False for a command that is meant to wait, which the histograms leave out.
    var isTimed = true
    /// Whether the command may appear in the slow log.
    var isLogged = true

    private static let maxPrefixLength = 24

    init(_ spec: Int, _ arguments: RESPArguments, at startedAt: Instant) {
        self.spec = spec
        self.startedAt = startedAt
        guard arguments.count > 1 else {
            argumentLength = 0
            return
        }
        let argument = arguments[1]
        argumentLength = argument.count
        withUnsafeMutableBytes(of: &argumentPrefix) {
            $0.copyMemory(
                from: UnsafeRawBufferPointer(
                    rebasing: argument[..<min(argument.count, Self.maxPrefixLength)]))
        }
    }

    /// The command name and its first argument, truncated as in Redis's SLOWLOG.
    var arguments: [[UInt8]] {
        let name = Array(RESPCommandSpec.table[spec].name.utf8)
        guard argumentLength > 0 else { return [name] }
        let start = withUnsafeBytes(of: argumentPrefix) { Array($0.prefix(argumentLength)) }
        guard argumentLength > Self.maxPrefixLength else { return [name, start] }
        return [
            name, start + Array("... (\(argumentLength - Self.maxPrefixLength) more bytes)".utf8),
        ]
    }
}

/// Call counts, slow log, latency history and monitors for the Redis clients of one node (INFO
/// commandstats, SLOWLOG, LATENCY, MONITOR).
///
/// The slow log covers the commands that wait for replicas. The histograms of all commands are in
/// the node's `OperationMetrics`.
package final class CommandMonitoring {
    /// The settings that CONFIG SET can change.
    struct Settings {
        /// `slowlog-log-slower-than` in microseconds. A negative value disables the slow log; 0
        /// logs every timed command.
        var slowlogThreshold: Int64 = 10_000
        var slowlogMaxLength = 128
        /// `latency-monitor-threshold` in milliseconds; 0 disables the latency monitor.
        var latencyThreshold: Int64 = 0
    }

    struct SlowlogEntry {
        let id: UInt64
        let time: GrepvineTime
        let microseconds: Int64
        let command: CommandLatencyTimer
        let address: String
        let name: String
        let user: String
    }

    struct LatencySpike {
        let time: GrepvineTime
        let milliseconds: Int64
    }

    /// The number of calls of each command in `RESPCommandSpec.table`. An array would check its
    /// uniqueness for every call.
    private let calls = UnsafeMutableBufferPointer<UInt64>.allocate(
        capacity: RESPCommandSpec.table.count)
    /// The slow log, as a ring buffer that overwrites its oldest entry. Appending must be cheap,
    /// because every command of a long pipeline can be slow.
    private var ring: [SlowlogEntry] = []
    private var oldest = 0
    private var nextSlowlogID: UInt64 = 0
    private(set) var settings = Settings()
    /// Latency spikes, oldest first.
    private(set) var spikes: [LatencySpike] = []
    private static let maxSpikes = 160
    /// The user of each client that has logged in, by client ID.
    var users: [UInt64: String] = [:]
    /// The clients in MONITOR mode by ID, each with the keys that it may see; nil for all.
    private var monitors: [UInt64: KeyScope?] = [:] { didSet { isMonitored = !monitors.isEmpty } }
    private(set) var isMonitored = false

    package init() { calls.initialize(repeating: 0) }

    deinit { calls.deallocate() }

    func recordCall(_ spec: Int) { calls[spec] &+= 1 }

    /// Returns a command's calls and latencies since the last CONFIG RESETSTAT.
    func usage(of spec: Int, _ node: Node) -> (calls: UInt64, latency: LatencyHistogram) {
        let latency = node.metrics.operations.latency(.redis, spec)
        return (
            calls[spec],
            operationsAtReset.map { latency.since($0.latency(.redis, spec)) } ?? latency
        )
    }

    /// Adds a command that has its reply to the slow log and the latency history, if it was slow.
    func logIfSlow(
        _ command: CommandLatencyTimer, for session: RedisConnection, now: MonotonicAndWallTime
    ) {
        let microseconds = max(0, now.instant.nanoseconds - command.startedAt.nanoseconds) / 1000
        if settings.slowlogThreshold >= 0, microseconds >= settings.slowlogThreshold,
            settings.slowlogMaxLength > 0
        {
            appendToSlowlog(
                SlowlogEntry(
                    id: nextSlowlogID, time: now.wall, microseconds: microseconds, command: command,
                    address: session.address, name: session.state.name, user: session.caller.name))
            nextSlowlogID += 1
        }
        if settings.latencyThreshold > 0, microseconds / 1000 >= settings.latencyThreshold {
            spikes.append(LatencySpike(time: now.wall, milliseconds: microseconds / 1000))
            if spikes.count > Self.maxSpikes { spikes.removeFirst() }
        }
    }

    func configure(_ settings: Settings) {
        ring = slowlog.prefix(settings.slowlogMaxLength).reversed()
        oldest = 0
        self.settings = settings
    }

    private func appendToSlowlog(_ command: SlowlogEntry) {
        guard ring.count == settings.slowlogMaxLength else { return ring.append(command) }
        ring[oldest] = command
        oldest = (oldest + 1) % ring.count
    }

    /// The slow log entries, newest first.
    var slowlog: [SlowlogEntry] { (ring[oldest...] + ring[..<oldest]).reversed() }

    func resetSlowlog() {
        ring = []
        oldest = 0
    }

    func resetSpikes() { spikes = [] }

    /// The values of `InfoReport.counters` at the last CONFIG RESETSTAT. INFO subtracts them.
    private(set) var countersAtReset: [String: UInt64] = [:]
    /// The node's histograms at that time. They are never reset, because Prometheus reads them too.
    private var operationsAtReset: OperationMetrics?

    func resetUsage(_ node: Node) {
        calls.update(repeating: 0)
        countersAtReset = InfoReport.counters(node)
        operationsAtReset = node.metrics.operations
    }

    func addMonitor(_ client: UInt64, permissions: Permissions) {
        monitors[client] = .some(permissions.scope(for: .administrative("monitor")))
    }

    func isMonitor(_ client: UInt64) -> Bool { monitors[client] != nil }

    /// Forgets a client that was closed or reset.
    package func forget(_ client: UInt64) {
        monitors.removeValue(forKey: client)
        users[client] = nil
    }

    /// Returns the monitors that may see a command. One that is restricted to some keys sees only
    /// commands that name keys, all of which it may read. It sees no scripts, which can hold any
    /// key in their text or their arguments.
    private func recipients(of arguments: RESPArguments, database: Int) -> [UInt64] {
        guard monitors.values.contains(where: { $0 != nil }) else { return monitors.keys.sorted() }
        let operation = RESPCommandSpec.named(arguments[0])?.access
            .operation(count: arguments.count, database: database) { Array(arguments[$0]) }
        return monitors.filter { _, scope in
            guard let scope else { return true }
            guard let operation, !operation.keys.isEmpty, operation.wholeDatabases.isEmpty,
                !operation.rule.categories.contains(.scripting)
            else { return false }
            return operation.keys.allSatisfy { scope.contains($0.key) }
        }.keys.sorted()
    }

    /// Formats a command for MONITOR. Returns the line and the IDs of the clients that receive it.
    func monitorLine(
        _ arguments: RESPArguments, from session: RedisConnection, now: GrepvineTime
    ) -> (text: [UInt8], clients: [UInt64]) {
        let time = now.milliseconds.fixedPoint(decimals: 3) + "000"
        var line = Array("+\(time) [\(session.state.database) \(session.address)]".utf8)
        for argument in arguments {
            line += [0x20, 0x22]
            for byte in argument.prefix(Self.maxArgumentLength) {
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
        return (line + [13, 10], recipients(of: arguments, database: session.state.database))
    }

    /// Maximum length of an argument that MONITOR shows, in bytes.
    private static let maxArgumentLength = 1024
}
