package import GrepvineEngine
import GrepvineReplication
package import GrepvineTransport

/// The memory of a connection beyond its buffers.
extension RedisConnection {
    package var memory: SessionMemory {
        let transaction = (state.multiState?.footprint ?? 0) + (state.watched?.bytes ?? 0)
        return SessionMemory(
            requests: transaction + state.subscribedBytes + queue.resultBytes
                + batch.footprint,
            replies: queue.encodedBytes + deferredPushes.count, shared: queue.sharedBytes)
    }

    /// Moves shared messages from the reply queue to the output, which the client has emptied.
    /// Returns whether there is new output.
    package func refill(_ output: inout IOBuffer, node: inout Node) -> Bool {
        guard queue.sharedBytes > 0 else { return false }
        flush(&output, node: &node)
        return !output.isEmpty
    }

    /// Releases the queued replies, because the connection is closed.
    package func discardReplies() { queue.removeAll() }

    /// Releases the memory that was allocated for commands with many arguments. Call this when the
    /// connection is idle.
    package func shrink() {
        batch.shrink()
        queue.shrink()
    }
}
