import GrepvineDistCore

extension NodeContext {
    package mutating func log(
        _ level: LogEvent.Level, _ name: String, _ fields: KeyValuePairs<String, LogValue> = [:]
    ) {
        effects.append(.log(LogEvent(level, name, fields)))
    }

    /// Logs a warning, rate-limited by event name because clients can trigger it at will.
    package mutating func warn(_ name: String, _ fields: KeyValuePairs<String, LogValue>) {
        guard warnings.admits(name, now: now.instant) else { return }
        log(.warning, name, fields)
    }

    /// Logs a rate-limited warning about a peer, with the number of occurrences suppressed since
    /// the last one.
    mutating func warn(of trouble: Trouble, _ reason: String? = nil) {
        guard let silenced = warnings.admit(trouble, now: now.instant) else { return }
        var event = LogEvent(.warning, trouble.name, ["peer": .text(name(of: trouble.peer))])
        if let reason { event.fields.append(.init(name: "reason", value: .text(reason))) }
        if silenced > 0 { event.fields.append(.init(name: "suppressed", value: .count(silenced))) }
        effects.append(.log(event))
    }
}
