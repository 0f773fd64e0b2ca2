package import GrepvineDistCore
import GrepvineReplication
package import GrepvineServices
import GrepvineStorage

/// Distribution of the store's changes to their consumers.
extension Node {
    /// Sends the invalidations that the latest changes cause, and runs the streams of changes.
    /// `handle` and `endBatch` do so; a front end that changes the store in another way must call
    /// this afterwards.
    @inline(__always)
    package mutating func publishChanges() {
        publishStoreChanges()
        if hasFeedWork { stepFeeds() }
    }

    @inline(__always)
    mutating func publishStoreChanges() {
        if hasUnpublishedChanges { publishPendingChanges() }
    }

    @inline(__always)
    private var hasUnpublishedChanges: Bool {
        replica.store.keyChanges.hasBatch || tracker.hasOutput || holders.hasOutput
    }

    @inline(never)
    private mutating func publishPendingChanges() {
        // A tracker and an owner on the same node exchange their messages as events.
        repeat {
            distributeChanges()
            holders.send(&context, &replica)
            dispatchEvents()
            tracker.send(&context)
            dispatchEvents()
        } while hasUnpublishedChanges
    }

    /// Passes the store's changes to keyspace notifications and to tracking (rule I1).
    mutating func distributeChanges() {
        guard replica.store.keyChanges.hasBatch else { return }
        let batch = replica.keyChanges.take()
        context.metrics.tracking.droppedChanges += UInt64(batch.droppedCount)
        pubSub.collect(batch.changes, &context)
        if batch.hasFlush { tracker.invalidateAll() }
        holders.apply(batch, &context, &replica)
    }
}

/// Client-side caching for front ends.
extension Node {
    package var trackingClientCount: Int { tracker.clients.count }
    package var trackedKeyCount: Int { tracker.table.count }

    /// Turns CLIENT TRACKING on for a Redis connection, or changes its options. The connection must
    /// then read the keys that it caches with `Request.trackedGet`; the response is `.entry`.
    package mutating func startTracking(_ session: UInt64, _ options: TrackingOptions) {
        tracker.open(session, options, &context)
        dispatchEvents()
    }

    package mutating func stopTracking(_ session: UInt64) {
        tracker.close(session, &context)
        dispatchEvents()
    }

    /// Invalidates all keys of a connection, if it has any, because its permissions have changed.
    package mutating func invalidateTrackedKeys(of session: UInt64) {
        tracker.invalidateAll(of: session)
        publishChanges()
    }

    /// Announces a tracking Redis connection's write of one key, before it is submitted.
    package mutating func beginOwnWrite(of key: Key, by session: UInt64) {
        tracker.beginWrite(of: key, by: session, isOnlyWrite: false, now: context.now.instant)
    }

    /// Ends a write that `beginOwnWrite` has announced. Returns whether the connection must follow
    /// its reply with an invalidation of the key.
    package mutating func finishOwnWrite(of key: Key, by session: UInt64, _ response: Response)
        -> Bool
    {
        defer { publishChanges() }
        return tracker.finishOwnWrite(of: key, by: session, response, &context)
    }

    mutating func startTrackedRead(
        _ key: Key, _ id: RequestID, atLeast: Version, until end: Instant
    ) {
        tracker.beginRead(of: key, id, now: context.now.instant)
        reads.read(
            key, level: .quorum, atLeast: atLeast, purpose: .trackedGet(id), deadline: end,
            &context, &replica)
    }
}
