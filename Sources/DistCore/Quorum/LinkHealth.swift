/// Whether a node answers the client (docs/design/client.md). It depends on pings and connection
/// attempts instead of calls, which may be cancelled before they time out.
package struct LinkHealth {
    /// The interval between pings, and the shorter one while the node coordinates calls.
    package static let pingInterval = Duration.milliseconds(500)
    static let activePingInterval = Duration.milliseconds(100)

    /// The start of the earliest ping or connection attempt since which the node has sent nothing.
    package private(set) var silentSince: Instant?
    package private(set) var nextPing = Instant.distantFuture
    /// Whether a ping, a connection attempt or a replica request is overdue.
    package var isUnresponsive = false
    /// Whether most of the other connected members suspect the node or have declared it dead.
    package var isSuspected = false

    package init() {}

    /// Whether calls go to the node only if no other can take them.
    package var isAvoided: Bool { isUnresponsive || isSuspected }

    package func silence(at now: Instant) -> Duration { silentSince.map { now - $0 } ?? .zero }

    /// Records a ping or a connection attempt.
    package mutating func recordProbe(at now: Instant) {
        silentSince = silentSince ?? now
        nextPing = now + Self.pingInterval
    }

    package mutating func recordCall(at now: Instant) {
        nextPing = min(nextPing, now + Self.activePingInterval)
    }

    package mutating func recordInput() {
        silentSince = nil
        isUnresponsive = false
    }

    /// Records that a connection or attempt has ended. A hung node stays unresponsive.
    package mutating func recordClose() { if !isUnresponsive { silentSince = nil } }
}
