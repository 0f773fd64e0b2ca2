import GrepvineDistCore
import GrepvineTransport

/// A PUBSUB subcommand, which is evaluated across all nodes.
package enum SubscribersQuestion: Hashable, Sendable {
    /// NUMSUB: the number of subscribers to each of these channels.
    case channels([[UInt8]])
    /// CHANNELS: the channels with subscribers that match the pattern; nil matches all.
    case matching([UInt8]?)
    /// NUMPAT: the number of patterns with subscribers.
    case patterns
}

/// Requests a peer's subscriber counts for a PUBSUB command.
struct SubscribersMessage: DecodedMessage {
    static let kind = PeerKind.subscribers

    var question: SubscribersQuestion

    /// Encodes one byte for the query type, followed by its channel names or pattern.
    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch question {
        case .channels(let names):
            body.write(UInt8(0))
            for name in names { body.write(medium: name) }
        case .matching(let pattern):
            body.write(UInt8(1))
            if let pattern { body.write(medium: pattern) }
        case .patterns: body.write(UInt8(2))
        }
        return body.bytes
    }

    init(_ question: SubscribersQuestion) { self.question = question }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let kind = reader.readUInt8() else { return nil }
        var names: [[UInt8]] = []
        while reader.remaining > 0 {
            guard let name = reader.readMedium() else { return nil }
            names.append(Array(name))
        }
        switch (kind, names.count) {
        case (0, _): question = .channels(names)
        case (1, 0...1): question = .matching(names.first)
        case (2, 0): question = .patterns
        default: return nil
        }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.publishing.onSubscribers(self, envelope.request, from: envelope.sender, &node.context)
    }
}

/// Reply to `SubscribersMessage` with the number of subscribers to each channel or pattern.
struct SubscribersReply: DecodedMessage, Equatable {
    static let kind = PeerKind.subscribersReply

    var counts: [[UInt8]: Int]

    /// Maximum body size in bytes. Names that do not fit are omitted.
    private static let longest = 16 << 20

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        for (name, count) in counts.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) })
        where body.bytes.count + name.count + 16 < Self.longest {
            body.write(medium: name)
            body.write(UInt64(count))
        }
        return body.bytes
    }

    init(_ counts: [[UInt8]: Int]) { self.counts = counts }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        counts = [:]
        while reader.remaining > 0 {
            guard let name = reader.readMedium(), let count = reader.readUInt64() else {
                return nil
            }
            counts[Array(name)] = Int(clamping: count)
        }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.publishing.onSubscribersReply(
            self, envelope.request, from: envelope.sender, &node.context)
    }
}

/// A PUBSUB command that is waiting for the subscriber counts of other nodes.
struct SubscribersSurvey {
    let request: RequestID
    let question: SubscribersQuestion
    var waiting: Set<NodeID>
    var counts: [[UInt8]: Int]

    var reply: OperationReply {
        switch question {
        case .channels(let names):
            .array(
                names.flatMap { [Self.reply($0), .integer(Int64(counts[$0] ?? 0))] })
        case .matching:
            .array(
                counts.keys.sorted { $0.lexicographicallyPrecedes($1) }.map(Self.reply))
        case .patterns: .integer(Int64(counts.count))
        }
    }

    /// The channel name as a reply, without the internal shard prefix.
    private static func reply(_ channel: [UInt8]) -> OperationReply {
        let mark = Subscriptions.shardMark
        return .bytes(channel.starts(with: mark) ? Array(channel.dropFirst(mark.count)) : channel)
    }
}

extension Publishing {
    package mutating func survey(
        _ question: SubscribersQuestion, _ request: RequestID, _ context: inout NodeContext
    ) {
        let number = context.nextID()
        let message = SubscribersMessage(question)
        let asked = reachable(context).filter {
            context.send(message, number, to: $0) && !context.isSilent($0)
        }
        let survey = SubscribersSurvey(
            request: request, question: question, waiting: Set(asked),
            counts: subscriptions.counts(question))
        guard !asked.isEmpty, surveys.count < context.limits.pendingOperations else {
            return context.reply(.operated(survey.reply, .zero), to: request)
        }
        surveys[number] = survey
        context.timers.add(.publication(number), due: context.now.instant + context.timeouts.retry)
    }

    func onSubscribers(
        _ message: SubscribersMessage, _ number: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        let reply = SubscribersReply(subscriptions.counts(message.question))
        _ = context.send(reply, number, to: peer)
    }

    mutating func onSubscribersReply(
        _ message: SubscribersReply, _ number: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard surveys[number]?.waiting.remove(peer) != nil else { return }
        surveys[number]?.counts.merge(message.counts, uniquingKeysWith: +)
        if surveys[number]?.waiting.isEmpty == true { due(number, &context) }
    }
}
