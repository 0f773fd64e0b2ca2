import GrepvineDistCore
import GrepvineTransport

/// Who listens to what, at all nodes (PUBSUB).
package enum SubscribersQuestion: Hashable, Sendable {
    /// How many clients listen to each of these channels.
    case channels([[UInt8]])
    /// The channels with clients, only those that a pattern matches unless it is nil.
    case matching([UInt8]?)
    /// How many patterns clients listen to.
    case patterns
}

/// `subscribers`: what does a client of mine want to know of yours?
struct SubscribersMessage: DecodedMessage {
    static let kind = PeerKind.subscribers

    var question: SubscribersQuestion

    /// A byte for the question, then the names that belong to it.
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

/// `subscribersReply`: channels or patterns, and how many clients listen to each.
struct SubscribersReply: DecodedMessage, Equatable {
    static let kind = PeerKind.subscribersReply

    var counts: [[UInt8]: Int]

    /// More names than fit a frame are left out.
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

/// A question whose client waits until all nodes have answered.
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

    /// The name as clients know it.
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
