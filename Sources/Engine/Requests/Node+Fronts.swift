package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// What front ends begin without a `Request`: the two most frequent commands, and programs.
extension Node {
    /// What a Redis client gets at QUORUM. False when it must go another way; then nothing has
    /// happened.
    package mutating func begin(
        getting key: UnsafeRawBufferPointer, _ hash: KeyHash, level: Consistency?, _ id: RequestID
    ) -> Bool {
        hasRoom && reads.begin(getting: key, hash, level: level, id, &context)
    }

    /// What a Redis client sets at QUORUM. False when it must go another way; then nothing has
    /// happened.
    package mutating func begin(
        setting key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        expiry: WallTime?, level: Consistency?, _ id: RequestID
    ) -> Bool {
        hasRoom
            && writes.begin(
                setting: key, hash, to: value, expiry: expiry, level: level, id, &context)
    }

    /// Does what a client wants done to several keys in one step. The reply comes as `.operated`,
    /// or the names of keys are asked for by `Effect.names`.
    package mutating func run(_ program: Program, _ request: RequestID) {
        guard context.topology != nil else {
            return context.reply(.failure(notReady), to: request)
        }
        context.metrics.requests += 1
        operations.run(program, request, &context, &replica)
        passOn()
    }

    /// The key may hold a collection in pieces (docs/decisions/0048) once it is read, as far as
    /// this node can tell: also because the same connection has just sent what may make it long.
    package func mayHavePieces(_ key: UnsafeRawBufferPointer, readBy session: UInt64) -> Bool {
        guard context.replies.order.isFree(KeyOrder.line(of: session, key.bytes)) else {
            return true
        }
        let partition = Slot(of: key.bytes).partition
        let hash = replica.store.hash(of: key, partition: partition)
        guard context.isOwner(of: partition) else { return longElsewhere.contains(hash) }
        return replica.store.find(key, hash)?.contentType.hasPieces ?? false
    }

    /// A read has found such a collection.
    package mutating func noteLong(_ key: Key) {
        let partition = Partition(of: key)
        guard !context.isOwner(of: partition) else { return }
        if longElsewhere.count >= 10_000 { longElsewhere = [] }
        let hash = key.bytes.withUnsafeBytes { replica.store.hash(of: $0, partition: partition) }
        longElsewhere.insert(hash)
    }

    /// Clients that wait for what is not there, as in BLPOP.
    package var waitingClients: Int { operations.programs.values.count(where: \.isWaiting) }

    /// Ends the wait of a client, as when its time is up. False when it waits for nothing.
    package mutating func unblock(_ session: UInt64, withError: Bool) -> Bool {
        operations.unblock(session, withError: withError, &context, &replica)
    }
}
