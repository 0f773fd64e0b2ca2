import GrepvineDistCore

extension NodeContext {
    package mutating func log(
        _ level: LogEvent.Level, _ name: String, _ fields: KeyValuePairs<String, LogValue> = [:]
    ) {
        effects.append(.log(LogEvent(level, name, fields).traced(by: currentSpan)))
    }

    /// Logs a warning, rate-limited by event name because clients can trigger it at will.
    package mutating func warn(_ name: String, _ fields: KeyValuePairs<String, LogValue>) {
        guard warnings.admits(name, now: now.instant) else { return }
        log(.warning, name, fields)
    }

    /// Logs a rate-limited warning about a peer, with the number of occurrences suppressed since
    /// the last one.
    mutating func warn(of warning: PeerWarningKey, _ reason: String? = nil) {
        guard let suppressed = warnings.admit(warning, now: now.instant) else { return }
        var event = LogEvent(.warning, warning.name, ["peer": .text(name(of: warning.peer))])
        if let reason { event.fields.append(.init(name: "reason", value: .text(reason))) }
        if suppressed > 0 {
            event.fields.append(.init(name: "suppressed", value: .count(suppressed)))
        }
        effects.append(.log(event))
    }
}
