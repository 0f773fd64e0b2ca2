import GrepvineDistCore
package import GrepvineEngine
package import GrepvineTransport

/// SUBSCRIBE, PUBLISH and their kin.
extension RESPSession {
    /// Bytes of messages that a client has not read; it is then cut off, as in Redis.
    private static let mostUnread = 32 << 20

    /// A client with RESP2 that has subscribed cannot tell messages from other answers.
    var onlyListens: Bool { isListening && version == .two }

    /// SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
    func subscribe(
        to kind: Subscriptions.Kind, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        for name in arguments.dropFirst() {
            guard node.publishing.subscriptions.count(of: id) < Subscriptions.mostPerClient else {
                return respond(&output) { $0.appendError("ERR too many subscriptions") }
            }
            node.publishing.subscribe(id, to: kind, Array(name), &node.ground)
            isListening = true
            confirm(kind, "subscribe", Array(name), node, &output)
        }
    }

    /// UNSUBSCRIBE, PUNSUBSCRIBE and SUNSUBSCRIBE.
    func unsubscribe(
        from kind: Subscriptions.Kind, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        let names =
            arguments.count > 1
            ? arguments.dropFirst().map { Array($0) }
            : node.publishing.subscriptions.names(kind, of: id)
        for name in names {
            node.publishing.subscriptions.remove(kind, name, of: id)
            confirm(kind, "unsubscribe", name, node, &output)
        }
        if names.isEmpty { confirm(kind, "unsubscribe", nil, node, &output) }
        isListening = node.publishing.subscriptions.count(of: id) > 0
    }

    /// PUBLISH and SPUBLISH.
    func publish(
        toShard: Bool = false, _ arguments: Arguments, node: inout Node, output: inout IOBuffer
    ) {
        guard arguments[1].count <= Workspace.longestChannel else {
            return respond(&output) {
                $0.appendError("ERR a channel has at most \(Workspace.longestChannel) bytes")
            }
        }
        let number = RequestID(session: id, number: queue.next)
        queue.append(.operation, version)
        let mark = toShard ? Subscriptions.shardMark : []
        node.publishing.publish(
            Array(arguments[2]), to: mark + Array(arguments[1]), number, &node.ground)
    }

    private func confirm(
        _ kind: Subscriptions.Kind, _ word: String, _ name: [UInt8]?, _ node: borrowing Node,
        _ output: inout IOBuffer
    ) {
        let count = node.publishing.subscriptions.count(of: id, besides: kind)
        let letter = kind == .channel ? "" : kind == .pattern ? "p" : "s"
        respond(&output) {
            $0.appendPushHeader(3, version)
            $0.appendBulk(letter + word)
            if let name { $0.appendBulk(name) } else { $0.appendNull(version) }
            $0.appendInteger(count)
        }
    }

    /// PUBSUB CHANNELS, NUMSUB, NUMPAT, SHARDCHANNELS and SHARDNUMSUB, of the clients of all nodes.
    func pubsub(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        let names = arguments.dropFirst(2).map { Array($0) }
        let question: SubscribersQuestion
        switch (word, names.count) {
        case ("CHANNELS", 0...1): question = .matching(names.first)
        case ("NUMSUB", _): question = .channels(names)
        case ("NUMPAT", 0): question = .patterns
        case ("SHARDCHANNELS", 0...1):
            question = .matching(Subscriptions.shardMark + (names.first ?? [UInt8(ascii: "*")]))
        case ("SHARDNUMSUB", _): question = .channels(names.map { Subscriptions.shardMark + $0 })
        default:
            return respond(&output) {
                $0.appendError(
                    "ERR unknown subcommand or wrong number of arguments for '\(word)'. Try PUBSUB"
                        + " HELP.")
            }
        }
        let number = RequestID(session: id, number: queue.next)
        queue.append(.operation, version)
        node.publishing.survey(question, number, &node.ground)
    }

    /// Something was published. It leaves behind the replies that are owed.
    package func deliver(_ message: PublishedMessage, output: inout IOBuffer) {
        guard output.count < Self.mostUnread else {
            isOver = true
            return
        }
        if message.payload == nil, version == .three {
            return respond(&output) {
                $0.appendPushHeader(2, version)
                $0.appendBulk("invalidate")
                $0.appendNull(version)
            }
        }
        let mark = Subscriptions.shardMark
        let isOfShard = message.channel.starts(with: mark)
        respond(&output) {
            $0.appendPushHeader(message.pattern == nil ? 3 : 4, version)
            $0.appendBulk(
                isOfShard ? "smessage" : message.pattern == nil ? "message" : "pmessage")
            if let pattern = message.pattern { $0.appendBulk(pattern) }
            $0.appendBulk(Array(message.channel.dropFirst(isOfShard ? mark.count : 0)))
            if let payload = message.payload {
                $0.appendBulk(payload)
            } else {
                $0.appendNullArray(version)
            }
        }
    }
}
