import GrepvineDistCore
import GrepvineQueries
import GrepvineReplication

/// Runs the streams of changes, and their reads and greps.
extension Node {
    /// The number of steps after which the streams yield to other events.
    private static let maxFeedSteps = 32

    @inline(__always)
    var hasFeedWork: Bool { feeds.hasWork || context.replies.components.hasReplies(for: .feed) }

    /// Exempts a stream from the idle timeout. It then lasts until it is cancelled or its session
    /// is closed.
    package func keepStreamOpen(_ stream: UInt64, of session: UInt64) {
        feeds.keepOpen(stream, of: session)
    }

    /// Runs the streams that have work. If work is left, the node wakes again immediately.
    @inline(never)
    mutating func stepFeeds() {
        let outer = context.enter(nil)
        defer { context.enter(outer) }
        for _ in 0..<Self.maxFeedSteps {
            guard hasFeedWork else { return }
            passHitsToFeeds()
            for action in feeds.step(&context, replica) { perform(action) }
            dispatchEvents()
            publishStoreChanges()
        }
    }

    private mutating func passHitsToFeeds() {
        for case (let id, let response?) in context.replies.components.take(for: .feed) {
            if let stream = feeds.recipient(of: id), stream.search?.id == id {
                stream.receiveHits(response, &context)
            } else if case .hits(let batch) = response {
                greps.closeStream(batch.stream, &context)
            }
        }
    }

    private mutating func perform(_ action: FeedAction) {
        switch action {
        case .read(let key, let version, let id):
            guard feeds.beginRead(key, atLeast: version, id: id, &context) else { return }
            reads.read(
                key, level: .one, atLeast: version, purpose: .feed(id),
                deadline: context.now.instant + context.timeouts.retry * 2, &context, &replica)
        case .grep(.grepNext(let stream), let id):
            greps.next(stream, RequestID(.feed, number: id), &context, replica)
        case .grep(.grep(let query), let id):
            greps.begin(
                query, RequestID(.feed, number: id), deadline: FeedSearch.grepDeadline, &context,
                replica)
        case .grep(let request, _): preconditionFailure("\(request) is not a grep")
        case .cancelGrep(let stream, let id):
            let waiting = greps.streams.first {
                $0.value.pendingRequest == RequestID(.feed, number: id)
            }
            if let stream = stream ?? waiting?.key { greps.closeStream(stream, &context) }
        }
    }
}
