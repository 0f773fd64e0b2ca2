import GrepvineDistCore

/// The time for which this node could have removed the unreachable members without interruption.
/// While it is paused, cut off from the council, or misses too many members, their silence more
/// likely means an outage of the network, from which they return one by one.
struct AutoRemovalTimer {
    private var since: Instant?
    private var updatedAt = Instant.start

    /// Must be called periodically. A long interval between two calls means that this process was
    /// paused.
    mutating func update(isRemovalPossible: Bool, at now: Instant, maxInterval: Duration) {
        if now - updatedAt > maxInterval { since = nil }
        since = isRemovalPossible ? since ?? now : nil
        updatedAt = now
    }

    func hasRun(for duration: Duration) -> Bool {
        since.map { updatedAt - $0 >= duration } ?? false
    }
}
