import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Partitions in which this owner is behind: it may lack writes that others have acknowledged,
/// because it was away, stood still or had no room. Quorums need not care. Whatever asks one owner
/// alone goes to another one until this node has seen that it holds what they hold (G2).
struct MissedWrites {
    private struct Gap {
        /// What may be missing was acknowledged before this.
        var end: Instant
        /// Owners that held the same later.
        var equals: [NodeID] = []
    }

    private var gaps: [Partition: Gap] = [:]

    /// When to compare with other owners again, and how long to wait after that.
    private var nextComparison = Instant.start
    private var pause = Self.shortestPause

    private static let shortestPause = Duration.milliseconds(200)
    private static let longestPause = Duration.seconds(600)

    var count: Int { gaps.count }

    func contains(_ partition: Partition) -> Bool { !gaps.isEmpty && gaps[partition] != nil }

    mutating func note(_ partition: Partition, before end: Instant) {
        if gaps.isEmpty { compareSoon() }
        gaps[partition] = Gap(end: max(end, gaps[partition]?.end ?? end))
    }

    /// What is missing can be had now.
    mutating func compareSoon() { (nextComparison, pause) = (.start, Self.shortestPause) }

    /// This node holds all that another owner held at a time.
    ///
    /// - Parameter needed: how many must say so before nothing can be missing.
    mutating func confirm(
        _ partition: Partition, by owner: NodeID, at time: Instant, needed: Int
    ) {
        guard let gap = gaps[partition], time >= gap.end, !gap.equals.contains(owner) else {
            return
        }
        if gap.equals.count + 1 >= needed {
            gaps[partition] = nil
        } else {
            gaps[partition]?.equals.append(owner)
        }
    }

    mutating func forget(where isOver: (Partition) -> Bool) {
        gaps = gaps.filter { !isOver($0.key) }
    }

    /// True when it is time to compare with the other owners.
    mutating func takeComparison(now: Instant) -> Bool {
        guard !gaps.isEmpty, nextComparison <= now else { return false }
        nextComparison = now + pause
        pause = min(pause * 2, Self.longestPause)
        return true
    }
}
