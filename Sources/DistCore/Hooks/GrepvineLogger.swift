/// A destination for structured log events, such as a bridge to swift-log.
public protocol GrepvineLogger: Sendable {
    /// Returns whether events of this level are wanted. It must return at once, because an
    /// embedded node calls it on its own thread. A client notices a new answer within a second.
    func isEnabled(_ level: GrepvineLogEvent.Level) -> Bool

    /// Records an event of a level that is enabled.
    func log(_ event: GrepvineLogEvent)
}

/// A logger that passes events to a closure.
///
///     let logger = GrepvineClosureLogger(minimum: .warning) { print($0) }
public struct GrepvineClosureLogger: GrepvineLogger {
    private let minimum: GrepvineLogEvent.Level
    private let handler: @Sendable (GrepvineLogEvent) -> Void

    /// Creates a logger that calls `handler` for each event at the level `minimum` or above.
    public init(
        minimum: GrepvineLogEvent.Level = .info,
        _ handler: @escaping @Sendable (GrepvineLogEvent) -> Void
    ) {
        self.minimum = minimum
        self.handler = handler
    }

    /// Returns whether `level` is at least the logger's minimum.
    public func isEnabled(_ level: GrepvineLogEvent.Level) -> Bool { level >= minimum }

    /// Calls the closure.
    public func log(_ event: GrepvineLogEvent) { handler(event) }
}
