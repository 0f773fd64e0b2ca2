package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Entry points that front ends call without building a `Request`: fast-path GET and SET, and
/// transactions.
extension Node {
    /// Starts a Redis read on the fast path. Returns false, without side effects, if the caller
    /// must submit a `Request` instead.
    package mutating func begin(
        getting key: UnsafeRawBufferPointer, _ hash: KeyHash, level: Consistency?, _ id: RequestID
    ) -> Bool {
        canAcceptRequests && reads.begin(getting: key, hash, level: level, id, &context)
    }

    /// Starts a Redis SET at QUORUM on the fast path. Returns false, without side effects, if the
    /// caller must submit a `Request` instead.
    package mutating func begin(
        setting key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        expiry: WallTime?, level: Consistency?, _ id: RequestID
    ) -> Bool {
        canAcceptRequests
            && writes.begin(
                setting: key, hash, to: value, expiry: expiry, level: level, id, &context)
    }

    /// Submits a write of one key. The caller has checked `canAcceptRequests` and must call
    /// `endBatch`, which starts the Paxos rounds of all submitted commands together.
    ///
    /// - Parameter isFollowed: Whether the connection's next command has the same key.
    package mutating func submit(_ request: Request, _ id: RequestID, isFollowed: Bool) {
        handleRequest(request, id, deadline: nil, isHeld: isFollowed)
        dispatchEvents()
    }

    /// Starts a transaction. It ends with an `.atomic` response or a failure or, if it needs the
    /// keys that match a pattern, with an effect that asks the runtime to list them.
    package mutating func run(_ transaction: Transaction, _ request: RequestID) {
        guard context.topology != nil else {
            return context.reply(.failure(notReadyFailure), to: request)
        }
        context.metrics.requests += 1
        guard admit(.transaction(transaction), request) else { return }
        atomicCommands.run(transaction, request, &context, &replica)
        dispatchEvents()
        startQueuedTransactions()
        resumeDeferredReads()
    }

    /// Starts the transactions that no longer wait for others on this node.
    mutating func startQueuedTransactions() {
        while let id = atomicCommands.transactionQueue.takeReady() {
            let request = atomicCommands.transactions[id]?.request
            let outer = context.enter(request.flatMap { context.spans.span(of: $0) })
            defer { context.enter(outer) }
            atomicCommands.startQueued(id, &context, &replica)
            dispatchEvents()
        }
    }

    /// Whether a read of the key may find a chunked collection (design decision 0048), as far as
    /// this node knows. Also true while the same connection has a request for the key in flight,
    /// which may grow the collection.
    package func mayBeChunked(_ key: UnsafeRawBufferPointer, readBy session: UInt64) -> Bool {
        guard context.replies.order.isIdle(PerKeySequencer.queueID(of: session, key.bytes)) else {
            return true
        }
        let partition = Slot(of: key.bytes).partition
        let hash = replica.store.hash(of: key, partition: partition)
        guard context.isOwner(of: partition) else { return remoteChunkedKeys.contains(hash) }
        return replica.store.find(key, hash)?.contentType.isChunked ?? false
    }

    /// Remembers that a read found a chunked collection under a key that this node does not own.
    package mutating func recordChunkedKey(_ key: Key) {
        let partition = Partition(of: key)
        guard !context.isOwner(of: partition) else { return }
        if remoteChunkedKeys.count >= 10_000 { remoteChunkedKeys = [] }
        let hash = key.bytes.withUnsafeBytes { replica.store.hash(of: $0, partition: partition) }
        remoteChunkedKeys.insert(hash)
    }

    /// The partitions whose local records do not count as this node's keys, because they are still
    /// being copied or wait to be dropped.
    private var unownedPartitions: [Partition] {
        Partition.all.filter { !context.isEstablishedOwner(of: $0) }
    }

    /// The number of live keys in the partitions of which this node is an established owner.
    var ownedKeys: Int {
        unownedPartitions.reduce(store.liveKeys) { $0 - store.liveKeysOfAllDatabases(in: $1) }
    }

    /// Whether a FLUSHALL that starts now deletes only keys of database 0. Only a single node can
    /// know that, because it flushes before it accepts another write.
    package var holdsOnlyDatabaseZero: Bool {
        context.isSoleOwner
            && Partition.all.allSatisfy {
                store.liveKeys(in: $0) == store.liveKeysOfAllDatabases(in: $0)
            }
    }

    /// Number of clients that are waiting in a blocking command such as BLPOP.
    package var blockedClients: Int { atomicCommands.transactions.values.count(where: \.isBlocked) }

    /// Unblocks a client as CLIENT UNBLOCK does, with a timeout reply or an error. Returns false if
    /// the client is not blocked.
    package mutating func unblock(_ session: UInt64, withError: Bool) -> Bool {
        atomicCommands.unblock(session, withError: withError, &context, &replica)
    }
}
