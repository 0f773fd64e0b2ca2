import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Keyspace notifications: clients that listen to `__keyevent@0__:expired` and its kind hear which
/// keys were written, deleted or have expired, at whichever node.
extension Publishing {
    /// What a node publishes whose clients want to hear of keys: with a payload when they want to
    /// hear of those that are written, too.
    private static let interest = Array("\0keys".utf8)
    /// How long that counts at the other nodes, and how often it is said again.
    private static let interestLasts = Duration.seconds(15)
    private static let interestPause = Duration.seconds(5)

    package mutating func subscribe(
        _ client: UInt64, to kind: Subscriptions.Kind, _ name: [UInt8], _ ground: inout Ground
    ) {
        let before = subscriptions.askForKeys
        subscriptions.add(kind, name, of: client)
        guard subscriptions.askForKeys > before else { return }
        ground.store.keyEvents.wanted = max(
            ground.store.keyEvents.wanted, subscriptions.askForKeys)
        nextInterest = .start
        sayInterest(&ground)
    }

    private mutating func sayInterest(_ ground: inout Ground) {
        guard subscriptions.askForKeys > .none, nextInterest <= ground.now.instant else { return }
        nextInterest = ground.now.instant + Self.interestPause
        publish(subscriptions.askForKeys == .all ? [1] : [], to: Self.interest, nil, &ground)
    }

    /// Whether a message is one node's interest in keys, which its clients are not told.
    mutating func isInterest(_ message: PublishMessage, _ ground: inout Ground) -> Bool {
        guard message.channel == Self.interest else { return false }
        othersAskUntil = ground.now.instant + Self.interestLasts
        if !message.payload.isEmpty { othersAskForAllUntil = othersAskUntil }
        ground.store.keyEvents.wanted = wantedOfKeys(ground)
        return true
    }

    private func wantedOfKeys(_ ground: borrowing Ground) -> KeyEvents.Wanted {
        let now = ground.now.instant
        let others: KeyEvents.Wanted =
            now < othersAskForAllUntil ? .all : now < othersAskUntil ? .gone : .none
        return max(subscriptions.askForKeys, others)
    }

    /// Tells what has become of keys since the last time. All owners notice; the first one that
    /// serves says it.
    mutating func tellOfKeys(_ ground: inout Ground) {
        sayInterest(&ground)
        guard ground.store.keyEvents.wanted > .none else { return }
        for event in ground.store.keyEvents.take()
        where ground.master(of: event.partition) == ground.id {
            tell(of: event.key.bytes, event.kind.name, &ground)
        }
        ground.store.keyEvents.wanted = wantedOfKeys(ground)
    }

    private mutating func tell(of key: [UInt8], _ event: String, _ ground: inout Ground) {
        let database = Database.number(of: key)
        guard let name = Database.name(of: key, in: database) else { return }
        let event = Array(event.utf8)
        let channel = Array("__keyspace@\(database)__:".utf8) + name
        if channel.count <= Workspace.longestChannel { publish(event, to: channel, nil, &ground) }
        publish(name, to: Array("__keyevent@\(database)__:".utf8) + event, nil, &ground)
    }
}

extension KeyEvents.Kind {
    /// What Redis calls it. Which command has written a collection is not known here: it is told as
    /// the one that begins such a collection.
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
