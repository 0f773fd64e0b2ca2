import GrepvineDistCore
import GrepvineTransport

/// A PUBLISH command that is waiting for the receiver counts of other nodes.
struct Publication {
    let request: RequestID
    var waiting: Set<NodeID>
    /// Number of subscribers that have received the message so far.
    var listeners: Int
}

/// Cluster-wide Pub/Sub: a message published on one node reaches the subscribers on all nodes.
/// Delivery is at most once; an unreachable node misses the message.
package struct Publishing {
    package var subscriptions = Subscriptions()
    /// PUBLISH commands that are waiting for peers, by request ID.
    private var publications: [UInt64: Publication] = [:]
    var surveys: [UInt64: SubscribersSurvey] = [:]
    private var nextInvalidation = Instant.start
    /// When this node next announces its interest in keyspace notifications.
    var nextInterest = Instant.start
    /// Until when peers are interested in any keyspace notifications, and in write notifications.
    var othersAskUntil = Instant.start
    var othersAskForAllUntil = Instant.start

    /// Delivers a message to local subscribers and sends it to all reachable members.
    ///
    /// - Parameter request: The request that gets the number of receivers; nil if no reply is
    ///   needed.
    package mutating func publish(
        _ payload: [UInt8], to channel: [UInt8], _ request: RequestID?, _ context: inout NodeContext
    ) {
        let count = tell(payload, of: channel, &context)
        let number = context.nextID()
        let body = PublishMessage(channel: channel, payload: payload).encoded()
        var asked: Set<NodeID> = []
        for peer in reachable(context)
        where context.send(.publish, number, body, to: peer) {
            if !context.isSilent(peer) { asked.insert(peer) }
        }
        guard let request else { return }
        guard !asked.isEmpty, publications.count < context.limits.pendingOperations
        else {
            return context.reply(.operated(.count(count), .zero), to: request)
        }
        publications[number] = Publication(request: request, waiting: asked, listeners: count)
        context.timers.add(.publication(number), due: context.now.instant + context.timeouts.retry)
    }

    /// The other members that are currently reachable.
    func reachable(_ context: borrowing NodeContext) -> [NodeID] {
        (context.topology?.members ?? []).map(\.id).filter {
            $0 != context.id && context.isReachable($0)
        }
    }

    /// Tells clients that use client-side caching to flush their whole cache, every 200 ms. Nodes
    /// do not track which keys a client has read.
    mutating func invalidateCaches(_ context: inout NodeContext) {
        guard !subscriptions.trackers.isEmpty, nextInvalidation <= context.now.instant else {
            return
        }
        nextInvalidation = context.now.instant + .milliseconds(200)
        for client in Set(subscriptions.trackers.values).sorted() {
            context.effects.append(.message(.invalidation, to: client))
        }
    }

    private mutating func tell(
        _ payload: [UInt8], of channel: [UInt8], _ context: inout NodeContext
    ) -> Int {
        let listeners = subscriptions.listeners(to: channel)
        for (client, pattern) in listeners {
            let message = PublishedMessage(channel: channel, pattern: pattern, payload: payload)
            context.effects.append(.message(message, to: client))
        }
        return listeners.count
    }

    mutating func onPublish(
        _ message: PublishMessage, _ number: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard !isInterest(message, &context, &replica) else { return }
        let count = tell(message.payload, of: message.channel, &context)
        _ = context.send(ListenersMessage(count), number, to: peer)
    }

    mutating func onPublishReply(
        _ message: ListenersMessage, _ number: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard publications[number]?.waiting.remove(peer) != nil else { return }
        publications[number]?.listeners += message.count
        if publications[number]?.waiting.isEmpty == true { due(number, &context) }
    }

    /// Replies to a pending PUBLISH or PUBSUB command, once all peers have replied or the timer has
    /// fired.
    mutating func due(_ number: UInt64, _ context: inout NodeContext) {
        if let survey = surveys.removeValue(forKey: number) {
            for peer in survey.waiting.sorted() { context.noteSilence(of: peer) }
            return context.reply(.operated(survey.reply, .zero), to: survey.request)
        }
        guard let publication = publications.removeValue(forKey: number) else { return }
        for peer in publication.waiting.sorted() { context.noteSilence(of: peer) }
        context.reply(.operated(.count(publication.listeners), .zero), to: publication.request)
    }
}
