package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineQueries
package import GrepvineReplication
package import GrepvineStorage

/// Entry points that front ends call without building a `Request`: fast-path GET and SET,
/// transactions and listings.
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
        guard requireTopology(request) else { return }
        context.metrics.requests += 1
        guard admit(.transaction(transaction, request), request) else { return }
        transactions.run(transaction, request, &context, &replica)
        dispatchEvents()
        startQueuedTransactions()
        resumeDeferredReads()
    }

    /// Number of clients that are waiting in a blocking command such as BLPOP.
    package var blockedClients: Int { transactions.blockedCount }

    /// Unblocks a client as CLIENT UNBLOCK does, with a timeout reply or an error. Returns false if
    /// the client is not blocked.
    package mutating func unblock(_ session: UInt64, withError: Bool) -> Bool {
        transactions.unblock(session, withError: withError, &context, &replica)
    }

    /// Whether a FLUSHALL that starts now deletes only keys of database 0. Only a single node can
    /// know that, because it flushes before it accepts another write.
    package var holdsOnlyDatabaseZero: Bool {
        context.isSoleOwner
            && Partition.all.allSatisfy {
                store.liveKeys(in: $0) == store.liveKeysOfAllDatabases(in: $0)
            }
    }

    /// Ends a read that has returned a chunked collection, or replaces it with `retry`, which runs
    /// before the connection's later requests on the key.
    package mutating func continueChunkedRead(_ id: RequestID, with retry: Request?) {
        if let ticket = context.replies.holds.takeTicket(of: id) {
            if let retry {
                var id = id
                id.keyOrderTicket = ticket
                context.metrics.requests += 1
                start(retry, id, after: .zero, until: context.operationDeadline)
            } else {
                context.replies.order.complete(ticket, wrote: .zero)
            }
        } else if let retry {
            handleRequest(retry, id, deadline: nil)
        }
        dispatchEvents()
        if !isBatching { endBatch() }
    }

    /// Answers a get that needs neither another owner nor the disk. Returns nil, without counting a
    /// request, if the caller must submit a `Request` instead.
    package mutating func readImmediately(_ key: Key, level: Consistency?, atLeast: Version?)
        -> Entry??
    {
        guard canAcceptRequests else { return nil }
        return replica.readImmediately(key, level: level, atLeast: atLeast, &context)
    }

    /// Starts the read behind WATCH; see `ReadPath.watch`.
    package mutating func watch(_ key: Key, _ id: RequestID) {
        context.metrics.requests += 1
        guard validate(key, id), context.requireClusterTime(id) else { return }
        reads.watch(key, id, &context, &replica)
        dispatchEvents()
    }

    /// Replies with a page of keys; see `KeyspaceQueryCoordinator.listAtQuorum`.
    package mutating func listAtQuorum(
        _ selection: KeySelection, prefixes: KeyPrefixes?, from cursor: UInt64, _ request: RequestID
    ) {
        guard requireTopology(request) else { return }
        keyspaceQueries.listAtQuorum(
            selection, prefixes: prefixes, from: cursor, request, &context, replica)
    }
}
