package import GrepvineDistCore
import GrepvineTransport

/// A reader of one feed, which fetches batches on demand and replaces its stream when the node
/// fails. Deinitialising it closes the stream.
package final class FeedReader {
    /// The time for which a node may hold a request for the next batch.
    private static let pollInterval = Duration.seconds(1)

    private let client: GrepvineClient
    private var query: ChangeQuery
    private var progress: FeedProgress
    private var failover: FeedFailover
    /// The stream number on the node and the token of its connection, while a stream is open.
    private var stream: (number: UInt64, connection: UInt64)?
    /// The node that received the latest request to open a stream; nil if none did.
    private var node: GrepvineAddress?

    /// - Parameter retryFor: How long to try other nodes after a stream has failed.
    package init(_ client: GrepvineClient, _ query: ChangeQuery, retryFor: Duration) {
        self.client = client
        self.query = query
        // A batch can exceed its size by one value, and must still fit a frame.
        self.query.maxBatchBytes = min(query.maxBatchBytes, client.configuration.maxFrame / 32)
        progress = FeedProgress(query.start)
        failover = FeedFailover(retryFor: retryFor)
    }

    deinit { close() }

    /// Waits for the next batch, which may be empty. While no node serves the feed, one batch
    /// reports all partitions as missing.
    ///
    /// - Parameter maxUpdates: The number of changes or hits after which the caller stops reading.
    ///   The batch has no more than these, and its cursor, if any, does not pass later ones.
    package func next(maxUpdates: Int = .max) async throws -> ChangeBatch {
        try query.check()
        while true {
            try Task.checkCancellation()
            do {
                if let batch = try await fetch(maxUpdates) { return batch }
            } catch let failure as GrepvineError {
                try await recover(from: failure)
                if failover.reportsOutage(at: SystemClock.instant()) {
                    return ChangeBatch(
                        stream: 0, events: [], cursor: progress.checkpoint, isCaughtUp: false,
                        missingPartitions: Partition.count)
                }
            }
        }
    }

    /// Sends one request. Returns nil if its batch was discarded.
    private func fetch(_ maxUpdates: Int) async throws -> ChangeBatch? {
        let isFirst = stream == nil
        if isFirst { query.maxBatchEvents = min(query.maxBatchEvents, maxUpdates) }
        let reply = if let stream { try await poll(stream) } else { try await open() }
        guard case .changes(var batch) = try reply.response() else {
            throw GrepvineError.unexpectedResponse
        }
        stream = (batch.stream, reply.connection)
        let now = SystemClock.instant()
        failover.received(batch, isFirst: isFirst, at: now)
        if progress.checkpoint != nil, maxUpdates < query.maxBatchEvents,
            batch.events.count(where: \.isUpdate) > maxUpdates
        {
            // A cursor exists only for the end of a batch, so smaller batches are needed.
            close()
            return nil
        }
        if !progress.advance(past: &batch, at: reply.time) {
            close()
        } else if progress.checkpoint != nil, routesDirectly, let node,
            failover.leaves(node, at: now)
        {
            recordInterruption("missing-partitions")
            close()
        }
        batch.truncate(to: maxUpdates)
        for case .gap in batch.events { client.instruments?.increment(.feedGaps) }
        return batch
    }

    private var routesDirectly: Bool { client.configuration.routing == .direct }

    private func open() async throws -> PendingCall.Reply {
        let configuration = client.configuration
        query.start = progress.beginStream()
        node = nil
        let first = configuration.inProcessNode == nil ? nil : configuration.seeds.first
        let call = PendingCall(
            .changes(query), to: .anyNode(first: first), timeout: configuration.timeout,
            at: SystemClock.instant())
        if routesDirectly { call.tried = failover.avoided }
        return try await client.observe(query.grep == nil ? .changes : .follow) {
            try await client.submitOnceStarted(call)
            let reply = await client.awaitReply(to: call)
            if call.sendCount > 0 { node = call.tried.last }
            _ = try reply.response()
            return reply
        }
    }

    private func poll(_ stream: (number: UInt64, connection: UInt64)) async throws
        -> PendingCall.Reply
    {
        try await client.reply(
            to: .changesNext(stream: stream.number), from: .connection(stream.connection),
            timeout: client.configuration.timeout + Self.pollInterval)
    }

    /// Closes the failed stream and waits before the next attempt, or throws if there is none.
    private func recover(from failure: GrepvineError) async throws {
        let wasOpen = stream != nil
        close()
        guard failover.retries(after: failure, from: node, at: SystemClock.instant()) else {
            throw failure
        }
        guard progress.canResume else {
            throw GrepvineError.notApplied(
                failure.code,
                "the feed was interrupted after more than \(FeedProgress.maxListedKeys) existing"
                    + " keys, and must be started again: \(failure.message)")
        }
        if wasOpen { recordInterruption(failure.code.rawValue) }
        try await client.backOff(failover.failures + 3)
    }

    private func recordInterruption(_ reason: String) {
        client.instruments?.increment(.feedInterruptions)
        client.instruments?.log(
            .warning, "feed-interrupted", ["address": node.map { "\($0)" } ?? "", "reason": reason])
    }

    private func close() {
        guard let (number, connection) = stream.take() else { return }
        client.sendAndForget(.changesCancel(stream: number), on: connection)
    }
}

extension ChangeBatch {
    /// Removes the events after the first `maxUpdates` changes or hits, and then also the cursor.
    fileprivate mutating func truncate(to maxUpdates: Int) {
        guard events.count > maxUpdates,
            let excess = events.indices.filter({ events[$0].isUpdate }).dropFirst(maxUpdates).first
        else { return }
        events.removeSubrange(excess...)
        cursor = nil
        isCaughtUp = false
    }
}

extension ChangeQuery {
    /// Throws if a node could not decode the query, or if its grep has a property that applies only
    /// to a search that ends.
    fileprivate func check() throws(GrepvineError) {
        try GrepvineKey.checkPrefix(grep?.keyPrefix ?? prefix)
        guard let grep else { return }
        try grep.checkLimits()
        let properties = [
            ("limit", grep.limit != nil), ("cursor", grep.cursor != nil),
            ("maxBytes", grep.maxBytes != nil), ("maxReplyBytes", grep.maxReplyBytes != nil),
            ("atLeast", !grep.atLeast.isEmpty),
        ]
        guard let (name, _) = properties.first(where: \.1) else { return }
        throw GrepvineError.notApplied(
            .badRequest, "the query of a followed grep must not set \(name)")
    }
}
