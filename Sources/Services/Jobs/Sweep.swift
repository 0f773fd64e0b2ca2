import GrepvineDistCore

/// The last searches of a job, which cover the recently written keys of all partitions. They find
/// the documents that have moved behind the workers, as tasks do between a queue's keys.
struct Sweep {
    enum Step {
        case search
        case end
        /// The documents of these keys still move, or change without a verdict.
        case giveUp([GrepvineKey])
    }

    /// The current search covers the keys written since this time.
    private(set) var since: GrepvineTime
    private var searchStart: GrepvineTime
    private var cleanSearches = 0
    private var failedSearches = 0
    /// Some of the keys in which the current search has missed a document.
    private var missed: [GrepvineKey] = []
    /// Whether a hit of the current search has named only a part of its elements.
    var hasMore = false

    /// The number of consecutive searches without a miss that end the job. The nodes take their
    /// snapshots at slightly different times, so a moving document can escape a single one.
    static let requiredSearches = 3
    static let maxFailedSearches = 16
    /// The difference between two clocks, and the age of a write's version when it arrives.
    private static let margin = VersionClock.tolerance * 2

    init(jobStart: GrepvineTime, now: GrepvineTime) {
        since = Self.firstWrite(after: jobStart)
        searchStart = now
    }

    /// Returns the lowest time that the version of a write can have if it is stored after `time`.
    static func firstWrite(after time: GrepvineTime) -> GrepvineTime { time + (.zero - margin) }

    mutating func miss(_ key: GrepvineKey) {
        if missed.count < Job.maxErrors, !missed.contains(key) { missed.append(key) }
    }

    /// Ends a search whose commands have all been answered.
    mutating func finishSearch(now: GrepvineTime) -> Step {
        defer {
            missed = []
            hasMore = false
        }
        since = max(since, Self.firstWrite(after: searchStart))
        searchStart = now
        cleanSearches = missed.isEmpty && !hasMore ? cleanSearches + 1 : 0
        if !missed.isEmpty { failedSearches += 1 }
        if failedSearches == Self.maxFailedSearches { return .giveUp(missed) }
        return cleanSearches == Self.requiredSearches ? .end : .search
    }
}
