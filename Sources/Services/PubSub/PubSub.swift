import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineStorage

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
/// A node that misses a message disconnects its subscribers (rule I5).
package struct PubSub {
    package var subscriptions = Subscriptions()
    private var streams = MessageStreams()
    private var publications: PublicationStreams
    /// PUBLISH commands that are waiting for peers, by request ID.
    private var pendingPublishes: [UInt64: PendingPublish] = [:]
    /// Until when each peer is taken to have no subscribers, after it has said so.
    private var emptyUntil: [NodeID: Instant] = [:]
    private var pendingQueries: [UInt64: PendingSubscribersQuery] = [:]
    private var keyEvents = KeyEventQueue()
    /// The keyspace events that any node's subscribers need.
    private var wantedKeyEvents = KeyChangeBuffer.Filter.none
    /// Until when some peer is assumed to have subscribers to keyspace notifications: to any
    /// events, and to write events.
    private var peerInterestUntil = Instant.start
    private var peerWriteInterestUntil = Instant.start
    /// Until when this node announces the events of its writes: removals, and all events.
    private var announcesUntil = (removals: Instant.start, writes: Instant.start)
    /// Until when a proposer may not have heard that more events are wanted.
    private var expectsNamesFrom = Instant.start

    /// The messages that wait for a `TimeSlice`, oldest first, and the memory of the array.
    private var backlog: ArraySlice<Publication> = []
    private var backlogBytes = 0
    /// Until when, at most, a starting node keeps all messages in the backlog.
    private var heldUntil: Instant?

    /// - Parameter stream: A number that differs in each process.
    package init(stream: UInt64) { publications = PublicationStreams(stream: stream) }

    /// Whether publishers must wait until the backlog has been delivered.
    package var isBacklogged: Bool { backlogBytes > 8 << 20 }

    /// Delivers a message to local subscribers and sends it to all reachable peers.
    ///
    /// - Parameter request: The request that gets the number of receivers; nil if no reply is
    ///   needed.
    package mutating func publish(
        _ payload: [UInt8], to channel: [UInt8], _ request: RequestID?, _ context: NodeContext
    ) {
        // A transaction has checked its messages before it committed.
        if let request, payload.count > context.limits.maxValueSize {
            return context.reply(.failure(context.valueTooLarge(payload.count)), to: request)
        }
        publish(Publication(channel: channel, payload: payload, request: request), context)
    }

    mutating func publish(_ message: Publication, _ context: NodeContext) {
        if backlog.isEmpty, heldUntil == nil {
            guard mustYield(context) else { return send(message, context) }
            context.postpone(.publicationsDue)
        }
        backlog.append(message)
        backlogBytes += message.footprint
    }

    /// Publishes as much of the backlog as one turn allows.
    package mutating func resume(_ context: NodeContext) {
        guard heldUntil == nil else { return }
        while let message = backlog.popFirst() {
            send(message, context)
            if !backlog.isEmpty, mustYield(context) { return context.postpone(.publicationsDue) }
        }
        backlog = []
        backlogBytes = 0
    }

    /// Delays messages for up to two seconds, until the node has connected to the running members.
    /// They would otherwise miss the first messages, and disconnect their subscribers.
    package mutating func holdMessagesWhileConnecting(_ context: NodeContext) {
        if !isConnectedToMembers(context) { heldUntil = context.now.instant + .seconds(2) }
    }

    private func isConnectedToMembers(_ context: NodeContext) -> Bool {
        context.topology?.members.allSatisfy {
            context.isReachable($0.id) || context.gossip.member($0.id)?.liveness.isLive == false
        } == true
    }

    /// Patterns take time even if they do not match, and then leave no effects.
    private func mustYield(_ context: NodeContext) -> Bool {
        context.hasManyEffects || subscriptions.patternCount > 100 && context.slice.isOver
    }

    private mutating func send(_ message: Publication, _ context: NodeContext) {
        let channel = message.channel
        let payload = message.payload
        let request = message.request
        let count = deliverLocally(payload, on: channel, context)
        if message.isLocal { return }
        let requestID = context.nextID()
        publications.countMessage(request: requestID)
        let position = publications.sent
        let body = PublishMessage(position: position, channel: channel, payload: payload).encoded()
        var awaited: Set<NodeID> = []
        for peer in reachablePeers(context)
        where context.send(.publish, requestID, body, to: peer) {
            if !context.isUnresponsive(peer) { awaited.insert(peer) }
        }
        guard let request else { return }
        let pending = PendingPublish(request: request, waiting: awaited, receivers: count)
        guard !isCounted(pending, context),
            pendingPublishes.count < context.limits.maxPendingOperations
        else {
            return context.reply(.atomic(.count(count), .zero), to: request)
        }
        pendingPublishes[requestID] = pending
        context.timers.add(
            .pubSub(PubSubRequestID(requestID)), due: context.now.instant + context.timeouts.retry)
    }

    /// Whether PUBLISH can reply. It waits for a distant peer only to tell 0 receivers from some.
    private func isCounted(_ publish: PendingPublish, _ context: NodeContext) -> Bool {
        publish.waiting.allSatisfy { peer in
            context.peers.position(of: peer).map { context.peers.all[$0].isDistant } == true
                && (publish.receivers > 0 || context.now.instant < emptyUntil[peer] ?? .start)
        }
    }

    /// The nodes that may have subscribers. They include nodes outside the topology, because a
    /// node serves clients before it has joined and after it has left.
    private func reachablePeers(_ context: NodeContext) -> [NodeID] {
        context.peers.all.filter(\.isReachable).map(\.id)
    }

    private mutating func deliverLocally(
        _ payload: [UInt8], on channel: [UInt8], _ context: NodeContext
    ) -> Int {
        let receivers = subscriptions.subscribers(to: channel)
        for (client, pattern) in receivers {
            let message = PublishedMessage(channel: channel, pattern: pattern, payload: payload)
            if streams.add(message, for: client, context) { continue }
            context.perform(.message(message, to: client))
        }
        return receivers.count
    }

    package mutating func handlePublish(
        _ message: PublishMessage, _ requestID: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        guard !publications.hasPassed(message.position, of: peer) else { return }
        if let gap = publications.advance(to: message.position, of: peer, isMessage: true) {
            disconnectSubscribers(after: gap, context)
        }
        let count = deliverLocally(message.payload, on: message.channel, context)
        let reply = PublishReplyMessage(count: count, hasSubscribers: !subscriptions.isEmpty)
        _ = context.send(reply, requestID, to: peer)
    }

    package mutating func handlePublishReply(
        _ message: PublishReplyMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: NodeContext
    ) {
        publications.recordReply(to: requestID, from: peer)
        emptyUntil[peer] = message.hasSubscribers ? nil : context.now.instant + .seconds(1)
        guard pendingPublishes[requestID]?.waiting.remove(peer) != nil else { return }
        pendingPublishes[requestID]?.receivers += message.count
        guard let pending = pendingPublishes[requestID], isCounted(pending, context) else { return }
        pendingPublishes[requestID]?.waiting = []
        finish(requestID, context)
    }

    /// Replies to a pending PUBLISH or PUBSUB command, once all peers have replied or the timer has
    /// fired.
    private mutating func finish(_ requestID: UInt64, _ context: NodeContext) {
        if let poll = pendingQueries.removeValue(forKey: requestID) {
            for peer in poll.waiting.sorted() { context.recordTimeout(of: peer) }
            return poll.finish(context)
        }
        guard let pending = pendingPublishes.removeValue(forKey: requestID) else { return }
        for peer in pending.waiting.sorted() { context.recordTimeout(of: peer) }
        context.reply(.atomic(.count(pending.receivers), .zero), to: pending.request)
    }

    package mutating func handleTimeout(_ id: PubSubRequestID, _ context: NodeContext) {
        finish(id.number, context)
    }

    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        subscriptions.removeAll(of: session)
        for number in streams.numbers(of: session) { close(stream: number, context) }
    }

    package func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        sendStatus(to: peer, context)
    }

    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) { publishKeyEvents(context, replica) }

    /// Stops waiting for a disconnected peer, whose subscribers are then not counted.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        emptyUntil[peer] = nil
        for id in pendingPublishes.keys.sorted() {
            handlePublishReply(PublishReplyMessage(count: 0), id, from: peer, context)
        }
        publications.linkDown(peer)
        for id in pendingQueries.keys.sorted() {
            handleSubscribersReply(SubscribersReplyMessage([:]), id, from: peer, context)
        }
    }

    /// Answers PUBSUB. In cluster mode it covers only this node, because clients ask every node.
    package mutating func pollSubscribers(
        _ query: SubscribersQuery, _ request: RequestID, _ context: NodeContext
    ) {
        guard context.configuration.respMode == .cluster else {
            return pollSubscribers(query, for: .client(request), context)
        }
        let local = PendingSubscribersQuery(
            requester: .client(request), query: query, waiting: [],
            counts: subscriptions.counts(query))
        local.finish(context)
    }

    package mutating func pollSubscribers(
        _ query: SubscribersQuery, for requester: PendingSubscribersQuery.Requester,
        _ context: NodeContext
    ) {
        let requestID = context.nextID()
        let peers = (query.fitsInMessage ? reachablePeers(context) : []).filter {
            context.send(query, requestID, to: $0) && !context.isUnresponsive($0)
        }
        let poll = PendingSubscribersQuery(
            requester: requester, query: query, waiting: Set(peers),
            counts: subscriptions.counts(query))
        guard !peers.isEmpty, pendingQueries.count < context.limits.maxPendingOperations else {
            return poll.finish(context)
        }
        pendingQueries[requestID] = poll
        context.timers.add(
            .pubSub(PubSubRequestID(requestID)), due: context.now.instant + context.timeouts.retry)
    }

    package func handleSubscribers(
        _ query: SubscribersQuery, _ requestID: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        let reply = SubscribersReplyMessage(subscriptions.counts(query))
        _ = context.send(reply, requestID, to: peer)
    }

    package mutating func handleSubscribersReply(
        _ message: SubscribersReplyMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: NodeContext
    ) {
        guard pendingQueries[requestID]?.waiting.remove(peer) != nil else { return }
        pendingQueries[requestID]?.counts.merge(message.counts, uniquingKeysWith: +)
        if pendingQueries[requestID]?.waiting.isEmpty == true { finish(requestID, context) }
    }
}

/// The subscriptions of Swift clients.
extension PubSub {
    package mutating func handle(
        _ request: SubscriptionRequest, _ permissions: Permissions, _ id: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch request {
        case .open(let names, let arePatterns):
            let limit = TransactionContext.maxChannelLength
            guard !names.isEmpty, names.allSatisfy({ $0.utf8.count <= limit }) else {
                let text = "a subscription needs names, of at most \(limit) bytes each"
                return context.reply(.failure(.notApplied(.badRequest, text)), to: id)
            }
            let scope = permissions.scope(for: arePatterns ? .patternSubscribe : .subscribe)
            guard let number = streams.open(names, for: id.session, scope: scope, context) else {
                let text = "subscriptions exceed the limit of \(MessageStreams.maxNameBytes) bytes"
                return context.reply(.failure(.notApplied(.overloaded, text)), to: id)
            }
            for name in names {
                subscribe(
                    MessageStreams.subscriber(number), to: arePatterns ? .pattern : .channel,
                    Array(name.utf8), context, replica)
            }
            context.reply(.atomic(.integer(Int64(number)), .zero), to: id)
        case .next(let number) where streams.isOpen(number, for: id.session):
            streams.poll(number, id, context)
        case .close(let number) where streams.isOpen(number, for: id.session):
            close(stream: number, context)
            context.reply(.atomic(.ok, .zero), to: id)
        case .next, .close:
            context.reply(
                .failure(.notApplied(.unknownStream, "the subscription has ended")), to: id)
        }
    }

    private mutating func close(stream number: UInt32, _ context: NodeContext) {
        subscriptions.removeAll(of: MessageStreams.subscriber(number))
        streams.close(number, context)
    }
}

/// The detection of missed messages. A closed connection is the only sign of a gap that Redis
/// clients have, and two-level caches drop their local copies on it.
extension PubSub {
    /// Called every 100 ms.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        streams.expirePolls(context)
        if let heldUntil, heldUntil <= context.now.instant || isConnectedToMembers(context) {
            self.heldUntil = nil
            resume(context)
        }
        if publications.detectAbsence(context) { disconnectSubscribers(after: .messages, context) }
        context.keyEventNames.tick(context)
        guard max(wantedKeyEvents, context.keyEventNames.wanted) > .none else { return }
        publishKeyEvents(context, replica)
        updateFilter(context, replica)
    }

    /// Tells a peer how many messages it should have, and which keyspace events this node's
    /// subscribers need. Must be called when the peer connects, and then periodically.
    package func sendStatus(to peer: NodeID, _ context: NodeContext) {
        let names = subscriptions.keyEventFilter
        guard names > .none || publications.needsStatus(peer) else { return }
        let status = PubSubStatusMessage(
            position: publications.sent,
            filter: context.configuration.respMode == .proxy ? names : .none, names: names)
        _ = context.send(status, 0, to: peer)
    }

    package mutating func handleStatus(
        _ status: PubSubStatusMessage, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if let gap = publications.advance(to: status.position, of: peer, isMessage: false) {
            disconnectSubscribers(after: gap, context)
        }
        guard max(status.filter, status.names) > .none else { return }
        keepAnnouncing(status.names, context)
        if status.filter > .none { peerInterestUntil = context.now.instant + Self.interestTTL }
        if status.filter >= .writes { peerWriteInterestUntil = peerInterestUntil }
        updateFilter(context, replica)
    }

    private mutating func disconnectSubscribers(
        after gap: PublicationStreams.Gap, _ context: NodeContext
    ) {
        let subscribers = subscriptions.subscribers(onlyToKeyEvents: gap == .keyEvents)
        guard !subscribers.isEmpty else { return }
        let missed = gap == .messages ? "messages from another node" : "keyspace notifications"
        let failure = GrepvineError.notApplied(
            .disconnected, "the subscriber may have missed \(missed)")
        context.warn(
            "subscribers-disconnected",
            ["subscribers": .count(subscribers.count), "missed": .text(missed)])
        for subscriber in subscribers {
            subscriptions.removeAll(of: subscriber)
            if streams.fail(subscriber, with: failure, context) { continue }
            context.perform(.closeSubscriber(subscriber))
        }
    }
}

/// Keyspace notifications. Subscribers to channels such as `__keyevent@0__:expired` are notified of
/// keys written, deleted or expired on any node. In cluster mode, each master reports only the keys
/// in its own slots, because cluster clients subscribe on every master.
extension PubSub {
    /// How long peers honour a node's status that asks for keyspace events.
    private static let interestTTL = Duration.seconds(15)

    package mutating func subscribe(
        _ client: UInt64, to kind: Subscriptions.Kind, _ name: [UInt8],
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let before = subscriptions.keyEventFilter
        subscriptions.add(kind, name, of: client)
        guard subscriptions.keyEventFilter > before else { return }
        updateFilter(context, replica)
        for peer in reachablePeers(context) { sendStatus(to: peer, context) }
    }

    private mutating func updateFilter(_ context: NodeContext, _ replica: LocalReplica) {
        let now = context.now.instant
        let others: KeyChangeBuffer.Filter =
            now < peerWriteInterestUntil ? .writes : now < peerInterestUntil ? .removals : .none
        let wanted = max(subscriptions.keyEventFilter, others)
        if wanted > wantedKeyEvents { expectsNamesFrom = now + context.timeouts.operation }
        wantedKeyEvents = wanted
        keepAnnouncing(subscriptions.keyEventFilter, context)
        context.keyEventNames.wanted =
            now < announcesUntil.writes
            ? .writes : now < announcesUntil.removals ? .removals : .none
        if wantedKeyEvents == .none { keyEvents = KeyEventQueue() }
        replica.keyChanges.setFilter(wantedKeyEvents, for: .keyspaceNotifications)
    }

    /// Proposers announce events for longer than masters publish them, because a master takes a
    /// record without names for a loss.
    private mutating func keepAnnouncing(_ filter: KeyChangeBuffer.Filter, _ context: NodeContext) {
        let end = context.now.instant + Self.interestTTL * 2
        if filter > .none { announcesUntil.removals = end }
        if filter >= .writes { announcesUntil.writes = end }
    }

    /// Returns the events of a change; nil if a round or transaction has not announced them.
    private func names(of change: KeyChange, _ context: NodeContext) -> [String]? {
        switch change.kind {
        case .removed: return []
        case .expired: return ["expired"]
        case .written where wantedKeyEvents < .writes: return []
        case .absentKeyDeleted where wantedKeyEvents < .writes: return []
        case .deleted where change.isEviction: return ["evicted"]
        case .absentKeyDeleted where change.version.isReadModifyWrite:
            return context.keyEventNames.take(change.version) ?? []
        case _ where change.version.isReadModifyWrite:
            let mayBeUnannounced = context.now.instant < expectsNamesFrom
            return context.keyEventNames.take(change.version) ?? (mayBeUnannounced ? [] : nil)
        case .absentKeyDeleted: return []
        case .deleted: return ["del"]
        case .written(let type):
            return KeyEventLog.names(ofSetting: type, hasExpiry: change.hasExpiry)
        }
    }

    /// Keeps the changes that subscribers need.
    package mutating func collect(
        _ batch: KeyChangeBuffer.Batch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard wantedKeyEvents > .none else { return }
        if batch.droppedCount > 0 {
            keyEvents.recordOverflow(in: batch.incomplete, context, replica)
        }
        for change in batch.changes where !TagKey.contains(change.key.bytes) {
            let age = context.now.wall - change.version.clock.wall
            let known: [String?]? = names(of: change, context)?.map { $0 }
            let isStale = change.isCopy && (known == nil || age > context.timeouts.operation)
            for name in known ?? [nil] {
                if keyEvents.isFull, !isBacklogged { publishKeyEvents(context, replica) }
                let event = KeyEvent(key: change.key, partition: change.partition, name: name)
                keyEvents.add(event, isStale: isStale, context, replica)
            }
        }
    }

    /// Publishes the keyspace events of the partitions in which Redis Cluster clients see this node
    /// as the master.
    package mutating func publishKeyEvents(_ context: NodeContext, _ replica: LocalReplica) {
        keyEvents.review(context, replica)
        for change in isBacklogged ? [] : keyEvents.takeChanges() {
            if let name = change.name {
                publishKeyEvent(for: change.key.bytes, name, context)
            }
        }
        guard keyEvents.takeLoss() else { return }
        if isWantedByPeer(context) { publications.countKeyEventLoss() }
        disconnectSubscribers(after: .keyEvents, context)
    }

    private func isWantedByPeer(_ context: NodeContext) -> Bool {
        context.now.instant < peerInterestUntil
    }

    /// Returns the stored key that a keyspace notification names in its channel or its payload; nil
    /// for any other message.
    package static func notifiedKey(channel: [UInt8], payload: [UInt8]?) -> [UInt8]? {
        let keyspace = "__keyspace@".utf8
        let keyevent = "__keyevent@".utf8
        guard channel.starts(with: keyspace) || channel.starts(with: keyevent) else { return nil }
        let digits = channel.dropFirst(keyspace.count).prefix { (48...57).contains($0) }
        let rest = channel[digits.endIndex...]
        guard let database = Int(String(decoding: digits, as: UTF8.self)),
            rest.starts(with: "__:".utf8),
            let name = channel.starts(with: keyspace) ? Array(rest.dropFirst(3)) : payload
        else { return nil }
        return DatabaseKeyPrefix.prefix(database) + name
    }

    private mutating func publishKeyEvent(
        for key: [UInt8], _ event: String, _ context: NodeContext
    ) {
        let database = DatabaseKeyPrefix.number(of: key)
        guard let name = DatabaseKeyPrefix.name(of: key, in: database) else { return }
        let event = Array(event.utf8)
        let channel = Array("__keyspace@\(database)__:".utf8) + name
        if channel.count <= TransactionContext.maxChannelLength {
            notify(event, on: channel, context)
        }
        notify(name, on: Array("__keyevent@\(database)__:".utf8) + event, context)
    }

    /// In cluster mode, a notification leaves the node only if a peer in proxy mode has asked.
    private mutating func notify(_ payload: [UInt8], on channel: [UInt8], _ context: NodeContext) {
        let isLocal = context.configuration.respMode != .proxy && !isWantedByPeer(context)
        publish(Publication(channel: channel, payload: payload, isLocal: isLocal), context)
    }
}

/// As a message, a query requests a peer's subscriber counts.
extension SubscribersQuery: DecodablePeerMessage, WireValue {
    package static let kind = PeerMessageKind.subscribers

    package var isValid: Bool {
        guard case .matching(let pattern?) = self else { return fitsInMessage }
        return pattern.count <= UInt16.max
    }

    /// Whether the query is small enough to be sent to other nodes.
    package var fitsInMessage: Bool {
        guard case .channels(let names) = self else { return true }
        return names.reduce(0) { $0 + $1.count + 2 } <= Subscriptions.maxNameBytes
    }

    package func write(to body: inout ByteWriter) {
        switch self {
        case .channels(let names): body.write(case: 0, names)
        case .matching(let pattern): body.write(case: 1, pattern)
        case .patterns: body.write(case: 2)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: try .channels(body.read())
        case 1: try .matching(body.read())
        case 2: .patterns
        default: throw MalformedMessage()
        }
    }
}

/// Reply to a `SubscribersQuery` with the number of subscribers to each channel or pattern.
package struct SubscribersReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.subscribersReply
    package static let layout = WireLayout(Self.init, \.counts)

    var counts: [[UInt8]: Int]

    /// Maximum body size in bytes. Names that do not fit are omitted.
    private static let maxBodySize = 16 << 20

    init(_ counts: [[UInt8]: Int]) {
        self.counts = counts
        var excess = counts.keys.reduce(0) { $0 + $1.count + 12 } - Self.maxBodySize
        guard excess > 0 else { return }
        for name in counts.keys.sorted(by: { $1.lexicographicallyPrecedes($0) }) where excess > 0 {
            self.counts[name] = nil
            excess -= name.count + 12
        }
    }
}

/// A PUBSUB command or transaction that is waiting for the subscriber counts of other nodes.
package struct PendingSubscribersQuery {
    package enum Requester {
        case client(RequestID)
        case transaction(TransactionID)
    }

    let requester: Requester
    let query: SubscribersQuery
    var waiting: Set<NodeID>
    var counts: [[UInt8]: Int]

    func finish(_ context: NodeContext) {
        switch requester {
        case .client(let request): context.reply(.atomic(reply, .zero), to: request)
        case .transaction(let id):
            context.emit(.subscribersPolled(query, counts, transaction: id))
        }
    }

    private var reply: CommandReply {
        switch query {
        case .channels(let names):
            .array(names.flatMap { [Self.reply($0), .integer(Int64(counts[$0] ?? 0))] })
        case .matching:
            .array(counts.keys.sorted { $0.lexicographicallyPrecedes($1) }.map(Self.reply))
        case .patterns: .integer(Int64(counts.count))
        }
    }

    /// The channel name as a reply, without the internal shard prefix.
    private static func reply(_ channel: [UInt8]) -> CommandReply {
        let prefix = ShardChannel.prefix
        return .bytes(
            channel.starts(with: prefix) ? Array(channel.dropFirst(prefix.count)) : channel)
    }
}
