public import GrepvineDistCore
import GrepvineEngine

/// Something that happened to a node, for the log of the program that it runs in.
public struct NodeLogEvent: Sendable, CustomStringConvertible {
    public enum Level: String, Sendable, CaseIterable {
        case debug, info, warning, error
    }

    public let time: GrepvineTime
    public let level: Level
    /// The node that it happened to.
    public let node: String
    /// Stable and constant, `member-joined`: what varies is in the fields.
    public let name: String
    public let fields: [(name: String, value: String)]
    /// The whole event as one line.
    public let description: String

    init(_ event: LogEvent, node: String, at time: WallTime) {
        self.time = time
        level = Level(rawValue: event.level.name) ?? .info
        self.node = node
        name = event.name
        fields = event.fields.map { ($0.name, $0.value.plain) }
        description = String(
            decoding: LogLine.text(event, node: node, at: time), as: UTF8.self)
    }
}
