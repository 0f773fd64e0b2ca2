/// A destination for structured log events, such as a bridge to swift-log.
///
///     let logger = GrepvineLogger(minimum: .warning) { print($0) }
public struct GrepvineLogger: Sendable {
    package let isEnabled: @Sendable (GrepvineLogEvent.Level) -> Bool
    package let log: @Sendable (GrepvineLogEvent) -> Void

    /// Creates a logger that calls `log` for each event at the level `minimum` or above.
    public init(
        minimum: GrepvineLogEvent.Level = .info,
        _ log: @escaping @Sendable (GrepvineLogEvent) -> Void
    ) {
        self.init(isEnabled: { $0 >= minimum }, log: log)
    }

    /// Creates a logger whose level can change.
    ///
    /// - Parameters:
    ///   - isEnabled: Returns whether events of a level are wanted. It must return at once, because
    ///     an embedded node calls it on its own thread. A client notices a new answer within a
    ///     second.
    ///   - log: Records an event of a level that is enabled.
    public init(
        isEnabled: @escaping @Sendable (GrepvineLogEvent.Level) -> Bool,
        log: @escaping @Sendable (GrepvineLogEvent) -> Void
    ) {
        self.isEnabled = isEnabled
        self.log = log
    }
}
