package import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// A PUBLISH command that is waiting for the receiver counts of other nodes.
struct PendingPublish {
    let request: RequestID
    var waiting: Set<NodeID>
    /// Number of subscribers that have received the message so far.
    var receivers: Int
}

/// A message that is published on this node.
struct Publication {
    let channel: [UInt8]
    let payload: [UInt8]
    var request: RequestID?
    /// Whether only this node's subscribers receive the message.
    var isLocal = false

    var footprint: Int { channel.count + payload.count + 128 }
}

/// Cluster-wide Pub/Sub: a message published on one node reaches the subscribers on all nodes.
/// Delivery is at most once; an unreachable node misses the message.
package struct PubSub {
    package var subscriptions = Subscriptions()
    /// PUBLISH commands that are waiting for peers, by request ID.
    private var pendingPublishes: [UInt64: PendingPublish] = [:]
    var pendingQueries: [UInt64: PendingSubscribersQuery] = [:]
    /// The changes that the next `publishKeyEvents` publishes, and the size of their keys.
    var keyEvents: [KeyChange] = []
    var keyEventBytes = 0
    /// The keyspace events that any node's subscribers need.
    var wantedKeyEvents = KeyChangeBuffer.Filter.none
    /// When this node next announces its interest in keyspace notifications.
    var nextInterestAnnouncement = Instant.start
    /// Until when some peer is assumed to have subscribers to keyspace notifications: to any
    /// events, and to write events.
    var peerInterestUntil = Instant.start
    var peerWriteInterestUntil = Instant.start

    /// The messages that wait for a `TimeSlice`, oldest first, and the memory of the array.
    private var backlog: ArraySlice<Publication> = []
    private var backlogBytes = 0

    package init() {}

    /// Whether publishers must wait until the backlog has been delivered.
    package var isBacklogged: Bool { backlogBytes > 8 << 20 }

    /// Delivers a message to local subscribers and sends it to all reachable peers.
    ///
    /// - Parameter request: The request that gets the number of receivers; nil if no reply is
    ///   needed.
    package mutating func publish(
        _ payload: [UInt8], to channel: [UInt8], _ request: RequestID?, _ context: inout NodeContext
    ) {
        publish(Publication(channel: channel, payload: payload, request: request), &context)
    }

    mutating func publish(_ message: Publication, _ context: inout NodeContext) {
        if backlog.isEmpty {
            guard mustYield(context) else { return send(message, &context) }
            context.postpone(.publicationsDue)
        }
        backlog.append(message)
        backlogBytes += message.footprint
    }

    /// Publishes as much of the backlog as one turn allows.
    package mutating func resume(_ context: inout NodeContext) {
        while let message = backlog.popFirst() {
            send(message, &context)
            if !backlog.isEmpty, mustYield(context) { return context.postpone(.publicationsDue) }
        }
        (backlog, backlogBytes) = ([], 0)
    }

    /// Patterns take time even if they do not match, and then leave no effects.
    private func mustYield(_ context: borrowing NodeContext) -> Bool {
        if context.hasManyEffects { return true }
        guard subscriptions.patternCount > 100 else { return false }
        return context.slice.isOver
    }

    private mutating func send(_ message: Publication, _ context: inout NodeContext) {
        let (channel, payload, request) = (message.channel, message.payload, message.request)
        let count = deliverLocally(payload, on: channel, &context)
        if message.isLocal { return }
        let requestID = context.nextID()
        let body = PublishMessage(channel: channel, payload: payload).encoded()
        var awaited: Set<NodeID> = []
        for peer in reachablePeers(context)
        where context.send(.publish, requestID, body, to: peer) {
            if !context.isUnresponsive(peer) { awaited.insert(peer) }
        }
        guard let request else { return }
        guard !awaited.isEmpty, pendingPublishes.count < context.limits.maxPendingOperations
        else {
            return context.reply(.atomic(.count(count), .zero), to: request)
        }
        pendingPublishes[requestID] = PendingPublish(
            request: request, waiting: awaited, receivers: count)
        context.timers.add(.pubSub(requestID), due: context.now.instant + context.timeouts.retry)
    }

    /// The nodes that may have subscribers. They include nodes outside the topology, because a
    /// node serves clients before it has joined and after it has left.
    func reachablePeers(_ context: borrowing NodeContext) -> [NodeID] {
        context.peers.all.filter(\.isReachable).map(\.id)
    }

    private mutating func deliverLocally(
        _ payload: [UInt8], on channel: [UInt8], _ context: inout NodeContext
    ) -> Int {
        let receivers = subscriptions.subscribers(to: channel)
        for (client, pattern) in receivers {
            let message = PublishedMessage(channel: channel, pattern: pattern, payload: payload)
            context.effects.append(.message(message, to: client))
        }
        return receivers.count
    }

    package mutating func onPublish(
        _ message: PublishMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard !handleInterest(message, &context, &replica) else { return }
        let count = deliverLocally(message.payload, on: message.channel, &context)
        _ = context.send(PublishReplyMessage(count), requestID, to: peer)
    }

    package mutating func onPublishReply(
        _ message: PublishReplyMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard pendingPublishes[requestID]?.waiting.remove(peer) != nil else { return }
        pendingPublishes[requestID]?.receivers += message.count
        if pendingPublishes[requestID]?.waiting.isEmpty == true { finish(requestID, &context) }
    }

    /// Replies to a pending PUBLISH or PUBSUB command, once all peers have replied or the timer has
    /// fired.
    package mutating func finish(_ requestID: UInt64, _ context: inout NodeContext) {
        if let poll = pendingQueries.removeValue(forKey: requestID) {
            for peer in poll.waiting.sorted() { context.recordTimeout(of: peer) }
            return poll.finish(&context)
        }
        guard let pending = pendingPublishes.removeValue(forKey: requestID) else { return }
        for peer in pending.waiting.sorted() { context.recordTimeout(of: peer) }
        context.reply(.atomic(.count(pending.receivers), .zero), to: pending.request)
    }

    package mutating func sessionClosed(_ session: UInt64) { subscriptions.removeAll(of: session) }

    /// Stops waiting for a disconnected peer, whose subscribers are then not counted.
    package mutating func linkDown(_ peer: NodeID, _ context: inout NodeContext) {
        for id in pendingPublishes.keys.sorted() {
            onPublishReply(PublishReplyMessage(0), id, from: peer, &context)
        }
        for id in pendingQueries.keys.sorted() {
            onSubscribersReply(SubscribersReplyMessage([:]), id, from: peer, &context)
        }
    }
}
