import GrepvineDistCore
import GrepvineStorage

/// What clients ask, whatever face they came through.
extension Node {
    mutating func onRequest(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .grepNext, .grepCancel: break
        default: ground.metrics.requests += 1
        }
        let end =
            ground.now.instant
            + min(deadline ?? .seconds(3600), ground.timeouts.operation)
        guard let key = request.orderedKey else {
            return start(request, id, deadline: deadline)
        }
        var id = id
        id.line = KeyOrder.line(of: id.session, key)
        guard ground.order.enter(id.line, request, id, deadline: end) else { return }
        start(request, id, after: .zero, until: end)
    }

    /// Requests whose connection has been answered what it asked before about the same key.
    mutating func startWaiting() {
        while let (next, written) = ground.order.takeReady() {
            guard ground.now.instant < next.deadline else {
                ground.reply(.failure(Self.neverBegan), to: next.id)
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
            let others = ground.order.takeEqual(id.line, to: request)
            let level = level ?? ground.configuration.readConsistency
            if atLeast == nil, others.isEmpty, level == .quorum || written == .zero,
                reads.begin(key, level, id, until: end, &ground)
            {
                return
            }
            reads.read(
                key, level: level, atLeast: atLeast ?? written, purpose: .get(id, others),
                deadline: end, &ground)
        case .set(let key, let value, let contentType, let expiration, let level, let retrying):
            guard accepts(key, id), accepts(value, id), ground.knowsTime(id),
                accepts(retrying, keepingExpiry: expiration == .keep, id)
            else { return }
            if retrying == nil, (level ?? ground.configuration.writeConsistency) == .quorum,
                writes.begin(setting: key, value, contentType, expiration, id, until: end, &ground)
            {
                return
            }
            let mutation = Mutation(
                key: key, contentType: contentType, value: value,
                place: retrying.map(Mutation.Place.again) ?? .now)
            set(mutation, expiration, level: level, id, deadline: end)
        case .delete(let key, let level, let retrying):
            guard accepts(key, id), ground.knowsTime(id),
                accepts(retrying, keepingExpiry: false, id)
            else { return }
            let level = level ?? ground.configuration.writeConsistency
            reads.read(
                key, level: level, atLeast: written,
                purpose: .delete(id, level, retrying: retrying), deadline: end, &ground)
        case .expire(let key, let expiration, let level):
            guard accepts(key, id), ground.knowsTime(id) else { return }
            let level = level ?? ground.configuration.writeConsistency
            reads.read(
                key, level: level, atLeast: written,
                purpose: .expire(ExpiryChange(request: id, expiration: expiration, level: level)),
                deadline: end, &ground)
        case .operate(let key, let operation):
            guard accepts(key, id) else { return }
            if let read = CollectionRead(operation), ground.isOwner(of: Partition(of: key)),
                let page = read.reply(localChunk: { Operations.localChunk($0, of: key, &ground) })
            {
                return ground.reply(.operated(page, .zero), to: id)
            }
            guard ground.knowsTime(id) else { return }
            let more = operation.mayJoin ? ground.order.takeOperations(id.line) : []
            guard !more.isEmpty else {
                return operations.operate(operation, on: key, .client(id), until: end, &ground)
            }
            operations.operate(
                Operation(together: [operation] + more.map(\.operation)), on: key,
                .clients([id] + more.map(\.id)), until: end, &ground)
        default: break
        }
    }

    /// What is about no single key.
    private mutating func start(_ request: Request, _ id: RequestID, deadline: Duration?) {
        switch request {
        case .get, .set, .delete, .expire, .operate: break
        case .grep(let query):
            guard ground.topology != nil else { return ground.reply(.failure(notReady), to: id) }
            greps.begin(query, id, deadline: deadline, &ground)
        case .grepNext(let stream): greps.next(stream, id, &ground)
        case .grepCancel(let stream): greps.cancel(stream, id, &ground)
        case .topology:
            ground.reply(ground.topology.map(Response.topology) ?? .failure(notReady), to: id)
        case .members: ground.reply(.members(members()), to: id)
        case .explain(let key): ground.reply(explanation(of: key), to: id)
        case .flush:
            guard ground.topology != nil else { return ground.reply(.failure(notReady), to: id) }
            flushes.begin(id, &ground)
        case .settings: ground.reply(.settings(ground.configuration.settings), to: id)
        case .condition: ground.reply(.condition(condition), to: id)
        case .keyring(let request): keyring.onKeyring(request, id, &ground)
        case .repair(let request): ground.reply(repaired(request), to: id)
        case .chaos(let request):
            guard ground.configuration.allowsChaos else {
                return ground.reply(.failure(Self.chaosIsOff), to: id)
            }
            ground.effects.append(.chaos(request, id))
        }
    }

    private mutating func set(
        _ mutation: Mutation, _ expiration: Expiration, level: Consistency?, _ id: RequestID,
        deadline: Instant
    ) {
        let level = level ?? ground.configuration.writeConsistency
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
                mutation.key, level: level, purpose: purpose, deadline: deadline, &ground)
        }
        writes.write(
            mutation, level: level,
            purpose: isRetry ? .retry(id, existed: true) : .client(id, existed: true),
            deadline: deadline, &ground)
    }

    /// Whether a write may end without an answer to the question if it must be stamped anew: while
    /// an owner is away and this node is none, nobody could tell that no read has found it (W2).
    private func mustLookFirst(_ key: Key, _ level: Consistency) -> Bool {
        let partition = Partition(of: key)
        guard level != .one, !ground.isOwner(of: partition), let topology = ground.topology else {
            return false
        }
        return !topology.owners(of: partition).allSatisfy { ground.isReachable($0) }
    }

    private mutating func accepts(_ key: Key, _ id: RequestID) -> Bool {
        if ground.topology == nil {
            ground.reply(.failure(notReady), to: id)
            return false
        }
        guard let refusal = ground.refusal(ofKey: key.bytes.count) else { return true }
        ground.reply(.failure(refusal), to: id)
        return false
    }

    private mutating func accepts(_ value: [UInt8], _ id: RequestID) -> Bool {
        guard let refusal = ground.refusal(ofValue: value.count) else { return true }
        ground.reply(.failure(refusal), to: id)
        return false
    }

    /// A version that a client gives back must be one that a node may have stamped by now.
    private mutating func accepts(
        _ retrying: Version?, keepingExpiry: Bool, _ id: RequestID
    ) -> Bool {
        guard let retrying else { return true }
        if keepingExpiry {
            ground.reply(.failure(Self.retryKeepsExpiry), to: id)
            return false
        }
        guard !ground.clock.observe(retrying.clock, at: ground.now.wall) else { return true }
        ground.reply(.failure(Self.versionAhead(retrying)), to: id)
        return false
    }
}

/// What nodes say when they cannot.
extension Node {
    var notReady: Failure {
        Failure(.notReady, "this node belongs to no cluster yet: \(formation.waiting(ground))")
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
