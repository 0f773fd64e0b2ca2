import GrepvineDistCore
package import GrepvineStorage

/// Tracks a connection's wait for cold values to be loaded from disk. None of the upcoming commands
/// runs in the meantime, which preserves their order.
package struct ColdValueWait {
    private enum State {
        case none
        case requested([ColdValueLocation])
        /// The runtime is reading the values from disk.
        case loading
        /// The values were loaded into memory. If one is moved back to disk before its command
        /// runs, the node reads it from disk itself.
        case loaded
    }

    private var state = State.none
    /// When the wait began, until the commands that waited have started.
    private var startedAt: Instant?

    package var isWaiting: Bool {
        switch state {
        case .none, .loaded: false
        case .requested, .loading: true
        }
    }

    /// Returns true if the upcoming commands should be checked for cold values. Returns false once
    /// after a load, so that the commands make progress.
    mutating func shouldCheck() -> Bool {
        guard case .loaded = state else { return true }
        state = .none
        return false
    }

    /// Starts waiting for `values`. Returns false if there are none.
    mutating func begin(_ values: [ColdValueLocation], at now: Instant) -> Bool {
        guard !values.isEmpty else { return false }
        state = .requested(values)
        startedAt = now
        return true
    }

    /// Returns the time from which the upcoming commands are timed, so that their latency includes
    /// a wait that has just ended.
    mutating func readTime(now: Instant) -> Instant {
        guard let start = startedAt, !isWaiting else { return now }
        startedAt = nil
        return start
    }

    /// Returns the values that the runtime must load, once per wait.
    package mutating func takeValuesToLoad() -> [ColdValueLocation]? {
        guard case .requested(let values) = state else { return nil }
        state = .loading
        return values
    }

    package mutating func finish() { state = .loaded }
}
