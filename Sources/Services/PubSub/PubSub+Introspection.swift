package import GrepvineDistCore
package import GrepvineReplication

extension SubscribersQuery {
    /// Whether the query is small enough to be sent to other nodes.
    package var fitsInMessage: Bool {
        guard case .channels(let names) = self else { return true }
        return names.reduce(0) { $0 + $1.count + 2 } <= Subscriptions.maxNameBytes
    }
}

/// Requests a peer's subscriber counts for a PUBSUB command.
package struct SubscribersMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.subscribers

    var query: SubscribersQuery

    /// Encodes one byte for the query type, followed by its channel names or pattern.
    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch query {
        case .channels(let names):
            body.write(UInt8(0))
            for name in names { body.write(uint16Prefixed: name) }
        case .matching(let pattern):
            body.write(UInt8(1))
            if let pattern { body.write(uint16Prefixed: pattern) }
        case .patterns: body.write(UInt8(2))
        }
        return body.bytes
    }

    init(_ query: SubscribersQuery) { self.query = query }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let kind = reader.readUInt8() else { return nil }
        var names: [[UInt8]] = []
        while reader.remaining > 0 {
            guard let name = reader.readUInt16Prefixed() else { return nil }
            names.append(Array(name))
        }
        switch (kind, names.count) {
        case (0, _): query = .channels(names)
        case (1, 0...1): query = .matching(names.first)
        case (2, 0): query = .patterns
        default: return nil
        }
    }
}

/// Reply to `SubscribersMessage` with the number of subscribers to each channel or pattern.
package struct SubscribersReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.subscribersReply

    var counts: [[UInt8]: Int]

    /// Maximum body size in bytes. Names that do not fit are omitted.
    private static let maxBodySize = 16 << 20

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        for (name, count) in counts.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) })
        where body.bytes.count + name.count + 16 < Self.maxBodySize {
            body.write(uint16Prefixed: name)
            body.write(UInt64(count))
        }
        return body.bytes
    }

    init(_ counts: [[UInt8]: Int]) { self.counts = counts }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        counts = [:]
        while reader.remaining > 0 {
            guard let name = reader.readUInt16Prefixed(), let count = reader.readCount() else {
                return nil
            }
            counts[Array(name)] = count
        }
    }
}

/// A PUBSUB command or transaction that is waiting for the subscriber counts of other nodes.
package struct PendingSubscribersQuery {
    package enum Requester {
        case client(RequestID)
        case transaction(UInt64)
    }

    let requester: Requester
    let query: SubscribersQuery
    var waiting: Set<NodeID>
    var counts: [[UInt8]: Int]

    /// Hands the counts to the requester.
    func finish(_ context: inout NodeContext) {
        switch requester {
        case .client(let request): context.reply(.atomic(reply, .zero), to: request)
        case .transaction(let id):
            context.events.append(.subscribersPolled(query, counts, transaction: id))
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
        let prefix = Subscriptions.shardPrefix
        return .bytes(
            channel.starts(with: prefix) ? Array(channel.dropFirst(prefix.count)) : channel)
    }
}

extension PubSub {
    /// Answers PUBSUB. In cluster mode it covers only this node, because clients ask every node.
    package mutating func pollSubscribers(
        _ query: SubscribersQuery, _ request: RequestID, _ context: inout NodeContext
    ) {
        guard context.configuration.respMode == .cluster else {
            return pollSubscribers(query, for: .client(request), &context)
        }
        let local = PendingSubscribersQuery(
            requester: .client(request), query: query, waiting: [],
            counts: subscriptions.counts(query))
        local.finish(&context)
    }

    package mutating func pollSubscribers(
        _ query: SubscribersQuery, for requester: PendingSubscribersQuery.Requester,
        _ context: inout NodeContext
    ) {
        let requestID = context.nextID()
        let message = SubscribersMessage(query)
        let peers = (query.fitsInMessage ? reachablePeers(context) : []).filter {
            context.send(message, requestID, to: $0) && !context.isUnresponsive($0)
        }
        let poll = PendingSubscribersQuery(
            requester: requester, query: query, waiting: Set(peers),
            counts: subscriptions.counts(query))
        guard !peers.isEmpty, pendingQueries.count < context.limits.maxPendingOperations else {
            return poll.finish(&context)
        }
        pendingQueries[requestID] = poll
        context.timers.add(.pubSub(requestID), due: context.now.instant + context.timeouts.retry)
    }

    package func onSubscribers(
        _ message: SubscribersMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        let reply = SubscribersReplyMessage(subscriptions.counts(message.query))
        _ = context.send(reply, requestID, to: peer)
    }

    package mutating func onSubscribersReply(
        _ message: SubscribersReplyMessage, _ requestID: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard pendingQueries[requestID]?.waiting.remove(peer) != nil else { return }
        pendingQueries[requestID]?.counts.merge(message.counts, uniquingKeysWith: +)
        if pendingQueries[requestID]?.waiting.isEmpty == true { finish(requestID, &context) }
    }
}
