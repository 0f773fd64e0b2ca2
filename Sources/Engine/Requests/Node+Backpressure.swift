package import GrepvineDistCore
import GrepvineStorage

/// Backpressure for front ends, so that valid requests wait instead of being rejected. A front end
/// starts a request only while the node has capacity, and no faster than its client reads the
/// replies.
extension Node {
    /// Whether front ends may start more requests. The thresholds are below the hard limits on
    /// pending requests and on a peer's outbox (rule W6), because a request uses more memory as it
    /// progresses.
    package var canAcceptRequests: Bool {
        guard !isHoldingRequests else { return false }
        let limits = context.limits
        let pending = reads.count + writes.count + atomicCommands.count
        let read =
            reads.bytesHeld + context.replies.pendingBytes(hasEffects: !context.effects.isEmpty)
        let written =
            writes.generalPath.awaitedBytes + writes.fastPath.bytes + context.replies.order.bytes
        return pending < limits.maxPendingOperations / 2 && read < limits.maxPendingBytes / 4
            && written < limits.maxPeerOutputBytes / 2
    }

    /// Estimates the size in bytes of the value that a read of the key will return. Other replicas
    /// may have a newer value, and the size is guessed for keys that this node does not own.
    /// Returns 0 for an owned key while the store has no large records, because the limit on the
    /// number of requests then suffices.
    package func expectedBytes(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Int {
        if !replica.store.hasLargeRecords, context.isOwner(of: hash.partition) { return 0 }
        if let record = replica.store.find(key, hash) { return record.valueLength }
        return context.isOwner(of: hash.partition)
            ? 0 : max(reads.valueSizeEstimate, Self.minRemoteValueEstimate)
    }

    /// Estimated bytes that a read will return, for a key that has not been hashed yet.
    package func expectedBytes(_ key: UnsafeRawBufferPointer) -> Int {
        expectedBytes(key, replica.store.hash(of: key, partition: Slot(of: key.bytes).partition))
    }

    /// Whether a request for the key would start immediately, because the connection has no earlier
    /// request for it in flight.
    package func isKeyIdle(_ key: UnsafeRawBufferPointer, for session: UInt64) -> Bool {
        context.replies.order.isIdle(PerKeySequencer.queueID(of: session, key.bytes))
    }

    /// Estimates the bytes that a request holds until its reply is sent; nil if the request
    /// involves no value.
    package func expectedBytes(_ request: Request) -> Int? {
        switch request {
        case .set(_, let value, _, _, _, _): value.count
        case .ingest(let batch): batch.documents.size
        case .atomic(_, let command) where command.isCollectionRead:
            command.size + CollectionPageRequest.maxPageSize
        case .atomic(let key, let operation):
            operation.size + key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .get(let key, _, _), .delete(let key, _, _), .expire(let key, _, _),
            .trackedGet(let key, _):
            key.bytes.withUnsafeBytes { expectedBytes($0) }
        default: nil
        }
    }

    /// Minimum size in bytes assumed for a value on another node. It keeps a client's concurrent
    /// remote reads few enough that replicas can send the replies even if all values have the
    /// maximum size.
    private static let minRemoteValueEstimate = 128 << 10
}
