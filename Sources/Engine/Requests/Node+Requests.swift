import GrepvineDistCore
import GrepvineStorage

/// Validation and dispatch of client requests from all front ends.
extension Node {
    mutating func onRequest(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .grepNext, .grepCancel: break
        default: context.metrics.requests += 1
        }
        let end =
            context.now.instant
            + min(deadline ?? .seconds(3600), context.timeouts.operation)
        guard let key = request.orderedKey else {
            return start(request, id, deadline: deadline)
        }
        var id = id
        id.line = KeyOrder.line(of: id.session, key)
        guard context.replies.order.enter(id.line, request, id, deadline: end) else { return }
        start(request, id, after: .zero, until: end)
    }

    /// Starts the queued requests whose predecessor on the same connection and key has its reply.
    mutating func startWaiting() {
        while let (next, written) = context.replies.order.takeReady() {
            guard context.now.instant < next.deadline else {
                context.reply(.failure(Self.neverBegan), to: next.id)
                continue
            }
            // `written` matters only at ONE: a quorum read never returns an older version.
            start(next.request, next.id, after: written, until: next.deadline)
            passOn()
        }
    }

    /// Starts a single-key request.
    ///
    /// - Parameter written: The newest version that the same connection has just written to the
    ///   key. Reads return nothing older, even at ONE (R4).
    private mutating func start(
        _ request: Request, _ id: RequestID, after written: Version, until end: Instant
    ) {
        switch request {
        case .get(let key, let level, let atLeast):
            guard accepts(key, id) else { return }
            let others = context.replies.order.takeEqual(id.line, to: request)
            let level = level ?? context.configuration.readConsistency
            if atLeast == nil, others.isEmpty, level == .quorum || written == .zero,
                reads.begin(key, level, id, until: end, &context, replica)
            {
                return
            }
            reads.read(
                key, level: level, atLeast: atLeast ?? written, purpose: .get(id, others),
                deadline: end, &context, &replica)
        case .set(let key, let value, let contentType, let expiration, let level, let retrying):
            guard accepts(key, id), accepts(value, id), context.knowsTime(id),
                accepts(retrying, keepingExpiry: expiration == .keep, id)
            else { return }
            if retrying == nil, (level ?? context.configuration.writeConsistency) == .quorum,
                writes.begin(
                    setting: key, value, contentType, expiration, id, until: end, &context, replica)
            {
                return
            }
            let mutation = Mutation(
                key: key, contentType: contentType, value: value,
                place: retrying.map(Mutation.Place.again) ?? .now)
            set(mutation, expiration, level: level, id, deadline: end)
        case .delete(let key, let level, let retrying):
            guard accepts(key, id), context.knowsTime(id),
                accepts(retrying, keepingExpiry: false, id)
            else { return }
            let level = level ?? context.configuration.writeConsistency
            reads.read(
                key, level: level, atLeast: written,
                purpose: .delete(id, level, retrying: retrying), deadline: end, &context, &replica)
        case .expire(let key, let expiration, let level):
            guard accepts(key, id), context.knowsTime(id) else { return }
            let level = level ?? context.configuration.writeConsistency
            reads.read(
                key, level: level, atLeast: written,
                purpose: .expire(ExpiryChange(request: id, expiration: expiration, level: level)),
                deadline: end, &context, &replica)
        case .operate(let key, let operation):
            guard accepts(key, id) else { return }
            if let read = CollectionRead(operation), context.isOwner(of: Partition(of: key)),
                let page = read.reply(localChunk: {
                    Operations.localChunk($0, of: key, &context, &replica)
                })
            {
                return context.reply(.operated(page, .zero), to: id)
            }
            guard context.knowsTime(id) else { return }
            let more = operation.mayJoin ? context.replies.order.takeOperations(id.line) : []
            guard !more.isEmpty else {
                return operations.operate(
                    operation, on: key, .client(id), until: end, &context, &replica)
            }
            operations.operate(
                Operation(together: [operation] + more.map(\.operation)), on: key,
                .clients([id] + more.map(\.id)), until: end, &context, &replica)
        default: break
        }
    }

    /// Starts a request that does not read or write a single key.
    private mutating func start(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .get, .set, .delete, .expire, .operate: break
        case .grep(let query):
            guard context.topology != nil else { return context.reply(.failure(notReady), to: id) }
            greps.begin(query, id, deadline: deadline, &context, replica)
        case .grepNext(let stream): greps.next(stream, id, &context)
        case .grepCancel(let stream): greps.cancel(stream, id, &context)
        case .topology:
            context.reply(context.topology.map(Response.topology) ?? .failure(notReady), to: id)
        case .members: context.reply(.members(members()), to: id)
        case .explain(let key): context.reply(explanation(of: key), to: id)
        case .flush:
            guard context.topology != nil else { return context.reply(.failure(notReady), to: id) }
            flushes.begin(id, &context, &replica)
        case .settings: context.reply(.settings(context.configuration.settings), to: id)
        case .condition: context.reply(.condition(condition), to: id)
        case .keyring(let request): keyring.onKeyring(request, id, &context)
        case .repair(let request): context.reply(repaired(request), to: id)
        case .chaos(let request):
            guard context.configuration.allowsChaos else {
                return context.reply(.failure(Self.chaosIsOff), to: id)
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
        case .after(let time): mutation.lifetime = time
        }
        let isRetry = mutation.place != .now
        if expiration == .keep || (!isRetry && mustLookFirst(mutation.key, level)) {
            let purpose = PendingRead.Purpose.set(
                id, mutation, level: level, keepsExpiry: expiration == .keep)
            return reads.read(
                mutation.key, level: level, purpose: purpose, deadline: deadline, &context, &replica
            )
        }
        writes.write(
            mutation, level: level,
            purpose: isRetry ? .retry(id, existed: true) : .client(id, existed: true),
            deadline: deadline, &context, &replica)
    }

    /// Whether a SET must read the key first, to choose a version above the stored one. This
    /// applies if this node is not an owner and an owner is unreachable. After a conflict, the
    /// coordinator could then not prove that no read has returned the first version, which a retry
    /// with a new version requires (W2).
    private func mustLookFirst(_ key: Key, _ level: Consistency) -> Bool {
        let partition = Partition(of: key)
        guard level != .one, !context.isOwner(of: partition), let topology = context.topology else {
            return false
        }
        return !topology.owners(of: partition).allSatisfy { context.isReachable($0) }
    }

    private mutating func accepts(_ key: Key, _ id: RequestID) -> Bool {
        if context.topology == nil {
            context.reply(.failure(notReady), to: id)
            return false
        }
        guard let refusal = context.refusal(ofKey: key.bytes.count) else { return true }
        context.reply(.failure(refusal), to: id)
        return false
    }

    private mutating func accepts(_ value: [UInt8], _ id: RequestID) -> Bool {
        guard let refusal = context.refusal(ofValue: value.count) else { return true }
        context.reply(.failure(refusal), to: id)
        return false
    }

    /// Validates the version of a client's retry, and replies with a failure if it is invalid. The
    /// version must not be too far ahead of this node's clock, and the retry must not preserve the
    /// expiry.
    private mutating func accepts(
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
    var notReady: Failure {
        Failure(.notReady, "this node has not joined a cluster yet: \(formation.waiting(context))")
    }

    private static let neverBegan = Failure(
        .timedOut,
        "timed out waiting for an earlier request for the same key on this connection;"
            + " nothing was written")

    private static let chaosIsOff = Failure(
        .notEnabled, "chaos is off: start the node with --enable-chaos")

    /// The stored expiry may have changed since the first attempt, and one version must always
    /// identify the same record (V2).
    private static let retryKeepsExpiry = Failure(
        .badRequest, "a retry under the same version cannot preserve the expiry: send a new write instead")

    private static func versionAhead(_ version: Version) -> Failure {
        Failure(
            .badRequest,
            "version \(version) is more than \(VersionClock.tolerance) ahead of this node's clock; "
                + "nothing was written")
    }
}
