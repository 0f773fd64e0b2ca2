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

    package init() {}

    /// Delivers a message to local subscribers and sends it to all reachable peers.
    ///
    /// - Parameter request: The request that gets the number of receivers; nil if no reply is
    ///   needed.
    package mutating func publish(
        _ payload: [UInt8], to channel: [UInt8], _ request: RequestID?, _ context: inout NodeContext
    ) {
        let count = deliverLocally(payload, on: channel, &context)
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

    mutating func deliverLocally(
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
