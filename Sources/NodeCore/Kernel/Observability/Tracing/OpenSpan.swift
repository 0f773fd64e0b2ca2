package import GrepvineDistCore
import GrepvineTransport

/// A span that a node has started. It stays valid as a parent after it has ended.
package final class OpenSpan {
    /// The table of the `SpanRecorder` through which the span is found.
    enum Role {
        case none
        /// A client's request on the connection with this ID.
        case request(session: UInt64)
        /// A request to a peer that awaits its reply.
        case call(CallID, to: NodeID)
        /// A peer's request that is answered after its frame has been handled.
        case served(CallID, for: NodeID)
    }

    /// The maximum number of spans that a node records below one request, frame or background task.
    static let maxDescendants = 128
    /// The time after which any span is ended, even if its work continues.
    static let maxLifetime = Duration.seconds(900)

    var record: SpanRecord
    /// The parent, if it is a span of this node.
    let parent: OpenSpan?
    var role = Role.none
    /// The time at which the span fails as timed out.
    var deadline: Instant
    /// The numbers of the `RequestID` values that belong to a client's request.
    package var requestNumbers: Range<UInt64> = 0..<0
    /// Whether the span is logged if it has failed or was slow.
    package var isLogged = false
    /// Whether the span outlives the handling of the frame that started it.
    package var isKept = false
    package private(set) var isOpen = true
    private var descendants = 0
    private unowned let recorder: SpanRecorder

    init(_ record: SpanRecord, parent: OpenSpan?, _ recorder: SpanRecorder) {
        self.record = record
        self.parent = parent
        self.recorder = recorder
        deadline = recorder.now + Self.maxLifetime
    }

    /// The trace ID as 32 hexadecimal digits.
    package var traceID: String {
        record.context.traceHigh.hexadecimal + record.context.traceLow.hexadecimal
    }

    /// The span to which further work belongs: the nearest one that is open, or else the root.
    var successor: OpenSpan { isOpen ? self : parent?.successor ?? self }

    private var root: OpenSpan { parent?.root ?? self }

    /// Counts a new descendant, here or on a peer. Returns false if there are too many.
    func admitDescendant() -> Bool {
        root.descendants += 1
        return root.descendants <= Self.maxDescendants
    }

    /// Keeps a server span open after its frame has been handled, and returns it. Returns nil if an
    /// earlier item of the frame has taken the span.
    func keep() -> OpenSpan? {
        guard !isKept else { return nil }
        isKept = true
        return self
    }

    /// Returns the log line about a request that has ended.
    func logEvent(_ name: String) -> LogEvent {
        var event = LogEvent(.info, name, ["operation": .text(record.name)])
        event.add("code", record.errorType.map(LogValue.text))
        event.add("elapsed", .duration(record.end - record.start))
        return event.traced(by: self)
    }

    /// Starts a span of kind `internal`. Returns nil if a limit has been reached.
    package func child(_ name: String) -> OpenSpan? { recorder.begin(name, .internal, under: self) }

    package func set(_ name: String, _ text: String) {
        record.attributes.append((name, .string(text)))
    }

    package func set(_ name: String, _ number: Int) {
        record.attributes.append((name, .integer(number)))
    }

    func add(_ amount: Int, to name: String) {
        guard let index = record.attributes.firstIndex(where: { $0.name == name }),
            case .integer(let count) = record.attributes[index].value
        else { return set(name, amount) }
        record.attributes[index].value = .integer(count &+ amount)
    }

    /// Gives the span the status `Error`. The first type is kept. It must not be text that a client
    /// controls.
    package func fail(_ errorType: String) {
        if record.errorType == nil { record.errorType = errorType }
    }

    /// Ends the span, unless it has ended already.
    package func end(_ error: GrepvineError.Code? = nil) {
        guard isOpen else { return }
        isOpen = false
        if let error { fail(error.rawValue) }
        let omitted = descendants - Self.maxDescendants
        if omitted > 0 { set("grepvine.omitted_spans", omitted) }
        recorder.finish(self)
    }
}
