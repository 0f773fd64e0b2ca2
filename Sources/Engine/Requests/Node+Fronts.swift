package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Entry points that front ends call without building a `Request`: fast-path GET and SET, and
/// transactions.
extension Node {
    /// Starts a Redis GET on the fast path. Returns false, without side effects, if the caller must
    /// submit a `Request` instead.
    package mutating func begin(
        getting key: UnsafeRawBufferPointer, _ hash: KeyHash, level: Consistency?, _ id: RequestID
    ) -> Bool {
        hasRoom && reads.begin(getting: key, hash, level: level, id, &context)
    }

    /// Starts a Redis SET at QUORUM on the fast path. Returns false, without side effects, if the
    /// caller must submit a `Request` instead.
    package mutating func begin(
        setting key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        expiry: WallTime?, level: Consistency?, _ id: RequestID
    ) -> Bool {
        hasRoom
            && writes.begin(
                setting: key, hash, to: value, expiry: expiry, level: level, id, &context)
    }

    /// Starts a transaction. It ends with an `.atomic` response or a failure, or with an effect
    /// that requests the keys matching a pattern.
    package mutating func run(_ program: Program, _ request: RequestID) {
        guard context.topology != nil else {
            return context.reply(.failure(notReady), to: request)
        }
        context.metrics.requests += 1
        operations.run(program, request, &context, &replica)
        passOn()
    }

    /// Whether a read of the key may find a chunked collection (decision 0048), as far as this node
    /// knows. Also true while the same connection has a request for the key in flight, which may
    /// grow the collection.
    package func mayHavePieces(_ key: UnsafeRawBufferPointer, readBy session: UInt64) -> Bool {
        guard context.replies.order.isFree(KeyOrder.line(of: session, key.bytes)) else {
            return true
        }
        let partition = Slot(of: key.bytes).partition
        let hash = replica.store.hash(of: key, partition: partition)
        guard context.isOwner(of: partition) else { return longElsewhere.contains(hash) }
        return replica.store.find(key, hash)?.contentType.hasPieces ?? false
    }

    /// Remembers that a read found a chunked collection under a key that this node does not own.
    package mutating func noteLong(_ key: Key) {
        let partition = Partition(of: key)
        guard !context.isOwner(of: partition) else { return }
        if longElsewhere.count >= 10_000 { longElsewhere = [] }
        let hash = key.bytes.withUnsafeBytes { replica.store.hash(of: $0, partition: partition) }
        longElsewhere.insert(hash)
    }

    /// Number of clients that are waiting in a blocking command such as BLPOP.
    package var waitingClients: Int { operations.programs.values.count(where: \.isWaiting) }

    /// Unblocks a client as CLIENT UNBLOCK does, with a timeout reply or an error. Returns false if
    /// the client is not blocked.
    package mutating func unblock(_ session: UInt64, withError: Bool) -> Bool {
        operations.unblock(session, withError: withError, &context, &replica)
    }
}
