public import GrepvineDistCore
import GrepvineEngine

/// A structured log event from an embedded node, for forwarding to the application's logger.
public struct NodeLogEvent: Sendable, CustomStringConvertible {
    /// The severity of a log event.
    public enum Level: String, Sendable, CaseIterable {
        case debug, info, warning, error
    }

    /// The wall-clock time of the event.
    public let time: GrepvineTime
    /// The event's severity.
    public let level: Level
    /// The name of the node that logged the event.
    public let node: String
    /// The event's stable name, such as `member-joined`. Variable data is in `fields`.
    public let name: String
    /// The event's attributes in logging order, with values formatted as text.
    public let fields: [(name: String, value: String)]
    /// The event formatted as one line of text.
    public let description: String

    init(_ event: LogEvent, node: String, at time: WallTime) {
        self.time = time
        level = Level(rawValue: event.level.name) ?? .info
        self.node = node
        name = event.name
        fields = event.fields.map { ($0.name, $0.value.plain) }
        description = String(
            decoding: LogLineFormatter.text(event, node: node, at: time), as: UTF8.self)
    }
}
