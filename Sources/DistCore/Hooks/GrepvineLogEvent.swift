/// A structured log event from a client or an embedded node.
///
/// Keys and values appear only at debug level, and credentials never do.
public struct GrepvineLogEvent: Sendable, CustomStringConvertible {
    /// The severity of a log event, in ascending order.
    @nonexhaustive public enum Level: Comparable, CaseIterable, Sendable {
        /// Details of single requests, such as retries.
        case debug
        /// Expected changes, such as a new connection or topology.
        case info
        /// Faults from which the client or node can recover.
        case warning
        /// Faults that need an operator.
        case error

        package var name: String {
            switch self {
            case .debug: "debug"
            case .info: "info"
            case .warning: "warning"
            case .error: "error"
            }
        }
    }

    /// The wall-clock time of the event.
    public let time: GrepvineTime
    /// The event's severity.
    public let level: Level
    /// The name of the node or client that logged the event.
    public let source: String
    /// The event's stable name, such as `member-joined`. Variable data is in `fields`.
    public let name: String
    /// The event's attributes in logging order, with values formatted as text.
    public let fields: [(name: String, value: String)]

    /// Creates an event, for example to test a logger.
    package init(
        time: GrepvineTime, level: Level, source: String, name: String,
        fields: [(name: String, value: String)] = []
    ) {
        self.time = time
        self.level = level
        self.source = source
        self.name = name
        self.fields = fields
    }

    /// The event as one line without its time, such as `info app connected address=10.0.0.1:7946`.
    /// A value is quoted and escaped unless it is one word of printable ASCII.
    public var description: String {
        let pairs = fields.map { "\($0.name)=\(Self.quoted($0.value))" }
        return (["\(level)", Self.quoted(source), name] + pairs).joined(separator: " ")
    }

    private static func quoted(_ text: String) -> String {
        let isWord = text.utf8.allSatisfy { (0x21...0x7E).contains($0) && $0 != UInt8(ascii: "\"") }
        return isWord && !text.isEmpty ? text : text.debugDescription
    }
}
