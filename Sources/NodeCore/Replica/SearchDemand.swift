package import GrepvineDistCore

/// Decides whether a cache is searched often enough to repay its trigram indexes, which cost an
/// eighth of its values and much of its CPU time (docs/design/grep.md).
///
/// A *series* consists of greps that follow each other within seconds. It earns the indexes once
/// it has lasted a while and has read the node's records more than once, which no single grep does.
package struct SearchDemand {
    private struct Series {
        let start: Instant
        /// The number of times that it has read the node's records.
        var passes = 0.0
    }

    private var series: Series?
    /// The last time at which a search was open.
    private var lastSearch = Instant.start
    package private(set) var hasEarnedIndexes = false

    private static let minDuration = Duration.seconds(3)
    private static let minPasses = 1.25
    /// The time without a search that ends a series.
    private static let maxPause = Duration.seconds(5)
    /// The time without a search after which the indexes are dropped.
    private static let retention = Duration.seconds(3600)

    package init() {}

    /// Records the start of a grep.
    ///
    /// - Parameter share: The share of the node's records that it covers, from 0 to 1.
    package mutating func recordGrep(share: Double, at now: Instant) {
        if series == nil { series = Series(start: now) }
        series?.passes += share
        recordActivity(at: now)
    }

    /// Records that a search is open.
    package mutating func recordActivity(at now: Instant) {
        lastSearch = now
        guard let series, series.passes >= Self.minPasses, now - series.start >= Self.minDuration
        else { return }
        hasEarnedIndexes = true
    }

    package mutating func tick(at now: Instant) {
        if now - lastSearch > Self.maxPause { series = nil }
        if now - lastSearch > Self.retention { hasEarnedIndexes = false }
    }
}
