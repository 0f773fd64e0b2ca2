package import GrepvineDistCore

/// The round trip in which a node reaches a majority of the members, and whether that is much
/// longer than for the best placed member (docs/design/atomic-commands.md).
///
/// Each node judges itself and tells the others, so that all of them choose the same proposers.
///
/// A node becomes distant above three times the best time plus 10 ms, and stops being so below
/// twice the best plus 7 ms. The gap keeps the proposers from changing back and forth.
package struct MajorityDistance {
    /// Nil until enough peers have replied.
    package private(set) var roundTrip: Duration?
    /// The shortest such round trip that any member has reported.
    private var best: Duration?
    package private(set) var isDistant = false
    /// Number of consecutive updates that have contradicted `isDistant`.
    private var contradictions = 0
    /// The latest round trips to each peer. The shortest is the one without queueing.
    private var samples: [NodeID: [Duration]] = [:]
    private var reported: [NodeID: Duration] = [:]

    private static let sampleCount = 3
    /// The updates after which a node becomes distant, and after which it stops being so.
    private static let hysteresis = (enter: 2, leave: 10)

    /// - Parameter distance: The peer's own `roundTrip`.
    package mutating func record(_ sample: Duration, of peer: NodeID, reporting distance: Duration?)
    {
        samples[peer] = (samples[peer] ?? []).suffix(Self.sampleCount - 1) + [sample]
        reported[peer] = distance
    }

    /// Judges the samples, once a second.
    ///
    /// - Parameters:
    ///   - peers: The other members that are reachable.
    ///   - members: The number of all members.
    package mutating func update(peers: [NodeID], members: Int) {
        samples = samples.filter { peers.contains($0.key) }
        reported = reported.filter { peers.contains($0.key) }
        let times = samples.values.compactMap { $0.min() }.sorted()
        roundTrip = members > 1 ? times.dropFirst(members / 2 - 1).first : nil
        best = reported.values.min()
        var isFar = false
        if let roundTrip, let best {
            isFar = roundTrip > (isDistant ? best * 2 + .milliseconds(7) : Self.limit(for: best))
        }
        contradictions = isFar == isDistant ? 0 : contradictions + 1
        guard contradictions >= (isDistant ? Self.hysteresis.leave : Self.hysteresis.enter) else {
            return
        }
        isDistant = isFar
        contradictions = 0
    }

    /// The round trip above which a node becomes distant.
    private static func limit(for best: Duration) -> Duration { best * 3 + .milliseconds(10) }

    /// A description for `status`; nil unless the node is distant and its latest times show that.
    package var warning: String? {
        guard isDistant, let roundTrip, let best, roundTrip > Self.limit(for: best) else {
            return nil
        }
        return
            "slow links: it reaches a majority in \(roundTrip.wholeMilliseconds) ms, and the best"
            + " placed member in \(best.wholeMilliseconds) ms; other members propose its keys'"
            + " atomic commands"
    }
}
