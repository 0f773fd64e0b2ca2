import GrepvineDistCore

/// A counter of a client, named without the prefix `grepvine_client_`.
enum ClientCounter: String, CaseIterable, Sendable {
    case retries = "retries_total"
    case connectionFailures = "connection_failures_total"
    case droppedReports = "dropped_reports_total"
    case feedInterruptions = "feed_interruptions_total"
    case feedGaps = "feed_gaps_total"
    case computations = "computations_total"
    case unstoredComputations = "unstored_computations_total"
    case uncachedComputations = "uncached_computations_total"
    case unreadableValues = "unreadable_values_total"
    case computeHits = "compute_hits_total"
    case computeStaleHits = "compute_stale_hits_total"
    case computeMisses = "compute_misses_total"
    case nearCacheHits = "near_cache_hits_total"
    case nearCacheMisses = "near_cache_misses_total"
    case nearCacheInvalidations = "near_cache_invalidations_total"
    case nearCacheEvictions = "near_cache_evictions_total"
}

/// The metric handles of one client, each created on first use. Only the reporter thread uses it.
final class ClientMetrics {
    /// A gauge of a client, named without the prefix `grepvine_client_`.
    enum Gauge: String {
        case connections
        case nearCacheEntries = "near_cache_entries"
        case nearCacheBytes = "near_cache_bytes"
    }

    /// The maximum number of values of the `error` label. Nodes choose the codes of their failures.
    static let maxErrorTypes = 48
    private static let prefix = "grepvine_client_"

    private let recorder: any GrepvineMetricsRecorder
    private let client: String
    private var timers: [ObservedOperation.Name: @Sendable (Duration) -> Void] = [:]
    /// The counters, by their name followed by the values of their labels.
    private var counters: [[String]: @Sendable (Int64) -> Void] = [:]
    private var gauges: [Gauge: (set: @Sendable (Double) -> Void, value: Int)] = [:]
    private var errorTypes: Set<String> = []
    /// The statistics whose counts have been added to the near cache's counters.
    private var reportedNearCache = GrepvineNearCacheStatistics()

    init(_ recorder: any GrepvineMetricsRecorder, client: String) {
        self.recorder = recorder
        self.client = client
    }

    func record(_ operation: ObservedOperation.Name, _ duration: Duration, errorType: String?) {
        if timers[operation] == nil {
            timers[operation] = recorder.makeTimer(
                Self.prefix + "operation_duration_seconds",
                labels: [("client", client), ("operation", operation.rawValue)])
        }
        timers[operation]?(duration)
        guard let errorType else { return }
        if errorTypes.count < Self.maxErrorTypes { errorTypes.insert(errorType) }
        let label = errorTypes.contains(errorType) ? errorType : ObservedOperation.otherErrorType
        add(
            1, to: "operation_errors_total",
            labels: [("operation", operation.rawValue), ("error", label)])
    }

    func record(_ statistics: GrepvineNearCacheStatistics) {
        let reported = reportedNearCache
        reportedNearCache = statistics
        add(statistics.hits - reported.hits, to: .nearCacheHits)
        add(statistics.misses - reported.misses, to: .nearCacheMisses)
        add(statistics.invalidations - reported.invalidations, to: .nearCacheInvalidations)
        add(statistics.evictions - reported.evictions, to: .nearCacheEvictions)
        set(.nearCacheEntries, to: statistics.entries)
        set(.nearCacheBytes, to: statistics.bytes)
    }

    func add(_ amount: Int, to counter: ClientCounter) {
        if amount > 0 { add(amount, to: counter.rawValue, labels: []) }
    }

    /// Updates a gauge if its value has changed.
    func set(_ gauge: Gauge, to value: Int) {
        guard gauges[gauge]?.value != value else { return }
        let set =
            gauges[gauge]?.set
            ?? recorder.makeGauge(Self.prefix + gauge.rawValue, labels: [("client", client)])
        gauges[gauge] = (set, value)
        set(Double(value))
    }

    private func add(_ amount: Int, to name: String, labels: [(String, String)]) {
        let series = [name] + labels.map(\.1)
        if counters[series] == nil {
            counters[series] = recorder.makeCounter(
                Self.prefix + name, labels: [("client", client)] + labels)
        }
        counters[series]?(Int64(amount))
    }
}
