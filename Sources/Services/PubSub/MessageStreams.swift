import GrepvineDistCore
import GrepvineNodeCore

/// The subscriptions of Swift clients, with the messages that they have yet to fetch
/// (docs/design/client.md). Each stream is a subscriber of its own.
struct MessageStreams {
    private struct Stream {
        let session: UInt64
        /// The keys whose notifications the client may receive; nil for all.
        let scope: KeyScope?
        /// The memory of the names to which the stream subscribes.
        let nameBytes: Int
        var messages: ArraySlice<PublishedMessage> = []
        var bytes = 0
        /// The reason why the stream has missed messages, and gets no more.
        var failure: GrepvineError?
        var poll: (request: RequestID, deadline: Instant)?
    }

    private var streams: [UInt32: Stream] = [:]
    /// The sum of `nameBytes` for each session that has streams.
    private var nameBytes: [UInt64: Int] = [:]
    private var lastNumber: UInt32 = 0

    /// The limit on the memory of a session's names, which is about that of a Redis subscriber.
    static let maxNameBytes = 6 << 20
    /// The limit on a stream's waiting messages, which is that of a Redis subscriber.
    private static let maxBytes = 32 << 20
    private static let maxReplyBytes = 1 << 20

    /// The name of a stream in `Subscriptions`, which no connection has.
    static func subscriber(_ number: UInt32) -> UInt64 { .max - UInt64(number) }

    /// Returns the number of a new stream; nil if the session has too many names.
    mutating func open(
        _ names: [String], for session: UInt64, scope: KeyScope?, _ context: NodeContext
    ) -> UInt32? {
        let size = names.reduce(512) { $0 + $1.utf8.count + 192 }
        guard nameBytes[session, default: 0] + size <= Self.maxNameBytes else { return nil }
        repeat { lastNumber &+= 1 } while streams[lastNumber] != nil
        streams[lastNumber] = Stream(session: session, scope: scope, nameBytes: size)
        nameBytes[session, default: 0] += size
        context.budget.hold(size, for: Self.holder(lastNumber, of: session))
        return lastNumber
    }

    private static func holder(_ number: UInt32, of session: UInt64) -> MemoryHolder {
        MemoryHolder(.feeds, session: session, number: subscriber(number))
    }

    func numbers(of session: UInt64) -> [UInt32] {
        nameBytes[session] == nil ? [] : streams.filter { $1.session == session }.keys.sorted()
    }

    func isOpen(_ number: UInt32, for session: UInt64) -> Bool {
        streams[number]?.session == session
    }

    mutating func close(_ number: UInt32, _ context: NodeContext) {
        streams[number]?.messages = []
        streams[number]?.bytes = 0
        answerPoll(of: number, context)
        guard let stream = streams.removeValue(forKey: number) else { return }
        let rest = nameBytes[stream.session, default: 0] - stream.nameBytes
        nameBytes[stream.session] = rest > 0 ? rest : nil
        context.budget.release(Self.holder(number, of: stream.session))
    }

    /// Keeps a message for a subscriber. Returns false if that is not a stream.
    mutating func add(_ message: PublishedMessage, for subscriber: UInt64, _ context: NodeContext)
        -> Bool
    {
        guard let number = UInt32(exactly: .max - subscriber), streams[number] != nil else {
            return false
        }
        if streams[number]?.failure != nil { return true }
        if let scope = streams[number]?.scope,
            let key = PubSub.notifiedKey(channel: message.channel, payload: message.payload),
            !scope.contains(key)
        {
            return true
        }
        streams[number]?.messages.append(message)
        streams[number]?.bytes += message.footprint
        guard streams[number]?.bytes ?? 0 <= Self.maxBytes else {
            let text = "the subscriber has fallen behind by \(Self.maxBytes) bytes of messages"
            return fail(subscriber, with: GrepvineError.notApplied(.overloaded, text), context)
        }
        answerPoll(of: number, context)
        return true
    }

    /// Drops a subscriber's messages, and fails its polls. Returns false if that is not a stream.
    mutating func fail(_ subscriber: UInt64, with failure: GrepvineError, _ context: NodeContext)
        -> Bool
    {
        guard let number = UInt32(exactly: .max - subscriber), streams[number] != nil else {
            return false
        }
        streams[number]?.messages = []
        streams[number]?.bytes = 0
        streams[number]?.failure = failure
        answerPoll(of: number, context)
        return true
    }

    mutating func poll(_ number: UInt32, _ request: RequestID, _ context: NodeContext) {
        answerPoll(of: number, context)
        streams[number]?.poll = (request, context.now.instant + SubscriptionRequest.maxWait)
        if streams[number].map({ $0.bytes > 0 || $0.failure != nil }) == true {
            answerPoll(of: number, context)
        }
    }

    mutating func expirePolls(_ context: NodeContext) {
        let now = context.now.instant
        for number in streams.filter({ $1.poll?.deadline ?? .distantFuture <= now }).keys.sorted() {
            answerPoll(of: number, context)
        }
    }

    /// Replies to the stream's poll if there is one, and counts the messages that stay.
    private mutating func answerPoll(of number: UInt32, _ context: NodeContext) {
        guard var stream = streams.removeValue(forKey: number) else { return }
        if let request = stream.poll.take()?.request {
            var replies: [CommandReply] = []
            var size: Int = 0
            while let message = stream.messages.first,
                size == 0 || size + message.footprint <= Self.maxReplyBytes
            {
                replies += [.bytes(message.channel), .bytes(message.payload)]
                size += stream.messages.removeFirst().footprint
            }
            stream.bytes -= size
            if stream.messages.isEmpty { stream.messages = [] }
            let response = stream.failure.map(Response.failure) ?? .atomic(.array(replies), .zero)
            context.reply(response, to: request)
        }
        context.budget.hold(
            stream.nameBytes + stream.bytes, for: Self.holder(number, of: stream.session))
        streams[number] = stream
    }
}

extension PublishedMessage {
    fileprivate var footprint: Int { channel.count + payload.count + 128 }
}
