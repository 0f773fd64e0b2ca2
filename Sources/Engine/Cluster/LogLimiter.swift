import GrepvineDistCore

/// Lets one line about each subject through in every interval, and no more than 64 in that time:
/// who floods a node does not flood its log.
struct LogLimiter<Subject: Hashable & Sendable>: Sendable {
    private struct Entry {
        var end: Instant
        var silenced = 0
    }

    private static var capacity: Int { 64 }
    private let interval: Duration
    /// Only ever looked up by subject.
    private var recent: [Subject: Entry] = [:]

    init(interval: Duration = .seconds(10)) { self.interval = interval }

    /// How many lines about the subject were kept back before this one; nil to keep it back, too.
    mutating func admit(_ subject: Subject, now: Instant) -> Int? {
        if let entry = recent[subject], now < entry.end {
            recent[subject]?.silenced += 1
            return nil
        }
        let silenced = recent.removeValue(forKey: subject)?.silenced ?? 0
        if recent.count >= Self.capacity { recent = recent.filter { now < $0.value.end } }
        guard recent.count < Self.capacity else { return nil }
        recent[subject] = Entry(end: now + interval)
        return silenced
    }
}

/// Something about a peer that tends to go on.
struct Trouble: Hashable, Sendable {
    let peer: NodeID
    /// The name of the log event.
    let name: String
}
