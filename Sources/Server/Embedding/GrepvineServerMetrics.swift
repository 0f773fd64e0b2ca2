import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// A snapshot of an embedded node's main metrics. Counters start at 0 when the node starts.
public struct GrepvineServerMetrics: Hashable, Sendable {
    /// The number of keys of which this node has a replica.
    public let keys: Int
    /// The bytes that count towards the memory limit: live records and indexes.
    public let memoryUsed: Int
    /// The limit on `memoryUsed` in bytes, which is less than `maxMemory`; nil if there is none.
    public let memoryLimit: Int?
    /// The number of client requests that this node has received.
    public let requests: Int
    /// The number of plain reads through this node that found a value.
    public let hits: Int
    /// The number of plain reads through this node that found none.
    public let misses: Int
    /// The number of plain writes through this node that succeeded.
    public let writes: Int
    /// The number of reads through this node that did not reach their consistency level.
    public let readFailures: Int
    /// The number of plain writes through this node that failed.
    public let writeFailures: Int
    /// The number of requests that were rejected because memory, disk or a queue was full.
    public let overloaded: Int
    /// The number of keys that were evicted to free memory.
    public let evictions: Int
    /// The number of open connections, with clients and with other nodes.
    public let connections: Int
    /// The number of nodes that are alive as far as this node knows, including itself.
    public let liveMembers: Int
    /// The node's most severe problem, as `grepvine status` prints it; nil if it is healthy.
    public let problem: String?
    /// The count and latency of each operation that clients have used.
    public let operations: [GrepvineOperationMetrics]
    /// The number of error replies to clients by error code, such as `timed-out`. A code that has
    /// not occurred has no entry.
    public let errors: [String: Int]
    /// For each other node by name, the age of the oldest write that this node knows it to have
    /// missed; zero if there is none.
    public let replicaLag: [String: Duration]

    init(_ node: Node) {
        let health = node.health
        let metrics = node.metrics
        let evicted = node.store.statistics.evictions
        keys = health.keys
        memoryUsed = health.memory
        memoryLimit = health.memoryLimit
        requests = Int(clamping: metrics.requests)
        hits = Int(clamping: metrics.reads.hits)
        misses = Int(clamping: metrics.reads.misses)
        writes = Int(clamping: metrics.writes)
        readFailures = Int(clamping: metrics.readFailures)
        writeFailures = Int(clamping: metrics.writeFailures)
        overloaded = Int(clamping: metrics.overloaded)
        evictions = Int(clamping: evicted.unread + evicted.expired + evicted.byPeer)
        connections = metrics.openConnections
        liveMembers = node.members().count { $0.liveness == .alive }
        problem = health.problem
        operations = metrics.operations.series.map(GrepvineOperationMetrics.init)
        let counts = metrics.operations.errorCounts.filter { $0.count > 0 }
        errors = Dictionary(counts.map { ($0.code, Int(clamping: $0.count)) }, uniquingKeysWith: +)
        replicaLag = node.context.replicaLag
    }
}

extension GrepvineServer {
    /// Returns the node's main metrics.
    ///
    /// - Throws: `notRunning` before `run()` and after the node has stopped, or `CancellationError`
    ///   if the task is cancelled.
    public func metrics() async throws -> GrepvineServerMetrics {
        try await inspect { GrepvineServerMetrics($0) }
    }

    /// Returns all of the node's metrics in the Prometheus text format, as its HTTP endpoint serves
    /// them at `/metrics`.
    ///
    /// - Throws: The same errors as `metrics()`.
    public func prometheusText() async throws -> String {
        try await inspect { PrometheusRenderer.text($0) }
    }

    func exportMetrics() {
        guard metricsExporter != nil else { return }
        let metrics = GrepvineServerMetrics(node)
        let isReady = isReady && stopDeadline == nil
        metricsExporter?.export(metrics, isReady: isReady)
    }
}

/// Passes a node's main metrics to the application's recorder.
struct MetricsExporter {
    private typealias Reading = KeyPath<GrepvineServerMetrics, Int>

    private var counters: [(reading: Reading, add: (Int64) -> Void, total: Int)]
    private let gauges: [(reading: Reading, set: (Double) -> Void)]
    private let setReadiness: (Double) -> Void
    private let setReplicaLag: (Double) -> Void

    init(_ recorder: any GrepvineMetricsRecorder, node: String) {
        let labels = [("node", node)]
        let counted: KeyValuePairs<String, Reading> = [
            "requests": \.requests, "hits": \.hits, "misses": \.misses, "writes": \.writes,
            "read_failures": \.readFailures, "write_failures": \.writeFailures,
            "overloaded": \.overloaded, "evictions": \.evictions,
        ]
        let sampled: KeyValuePairs<String, Reading> = [
            "keys": \.keys, "memory_used_bytes": \.memoryUsed, "connections": \.connections,
            "live_members": \.liveMembers,
        ]
        counters = counted.map {
            ($0.value, recorder.makeCounter("grepvine_node_\($0.key)_total", labels: labels), 0)
        }
        gauges = sampled.map {
            ($0.value, recorder.makeGauge("grepvine_node_\($0.key)", labels: labels))
        }
        setReadiness = recorder.makeGauge("grepvine_node_ready", labels: labels)
        setReplicaLag = recorder.makeGauge("grepvine_node_replica_lag_seconds", labels: labels)
    }

    mutating func export(_ metrics: GrepvineServerMetrics, isReady: Bool) {
        for (index, counter) in counters.enumerated() {
            let total = metrics[keyPath: counter.reading]
            if total > counter.total { counter.add(Int64(total - counter.total)) }
            counters[index].total = total
        }
        for gauge in gauges { gauge.set(Double(metrics[keyPath: gauge.reading])) }
        setReadiness(isReady ? 1 : 0)
        setReplicaLag((metrics.replicaLag.values.max() ?? .zero) / .seconds(1))
    }
}
