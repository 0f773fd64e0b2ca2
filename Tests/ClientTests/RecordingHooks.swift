import Grepvine
import Synchronization

/// Hooks that record everything they receive.
final class RecordingHooks: GrepvineMetricsRecorder, GrepvineTracer {
    struct EndedSpan: Sendable {
        var name: String
        var id: UInt64
        var attributes: [String: GrepvineSpanAttribute]
    }

    private struct OpenSpan: GrepvineSpan {
        let name: String
        let id: UInt64
        let traceParent: String?
        let journal: Journal<EndedSpan>

        func end(attributes: [String: GrepvineSpanAttribute]) {
            journal.add(EndedSpan(name: name, id: id, attributes: attributes))
        }
    }

    /// The trace flags of the spans that the current task starts; nil starts no span.
    @TaskLocal static var traceFlags: String? = "01"

    let events = Journal<GrepvineLogEvent>()
    let spans = Journal<EndedSpan>()
    /// The series for which a handle was created, as `name{label=value,…}`.
    let handles = Journal<String>()
    /// Each update of a series. An observation of a timer has the value 1.
    let updates = Journal<(series: String, value: Double)>()
    private let minimum: GrepvineLogEvent.Level
    private let startedSpans = Atomic<UInt64>(0)

    init(minimum: GrepvineLogEvent.Level = .debug) { self.minimum = minimum }

    var logger: GrepvineLogger { GrepvineLogger(minimum: minimum) { [events] in events.add($0) } }

    var all: GrepvineHooks {
        var hooks = GrepvineHooks()
        hooks.logger = logger
        hooks.metrics = self
        hooks.tracer = self
        return hooks
    }

    /// Returns the updates of a client's series, named without its prefix and `client` label.
    func values(_ name: String, _ labels: String...) -> [Double] {
        let series =
            "grepvine_client_\(name){\((["client=client"] + labels).joined(separator: ","))}"
        return updates.all.filter { $0.series == series }.map(\.value)
    }

    func makeCounter(_ name: String, labels: [(String, String)]) -> @Sendable (Int64) -> Void {
        let update = makeGauge(name, labels: labels)
        return { update(Double($0)) }
    }

    func makeTimer(_ name: String, labels: [(String, String)]) -> @Sendable (Duration) -> Void {
        let update = makeGauge(name, labels: labels)
        return { update($0 > .zero ? 1 : 0) }
    }

    func makeGauge(_ name: String, labels: [(String, String)]) -> @Sendable (Double) -> Void {
        let series = "\(name){\(labels.map { "\($0)=\($1)" }.joined(separator: ","))}"
        handles.add(series)
        return { [updates] in updates.add((series, $0)) }
    }

    /// Starts a span of the trace with the words 0xA and 0xB. Span IDs count up from 1.
    func startSpan(_ name: String) -> (any GrepvineSpan)? {
        guard let flags = Self.traceFlags else { return nil }
        let id = startedSpans.add(1, ordering: .relaxed).newValue
        let hex = [0xA, 0xB, id].map { (number: UInt64) in
            String((String(repeating: "0", count: 16) + String(number, radix: 16)).suffix(16))
        }
        return OpenSpan(
            name: name, id: id, traceParent: "00-\(hex[0])\(hex[1])-\(hex[2])-\(flags)",
            journal: spans)
    }
}
