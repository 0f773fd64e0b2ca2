/// Lifeguard's local health multiplier (§IV-A). The score is 0 on a healthy node and rises when the
/// node's own probes fail or it has to refute a suspicion. A node with a high score probes less
/// often and waits longer for acks, instead of suspecting healthy members.
package struct LocalHealth: Hashable, Sendable {
    package private(set) var score = 0
    /// The maximum factor by which an unhealthy node lengthens its probe interval and timeout.
    let limit: Int

    package init(limit: Int) { self.limit = max(1, limit) }

    package mutating func adjust(_ change: Int) {
        score = min(max(0, score + change), limit - 1)
    }

    package func scaled(_ time: Duration) -> Duration { time * (score + 1) }
}

/// The Lifeguard extensions to SWIM. Each can be disabled to measure its effect.
package struct LifeguardFeatures: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Local health aware probe: the local health multiplier, and nacks from indirect probers.
    package static let probe = LifeguardFeatures(rawValue: 1)
    /// Local health aware suspicion: the timeout starts long and shrinks with each independent
    /// confirmation. Another node's verdict on a connected member counts only as a suspicion.
    package static let suspicion = LifeguardFeatures(rawValue: 2)
    /// Buddy system: a ping to a suspect member always carries the suspicion, so that the member
    /// can refute it.
    package static let buddy = LifeguardFeatures(rawValue: 4)

    package static let all: LifeguardFeatures = [.probe, .suspicion, .buddy]
}
