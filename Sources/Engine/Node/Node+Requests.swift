import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineDocuments
package import GrepvineNodeCore
import GrepvineQueries
package import GrepvineServices
import GrepvineStorage

/// Validation and dispatch of client requests from all front ends.
extension Node {
    /// - Parameter isHeld: Whether a command on the same key follows, for which this one waits.
    func handleRequest(
        _ request: Request, _ id: RequestID, as command: AtomicCommand? = nil, deadline: Duration?,
        isHeld: Bool = false
    ) {
        switch request {
        case .grepNext, .grepCancel, .changesNext, .changesCancel, .invalidations: break
        default: if id.origin != .job { context.metrics.requests += 1 }
        }
        var end = context.operationDeadline
        if let deadline { end = min(end, context.now.instant + deadline) }
        guard let key = request.orderedKey else {
            return start(request, id, deadline: deadline)
        }
        if id.origin == .client || id.origin == .ingest { context.hotKeys.record(key) }
        if case .trackedGet = request { tracker.open(id.session, nil, context) }
        var id = id
        id.keyOrderTicket = context.replies.order.queueID(of: id.session, key)
        guard
            context.replies.order.admit(
                id.keyOrderTicket, request, id, as: command, deadline: end,
                hasClientDeadline: deadline != nil,
                isHeld: isHeld)
        else { return }
        start(request, id, as: command, after: .zero, until: end)
    }

    /// Starts the queued requests that no longer have to wait, because the previous request on the
    /// same connection and key has been replied to.
    func startQueuedRequests() {
        let deadline = context.operationDeadline
        while let (next, written) = context.replies.order.takeReady(until: deadline) {
            call(in: context.spans.span(of: next.id)) {
                guard context.now.instant < next.deadline else {
                    return context.reply(.failure(Self.queueTimeout), to: next.id)
                }
                // `written` is the newest version that this connection wrote to the key. Only a
                // read at ONE needs it: a quorum read never returns an older version.
                let request = batchLeader(for: next) ?? next.request
                start(request, next.id, as: next.command, after: written, until: next.deadline)
            }
        }
    }

    /// Returns a plain read or write as an atomic command if enough requests wait behind it. A
    /// batch takes up to three round trips, and a plain request one. Reads alone share a reply.
    private func batchLeader(for next: PerKeySequencer.QueuedRequest) -> Request? {
        guard let command = next.command, command.isBatchable, !context.isSoleOwner,
            next.request.isAtQuorum(context.configuration), let key = next.request.orderedKey
        else { return nil }
        let waiting = context.replies.order.batchableCommands(
            next.id.keyOrderTicket, on: key, atMost: 3, context.configuration)
        let hasWrite = command.mayWrite || waiting.contains(where: \.mayWrite)
        return waiting.count == 3 && hasWrite ? .atomic(key, command) : nil
    }

    /// Starts a single-key request.
    ///
    /// - Parameter written: The newest version that the same connection has just written to the
    ///   key. Reads return nothing older, even at ONE (rule R4).
    func start(
        _ request: Request, _ id: RequestID, as command: AtomicCommand? = nil,
        after written: GrepvineVersion, until end: Instant
    ) {
        guard admit(.request(request, id, as: command, after: written, until: end), id) else {
            return
        }
        execute(request, id, as: command, after: written, until: end)
    }

    /// Starts a single-key request whose reply has been admitted to the `MemoryBudget`.
    func execute(
        _ request: Request, _ id: RequestID, as command: AtomicCommand? = nil,
        after written: GrepvineVersion, until end: Instant
    ) {
        switch request {
        case .get(let key, let level, let atLeast, let mode):
            guard validate(key, allowingTag: true, id) else { return }
            let level = level ?? context.configuration.readConsistency
            // A block has a reply of its own, which no other read can share.
            let others =
                command?.isBatch == true
                ? [] : context.replies.order.takeIdentical(id.keyOrderTicket, to: request)
            let client = ClientRead([.init(id, as: command)] + others, mode: mode)
            // A quorum read never returns an older version than a completed write.
            let read = QuorumReadRequest(
                key, level: level, for: .get(client),
                atLeast: atLeast ?? (level == .quorum ? .zero : written),
                projection: client.projection, until: end)
            reads.begin(read, context, replica)
        case .trackedGet(let key, let atLeast):
            guard validate(key, allowingTag: true, id) else { return }
            tracker.beginRead(of: key, id, now: context.now.instant)
            let client = ClientRead([.init(id, as: command)], mode: .value)
            let read = QuorumReadRequest(
                key, for: .trackedGet(client), atLeast: atLeast ?? written, until: end)
            reads.begin(read, context, replica)
        case .set(let key, let value, let contentType, let expiration, let level, let retrying):
            guard validate(key, id), context.validate(value, contentType, id),
                context.requireClusterTime(id),
                context.validate(retrying, keepingExpiry: expiration == .keep, id)
            else { return }
            write(
                .set(value[...], contentType), expiration, to: key, level, retrying, id, until: end)
        case .delete(let key, let level, let retrying, let reportsExistence):
            guard validate(key, id), context.requireClusterTime(id),
                context.validate(retrying, keepingExpiry: false, id)
            else { return }
            write(
                .delete, .never, to: key, level, retrying, id, reportsExistence: reportsExistence,
                after: written, until: end)
        case .expire(let key, let expiration, let level):
            guard validate(key, id), context.requireClusterTime(id) else { return }
            write(.expire, expiration, to: key, level, nil, id, until: end)
        case .atomic(_, let command) where command.operation.isMutation:
            let cause = "'\(command.name)' is not a single-key command"
            context.reply(
                .failure(GrepvineError(.badRequest, cause: cause, outcome: .notApplied)), to: id)
        case .atomic(let key, let command):
            guard validate(key, allowingTag: command.operation.isForTag, id) else { return }
            if let reply = replica.localReply(to: command, on: key, context) {
                return context.reply(.atomic(reply, .zero), to: id)
            }
            guard context.requireClusterTime(id) else { return }
            if command.operation.isCompute {
                return atomicCommands.start(
                    compute: command, on: key, id, until: end, context, replica)
            }
            let mayBatch = context.replies.order.hasWaiting && command.isBatchable
            let more =
                mayBatch
                ? replySizes.takeCommands(toBatchWith: command, key, id, context, replica) : []
            let queued =
                more.isEmpty
                ? QueuedCommand(command, for: .client(id), until: end)
                : QueuedCommand(
                    AtomicCommand(batching: [command] + more.map(\.operation)),
                    for: .clients([id] + more.map(\.id)), until: end)
            atomicCommands.execute(queued, on: key, context, replica)
        default: break
        }
    }

    /// Starts a request that does not read or write a single key.
    private func start(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .get, .set, .delete, .expire, .atomic, .trackedGet: break
        case .invalidations(let sequence, let hits):
            tracker.countHits(hits, of: id.session, context, replica)
            tracker.poll(id, after: sequence, context)
        case .grep(let query):
            guard requireTopology(id) else { return }
            greps.begin(query, id, deadline: deadline, context, replica)
        case .ingest(let batch):
            guard requireTopology(id) else { return }
            if ingest.begin(batch, id, deadline: deadline, context) { advanceIngest() }
        case .grepNext(let stream): greps.next(GrepStreamID(stream), id, context, replica)
        case .grepCancel(let stream): greps.cancel(GrepStreamID(stream), id, context)
        case .changes(let query): if requireTopology(id) { feeds.open(query, id, context) }
        case .changesNext(let stream): feeds.next(stream, id, context)
        case .changesCancel(let stream): feeds.cancel(stream, id, context)
        case .topology:
            context.reply(
                context.topology.map(Response.topology) ?? .failure(notReadyFailure), to: id)
        case .topologyChange(let change): submit(change, id)
        case .topologyReport(let change): context.reply(topologyReport(after: change), to: id)
        case .stopCheck(let names):
            let response = rebalancer.stopCheck(of: names, context, replica)
            context.reply(response ?? .failure(notReadyFailure), to: id)
        case .access, .job, .commands, .subscription:
            context.reply(.failure(AccessDenial.unauthenticated.failure(user: "")), to: id)
        case .systemRecord(let request):
            guard requireTopology(id) else { return }
            atomicCommands.start(request, id, deadline: deadline, context, replica)
        case .statistics(let query):
            guard requireTopology(id) else { return }
            keyspaceQueries.beginStatistics(query, id, deadline: deadline, context, replica)
        case .members: context.reply(.members(members().sorted { $0.name < $1.name }), to: id)
        case .explain(let key):
            context.reply(context.placement(of: key, replica) ?? .failure(notReadyFailure), to: id)
        case .prefixRule(let key):
            guard validate(key, id) else { return }
            context.reply(.prefixRule(context.prefixRules.rule(for: key)), to: id)
        case .flush:
            guard requireTopology(id) else { return }
            flushes.begin(id, context, replica)
        case .settings: context.reply(report(.settings), to: id)
        case .health: context.reply(report(.health), to: id)
        case .keyring(let request): keyring.handleKeyring(request, id, context)
        case .repair(let request): context.reply(handleRepairRequest(request), to: id)
        case .chaos(let request):
            guard context.configuration.allowsChaos else {
                return context.reply(.failure(Self.chaosDisabled), to: id)
            }
            context.perform(.chaos(request, id))
        }
    }

    /// Starts a mutation as a Paxos round or as a plain write (rule W7).
    private func write(
        _ change: Mutation.Change, _ expiration: GrepvineExpiration, to key: GrepvineKey,
        _ level: GrepvineConsistency?,
        _ retrying: GrepvineVersion?, _ id: RequestID, reportsExistence: Bool = false,
        after written: GrepvineVersion = .zero, until end: Instant
    ) {
        let level = level ?? context.configuration.writeConsistency
        let mutation = Mutation(change, expiration, level: level)
        var client = ClientWrite(id, key, level, retrying: retrying, until: end)
        client.reportsExistence = reportsExistence
        if case .delete = change, retrying == nil, !context.needsRound(mutation, for: client),
            deletePacer.delays(client, after: written, context, replica)
        {
            return
        }
        begin(mutation, for: client, after: written)
    }

    func begin(_ mutation: Mutation, for client: ClientWrite, after written: GrepvineVersion) {
        let key = client.key
        if client.version == nil, context.needsRound(mutation, for: client) {
            atomicCommands.execute(QueuedCommand(mutation, for: client), on: key, context, replica)
        } else if client.reportsExistence {
            let read = QuorumReadRequest(
                key, level: client.level, for: .delete(client), atLeast: written,
                projection: .header,
                until: client.deadline)
            reads.begin(read, context, replica)
        } else {
            writes.beginPlainWrite(mutation, for: client, context, replica)
        }
    }

    /// Returns true if the node has joined a cluster; otherwise fails the request.
    func requireTopology(_ id: RequestID) -> Bool {
        if context.topology != nil { return true }
        return context.reject(id, notReadyFailure)
    }

    func validate(_ key: GrepvineKey, allowingTag: Bool = false, _ id: RequestID) -> Bool {
        if context.routes.maxOwnerCount == 0 { return context.reject(id, notReadyFailure) }
        if allowingTag, GrepvineKey.isReadable(key.bytes) { return true }
        guard let failure = context.failure(ofKey: key.bytes) else { return true }
        return context.reject(id, failure)
    }

    var notReadyFailure: GrepvineError {
        GrepvineError.notApplied(.notReady, formation.notReadyMessage(context))
    }

    private static let queueTimeout = GrepvineError.notApplied(
        .timedOut,
        "timed out waiting for an earlier request for the same key on this connection;"
            + " nothing was written")

    private static let chaosDisabled = GrepvineError.notApplied(
        .notEnabled, "chaos is off: start the node with --enable-chaos")

}

/// Backpressure for front ends, so that valid requests wait instead of being rejected. A front end
/// starts a request only while the node has capacity, and no faster than its client reads the
/// replies.
extension Node {
    /// Whether front ends may start more requests.
    package var canAcceptRequests: Bool {
        !isHoldingRequests && context.hasCapacity(reads, writes, atomicCommands)
    }

    /// Estimated bytes that a read will return.
    package func expectedBytes(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Int {
        reads.expectedBytes(key, hash, context, replica)
    }

    /// Estimated bytes that a read will return, for a key that has not been hashed yet.
    package func expectedBytes(_ key: UnsafeRawBufferPointer) -> Int {
        expectedBytes(key, replica.store.hash(of: key, partition: Slot(of: key.bytes).partition))
    }

    /// Whether a request for the key would start immediately, because the connection has no earlier
    /// request for it in flight.
    package func isKeyIdle(_ key: UnsafeRawBufferPointer, for session: UInt64) -> Bool {
        context.replies.order.isIdle(context.replies.order.queueID(of: session, key.bytes))
    }

    /// Estimates the stored bytes that a request reads for its reply; nil if the request involves no
    /// value.
    package func expectedReplyBytes(to request: Request) -> Int? {
        switch request {
        case .set, .ingest, .commands: 0
        case .atomic(_, let command) where command.operation == .page:
            CollectionPageRequest.maxPageSize
        case .atomic(let key, _): key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .get(let key, _, _, _), .delete(let key, _, _, _), .expire(let key, _, _),
            .trackedGet(let key, _):
            key.bytes.withUnsafeBytes { expectedBytes($0) }
        default: nil
        }
    }

    /// Holds back client requests until the node has joined its cluster, has tried to connect to
    /// each member and has learned the cluster time, within the limits of `StartupWait`.
    package func holdRequestsWhileConnecting() {
        startupWait = StartupWait(context)
        pubSub.holdMessagesWhileConnecting(context)
        updateStartupWait(after: .wake)
    }

    /// Ends the wait if it is over. The periodic work wakes the node in time for the deadline.
    func updateStartupWait(after event: NodeEvent) {
        if case .linkDown(let peer) = event { startupWait?.unreached.insert(peer) }
        let admission = formation.expectedAdmission(context)
        isHoldingRequests =
            !isShuttingDown && startupWait?.holdsRequests(expecting: admission, context) == true
        if !isHoldingRequests, context.topology != nil { startupWait = nil }
    }

    /// Reserves memory for the reply and returns true, or queues the work and returns false.
    func admit(_ work: MemoryBudget.Continuation, _ id: RequestID) -> Bool {
        context.replies.endReservation(of: id, replySize: nil)
        let estimate = estimateReply(to: work)
        return context.admit(work, estimate, id)
    }

    /// Divides what the store and the clients leave of the `MemoryAllowance` among the other uses.
    ///
    /// - Parameter peerBuffers: The bytes that the runtime holds for its connections to peers.
    /// - Parameter encryptedConnections: How many of the open connections have TLS.
    package func shareMemory(peerBuffers: Int, encryptedConnections: Int = 0) {
        guard let total = context.limits.maxTotalMemory else { return }
        if let limit = context.limits.maxMemory {
            let plain = max(0, context.metrics.openConnections - encryptedConnections)
            let excess = MemoryAllowance.connectionExcess(
                plain: plain, encrypted: encryptedConnections,
                smallBuffers: context.budget.smallBufferBytes, of: total - limit)
            StoreMaintenance.yield(excess, of: limit, replica)
        }
        // Clients take their memory faster than the others can shed theirs, and hold a request or
        // a reply twice while it is processed.
        let clients = 2 * max(context.budget.limit, context.budget.bytes)
        let sizes =
            peers.all.map(\.outbox.count) + [
                writes.bytes, handoff.bytes, tracker.bytes, searches.retainedBytes,
                trackingTable.bytes, journalService.journal?.entries.bytes ?? 0,
            ]
        let rest = total - store.statistics.allocatedBytes - clients - peerBuffers
        context.setMemoryShare(MemoryAllowance.share(of: rest, among: sizes))
    }

    /// Continues the work for which the `MemoryBudget` has room. The runtime calls this when it has
    /// counted all replies, and again after it has taken the new effects.
    package func grantMemory() {
        while context.isDrained, let waiter = context.budget.grantNext(at: context.now.instant) {
            switch waiter.continuation {
            case .effect(let effect): context.perform(effect)
            case .event(let event): context.emit(event)
            case .request(_, let id, _, _, _), .transaction(_, let id): start(waiter, id)
            }
            dispatchEvents()
            // As after a batch, everything that has become ready is started.
            isBatching = true
            endBatch()
        }
    }

    private func start(_ waiter: MemoryBudget.Waiter, _ id: RequestID) {
        let outer = context.enter(context.spans.span(of: id))
        defer { context.enter(outer) }
        let estimate = estimateReply(to: waiter.continuation)
        context.budget.hold(estimate.bytes, for: waiter.holder)
        if case .transaction(let transaction, _) = waiter.continuation {
            return transactions.run(transaction, id, context, replica)
        }
        guard case .request(let request, _, let command, let written, var end) = waiter.continuation
        else {
            return
        }
        // A write must not start late, because its client may have given up and gone on.
        if case .atomic(_, let command) = request,
            !context.replies.sessionsWithoutDeadlines.contains(id.session),
            command.parts.contains(where: \.mayWrite)
        {
            let text = "timed out waiting for memory (client-memory); nothing was written"
            guard context.now.instant < end else {
                return context.reply(.failure(GrepvineError.notApplied(.overloaded, text)), to: id)
            }
        } else {
            end = end + (context.now.instant - waiter.since)
        }
        execute(request, id, as: command, after: written, until: end)
    }

    private func estimateReply(to work: MemoryBudget.Continuation) -> ReplyEstimate {
        var estimate = ReplyEstimate()
        switch work {
        case .request(.get(let key, _, _, _), _, _, _, _),
            .request(.trackedGet(let key, _), _, _, _, _):
            estimate.bytes = key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .request(.atomic(let key, let command), _, _, _, _):
            replySizes.add(command, on: key, to: &estimate, context, replica)
            estimate.bytes += replica.writeMemory(of: command, on: key)
        case .request, .effect, .event: break
        case .transaction(let transaction, _):
            return replySizes.estimate(transaction, context, replica)
        }
        return estimate
    }

    package func expectedReplySize(of command: AtomicCommand, on key: GrepvineKey) -> Int {
        replySizes.expectedReplySize(of: command, on: key, context, replica)
    }

    package func mayBeChunked(_ key: UnsafeRawBufferPointer, readBy session: UInt64) -> Bool {
        replySizes.mayBeChunked(key, readBy: session, context, replica)
    }
}

/// The steps of atomic commands that the node runs for many keys at once.
extension Node {
    /// Starts the next Paxos round of every key that is ready for one.
    func startRounds() {
        while let queue = atomicCommands.proposer.takeReady(replica.store) {
            call(in: queue.span?.isOpen == true ? queue.span : nil) { startRound(of: queue) }
        }
    }

    func startRound(of queue: CommandQueue) {
        guard let read = atomicCommands.proposer.startRound(of: queue, context, replica) else {
            return
        }
        reads.begin(read, context, replica)
    }

    /// Continues the postponed work until the time slice is over.
    func resumePostponed() {
        while let (event, span) = context.takePostponed() {
            call(in: span) { context.emit(event) }
        }
    }

    func startQueuedTransactions() {
        while let (id, request) = transactions.takeReady() {
            call(in: context.spans.span(of: request)) {
                transactions.startQueued(id, context, replica)
            }
        }
    }

}

/// The front ends' entry points to `AccessControl`, which documents them.
extension Node {
    /// Whether connections have the rights of the `default` user without logging in.
    package var allowsAnonymousClients: Bool { access.anonymousEntry(context) != nil }

    package func openCaller(_ origin: ConnectionOrigin, session: UInt64) -> Caller {
        let caller = access.openCaller(origin, session: session, context)
        context.budget.setUser(caller.name, of: session)
        return caller
    }

    package func logIn(_ caller: inout Caller, _ credentials: Credentials, _ id: RequestID)
        -> LoginResult
    {
        defer { context.budget.setUser(caller.name, of: caller.session) }
        return access.logIn(&caller, credentials, id, context)
    }

    package func completeLogin(_ caller: inout Caller) -> GrepvineError? {
        defer { context.budget.setUser(caller.name, of: caller.session) }
        return access.completeLogin(&caller, context)
    }

    package func authorize(
        _ caller: inout Caller, _ operation: @autoclosure () -> Operation,
        in scene: String = "toplevel", isRepeated: Bool = false
    ) -> AccessDenial? {
        access.authorize(&caller, operation(), in: scene, isRepeated: isRepeated, context)
    }

    /// Starts a request that the front end has authorised with `request.rule`, and audits it. The
    /// response is `.access` or a failure.
    ///
    /// - Parameter knownCommands: Tells whether a name is that of a command or subcommand.
    package func submit(
        _ request: AccessRequest, by caller: Caller, _ id: RequestID,
        knownCommands: (String) -> Bool
    ) {
        guard requireTopology(id) else { return }
        do throws(GrepvineError) {
            let change = try access.begin(
                request, by: caller, id, isCommand: { knownCommands($0) || Role.mentions($0) },
                context)
            if let change { propose(change) }
        } catch {
            context.reply(.failure(error), to: id)
        }
    }

    func propose(_ pending: AccountChangeQueue.Pending) {
        rebalancer.submit(.accounts(pending.change, id: pending.id), context)
        stepRebalance()
        dispatchEvents()
    }
}

/// Dispatch for `IngestQueue`.
extension Node {
    /// When `advanceIngest` next has work. The periodic work notices deadlines.
    var nextIngestStep: Instant {
        guard !ingest.batches.isEmpty else { return .distantFuture }
        let hasReplies = context.replies.components.hasReplies(for: .ingest)
        let hasWork = hasReplies || canStartDocument && ingest.current != nil
        return hasWork ? context.now.instant : .distantFuture
    }

    private var canStartDocument: Bool {
        ingest.hasRoom && canAcceptRequests
    }

    /// Starts one slice of documents, and replies to the batches that are finished.
    func advanceIngest() {
        guard !ingest.batches.isEmpty else { return }
        ingest.beginSlice(context)
        while let batch = ingest.current, ingest.hasDocument(in: batch), canStartDocument {
            let outer = context.enter(ingest.batches[batch].span)
            defer { context.enter(outer) }
            repeat {
                if let write = ingest.takeDocument(of: batch, context) { start(write, of: batch) }
            } while ingest.hasDocument(in: batch) && canStartDocument
            for write in ingest.takeDeferredWrites(of: batch) {
                handleRequest(write.request, write.id, deadline: nil)
            }
        }
        dispatchEvents()
        ingest.endSlice(context)
    }

    private func start(_ write: DocumentWrite, of batch: Int) {
        let hash = write.key.withUnsafeBytes {
            replica.store.hash(of: $0, partition: Slot(of: $0.bytes).partition)
        }
        let result = write.withUnsafeBytes { key, value -> WritePath.SetResult in
            guard !write.contentType.isCollection else { return .declined }
            return writes.beginSet(
                key, hash, to: value, contentType: write.contentType,
                expiry: write.expiry, level: write.level, write.id, context, replica)
        }
        switch result {
        case .started:
            ingest.countStarted(1, of: batch)
            return dispatchEvents()
        case .stored: return ingest.countStored(of: batch)
        // A `Request` reports why a full node has refused the write.
        case .declined, .overloaded: if ingest.deferIfBusy(write, of: batch, context) { return }
        }
        ingest.countStarted(1, of: batch)
        handleRequest(write.request, write.id, deadline: nil)
        dispatchEvents()
    }
}

/// Dispatch for `JobCoordinator`.
extension Node {
    /// Starts a request that the front end has authorised with `CommandRule.jobs`. The response is
    /// `.job` or a failure.
    package func submit(_ request: JobRequest, by caller: Caller, _ id: RequestID) {
        guard requireTopology(id) else { return }
        if let failure = jobs.overload() { return context.reply(.failure(failure), to: id) }
        jobs.submit(request, by: caller, id, context)
        performJobActions()
        // Outside `handle`, nothing else starts the atomic commands that have been queued.
        if !isBatching { endBatch() }
    }

    /// Delivers the responses that have arrived, and starts the work that is due.
    func stepJobs() {
        for case (let number, let response?) in context.replies.components.take(for: .job) {
            jobs.receive(response, to: number)
            performJobActions()
        }
        while jobs.resumeDelayed(context) { performJobActions() }
        jobs.pollIfDue(context)
        performJobActions()
        guard jobs.beginStep(access.table, context) else { return }
        while canAcceptRequests, jobs.issueCommand(context) { performJobActions() }
        jobs.endStep(context)
        performJobActions()
    }

    func performJobActions() {
        while let action = jobs.takeAction() {
            switch action {
            case .request(let request, let id, let timeout):
                handleRequest(request, id, deadline: timeout)
                dispatchEvents()
            case .closeGreps: greps.sessionClosed(RequestOrigin.job.session, context, replica)
            }
        }
    }
}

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
    func stepFeeds() {
        let outer = context.enter(nil)
        defer { context.enter(outer) }
        for _ in 0..<Self.maxFeedSteps {
            guard hasFeedWork else { return }
            passHitsToFeeds()
            for action in feeds.step(context, replica) { perform(action) }
            dispatchEvents()
            publishStoreChanges()
        }
    }

    private func passHitsToFeeds() {
        for case (let id, let response?) in context.replies.components.take(for: .feed) {
            if let stream = feeds.recipient(of: id), stream.search?.id == id {
                stream.receiveHits(response, context)
            } else if case .hits(let batch) = response {
                greps.closeStream(GrepStreamID(batch.stream), context)
            }
        }
    }

    private func perform(_ action: FeedAction) {
        switch action {
        case .read(let key, let version, let id):
            guard feeds.beginRead(key, atLeast: version, id: id, context) else { return }
            let read = QuorumReadRequest(
                key, level: .one, for: .feed(id), atLeast: version,
                until: context.now.instant + context.timeouts.retry * 2)
            reads.begin(read, context, replica)
        case .grep(.grepNext(let stream), let id):
            greps.next(GrepStreamID(stream), RequestID(.feed, number: id), context, replica)
        case .grep(.grep(let query), let id):
            greps.begin(
                query, RequestID(.feed, number: id), deadline: FeedSearch.grepDeadline, context,
                replica)
        case .grep(let request, _): preconditionFailure("\(request) is not a grep")
        case .cancelGrep(let stream, let id):
            let waiting = greps.streams.first {
                $0.value.pendingRequest == RequestID(.feed, number: id)
            }
            if let stream = stream.map(GrepStreamID.init) ?? waiting?.key {
                greps.closeStream(stream, context)
            }
        }
    }
}

/// Distribution of the store's changes to their consumers.
extension Node {
    /// Sends the invalidations that the latest changes cause, and runs the streams of changes.
    /// `handle` and `endBatch` do so; a front end that changes the store in another way must call
    /// this afterwards.
    @inline(__always)
    package func publishChanges() {
        publishStoreChanges()
        if hasFeedWork { stepFeeds() }
    }

    @inline(__always)
    func publishStoreChanges() {
        if hasUnpublishedChanges { publishPendingChanges() }
    }

    @inline(__always)
    private var hasUnpublishedChanges: Bool {
        replica.store.keyChanges.hasBatch || trackingTable.hasOutput || tracker.hasWork(context)
    }

    @inline(never)
    private func publishPendingChanges() {
        // A tracker and an owner on the same node exchange their messages as events.
        repeat {
            distributeChanges()
            trackingTable.send(context, replica)
            dispatchEvents()
            tracker.send(context)
            dispatchEvents()
        } while hasUnpublishedChanges
    }

    /// Passes the store's changes to keyspace notifications and to tracking (rule I1).
    func distributeChanges() {
        guard replica.store.keyChanges.hasBatch else { return }
        let batch = replica.keyChanges.take()
        pubSub.collect(batch, context, replica)
        if batch.hasFlush { tracker.invalidateAll() }
        trackingTable.apply(batch, context, replica)
    }
}

/// Client-side caching for front ends.
extension Node {
    package var trackingClientCount: Int { tracker.clientCount }
    package var trackedKeyCount: Int { tracker.table.count }

    /// Turns CLIENT TRACKING on for a Redis connection, or changes its options. The connection must
    /// then read the keys that it caches with `Request.trackedGet`; the response is `.entry`.
    package func startTracking(_ session: UInt64, _ options: TrackingOptions) {
        tracker.open(session, options, context)
        dispatchEvents()
    }

    package func stopTracking(_ session: UInt64) {
        tracker.close(session, context)
        dispatchEvents()
    }

    /// Invalidates all keys of a connection, if it has any, because its permissions have changed.
    package func invalidateTrackedKeys(of session: UInt64) {
        tracker.invalidateAll(of: session)
        publishChanges()
    }

    /// Announces a tracking Redis connection's write of one key, before it is submitted.
    package func beginOwnWrite(of key: GrepvineKey, by session: UInt64) {
        tracker.beginWrite(of: key, by: session, isOnlyWrite: false, now: context.now.instant)
    }

    /// Ends a write that `beginOwnWrite` has announced. Returns whether the connection must follow
    /// its reply with an invalidation of the key.
    package func finishOwnWrite(of key: GrepvineKey, by session: UInt64, _ response: Response)
        -> Bool
    {
        defer { publishChanges() }
        return tracker.finishOwnWrite(of: key, by: session, response, context)
    }
}
