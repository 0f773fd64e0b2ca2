import GrepvineDataTypes
import GrepvineDistCore
import GrepvineDocuments
import GrepvineQueries
import GrepvineReplication
import GrepvineServices

/// Validation and dispatch of client requests from all front ends.
extension Node {
    /// - Parameter isHeld: Whether a command on the same key follows, for which this one waits.
    mutating func handleRequest(
        _ request: Request, _ id: RequestID, deadline: Duration?, isHeld: Bool = false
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
        if case .trackedGet = request { tracker.open(id.session, nil, &context) }
        var id = id
        id.keyOrderTicket = PerKeySequencer.queueID(of: id.session, key)
        guard
            context.replies.order.admit(
                id.keyOrderTicket, request, id, deadline: end, hasClientDeadline: deadline != nil,
                isHeld: isHeld)
        else { return }
        start(request, id, after: .zero, until: end)
    }

    /// Starts the queued requests that no longer have to wait, because the previous request on the
    /// same connection and key has been replied to.
    mutating func startQueuedRequests() {
        while let (next, written) = context.replies.order.takeReady() {
            guard context.now.instant < next.deadline else {
                context.reply(.failure(Self.queueTimeout), to: next.id)
                continue
            }
            let outer = context.enter(context.spans.span(of: next.id))
            defer { context.enter(outer) }
            // `written` is the newest version that this connection wrote to the key. Only a read at
            // ONE needs it: a quorum read never returns an older version.
            start(next.request, next.id, after: written, until: next.deadline)
            dispatchEvents()
        }
    }

    /// Starts a single-key request.
    ///
    /// - Parameter written: The newest version that the same connection has just written to the
    ///   key. Reads return nothing older, even at ONE (rule R4).
    mutating func start(
        _ request: Request, _ id: RequestID, after written: Version, until end: Instant
    ) {
        guard admit(.request(request, id, after: written, until: end), id) else { return }
        execute(request, id, after: written, until: end)
    }

    /// Starts a single-key request whose reply has been admitted to the `MemoryBudget`.
    mutating func execute(
        _ request: Request, _ id: RequestID, after written: Version, until end: Instant
    ) {
        switch request {
        case .get(let key, let level, let atLeast):
            guard validate(key, id) else { return }
            let others = context.replies.order.takeIdentical(id.keyOrderTicket, to: request)
            let level = level ?? context.configuration.readConsistency
            if atLeast == nil, others.isEmpty, level == .quorum || written == .zero,
                reads.begin(key, level, id, until: end, &context, replica)
            {
                return
            }
            reads.read(
                key, level: level, atLeast: atLeast ?? written, purpose: .get(id, others),
                deadline: end, &context, &replica)
        case .trackedGet(let key, let atLeast):
            guard validate(key, id) else { return }
            startTrackedRead(key, id, atLeast: atLeast ?? written, until: end)
        case .set(let key, let value, let contentType, let expiration, let level, let retrying):
            guard validate(key, id), context.validate(value, contentType, id),
                context.requireClusterTime(id),
                context.validate(retrying, keepingExpiry: expiration == .keep, id)
            else { return }
            if retrying == nil, (level ?? context.configuration.writeConsistency) == .quorum,
                writes.begin(
                    setting: key, value, contentType, expiration, id, until: end, &context, replica)
            {
                return
            }
            write(.set(value, contentType), expiration, to: key, level, retrying, id, until: end)
        case .delete(let key, let level, let retrying):
            guard validate(key, id), context.requireClusterTime(id),
                context.validate(retrying, keepingExpiry: false, id)
            else { return }
            write(.delete, .never, to: key, level, retrying, id, after: written, until: end)
        case .expire(let key, let expiration, let level):
            guard validate(key, id), context.requireClusterTime(id) else { return }
            write(.expire, expiration, to: key, level, nil, id, until: end)
        case .atomic(_, let command) where command.mutation != nil:
            let cause = "'\(command.name)' is not a single-key command"
            context.reply(
                .failure(Failure(.badRequest, cause: cause, outcome: .notApplied)), to: id)
        case .atomic(let key, let command):
            guard validate(key, id) else { return }
            if let reply = replica.localReply(to: command, on: key, &context) {
                return context.reply(.atomic(reply, .zero), to: id)
            }
            guard context.requireClusterTime(id) else { return }
            if command.isCompute {
                return atomicCommands.start(
                    compute: command, on: key, id, until: end, &context, &replica)
            }
            let mayBatch = context.replies.order.hasWaiting && command.isBatchable
            let more =
                mayBatch
                ? replySizes.takeCommands(toBatchWith: command, key, id, &context, &replica) : []
            let queued =
                more.isEmpty
                ? QueuedCommand(command, for: .client(id), until: end)
                : QueuedCommand(
                    AtomicCommand(batching: [command] + more.map(\.operation)),
                    for: .clients([id] + more.map(\.id)), until: end)
            atomicCommands.execute(queued, on: key, &context, &replica)
        default: break
        }
    }

    /// Starts a request that does not read or write a single key.
    private mutating func start(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .get, .set, .delete, .expire, .atomic: break
        case .trackedGet: break
        case .invalidations(let sequence): tracker.poll(id, after: sequence, &context)
        case .grep(let query):
            guard requireTopology(id) else { return }
            greps.begin(query, id, deadline: deadline, &context, replica)
        case .ingest(let batch):
            guard requireTopology(id) else { return }
            if ingest.begin(batch, id, deadline: deadline, &context) { advanceIngest() }
        case .grepNext(let stream): greps.next(stream, id, &context, replica)
        case .grepCancel(let stream): greps.cancel(stream, id, &context)
        case .changes(let query): if requireTopology(id) { feeds.open(query, id, &context) }
        case .changesNext(let stream): feeds.next(stream, id, &context)
        case .changesCancel(let stream): feeds.cancel(stream, id, &context)
        case .topology:
            context.reply(
                context.topology.map(Response.topology) ?? .failure(notReadyFailure), to: id)
        case .topologyChange(let change): submit(change, id)
        case .topologyReport(let change): context.reply(topologyReport(after: change), to: id)
        case .stopCheck(let names): context.reply(stopCheck(of: names), to: id)
        case .access, .job:
            context.reply(.failure(AccessDenial.unauthenticated.failure(user: "")), to: id)
        case .systemRecord(let request):
            guard requireTopology(id) else { return }
            atomicCommands.start(request, id, deadline: deadline, &context, &replica)
        case .statistics(let query):
            guard requireTopology(id) else { return }
            keyspaceQueries.beginStatistics(query, id, deadline: deadline, &context, replica)
        case .members: context.reply(.members(members().sorted { $0.name < $1.name }), to: id)
        case .explain(let key):
            context.reply(context.placement(of: key, replica) ?? .failure(notReadyFailure), to: id)
        case .prefixRule(let key):
            guard validate(key, id) else { return }
            context.reply(.prefixRule(context.prefixRules.rule(for: key)), to: id)
        case .flush:
            guard requireTopology(id) else { return }
            flushes.begin(id, &context, &replica)
        case .settings: context.reply(report(.settings), to: id)
        case .health: context.reply(report(.health), to: id)
        case .keyring(let request): keyring.onKeyring(request, id, &context)
        case .repair(let request): context.reply(handleRepairRequest(request), to: id)
        case .chaos(let request):
            guard context.configuration.allowsChaos else {
                return context.reply(.failure(Self.chaosDisabled), to: id)
            }
            context.effects.append(.chaos(request, id))
        }
    }

    /// Starts a mutation as a Paxos round or as a plain write (rule W7).
    private mutating func write(
        _ change: Mutation.Change, _ expiration: Expiration, to key: Key, _ level: Consistency?,
        _ retrying: Version?, _ id: RequestID, after written: Version = .zero, until end: Instant
    ) {
        let level = level ?? context.configuration.writeConsistency
        let mutation = Mutation(change, expiration, level: level)
        let client = ClientWrite(id, key, level, retrying: retrying, until: end)
        if retrying == nil, context.needsRound(mutation, on: key) {
            atomicCommands.execute(
                QueuedCommand(mutation, for: client), on: key, &context, &replica)
        } else if change == .delete {
            reads.read(
                key, level: level, atLeast: written, purpose: .delete(client), deadline: end,
                &context, &replica)
        } else {
            writes.write(mutation, for: client, &context, &replica)
        }
    }

    /// Returns true if the node has joined a cluster; otherwise fails the request.
    mutating func requireTopology(_ id: RequestID) -> Bool {
        if context.topology != nil { return true }
        context.reply(.failure(notReadyFailure), to: id)
        return false
    }

    mutating func validate(_ key: Key, _ id: RequestID) -> Bool {
        if context.routes.maxOwnerCount == 0 {
            context.reply(.failure(notReadyFailure), to: id)
            return false
        }
        guard let failure = context.failure(ofKey: key.bytes) else { return true }
        context.reply(.failure(failure), to: id)
        return false
    }

    var notReadyFailure: Failure {
        Failure(.notReady, formation.notReadyMessage(context))
    }

    private static let queueTimeout = Failure(
        .timedOut,
        "timed out waiting for an earlier request for the same key on this connection;"
            + " nothing was written")

    private static let chaosDisabled = Failure(
        .notEnabled, "chaos is off: start the node with --enable-chaos")

}
