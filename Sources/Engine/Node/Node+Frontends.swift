package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices
package import GrepvineStorage
package import GrepvineTransport

/// Entry points that front ends call without building a `Request`: GET and SET,
/// and transactions.
extension Node {
    /// Starts a Redis read. Returns false, without side effects, if the caller must submit a
    /// `Request` instead.
    package func beginGet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, level: GrepvineConsistency?,
        _ id: RequestID,
        as command: AtomicCommand? = nil
    ) -> Bool {
        defer { dispatchEvents() }
        return canAcceptRequests
            && reads.beginGet(key, hash, level: level, id, as: command, context, replica)
    }

    /// Starts a Redis SET; see `WritePath.beginSet`.
    @inline(__always)
    package func beginSet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        expiry: GrepvineTime?, level: GrepvineConsistency?, _ id: RequestID, isOnlyRequest: Bool
    ) -> WritePath.SetResult {
        // A single node queues nothing.
        guard context.isSoleOwner || canAcceptRequests else { return .declined }
        let result = writes.beginSet(
            key, hash, to: value, expiry: expiry, level: level, id, isOnlyRequest: isOnlyRequest,
            context, replica)
        if result == .started { dispatchEvents() }
        return result
    }

    /// Submits a request on one key. The caller has checked `canAcceptRequests` and must call
    /// `endBatch`, which starts the Paxos rounds of all submitted commands together.
    ///
    /// - Parameters:
    ///   - command: A plain read or write as an atomic command. The node may run that instead, in a
    ///     batch or on another node, and the response is then `.atomic`.
    ///   - isFollowed: Whether the connection's next command has the same key.
    package func submit(
        _ request: Request, _ id: RequestID, as command: AtomicCommand? = nil, isFollowed: Bool
    ) {
        handleRequest(request, id, as: command, deadline: nil, isHeld: isFollowed)
        dispatchEvents()
    }

    /// Starts a transaction. It ends with an `.atomic` response or a failure.
    package func run(_ transaction: Transaction, _ request: RequestID) {
        guard requireTopology(request) else { return }
        context.metrics.requests += 1
        if transaction.blockTimeout != nil {
            guard context.requireClusterTime(request) else { return }
            blocked.begin(transaction, request, context)
        } else if admit(.transaction(transaction, request), request) {
            transactions.run(transaction, request, context, replica)
        }
        dispatchEvents()
        startQueuedTransactions()
        resumeDeferredReads()
    }

    /// Number of clients that are waiting in a blocking command such as BLPOP.
    package var blockedClients: Int { blocked.count }

    /// Whether a blocking command has found no data, and waits for some.
    package func isWaitingForData(_ request: RequestID) -> Bool { blocked.isWaiting(request) }

    /// Unblocks a client as CLIENT UNBLOCK does, with a timeout reply or an error. Returns false if
    /// the client is not blocked.
    package func unblock(_ session: UInt64, withError: Bool) -> Bool {
        blocked.unblock(session, withError: withError, &tracker, context)
    }

    /// Makes the blocking commands of these sessions end as if their timeouts had passed.
    package func timeOutBlockedCommands(of sessions: Set<UInt64>) {
        blocked.timeOut(sessions, context)
    }

    /// Ends the searches of a session, which get no further response.
    package func cancelGreps(of session: UInt64) {
        greps.sessionClosed(session, context, replica)
        dispatchEvents()
    }

    /// Repeats a read as an atomic command, because it needs the chunks of a collection. It runs
    /// before the connection's later requests on the key, unless it has shared another read's turn.
    func repeatRead(_ id: RequestID, as command: AtomicCommand, on key: GrepvineKey) {
        replySizes.recordChunkedKey(key, context, replica)
        let request = Request.atomic(key, command)
        guard id.keyOrderTicket != 0 else { return handleRequest(request, id, deadline: nil) }
        context.metrics.requests += 1
        start(request, id, after: .zero, until: context.operationDeadline)
    }

    /// Answers a get that needs neither another owner nor the disk. Returns nil, without counting a
    /// request, if the caller must submit a `Request` instead.
    package func readImmediately(
        _ key: GrepvineKey, level: GrepvineConsistency?, atLeast: GrepvineVersion?
    )
        -> StoredEntry??
    {
        guard canAcceptRequests else { return nil }
        return replica.readImmediately(key, level: level, atLeast: atLeast, context)
    }

    /// Starts the read behind WATCH; see `ReadPath.watch`.
    package func watch(_ key: GrepvineKey, _ id: RequestID) {
        context.metrics.requests += 1
        guard validate(key, id), context.requireClusterTime(id) else { return }
        reads.watch(key, id, context, replica)
        dispatchEvents()
    }
}

/// Entry points that involve the local replica.
extension Node {
    /// Serves a frame from a client that coordinates its own reads and writes.
    ///
    /// - Parameter served: The number of items served before an earlier call for this frame paused.
    package func serveDirectClient(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, after served: Int,
        for holder: MemoryHolder, output: inout IOBuffer
    ) -> DirectClientHandler.Progress {
        antiEntropy.lastServed = context.now.instant
        return directClientHandler.handle(
            header, body, after: served, for: holder, output: &output, context, replica)
    }

    /// Stores a hint for a write that a client coordinated and an owner missed. Returns false if
    /// the message is malformed.
    package func storeHint(fromClient body: UnsafeRawBufferPointer) -> Bool {
        defer { dispatchEvents() }
        return handoff.storeHint(fromClient: body, context, replica)
    }

    /// Answers the reads that were waiting for promises that have now ended.
    func resumeDeferredReads() {
        while let hash = replica.takeFreedKey() {
            guard !replica.deferredReads.isEmpty else { continue }
            let promised = replica.promises.ballot(of: hash)
            let plainReads = replica.deferredReads.removePlainReads(of: hash, promised: promised)
            for read in plainReads { answer(read) }
            while let read = replica.takeReadyPrepare(of: hash) { answer(read) }
        }
    }

    func answer(_ read: DeferredRead) {
        if read.sender == context.id {
            reads.resumeLocalRead(read.request, wantsValue: read.wantsValue, context, replica)
        } else {
            replica.answer(read, context)
        }
        dispatchEvents()
    }

    /// Validates the handshake of a peer or client and returns the reply.
    package func handleHello(
        _ hello: HandshakeHello, from address: String
    ) -> Result<HandshakeWelcome, GrepvineError> {
        let reply = context.handleHello(hello, from: address, isPersistent: replica.isPersistent)
        guard case .success = reply, let peer = hello.sender, let moved = hello.address else {
            return reply
        }
        // The handshake has shut out the previous boot, which can learn that only through gossip.
        stepGossip { $0.connected(by: peer, at: moved, now: $1, into: &$2) }
        dispatchEvents()
        return reply
    }

    /// Returns a memory page that the store will soon write to, so that another thread can take the
    /// page fault in advance.
    package func takeUpcomingPage() -> HugePageToPrefault? {
        guard let page = replica.takeUpcomingPage() else { return nil }
        return recovery.isReceiving && !recovery.isUnderLoad(context)
            ? page.alternate : page
    }

    /// Reports that a checkpoint is on disk.
    package func checkpointWasWritten(_ sequence: UInt64) {
        replica.checkpointWasWritten(sequence, context)
        tombstoneGC.checkpointWasWritten(sequence, context)
        recovery.advanceMoves(context, replica)
        dispatchEvents()
    }
}
