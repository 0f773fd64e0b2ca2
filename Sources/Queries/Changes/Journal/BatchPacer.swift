import GrepvineDistCore

/// The limit on the share of a node's time that readers of its journal take from other clients.
///
/// A *burst* is the entries that are sent in one iteration of the event loop. After a large one, no
/// batch is sent for as long as the burst has taken. Without that pause, a write would cost as much
/// as its delivery to all readers, and writers would slow to the readers' rate.
struct BatchPacer {
    /// The number of entries from which a burst is followed by a pause.
    private static let minEntries = 512
    /// The limits on the time that a burst counts as. The time until the next iteration may include
    /// a wait.
    private static let maxTimePerEntry = Duration.microseconds(10)
    private static let maxTime = Duration.milliseconds(100)

    private var burst = (start: Instant.start, entries: 0)
    /// The end of the last pause.
    private(set) var resumeAt = Instant.start

    mutating func allowsBatches(at now: Instant) -> Bool {
        if now != burst.start {
            if burst.entries >= Self.minEntries {
                let limit = min(Self.maxTimePerEntry * burst.entries, Self.maxTime)
                resumeAt = burst.start + min(now - burst.start, limit) * 2
            }
            burst = (now, 0)
        }
        return now >= resumeAt
    }

    /// Counts entries that were sent at the time of the last `allowsBatches`.
    mutating func record(entries: Int) { burst.entries += entries }
}
