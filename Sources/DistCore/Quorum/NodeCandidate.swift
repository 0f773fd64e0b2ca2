/// A client's view of a node that could take a call (docs/design/client.md). The Swift
/// client and the simulator choose among these in the same way.
package struct NodeCandidate {
    package enum Connection: Equatable {
        case ready
        /// A connection is being opened, or may be.
        case available
        case backingOff(until: Instant)
    }

    private let connection: Connection
    private let isHealthy: Bool
    private let isOwner: Bool
    private let isStaying: Bool
    private let isFull: Bool

    /// - Parameters:
    ///   - hasFailed: Whether the last connection or attempt has failed.
    ///   - isOwner: Whether the node saves the call a round trip.
    ///   - isStaying: Whether the node is a member that is not leaving.
    ///   - isFull: Whether the client has as many calls in flight to the node as it allows.
    package init(
        _ connection: Connection, _ health: LinkHealth, hasFailed: Bool = false, isOwner: Bool,
        isStaying: Bool, isFull: Bool = false
    ) {
        self.connection = connection
        isHealthy = !health.isAvoided && !hasFailed
        self.isOwner = isOwner
        self.isStaying = isStaying
        self.isFull = isFull
    }

    /// The order of preference. Every healthy connection comes before a silent owner.
    private enum Rank: Comparable {
        case owner, busyOwner, newOwner
        case member, newMember, busyMember, newOutsider
        case avoided, failedMember, failedOutsider
        case backingOff(until: Instant)
    }

    private var rank: Rank {
        switch connection {
        case .backingOff(let time): .backingOff(until: time)
        case .ready where !isHealthy: .avoided
        case .ready where isStaying && !isFull: isOwner ? .owner : .member
        case .ready: isOwner ? .busyOwner : .busyMember
        case .available where !isHealthy: isStaying ? .failedMember : .failedOutsider
        case .available: isOwner ? .newOwner : isStaying ? .newMember : .newOutsider
        }
    }

    /// Whether no other candidate can be better.
    package var isIdeal: Bool { rank == .owner }

    /// Returns the index of the best candidate. Connected nodes that are no owners share the load;
    /// otherwise the first of equals wins.
    package static func choose(
        from candidates: [NodeCandidate], using random: inout SeededGenerator
    )
        -> Int?
    {
        let ranks = candidates.map(\.rank)
        let best = ranks.min()
        let equals = ranks.indices.filter { ranks[$0] == best }
        return best == .member ? equals.randomElement(using: &random) : equals.first
    }
}
