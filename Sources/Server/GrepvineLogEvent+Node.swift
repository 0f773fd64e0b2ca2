import GrepvineDistCore
import GrepvineReplication

extension GrepvineLogEvent {
    /// Converts an event of the node's engine for the application's logger.
    init(_ event: LogEvent, node: String, at time: GrepvineTime) {
        self.init(
            time: time, level: Level(event.level), source: node, name: event.name,
            fields: event.fields.map { ($0.name, $0.value.plain) })
    }
}

extension GrepvineLogEvent.Level {
    init(_ level: LogEvent.Level) {
        switch level {
        case .debug: self = .debug
        case .info: self = .info
        case .warning: self = .warning
        case .error: self = .error
        }
    }
}
