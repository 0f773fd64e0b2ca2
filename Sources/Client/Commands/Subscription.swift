import GrepvineDistCore
import GrepvineTransport

/// A Pub/Sub message.
public struct GrepvineMessage: Hashable, Sendable {
    /// The channel on which the message was published.
    public let channel: String
    /// The bytes of the message.
    public let payload: [UInt8]

    /// The payload decoded as UTF-8, or nil if it is not valid UTF-8.
    public var text: String? { String(validating: payload, as: UTF8.self) }
}

/// The messages of some Pub/Sub channels. Releasing it closes its stream on the node.
private final class Subscription: AsyncSequence, Sendable {
    private let client: GrepvineClient
    private let stream: UInt32
    private let connection: UInt64

    init(_ client: GrepvineClient, _ request: SubscriptionRequest) async throws {
        let reply = try await client.reply(
            to: .subscription(request), from: .anyNode(first: nil), timeout: nil)
        guard case .atomic(.integer(let number), _) = try reply.response(),
            let stream = UInt32(exactly: number)
        else { throw GrepvineError.unexpectedResponse }
        self.client = client
        self.stream = stream
        connection = reply.connection
    }

    deinit { close() }

    /// The error is ignored: a stopped client has closed the connection, and so the stream.
    private func close() { _ = try? submit(.close(stream: stream)) }

    /// A poll waits for most of its time, so it does not count towards `maxInFlight`.
    private func submit(_ request: SubscriptionRequest) throws(GrepvineError) -> PendingCall {
        try client.submit(
            .subscription(request), to: .connection(connection),
            timeout: client.configuration.timeout + SubscriptionRequest.maxWait, isInternal: true)
    }

    func makeAsyncIterator() -> Iterator { Iterator(subscription: self) }

    struct Iterator: AsyncIteratorProtocol {
        /// Nil after an error.
        var subscription: Subscription?
        var replies: ArraySlice<CommandReply> = []

        /// Waits for the next message. Returns nil only after it has thrown an error.
        mutating func next(isolation actor: isolated (any Actor)?) async throws
            -> GrepvineMessage?
        {
            guard let subscription else { return nil }
            do {
                try Task.checkCancellation()
                while replies.isEmpty {
                    let call = try subscription.submit(.next(stream: subscription.stream))
                    let response = try await subscription.client.awaitReply(to: call).response()
                    guard case .atomic(.array(let batch), _) = response else {
                        throw GrepvineError.unexpectedResponse
                    }
                    replies = batch[...]
                }
                guard case .bytes(let name)? = replies.popFirst(),
                    case .bytes(let payload)? = replies.popFirst()
                else { throw GrepvineError.unexpectedResponse }
                return GrepvineMessage(
                    channel: String(decoding: name, as: UTF8.self), payload: payload)
            } catch {
                subscription.close()
                self.subscription = nil
                throw error
            }
        }
    }
}

/// Pub/Sub, which Swift and Redis clients share.
extension GrepvineClient {
    /// Sends a message to the current subscribers of a channel, like Redis's `PUBLISH`.
    ///
    /// - Parameters:
    ///   - message: A string or bytes.
    ///   - channel: The name of the channel, at most 65,535 bytes.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The number of subscribers that have received the message.
    /// - Throws: A `GrepvineError`. If `isDefinite` is false, the message may have been sent.
    @discardableResult
    public func publish(
        _ message: some GrepvineBytesConvertible, to channel: String, timeout: Duration? = nil
    ) async throws -> Int {
        try await observe(.publish) {
            let reply = try await run([["PUBLISH", channel, message]], timeout: timeout)
            guard let count = reply.integer else {
                throw GrepvineError.unexpectedResponse.indefinite
            }
            return Int(count)
        }
    }

    /// Subscribes to channels, like Redis's `SUBSCRIBE`. It receives all messages that are
    /// published after the call has returned.
    ///
    ///     for try await message in try await client.subscribe(to: ["news"]) { … }
    ///
    /// - Parameter channels: At least one name. A client can have about 8,000 subscriptions.
    /// - Returns: A sequence to iterate over once. It delivers every message, or throws an error:
    ///   `disconnected` if its node has gone or may have missed a message from another node, or
    ///   `overloaded` if 32 MiB of messages have waited for the reader. The subscription ends when
    ///   the sequence is released, or when its iteration is cancelled.
    /// - Throws: A `GrepvineError`, such as `permissionDenied` or `unreachable`.
    public func subscribe(to channels: [String]) async throws -> some AsyncSequence<
        GrepvineMessage, any Error
    > & Sendable {
        try await subscribe(.open(names: channels, arePatterns: false))
    }

    /// Subscribes to the channels that match glob patterns, like Redis's `PSUBSCRIBE`. A message
    /// arrives once for each pattern that it matches. Otherwise this is like ``subscribe(to:)``.
    public func subscribe(toPatterns patterns: [String]) async throws -> some AsyncSequence<
        GrepvineMessage, any Error
    > & Sendable {
        try await subscribe(.open(names: patterns, arePatterns: true))
    }

    private func subscribe(_ request: SubscriptionRequest) async throws -> Subscription {
        try Task.checkCancellation()
        return try await observe(.subscribe) {
            defer { keepCallerIsolation() }
            // Cancellation must not abandon the reply, without which the stream cannot be closed.
            return try await Task { try await Subscription(self, request) }.value
        }
    }
}
