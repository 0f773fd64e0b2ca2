import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Keyspace notifications. Subscribers to channels such as `__keyevent@0__:expired` are notified of
/// keys written, deleted or expired on any node.
extension Publishing {
    /// Internal channel on which a node announces that it has subscribers to keyspace
    /// notifications. A non-empty payload requests write events as well as deletions and
    /// expirations.
    private static let interest = Array("\0keys".utf8)
    /// How long peers honour an announcement, and how often it is repeated.
    private static let interestLasts = Duration.seconds(15)
    private static let interestPause = Duration.seconds(5)

    mutating func subscribe(
        _ client: UInt64, to kind: Subscriptions.Kind, _ name: [UInt8],
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let before = subscriptions.askForKeys
        subscriptions.add(kind, name, of: client)
        guard subscriptions.askForKeys > before else { return }
        let wanted = max(replica.store.keyEvents.wanted, subscriptions.askForKeys)
        replica.collectKeyEvents(wanted)
        nextInterest = .start
        sayInterest(&context)
    }

    private mutating func sayInterest(_ context: inout NodeContext) {
        guard subscriptions.askForKeys > .none, nextInterest <= context.now.instant else { return }
        nextInterest = context.now.instant + Self.interestPause
        publish(subscriptions.askForKeys == .all ? [1] : [], to: Self.interest, nil, &context)
    }

    /// Records a peer's interest in keyspace notifications. Returns true if the message was such an
    /// announcement, which is not delivered to clients.
    mutating func isInterest(
        _ message: PublishMessage, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        guard message.channel == Self.interest else { return false }
        othersAskUntil = context.now.instant + Self.interestLasts
        if !message.payload.isEmpty { othersAskForAllUntil = othersAskUntil }
        replica.collectKeyEvents(wantedOfKeys(context))
        return true
    }

    private func wantedOfKeys(_ context: borrowing NodeContext) -> KeyEvents.Wanted {
        let now = context.now.instant
        let others: KeyEvents.Wanted =
            now < othersAskForAllUntil ? .all : now < othersAskUntil ? .gone : .none
        return max(subscriptions.askForKeys, others)
    }

    /// Publishes the keyspace events collected since the last call. Every owner collects them, but
    /// only the partition's master publishes them.
    mutating func tellOfKeys(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        sayInterest(&context)
        guard replica.store.keyEvents.wanted > .none else { return }
        for event in replica.takeKeyEvents()
        where context.master(of: event.partition, replica) == context.id {
            tell(of: event.key.bytes, event.kind.name, &context)
        }
        replica.collectKeyEvents(wantedOfKeys(context))
    }

    private mutating func tell(of key: [UInt8], _ event: String, _ context: inout NodeContext) {
        let database = Database.number(of: key)
        guard let name = Database.name(of: key, in: database) else { return }
        let event = Array(event.utf8)
        let channel = Array("__keyspace@\(database)__:".utf8) + name
        if channel.count <= Workspace.longestChannel { publish(event, to: channel, nil, &context) }
        publish(name, to: Array("__keyevent@\(database)__:".utf8) + event, nil, &context)
    }
}

extension KeyEvents.Kind {
    /// The Redis event name. The actual command is not known here, so a write to a collection is
    /// reported as the command that creates that type.
    fileprivate var name: String {
        switch self {
        case .deleted: "del"
        case .expired: "expired"
        case .written(let type):
            switch type.redisName {
            case "hash": "hset"
            case "list": "rpush"
            case "set": "sadd"
            case "zset": "zadd"
            case "stream": "xadd"
            default: "set"
            }
        }
    }
}
