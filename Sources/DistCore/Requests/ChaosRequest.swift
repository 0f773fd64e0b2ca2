/// A probability, stored in integer millionths so that results are the same on every machine.
package struct Probability: Hashable, Comparable, Sendable, Validated, CustomStringConvertible {
    package let millionths: UInt32

    /// Returns nil if the probability would exceed 1.
    package init?(millionths: UInt32) {
        guard millionths <= 1_000_000 else { return nil }
        self.millionths = millionths
    }

    private init(_ millionths: UInt32) { self.millionths = millionths }

    package static let never = Probability(0)
    package static let always = Probability(1_000_000)

    package static func < (left: Probability, right: Probability) -> Bool {
        left.millionths < right.millionths
    }

    /// Returns true with this probability.
    package func sample(_ random: inout SeededGenerator) -> Bool {
        millionths > 0 && random.next() % 1_000_000 < UInt64(millionths)
    }

    package var isValid: Bool { self <= .always }

    /// The probability as a percentage with at most four decimal places, such as `10%` or `0.5%`.
    package var description: String { (Double(millionths) / 10_000).decimalText + "%" }
}

/// Network faults to inject into the traffic between two nodes, in one direction.
package struct LinkFaults: Hashable, Sendable, Validated {
    /// The probabilities that a datagram or frame is dropped or duplicated.
    package var drop = Probability.never
    package var duplicate = Probability.never
    /// Latency added to every message, varied by up to ±`jitter`.
    package var delay = Duration.zero
    package var jitter = Duration.zero
    /// Whether the link is partitioned: no traffic passes and no connection can be opened.
    package var isCut = false

    /// The upper limit for both `delay` and `jitter`.
    package static let maxDelay = Duration.seconds(3600)

    package init() {}

    package static let none = LinkFaults()

    package var isValid: Bool { [delay, jitter].allSatisfy((.zero...Self.maxDelay).contains) }

    private enum CodingKeys: String, CodingKey {
        case isCut = "blocked"
        case drop, duplicate
        case delay = "delayMicros"
        case jitter = "jitterMicros"
    }
}

/// The traffic directions that a fault applies to, relative to the node that injects it.
package struct ChaosDirections: OptionSet, Hashable, Sendable, Validated, CustomStringConvertible {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    package static let incoming = ChaosDirections(rawValue: 1)
    package static let outgoing = ChaosDirections(rawValue: 2)
    package static let both: ChaosDirections = [.incoming, .outgoing]

    package var isValid: Bool { !isEmpty && isSubset(of: .both) }

    package var description: String {
        switch self {
        case .incoming: "in"
        case .outgoing: "out"
        default: "both"
        }
    }
}

/// A client request to show, set or remove the injected faults of one node.
package enum ChaosRequest: Hashable, Sendable, Validated {
    case show
    /// Sets the faults for a peer and direction, replacing any earlier rule for them. A nil peer
    /// means all peers, and a rule for a specific peer takes precedence. The rule expires after
    /// `duration`, if one is given.
    case set(LinkFaults, peer: String?, ChaosDirections, duration: Duration?)
    /// Removes the rules for one peer, or all rules if `peer` is nil.
    case heal(peer: String?)

    /// The upper limit for a rule's duration.
    package static let maxDuration = Duration.seconds(30 * 86_400)

    package var isValid: Bool {
        guard case .set(_, _, _, let duration?) = self else { return true }
        return (.zero...Self.maxDuration).contains(duration)
    }
}

/// An active fault injection rule.
package struct ChaosRule: Hashable, Sendable, Validated {
    /// The name of the affected peer; nil for all peers.
    package var peer: String?
    package var directions: ChaosDirections
    package var faults: LinkFaults
    /// Time until the rule expires; nil if it never expires.
    package var remaining: Duration?

    package init(
        peer: String?, directions: ChaosDirections, faults: LinkFaults, remaining: Duration?
    ) {
        self.peer = peer
        self.directions = directions
        self.faults = faults
        self.remaining = remaining
    }

    package var isValid: Bool {
        (.zero...ChaosRequest.maxDuration).contains(remaining ?? .zero)
    }

    private enum CodingKeys: String, CodingKey {
        case peer
        case directions = "direction"
        case faults
        case remaining = "remainingMilliseconds"
    }
}

/// Counts of the datagrams and frames affected by fault injection since the node started.
package struct ChaosCounts: Hashable, Sendable, Codable {
    package var dropped: UInt64 = 0
    package var delayed: UInt64 = 0
    package var duplicated: UInt64 = 0
    /// Messages dropped because the buffer for delayed messages was full.
    package var overflowed: UInt64 = 0
    /// Bytes currently in the buffer for delayed messages.
    package var heldBytes = 0

    package init() {}

    private enum CodingKeys: String, CodingKey {
        case dropped, delayed, duplicated, overflowed
        case heldBytes = "queuedBytes"
    }
}

/// The active fault injection rules and the counters of one node.
package struct ChaosReport: Hashable, Sendable, Codable {
    package var rules: [ChaosRule]
    package var counts: ChaosCounts

    package init(rules: [ChaosRule] = [], counts: ChaosCounts = ChaosCounts()) {
        self.rules = rules
        self.counts = counts
    }
}
