/// Counts work and periodically polls a callback, so that a search can be cancelled in the middle
/// of a document. A stopped matcher immediately reports no match, and the caller discards the
/// entire result.
///
/// `@unchecked Sendable` is safe because the callback is set only for the duration of one search
/// call and never crosses threads.
struct CancellationPoller: @unchecked Sendable {
    /// The work between polls. One unit is about the cost of one byte in the DFA.
    static let pollInterval = 64 << 10

    /// The callback that returns true to stop the search.
    var shouldStop: (() -> Bool)? {
        didSet { isStopped = false }
    }
    private(set) var isStopped = false
    private var remainingWork = Self.pollInterval

    /// Accounts for `work` and returns false if the search must stop.
    @inline(__always)
    mutating func shouldContinue(after work: Int) -> Bool {
        remainingWork &-= work
        return remainingWork > 0 ? !isStopped : poll()
    }

    private mutating func poll() -> Bool {
        remainingWork = Self.pollInterval
        if !isStopped { isStopped = shouldStop?() ?? false }
        return !isStopped
    }
}
