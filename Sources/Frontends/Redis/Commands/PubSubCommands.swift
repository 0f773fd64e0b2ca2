import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// Pub/Sub commands. Messages reach subscribers on every node.
enum PubSubCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "subscribe", -2, "pubsub", "Subscribes to channels.", traits: .allowedWhileSubscribed,
            reach: .channels(from: 1), subscribing(to: .channel)),
        RESPCommandSpec(
            "psubscribe", -2, "pubsub", "Subscribes to all channels that match the given patterns.",
            traits: .allowedWhileSubscribed, reach: .channelPatterns, subscribing(to: .pattern)),
        RESPCommandSpec(
            "unsubscribe", -1, "pubsub",
            "Unsubscribes from the given channels, or from all channels.",
            traits: .allowedWhileSubscribed, unsubscribing(from: .channel)),
        RESPCommandSpec(
            "punsubscribe", -1, "pubsub",
            "Unsubscribes from the given patterns, or from all patterns.",
            traits: .allowedWhileSubscribed, unsubscribing(from: .pattern)),
        RESPCommandSpec(
            "ssubscribe", -2, "pubsub", "Subscribes to shard channels.",
            traits: .allowedWhileSubscribed, reach: .channels(from: 1), subscribing(to: .shard)),
        RESPCommandSpec(
            "sunsubscribe", -1, "pubsub",
            "Unsubscribes from the given shard channels, or from all of them.",
            traits: .allowedWhileSubscribed, unsubscribing(from: .shard)),
        RESPCommandSpec(.spublish, publishing(toShard: true)),
        RESPCommandSpec(.publish, publishing(toShard: false)),
        RESPCommandSpec(
            "pubsub", -2, "pubsub",
            "Inspects subscriptions: CHANNELS, NUMSUB, NUMPAT, SHARDCHANNELS, SHARDNUMSUB.",
            subcommands: [
                Subcommands("channels numpat shardchannels", .pubSub),
                Subcommands("numsub shardnumsub", .pubSub, reach: .channels(from: 2)),
            ], pubsub),
    ]

    /// Implements SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
    private static func subscribing(to kind: Subscriptions.Kind) -> RESPCommandSpec.Handler {
        { client, arguments, node, output in
            if let error = lengthError(in: arguments.dropFirst(), isShard: kind == .shard) {
                return client.reply(error: error, &output)
            }
            for name in arguments.dropFirst() {
                guard arguments.count <= 2 * Subscriptions.maxPerClient,
                    node.pubSub.subscriptions.hasRoom(for: Array(name), of: client.id)
                else {
                    return client.reply(error: "ERR too many subscriptions", &output)
                }
                node.subscribe(client.id, to: kind, Array(name))
                client.state.subscribedBytes = node.pubSub.subscriptions.footprint(of: client.id)
                confirm(client, kind, "subscribe", Array(name), node, &output)
            }
        }
    }

    /// Implements UNSUBSCRIBE, PUNSUBSCRIBE and SUNSUBSCRIBE.
    private static func unsubscribing(from kind: Subscriptions.Kind) -> RESPCommandSpec.Handler {
        { client, arguments, node, output in
            let names =
                arguments.count > 1
                ? arguments.dropFirst().map { Array($0) }
                : node.pubSub.subscriptions.names(kind, of: client.id)
            for name in names {
                node.pubSub.subscriptions.remove(kind, name, of: client.id)
                confirm(client, kind, "unsubscribe", name, node, &output)
            }
            if names.isEmpty { confirm(client, kind, "unsubscribe", nil, node, &output) }
            client.state.subscribedBytes = node.pubSub.subscriptions.footprint(of: client.id)
        }
    }

    /// Implements PUBLISH and SPUBLISH. The message is sent once the client's earlier commands have
    /// completed, so that a subscriber can read what they wrote.
    private static func publishing(toShard: Bool) -> RESPCommandSpec.Handler {
        submitting { (_, arguments, _) throws(CommandFailure) in
            if let error = lengthError(in: [arguments[1]], isShard: toShard) { throw .error(error) }
            let prefix = toShard ? ShardChannel.prefix : []
            return PendingCommand(.publish(channelPrefix: prefix), .commandReply)
        }
    }

    /// Returns the error for the first channel name or pattern that cannot be sent between nodes.
    private static func lengthError(
        in names: some Sequence<UnsafeRawBufferPointer>, isShard: Bool
    ) -> String? {
        let limit =
            TransactionContext.maxChannelLength - (isShard ? ShardChannel.prefix.count : 0)
        return names.first { $0.count > limit }.map {
            "ERR channel name is \($0.count) bytes, the limit is \(limit)"
        }
    }

    private static func confirm(
        _ client: RedisConnection, _ kind: Subscriptions.Kind, _ verb: String, _ name: [UInt8]?,
        _ node: Node, _ output: inout IOBuffer
    ) {
        let count = node.pubSub.subscriptions.count(of: client.id, inGroupOf: kind)
        let letter = kind == .channel ? "" : kind == .pattern ? "p" : "s"
        client.reply(&output) {
            $0.appendPushHeader(3, client.state.version)
            $0.appendBulk(letter + verb)
            if let name { $0.appendBulk(name) } else { $0.appendNull(client.state.version) }
            $0.appendInteger(count)
        }
    }

    private static let pubsub = replying { client, arguments, node in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        let isShard = subcommand.hasPrefix("SHARD")
        if let error = lengthError(in: arguments.dropFirst(2), isShard: isShard) {
            return .error(error)
        }
        let names = arguments.dropFirst(2).map { Array($0) }
        let query: SubscribersQuery
        switch (subcommand, names.count) {
        case ("CHANNELS", 0...1): query = .matching(names.first)
        case ("NUMSUB", _): query = .channels(names)
        case ("NUMPAT", 0): query = .patterns
        case ("SHARDCHANNELS", 0...1):
            query = .matching(ShardChannel.prefix + (names.first ?? [UInt8(ascii: "*")]))
        case ("SHARDNUMSUB", _): query = .channels(names.map { ShardChannel.prefix + $0 })
        default: return .unknownSubcommand(subcommand, of: "PUBSUB")
        }
        guard query.fitsInMessage else {
            return .error(
                "ERR channel names exceed the limit of \(Subscriptions.maxNameBytes) bytes")
        }
        var format = ReplyFormat.commandReply
        if case .matching = query, !client.caller.permissions.isUnrestricted {
            format = .channels(client.rule(of: arguments))
        }
        let number = client.reserveReply(format)
        node.pollSubscribers(query, number)
        return nil
    }
}
