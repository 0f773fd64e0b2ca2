import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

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
        guard admit(.request(request, after: written, until: end), id) else { return }
        execute(request, id, after: written, until: end)
    }

    /// Starts a single-key request whose reply has been admitted to the `ReplyBudget`.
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
            guard validate(key, id), validate(value, contentType, id),
                context.requireClusterTime(id),
                validate(retrying, keepingExpiry: expiration == .keep, id)
            else { return }
            if retrying == nil, (level ?? context.configuration.writeConsistency) == .quorum,
                writes.begin(
                    setting: key, value, contentType, expiration, id, until: end, &context, replica)
            {
                return
            }
            let mutation = Mutation(
                key: key, contentType: contentType, value: value,
                versionChoice: retrying.map(Mutation.VersionChoice.reusing) ?? .now)
            set(mutation, expiration, level: level, id, deadline: end)
        case .delete(let key, let level, let retrying):
            guard validate(key, id), context.requireClusterTime(id),
                validate(retrying, keepingExpiry: false, id)
            else { return }
            let level = level ?? context.configuration.writeConsistency
            let purpose = PendingRead.Purpose.delete(id, level, retrying: retrying)
            guard level == .quorum else {
                return reads.read(
                    key, level: level, atLeast: written, purpose: purpose, deadline: end, &context,
                    &replica)
            }
            reads.read(
                QuorumReadRequest(
                    key: key, ballot: nil, purpose: purpose, atLeast: written, deadline: end),
                &context, &replica)
        case .expire(let key, let expiration, let level):
            guard validate(key, id), context.requireClusterTime(id) else { return }
            let level = level ?? context.configuration.writeConsistency
            reads.read(
                key, level: level, atLeast: written,
                purpose: .expire(ExpiryChange(request: id, expiration: expiration, level: level)),
                deadline: end, &context, &replica)
        case .atomic(let key, let command):
            guard validate(key, id) else { return }
            // Otherwise the script would be forwarded to a proposer that may have an engine.
            if command.isScript, context.configuration.scriptEngine == nil {
                return context.reply(.atomic(.error(ScriptError.noEngine), .zero), to: id)
            }
            if let read = CollectionPageRequest(command), context.isOwner(of: Partition(of: key)),
                let page = read.reply(
                    mayReadDisk: replica.store.hasColdValues,
                    localChunk: {
                        AtomicCommandCoordinator.localChunk($0, of: key, &context, &replica)
                    })
            {
                return context.reply(.atomic(page, .zero), to: id)
            }
            guard context.requireClusterTime(id) else { return }
            if command.isCompute { return start(compute: command, on: key, id, until: end) }
            let mayBatch = context.replies.order.hasWaiting && command.isBatchable
            let more = mayBatch ? takeCommands(toBatchWith: command, key, id) : []
            guard !more.isEmpty else {
                return atomicCommands.execute(
                    command, on: key, .client(id), until: end, &context, &replica)
            }
            atomicCommands.execute(
                AtomicCommand(batching: [command] + more.map(\.operation)), on: key,
                .clients([id] + more.map(\.id)), until: end, &context, &replica)
        default: break
        }
    }

    /// Dequeues the pipelined commands that can run as one batch with `command`. On a full node,
    /// removals are not batched with commands that would have the whole batch rejected. A command
    /// that may have a large reply waits for its own turn in the `ReplyBudget`.
    private mutating func takeCommands(
        toBatchWith command: AtomicCommand, _ key: Key, _ id: RequestID
    ) -> [(operation: AtomicCommand, id: RequestID)] {
        let growth = replica.store.isShortOfSpace ? command.growth : nil
        var (count, replySize) = (0, 0)
        for next in context.replies.order.batchableCommands(id.keyOrderTicket) {
            replySize += expectedReplySize(of: next, on: key)
            guard replySize < ReplyBudget.minReplySize, growth == nil || next.growth == growth
            else {
                break
            }
            count += 1
        }
        return context.replies.order.takeBatchableCommands(id.keyOrderTicket, atMost: count)
    }

    /// Starts a request that does not read or write a single key.
    private mutating func start(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .get, .set, .delete, .expire, .atomic: break
        case .trackedGet: break
        case .invalidations(let sequence): tracker.poll(id, after: sequence, &context)
        case .grep(let query):
            guard context.topology != nil else {
                return context.reply(.failure(notReadyFailure), to: id)
            }
            greps.begin(query, id, deadline: deadline, &context, replica)
        case .ingest(let batch):
            guard requireTopology(id) else { return }
            if ingest.begin(batch, id, deadline: deadline, &context) { advanceIngest() }
        case .grepNext(let stream): greps.next(stream, id, &context, replica)
        case .grepCancel(let stream): greps.cancel(stream, id, &context)
        case .changes(let query): openStream(query, id)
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
        case .systemRecord(let request): start(request, id, deadline: deadline)
        case .statistics(let query):
            guard context.topology != nil else {
                return context.reply(.failure(notReadyFailure), to: id)
            }
            keyspaceQueries.beginStatistics(query, id, deadline: deadline, &context, replica)
        case .members: context.reply(.members(members()), to: id)
        case .explain(let key): context.reply(keyPlacement(of: key), to: id)
        case .prefixRule(let key):
            guard validate(key, id) else { return }
            context.reply(.prefixRule(context.prefixRules.rule(for: key)), to: id)
        case .flush:
            guard context.topology != nil else {
                return context.reply(.failure(notReadyFailure), to: id)
            }
            flushes.begin(id, &context, &replica)
        case .settings: context.reply(report(.settings), to: id)
        case .health: context.reply(.health(health), to: id)
        case .keyring(let request): keyring.onKeyring(request, id, &context)
        case .repair(let request): context.reply(handleRepairRequest(request), to: id)
        case .chaos(let request):
            guard context.configuration.allowsChaos else {
                return context.reply(.failure(Self.chaosDisabled), to: id)
            }
            context.effects.append(.chaos(request, id))
        }
    }

    private mutating func set(
        _ mutation: Mutation, _ expiration: Expiration, level: Consistency?, _ id: RequestID,
        deadline: Instant
    ) {
        let level = level ?? context.configuration.writeConsistency
        var mutation = mutation
        switch expiration {
        case .never, .keep: break
        case .at(let time): mutation.expiry = time
        case .after(let time): mutation.ttl = time
        }
        let isRetry = mutation.versionChoice != .now
        if expiration == .keep || (!isRetry && needsReadBeforeWrite(mutation.key, level)) {
            let purpose = PendingRead.Purpose.set(
                id, mutation, level: level, keepsExpiry: expiration == .keep)
            guard level == .quorum else {
                return reads.read(
                    mutation.key, level: level, purpose: purpose, deadline: deadline, &context,
                    &replica)
            }
            return reads.read(
                QuorumReadRequest(
                    key: mutation.key, ballot: nil, purpose: purpose, atLeast: .zero,
                    deadline: deadline), &context, &replica)
        }
        writes.write(
            mutation, level: level,
            purpose: isRetry ? .retry(id, existed: true) : .client(id, existed: true),
            deadline: deadline, &context, &replica)
    }

    /// Whether a SET must first read the stored version, to choose a higher one: above level ONE,
    /// if this node is not an owner and an owner is unreachable. A SET may retry with a higher
    /// version only if no read can have seen its first attempt, and an unreachable owner cannot
    /// confirm that (rule W2).
    private func needsReadBeforeWrite(_ key: Key, _ level: Consistency) -> Bool {
        let partition = Partition(of: key)
        guard level != .one, !context.isOwner(of: partition), let topology = context.topology else {
            return false
        }
        return !topology.owners(of: partition).allSatisfy { context.isReachable($0) }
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

    private mutating func validate(_ value: [UInt8], _ type: ContentType, _ id: RequestID) -> Bool {
        let failure =
            type.isInternal ? Self.reserved(type) : context.sizeFailure(ofValue: value.count)
        guard let failure else { return true }
        context.reply(.failure(failure), to: id)
        return false
    }

    /// Validates the version of a client's retry, and replies with a failure if it is invalid. The
    /// version must not be too far ahead of this node's clock, and the retry must not preserve the
    /// expiry.
    private mutating func validate(
        _ retrying: Version?, keepingExpiry: Bool, _ id: RequestID
    ) -> Bool {
        guard let retrying else { return true }
        if keepingExpiry {
            context.reply(.failure(Self.retryKeepsExpiry), to: id)
            return false
        }
        guard !context.clock.observe(retrying.clock, at: context.now.wall) else { return true }
        context.reply(.failure(Self.versionAhead(retrying)), to: id)
        return false
    }
}

/// The failures with which a node rejects requests.
extension Node {
    var notReadyFailure: Failure {
        Failure(.notReady, formation.notReadyMessage(context))
    }

    private static let queueTimeout = Failure(
        .timedOut,
        "timed out waiting for an earlier request for the same key on this connection;"
            + " nothing was written")

    private static let chaosDisabled = Failure(
        .notEnabled, "chaos is off: start the node with --enable-chaos")

    /// The failure for a retry under an earlier version that asks to keep the key's expiry. That
    /// expiry may have changed since the first attempt, and one version must always identify the
    /// same record (rule V2).
    private static let retryKeepsExpiry = Failure(
        .badRequest,
        "a retry under the same version cannot preserve the expiry: send a new write instead")

    private static func reserved(_ type: ContentType) -> Failure {
        Failure(.badRequest, "content type \(type.rawValue) is reserved; nothing was written")
    }

    private static func versionAhead(_ version: Version) -> Failure {
        Failure(
            .badRequest,
            "version \(version) is more than \(VersionClock.tolerance) ahead of this node's clock; "
                + "nothing was written")
    }
}
