package import GrepvineDistCore

/// The timer of a suspect member, which is declared dead unless it refutes the suspicion in time.
///
/// The timeout starts at its maximum and shrinks with each independent confirmation (Lifeguard
/// §IV-B). A single slow node therefore rarely gets a healthy member declared dead, while a real
/// crash is detected quickly.
package struct Suspicion: Hashable, Sendable {
    package var start: Instant
    /// The distinct nodes that failed to reach the member, in arrival order; at most
    /// `GossipLimit.maxAccusers`.
    package private(set) var accusers: [NodeID]
    /// The number of confirmations, beyond the first accuser, that reduce the timeout to its
    /// minimum.
    let expectedConfirmations: Int
    let minTimeout: Duration
    let maxTimeout: Duration
    /// Whether confirmations affect the timeout. If false, it is always the minimum, as in plain
    /// SWIM.
    private let usesConfirmations: Bool

    package init(
        start: Instant, accusers: [NodeID], members: Int, configuration: GossipConfiguration
    ) {
        self.start = start
        self.accusers = []
        usesConfirmations = configuration.lifeguard.contains(.suspicion)
        expectedConfirmations =
            usesConfirmations ? max(0, min(GossipConfiguration.confirmations, members - 2)) : 0
        minTimeout = configuration.minSuspicionTimeout(members: members)
        maxTimeout = minTimeout * GossipConfiguration.maxSuspicionMultiplier
        for accuser in accusers { confirm(by: accuser) }
    }

    /// Records an accuser: a node that failed to reach the suspect member. Returns false if that
    /// node is already listed or the list is full.
    @discardableResult
    package mutating func confirm(by accuser: NodeID) -> Bool {
        guard accusers.count < GossipLimit.maxAccusers, !accusers.contains(accuser) else {
            return false
        }
        accusers.append(accuser)
        return true
    }

    /// Returns when the suspect member is declared dead. `otherAliveCount` is the number of alive
    /// members other than this node and the suspect.
    ///
    /// No more confirmations are expected than those members can give. If at least two nodes remain
    /// besides the suspect and all of them suspect it, the timeout is half the minimum, which still
    /// leaves time to refute.
    package func deadline(otherAliveCount: Int) -> Instant {
        if usesConfirmations, accusers.count >= max(2, otherAliveCount + 1) {
            return start + minTimeout / 2
        }
        return start
            + Self.timeout(
                confirmations: max(0, accusers.count - 1),
                expectedConfirmations: min(expectedConfirmations, otherAliveCount),
                minTimeout: minTimeout, maxTimeout: maxTimeout)
    }

    /// Returns Lifeguard's suspicion timeout for C of K expected confirmations: max − (max − min) ·
    /// log(C + 1) / log(K + 1), but at least min.
    package static func timeout(
        confirmations: Int, expectedConfirmations: Int, minTimeout: Duration, maxTimeout: Duration
    ) -> Duration {
        guard confirmations < expectedConfirmations else { return minTimeout }
        let fraction =
            Logarithm.base10(Double(confirmations + 1))
            / Logarithm.base10(Double(expectedConfirmations + 1))
        return maxTimeout - (maxTimeout - minTimeout) * fraction
    }
}
