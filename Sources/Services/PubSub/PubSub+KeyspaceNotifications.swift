import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineReplication
package import GrepvineStorage

/// Keyspace notifications. Subscribers to channels such as `__keyevent@0__:expired` are notified of
/// keys written, deleted or expired on any node. In cluster mode, each master reports only the keys
/// in its own slots, because cluster clients subscribe on every master.
extension PubSub {
    /// Internal channel on which a node announces that it has subscribers to keyspace
    /// notifications. A non-empty payload requests write events as well as deletions and
    /// expirations.
    private static let interestChannel = Array("\0keys".utf8)
    /// How long peers honour a node's announcement that it has subscribers to keyspace
    /// notifications, and how often the node repeats it.
    private static let interestTTL = Duration.seconds(15)
    private static let interestInterval = Duration.seconds(5)
    /// Limits on the events between two calls of `publishKeyEvents`. Further events are dropped.
    private static let maxKeyEvents = 10_000
    private static let maxKeyEventBytes = 8 << 20

    package mutating func subscribe(
        _ client: UInt64, to kind: Subscriptions.Kind, _ name: [UInt8],
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let before = subscriptions.keyEventFilter
        subscriptions.add(kind, name, of: client)
        guard subscriptions.keyEventFilter > before else { return }
        updateFilter(context, &replica)
        nextInterestAnnouncement = .start
        announceInterest(&context)
    }

    private mutating func announceInterest(_ context: inout NodeContext) {
        guard subscriptions.keyEventFilter > .none, nextInterestAnnouncement <= context.now.instant
        else { return }
        nextInterestAnnouncement = context.now.instant + Self.interestInterval
        for peer in reachablePeers(context) { linkUp(peer, &context) }
    }

    /// Tells a peer which keyspace events this node's subscribers need. A peer that has just
    /// connected may become a master before the next periodic announcement.
    package func linkUp(_ peer: NodeID, _ context: inout NodeContext) {
        let filter = subscriptions.keyEventFilter
        guard filter > .none, context.configuration.respMode == .proxy else { return }
        let payload: [UInt8] = filter == .writes ? [1] : []
        let message = PublishMessage(channel: Self.interestChannel, payload: payload)
        _ = context.send(message, context.nextID(), to: peer)
    }

    /// Records a peer's interest in keyspace notifications. Returns true if the message was such an
    /// announcement, which is not delivered to clients.
    mutating func handleInterest(
        _ message: PublishMessage, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        guard message.channel == Self.interestChannel else { return false }
        peerInterestUntil = context.now.instant + Self.interestTTL
        if !message.payload.isEmpty { peerWriteInterestUntil = peerInterestUntil }
        updateFilter(context, &replica)
        return true
    }

    private mutating func updateFilter(
        _ context: borrowing NodeContext, _ replica: inout LocalReplica
    ) {
        let now = context.now.instant
        let others: KeyChangeBuffer.Filter =
            now < peerWriteInterestUntil ? .writes : now < peerInterestUntil ? .removals : .none
        wantedKeyEvents = max(subscriptions.keyEventFilter, others)
        replica.keyChanges.setFilter(wantedKeyEvents, for: .keyspaceNotifications)
    }

    /// Keeps the changes that subscribers need. A copy from another owner is not a new change.
    package mutating func collect(_ changes: [KeyChange], _ context: inout NodeContext) {
        guard wantedKeyEvents > .none else { return }
        for change in changes where !change.isCopy && change.kind.name != nil {
            if case .written = change.kind, wantedKeyEvents < .writes { continue }
            guard keyEvents.count < Self.maxKeyEvents, keyEventBytes < Self.maxKeyEventBytes else {
                context.metrics.tracking.droppedChanges += 1
                continue
            }
            keyEvents.append(change)
            keyEventBytes += change.key.bytes.count
        }
    }

    /// Publishes the keyspace events collected since the last call. Every owner of a key collects
    /// them, but only one publishes them: the owner that Redis Cluster clients see as the master.
    package mutating func publishKeyEvents(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        announceInterest(&context)
        guard wantedKeyEvents > .none, !isBacklogged else { return }
        let events = keyEvents
        (keyEvents, keyEventBytes) = ([], 0)
        for event in events where context.master(of: event.partition, replica) == context.id {
            if let name = event.kind.name { publishKeyEvent(for: event.key.bytes, name, &context) }
        }
        updateFilter(context, &replica)
    }

    /// Returns the stored key that a keyspace notification names in its channel or its payload; nil
    /// for any other message.
    package static func notifiedKey(channel: [UInt8], payload: [UInt8]?) -> [UInt8]? {
        let (keyspace, keyevent) = ("__keyspace@".utf8, "__keyevent@".utf8)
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
        for key: [UInt8], _ event: String, _ context: inout NodeContext
    ) {
        let database = DatabaseKeyPrefix.number(of: key)
        guard let name = DatabaseKeyPrefix.name(of: key, in: database) else { return }
        let event = Array(event.utf8)
        let channel = Array("__keyspace@\(database)__:".utf8) + name
        if channel.count <= TransactionContext.maxChannelLength {
            notify(event, on: channel, &context)
        }
        notify(name, on: Array("__keyevent@\(database)__:".utf8) + event, &context)
    }

    /// In cluster mode, a notification leaves the node only if a peer in proxy mode has asked.
    private mutating func notify(
        _ payload: [UInt8], on channel: [UInt8], _ context: inout NodeContext
    ) {
        let isWantedByPeer = context.now.instant < peerInterestUntil
        let isLocal = context.configuration.respMode != .proxy && !isWantedByPeer
        publish(Publication(channel: channel, payload: payload, isLocal: isLocal), &context)
    }
}

extension KeyChange.Kind {
    /// The Redis event name. The actual command is not known here, so a write to a collection is
    /// reported as the command that creates that type. Nil for a change without a notification.
    fileprivate var name: String? {
        switch self {
        case .removed, .absentKeyDeleted: nil
        case .deleted: "del"
        case .expired: "expired"
        case .written(let type): CommandDefinition.event(forWriteOf: type)
        }
    }
}
