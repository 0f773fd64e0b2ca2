package import GrepvineDistCore

/// A sliding window over a node's read counts, which covers about the last five minutes.
package struct ReadWindow: Sendable {
    private static let interval = Duration.seconds(10)
    private static let maxSamples = 31

    /// Earlier totals, oldest first. The array is never empty.
    private var samples = [ReadCounts()]
    private var nextSampleAt = Instant.start

    package init() {}

    /// Advances the window. Must be called periodically.
    package mutating func tick(_ totals: ReadCounts, at now: Instant) {
        guard nextSampleAt <= now else { return }
        nextSampleAt = now + Self.interval
        if samples.count == Self.maxSamples { samples.removeFirst() }
        samples.append(totals)
    }

    /// Returns the part of the current totals that falls into the window.
    package func recent(of totals: ReadCounts) -> ReadCounts {
        totals.combined(with: samples[0], by: -)
    }
}
