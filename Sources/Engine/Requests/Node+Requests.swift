import GrepvineDistCore
import GrepvineStorage

/// What clients ask, whatever face they came through.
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

    /// Requests whose connection has been answered what it asked before about the same key.
    mutating func startWaiting() {
        while let (next, written) = context.replies.order.takeReady() {
            guard context.now.instant < next.deadline else {
                context.reply(.failure(Self.neverBegan), to: next.id)
                continue
            }
            // What a majority answers is never older anyway.
            start(next.request, next.id, after: written, until: next.deadline)
            passOn()
        }
    }

    /// What is about one key.
    ///
    /// - Parameter written: the newest version that the same connection has just written to the
    ///   key: what it reads is not older, at ONE neither (R4).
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

    /// What is about no single key.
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

    /// Whether a write may end without an answer to the question if it must be stamped anew: while
    /// an owner is away and this node is none, nobody could tell that no read has found it (W2).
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

    /// A version that a client gives back must be one that a node may have stamped by now.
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

/// What nodes say when they cannot.
extension Node {
    var notReady: Failure {
        Failure(.notReady, "this node belongs to no cluster yet: \(formation.waiting(context))")
    }

    private static let neverBegan = Failure(
        .timedOut,
        "the time was over before what this connection had asked about the key before was done;"
            + " nothing was written")

    private static let chaosIsOff = Failure(
        .notEnabled, "chaos is off: start the node with --enable-chaos")

    /// The kept expiry may be another one by now, and a version names one record (V2).
    private static let retryKeepsExpiry = Failure(
        .badRequest, "a retry under the same version cannot keep the expiry: write anew")

    private static func versionAhead(_ version: Version) -> Failure {
        Failure(
            .badRequest,
            "version \(version) is more than \(VersionClock.tolerance) ahead of this node's clock; "
                + "nothing was written")
    }
}
