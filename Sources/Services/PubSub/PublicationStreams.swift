import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore

/// The numbered streams of messages between the nodes, from which a node learns that its
/// subscribers have missed some (rule I5).
///
/// Every message goes to all peers, so a node has one outgoing stream. Its number counts a message
/// even for a peer that was skipped. The periodic status reveals the loss of the last messages.
struct PublicationStreams {
    /// The kind of message that a node has missed: any, or only keyspace notifications.
    enum Gap { case messages, keyEvents }

    /// The end of this node's stream.
    private(set) var sent: PublicationPosition
    /// The request of the last message, and the peers that have replied to it.
    private var last: (request: UInt64, receivers: [NodeID]) = (0, [])
    private var received: [NodeID: PublicationPosition] = [:]
    private var checkedAt: Instant?
    /// When it was last reported that this node is cut off; nil while it is not.
    private var cutOffAt: Instant?
    /// The members that fell silent on an open connection, with their boot epochs at that time.
    private var unheard: [NodeID: UInt64] = [:]

    /// How long a node may be without news of a running peer. Peers send a frame every second.
    private static let maxSilence = Duration.seconds(5)

    /// - Parameter stream: A number that differs in each process.
    init(stream: UInt64) { sent = PublicationPosition(stream: stream) }

    mutating func countMessage(request: UInt64) {
        sent.messages += 1
        last.request = request
        last.receivers.removeAll(keepingCapacity: true)
    }

    mutating func countKeyEventLoss() { sent.keyEventLosses += 1 }

    mutating func recordReply(to request: UInt64, from peer: NodeID) {
        if request == last.request { last.receivers.append(peer) }
    }

    /// Forgets the peer's reply, because it may return as a new boot.
    mutating func linkDown(_ peer: NodeID) { last.receivers.removeAll { $0 == peer } }

    /// Whether the peer may not know the end of this node's stream.
    func needsStatus(_ peer: NodeID) -> Bool {
        sent.keyEventLosses > 0 || sent.messages > 0 && !last.receivers.contains(peer)
    }

    /// Whether the message at this position is a duplicate, or was overtaken by a later one.
    func hasPassed(_ position: PublicationPosition, of peer: NodeID) -> Bool {
        received[peer].map { $0.stream == position.stream && $0.messages >= position.messages }
            ?? false
    }

    /// Advances to the position of a peer's message or status, and returns the gap before it.
    mutating func advance(to position: PublicationPosition, of peer: NodeID, isMessage: Bool)
        -> Gap?
    {
        var known = PublicationPosition(stream: position.stream)
        if let earlier = received[peer], earlier.stream == position.stream { known = earlier }
        received[peer] = PublicationPosition(
            stream: position.stream, messages: max(known.messages, position.messages),
            keyEventLosses: max(known.keyEventLosses, position.keyEventLosses))
        if position.messages > known.messages,
            position.messages - known.messages > (isMessage ? 1 : 0)
        {
            return .messages
        }
        invariant(
            position.messages <= known.messages
                || isMessage && position.messages - 1 == known.messages, rule: "I5",
            "the gap between the messages \(known.messages) and \(position.messages) is not reported"
        )
        return position.keyEventLosses > known.keyEventLosses ? .keyEvents : nil
    }

    /// Returns whether running peers may have published messages that cannot reach this node. Their
    /// numbers may show a gap much later, or never if they restart. Must be called periodically.
    mutating func detectAbsence(_ context: NodeContext) -> Bool {
        let now = context.now.instant
        let wasPaused = checkedAt.map { now - $0 > Self.maxSilence } ?? false
        checkedAt = now
        if received.count > context.peers.all.count {
            received = received.filter { context.peers.position(of: $0.key) != nil }
        }
        // Clients subscribe again, so an isolation is reported repeatedly, and when it ends.
        let isCutOff = isCutOff(context)
        let isDue = cutOffAt.map { !isCutOff || now - $0 > Self.maxSilence } ?? isCutOff
        if isDue { cutOffAt = isCutOff ? now : nil }
        return detectLostPeer(context) || wasPaused || isDue
    }

    /// Whether this node hears nothing from a majority, or from a member that gossip finds alive.
    private func isCutOff(_ context: NodeContext) -> Bool {
        let members = context.topology?.members ?? []
        let limit = Self.maxSilence + context.gossip.gracePeriod
        let silent = members.filter { context.timeSinceLastFrame(from: $0.id) > limit }
        // Gossip finds a member that has restarted before its first frame arrives.
        let isAnyRunning = silent.compactMap { context.gossip.member($0.id) }.contains {
            $0.liveness == .alive && context.now.instant - $0.since > limit
        }
        return isAnyRunning || silent.count * 2 > members.count
    }

    /// Whether a member fell silent on an open connection, and was removed or restarted before it
    /// was heard again. Unlike one whose process has ended, it may have kept publishing.
    private mutating func detectLostPeer(_ context: NodeContext) -> Bool {
        var isLost = false
        let limit = Self.maxSilence / 2 + context.gossip.gracePeriod
        for (member, bootEpoch) in unheard {
            let isGone =
                context.topology?.member(member) == nil
                || context.gossip.member(member)?.bootEpoch != bootEpoch
            isLost = isLost || isGone
            if isGone || context.timeSinceLastFrame(from: member) < Self.maxSilence / 2 {
                unheard[member] = nil
            }
        }
        for peer in context.peers.all
        where peer.isConnected && context.topology?.member(peer.id) != nil
            && context.now.instant - max(peer.lastFrameAt, peer.connectedAt) > limit
        {
            unheard[peer.id] = context.gossip.member(peer.id)?.bootEpoch
        }
        return isLost
    }
}
