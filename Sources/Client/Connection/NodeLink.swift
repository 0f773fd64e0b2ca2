import GrepvineDistCore
import GrepvineTransport

/// The client's state for one node address: at most one connection, its queued and in-flight calls,
/// and its recent failures and latency. Accessed only by the dispatcher thread.
final class NodeLink {
    enum State {
        /// Not connected. The next attempt may start at `retryAt`.
        case idle
        case resolving, connecting, handshaking
        case ready
    }

    /// The node's place in the client's topology.
    enum Membership {
        /// The node is a member that stays, or the client does not know which node it is.
        case staying
        case leaving
        /// The node has left or was removed, or has yet to join.
        case outside
    }

    let address: GrepvineAddress
    @safe var membership = Membership.staying
    @safe var state = State.idle
    /// Identifies the current connection or attempt to the poller and to grep streams. Never
    /// reused.
    var token: UInt64 = 0
    @safe var connection: Connection?
    var interest: PollInterest = []
    /// The host's addresses as of the last lookup that has succeeded, in the order of their use.
    var knownAddresses: [SocketAddress] = []
    /// Those that the current attempt has yet to try.
    var remainingAddresses: [SocketAddress] = []
    /// The last failed handshake of this attempt, which says more than a closed port after it.
    var handshakeFailure: GrepvineError?
    /// The time at which the current connection attempt times out.
    var attemptDeadline = Instant.distantFuture
    var retryAt = Instant.start
    /// The number of failures since the last successful handshake.
    var failures = 0
    var lastFailure: GrepvineError?
    /// The node ID received in the handshake; nil unless the link is ready.
    @safe var node: NodeID?
    /// The topology member that this link is expected to reach.
    @safe var member = NodeID(high: 0, low: 0)
    /// True if the topology places that member in the client's zone.
    var isInOwnZone = false
    /// True if that member runs in the client's process.
    var isInProcess = false
    /// True if output must be flushed at the end of this event loop iteration.
    @safe var isDirty = false

    /// The calls to send as soon as the link is ready and has capacity.
    @safe var queue = CallQueue()
    @safe var inFlight: [UInt64: PendingCall] = [:]
    /// The requests in `inFlight` that wait for Pub/Sub messages, and are no load.
    @safe var polls: Set<UInt64> = []
    /// The number of client-coordinated reads and writes that await this node's reply.
    @safe var pendingFanOutCount = 0
    /// Client-coordinated requests batched in this event loop iteration, not yet in the output
    /// buffer.
    @safe var writes = ClientRequestBatcher(.writeBatch)
    @safe var reads = ClientRequestBatcher(.versionBatch)
    @safe var gets = ClientRequestBatcher(.readBatch)
    /// The epoch by which all batched requests were routed.
    @safe var batchEpoch: UInt64 = 0
    /// True if the node's batched replies fit `maxFrame`.
    @safe var supportsBatches = false
    /// True if the node's handshake said that it spills no values to disk.
    @safe var keepsAllInMemory = false
    /// Client-coordinated requests with this ID or higher have sent no bytes to this node yet.
    var firstUnsentFanOutID: UInt64 = 0
    @safe var health = LinkHealth()
    /// The members that the node suspected in its last pong.
    var suspects: Set<NodeID> = []
    /// The node's estimated tail latency for reads, which sets the delay before hedging (rule R3).
    @safe var tailLatency = TailLatencyEstimator()
    /// The IDs of the requests that open a grep or a feed and whose caller is gone. Each stream is
    /// cancelled when its first batch arrives.
    var abandonedOpens: Set<UInt64> = []
    var openGreps: Set<UInt64> = []
    /// The near cache's requests; nil until a tracked read is sent on this connection.
    var tracking: LinkTracking?

    init(_ address: GrepvineAddress) { self.address = address }

    /// Ends the attempt, and moves the address of its connection to the front.
    func recordWorkingAddress() {
        remainingAddresses = []
        handshakeFailure = nil
        guard let index = knownAddresses.firstIndex(where: { $0 == connection?.peer }) else {
            return
        }
        knownAddresses.insert(knownAddresses.remove(at: index), at: 0)
    }

    /// The number of requests that await a reply and count towards `maxInFlight`.
    var callsInFlight: Int { inFlight.count - polls.count + pendingFanOutCount }

    var load: Int { queue.count + callsInFlight }

    /// Removes and returns a call that has been sent.
    func takeCall(_ id: UInt64) -> PendingCall? {
        if !polls.isEmpty { polls.remove(id) }
        return inFlight.removeValue(forKey: id)
    }

    /// Whether the node is not avoided, and its last connection or attempt has not failed.
    var isPreferred: Bool { failures == 0 && !health.isAvoided }

    /// Whether the connection can be closed without affecting a call or a grep.
    var isUnused: Bool {
        load == 0 && polls.isEmpty && openGreps.isEmpty && !isDirty
            && connection?.output.isEmpty != false
    }

    /// Returns whether the link is connected, connecting or allowed to connect at `time`, rather
    /// than backing off.
    func isAvailable(at time: Instant) -> Bool { state != .idle || retryAt <= time }

    /// The time of the link's next connect timeout or reconnect.
    var nextTimer: Instant {
        switch state {
        case .ready: .distantFuture
        case .resolving, .connecting, .handshaking: attemptDeadline
        case .idle: queue.isEmpty ? .distantFuture : retryAt
        }
    }
}
