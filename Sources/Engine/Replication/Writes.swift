import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates writes. It sends each record to all replicas, and replies once
/// the consistency level is met.
struct Writes: ~Copyable {
    /// The fast-path writes in flight, with their records. A client's QUORUM write stays here as
    /// long as all replicas are reachable and accept it (decision 0040).
    var ordinary: WorkRow<OrdinaryWrite>
    /// A buffer that is reused for each batch of replies.
    var spareBatch = FrameBatch()
    /// The general-path writes in flight.
    var single = PendingWrites()

    /// - Parameter firstID: The start of the fast path's request IDs; see `InFlightQueue`.
    init(firstID: UInt64) { ordinary = WorkRow(first: firstID) }

    var count: Int { single.count + ordinary.count }

    /// Whether the outcome of any write has not been reported yet.
    var hasUnanswered: Bool { single.hasUnanswered || ordinary.contains { !$0.isAnswered } }

    mutating func giveBackRoom() {
        ordinary.giveBackRoom()
        single.giveBackRoom()
    }

    /// Assigns a version to a mutation and starts the write on the general path.
    mutating func write(
        _ mutation: Mutation, level: Consistency, purpose: PendingWrite.Purpose, deadline: Instant,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: mutation.key)
        let owners = context.topology?.owners(of: partition) ?? []
        let (version, stamp) = place(mutation.place, partition, &context, replica)
        var isNew = true
        if case .changing = mutation.place { isNew = false }
        let record = Record(
            key: mutation.key, version: version, kind: mutation.kind,
            expiry: expiry(mutation.lifetime, of: version, isNew: isNew, context)
                ?? mutation.expiry,
            contentType: mutation.contentType, value: mutation.value
        ).encoded()
        // The local write is deferred until other replicas have accepted. Exceptions: a reused
        // version may be stored here already, and at ONE the local replica may be the only one to
        // accept in time.
        let isLast = stamp != .again && level != .one && owners.count > 1
        let coordinator = WriteCoordinator(
            owners: owners, level: level, version: version, stamp: stamp,
            last: isLast ? context.id : nil)
        write(
            PendingWrite(
                coordinator: coordinator, record: record, partition: partition,
                lifetime: isNew ? mutation.lifetime : nil, purpose: purpose, deadline: deadline,
                began: context.now.instant, isNew: isNew),
            &context, &replica)
    }

    private mutating func place(
        _ place: Mutation.Place, _ partition: Partition, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> (Version, WriteCoordinator.Stamp) {
        switch place {
        case .now: return (context.clock.next(at: context.now.wall), .clock)
        case .again(let version): return (version, .again)
        case .above(let seen):
            // The new version stays below `seen` if that came from a clock too far ahead to follow
            // (V3).
            let version = context.clock.next(at: context.now.wall)
            return (version, version > seen ? .majority : .clock)
        // Replicas reject versions as old as a record that they have evicted, so take a new version
        // from the clock.
        case .changing(let seen) where context.limits.eviction == .s3fifo:
            return self.place(.above(seen), partition, &context, replica)
        case .changing(let seen):
            let fence = Version.limit(replica.fenceTable.fence(of: partition))
            return (max(seen, fence).changed(salt: salt(&context)), .majority)
        }
    }

    /// Converts a TTL to an expiry time. The TTL counts from the version's timestamp, so that a
    /// retry under the same version writes an identical record (V2). It counts from now if the
    /// timestamp does not reflect the current time: a rewritten record keeps its old timestamp, and
    /// another node's clock may be ahead.
    private func expiry(
        _ lifetime: Duration?, of version: Version, isNew: Bool, _ context: borrowing NodeContext
    ) -> WallTime? {
        let stamp = version.clock.wall
        let isRight = isNew && stamp - context.now.wall <= VersionClock.tolerance
        return lifetime.map { (isRight ? stamp : context.now.wall) + $0 }
    }

    /// Returns a cluster-wide unique value that distinguishes concurrent successors of the same
    /// version.
    private func salt(_ context: inout NodeContext) -> UInt64 {
        Mix.fold(context.clock.origin, context.nextID() | 1 << 63)
    }

    /// Starts a write whose record already has its version. Fails immediately if too few replicas
    /// are reachable or too many writes are pending.
    mutating func write(
        _ write: PendingWrite, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let (owners, level) = (write.coordinator.owners, write.coordinator.level)
        if let shortfall = Shortfall.ifAny(
            owners: owners, level: level, isLive: { context.isReachable($0) })
        {
            return finish(write, with: .failed(shortfall), &context)
        }
        guard single.hasRoom(for: write.record.count, context.limits) else {
            context.metrics.overloaded += 1
            return finish(write, with: .failed(context.tooManyPending(owners, level)), &context)
        }
        let id = context.nextID()
        single.insert(write, id)
        context.timers.add(.write(id), due: context.now.instant + context.timeouts.retry)
        send(id, to: owners, isFirst: true, &context, &replica)
    }

    /// Sends the current attempt to `owners`, and handles the results that are known immediately:
    /// the local replica's reply, and unreachable replicas.
    mutating func send(
        _ id: UInt64, to owners: [NodeID], isFirst: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = single[id] else { return }
        let expected = write.isRepair ? write.coordinator.version : nil
        let isForOthers = owners.count > 1 || owners.first != context.id
        let message = WriteMessage(expected: expected, ballot: write.ballot)
        let body = isForOthers ? message.encoded(with: write.record, answers: write.answers) : []
        var answers: [(NodeID, WriteCoordinator.Reply)] = []
        for owner in owners where owner != context.id {
            // Skip a replica that is down: it gets a hint later, and its outbox would only fill up.
            let isSent =
                !(isFirst && !context.isReachable(owner))
                && context.send(.write, id, body, to: owner, deadline: write.deadline)
            // A failed retransmission proves nothing, because an earlier copy may have arrived.
            if !isSent, isFirst { answers.append((owner, .unreachable)) }
        }
        if owners.contains(context.id), !write.coordinator.isKeptBack {
            let answer = replica.merge(
                write.record, expected: expected, ballot: write.ballot, &context)
            answers.append((context.id, answer))
        }
        for (owner, answer) in answers {
            onWriteReply(answer, of: id, from: owner, &context, &replica)
        }
    }

    /// Handles a replica's reply to one write attempt. A reply after the deadline fails the write:
    /// this node may have been paused, and the replica may have lost what it acknowledged.
    ///
    /// - Returns: False if the attempt is unknown, for example because it has finished.
    @discardableResult
    mutating func onWriteReply(
        _ reply: WriteCoordinator.Reply, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        if let index = ordinary.index(of: id) { resume(index, &context) }
        if let began = single[id]?.began, reply.isAnswer {
            context.noteAnswer(of: owner, after: context.now.instant - began)
        }
        let step = single.update(id) { write in
            guard context.now.instant < write.deadline else { return write.coordinator.expire() }
            // A read repair under a ballot fails instead of waiting for a promise. The promise
            // belongs to a later command, which may itself be waiting for this one.
            let step = write.coordinator.receive(
                reply, from: owner, attempt: write.coordinator.version)
            guard reply == .promised, write.isRepair, write.ballot != nil else { return step }
            return write.coordinator.expire(.conflict)
        }
        guard let step else { return false }
        if reply == .promised, step == .wait { askAgain(id, &context) }
        if step == .wait {
            lookAround(id, &context, &replica)
        } else {
            proceed(id, step, &context, &replica)
        }
        return true
    }

    mutating func askAgain(
        _ id: UInt64, after pause: Duration = .milliseconds(5), _ context: inout NodeContext
    ) {
        guard single[id]?.asksAgain == false else { return }
        _ = single.update(id) { $0.asksAgain = true }
        context.goOn(.askAgain(id), after: pause)
    }

    /// Resends a write to the replicas at which a promise blocked it, and checks again for a
    /// conflict. By now the promises may have ended, or a majority may hold a newer write.
    mutating func askAgainDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let owners = single.update(id) { write in
            write.asksAgain = false
            let owners = write.coordinator.promised
            if !owners.isEmpty {
                write.began = nil
                write.coordinator.repeated()
            }
            return owners
        }
        guard let owners else { return }
        send(id, to: owners, isFirst: false, &context, &replica)
        lookAround(id, &context, &replica)
    }

    mutating func proceed(
        _ id: UInt64, _ step: WriteCoordinator.Step, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch step {
        case .wait: break
        case .store:
            guard let write = single[id] else { break }
            let answer =
                write.coordinator.stamp == .clock
                ? replica.mergeOwn(write.record, &context)
                : replica.merge(write.record, expected: nil, ballot: write.ballot, &context)
            onWriteReply(answer, of: id, from: context.id, &context, &replica)
            return
        case .restamp(let above): restamp(id, above: above, &context, &replica)
        case .finish(let outcome):
            guard let write = single[id], !write.isAnswered else { break }
            _ = single.update(id) { $0.isAnswered = true }
            finish(write, with: outcome, &context)
        }
        settle(id, &context, &replica)
    }

    /// Retires a write whose outcome has been reported, unless it is worth waiting for the
    /// remaining replicas. Waiting continues only while one of them is reachable and not
    /// overloaded, and at most half of the capacity for pending writes is in use.
    mutating func settle(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        guard let write = single[id], write.isAnswered else { return }
        let missing = write.coordinator.missing
        let full = write.coordinator.full
        if missing.allSatisfy({ !context.isReachable($0) || full.contains($0) })
            || single.isCrowded(context.limits)
        {
            giveUp(id, &context, &replica)
        }
    }

    /// Retries a write with a version above `blockingVersion`, when no read can have returned its
    /// first version (W2). The retry gets a new attempt ID, so late replies to the first attempt
    /// are ignored.
    private mutating func restamp(
        _ id: UInt64, above obstacle: Version, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        var obstacle = obstacle
        if let write = single[id], write.coordinator.isKeptBack {
            let (stored, reply) = earlier(write, context, replica)
            if let reply, let step = single.update(id, { $0.coordinator.wasStored(reply) }) {
                return proceed(id, step, &context, &replica)
            }
            obstacle = max(obstacle, stored)
        }
        guard var write = single.remove(id) else { return }
        context.metrics.restamps += 1
        let next: Version?
        if write.coordinator.stamp == .majority {
            // Choose a version just above the purge horizon, so that any later write still wins.
            next = obstacle.changed(salt: salt(&context))
        } else {
            next = context.clock.next(above: obstacle, at: context.now.wall)
        }
        guard let next else {
            // The blocking version is further ahead than this node's clock may advance (V3).
            let step = write.coordinator.expire()
            if case .finish(let outcome) = step { finish(write, with: outcome, &context) }
            return
        }
        // The successor of an old version has an old timestamp, so the expiry is not recomputed
        // from it.
        let lifetime = write.coordinator.stamp == .majority ? nil : write.lifetime
        let expiry = expiry(lifetime, of: next, isNew: true, context)
        Record.restamp(&write.record, next, expiry: expiry)
        write.coordinator.restarted(version: next)
        write.began = context.now.instant
        write.asksAgain = false
        let attempt = context.nextID()
        single.insert(write, attempt)
        context.timers.add(.write(attempt), due: context.now.instant + context.timeouts.retry)
        send(attempt, to: write.coordinator.owners, isFirst: true, &context, &replica)
    }

    /// Handles a write's retry timer: resends the record to the replicas that have not acknowledged
    /// it, which is idempotent. At the deadline, the write fails and is retired.
    mutating func due(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard let write = single[id] else { return }
        if write.deadline <= context.now.instant {
            if let step = single.update(id, { $0.coordinator.expire() }) {
                proceed(id, step, &context, &replica)
            }
            return giveUp(id, &context, &replica)
        }
        let interval = context.timeouts.retry
        context.timers.add(.write(id), due: min(write.deadline, context.now.instant + interval))
        _ = single.update(id) {
            $0.coordinator.repeated()
            $0.began = nil
        }
        let full = write.coordinator.full
        let missing = write.coordinator.missing.filter { !full.contains($0) }
        for owner in missing where !write.coordinator.hasHeard(of: owner) {
            context.noteSilence(of: owner)
        }
        let waiting = missing.filter { !context.peers.isHeld($0) }
        send(id, to: waiting, isFirst: false, &context, &replica)
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    mutating func failAll(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in single.ids where single[id]?.coordinator.owners.contains(owner) == true {
            onWriteReply(.lost, of: id, from: owner, &context, &replica)
        }
    }

    /// Stops tracking a write, and hands it to hinted handoff for the replicas that still lack it
    /// (H1). If no replica is known to hold the write, a hint would apply a write that was reported
    /// as failed, so the partition is marked for anti-entropy instead.
    private mutating func giveUp(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = single.remove(id) else { return }
        // This node was paused while the other replicas accepted the write. No other node has a
        // hint for it, so store the record now.
        if write.coordinator.isMissingHere,
            replica.merge(write.record, expected: nil, ballot: write.ballot, &context) != .accepted
        {
            replica.noteMissed(write.partition, context)
        }
        let missing = write.coordinator.missing
        guard !write.coordinator.holders.isEmpty else {
            for owner in missing { context.markDirty(write.partition, at: owner) }
            return
        }
        context.events.append(.missed(write, by: missing))
    }

    /// Reports the outcome of a write to the client or component that requested it.
    private mutating func finish(
        _ write: PendingWrite, with outcome: WriteCoordinator.Outcome, _ context: inout NodeContext
    ) {
        switch write.purpose {
        case .client(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(response(to: outcome, write, existed: existed, context), to: request)
        case .retry(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(retried(outcome, write, existed: existed, context), to: request)
        case .readRepair, .operation, .piece, .program, .decided:
            context.events.append(.hasWritten(write.purpose, write.partition, outcome))
        case .cleanup: break
        }
    }

    /// Builds the response to a client's retry under an earlier version. A failure is indefinite,
    /// because the first attempt may have been applied, unless the replicas know that they never
    /// held that version. A newer stored version means that the first attempt can no longer be
    /// applied.
    private func retried(
        _ outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        let version = write.coordinator.version
        func rejected(_ code: Failure.Code, _ reason: String) -> Response {
            .failure(
                Failure(
                    code, cause: "retry rejected: \(reason)", outcome: .unknown, version: version))
        }
        switch outcome {
        case .conflict(let newer, isDefinite: true):
            let cause = "version \(version) is older than the stored version \(newer)"
            return .failure(Failure(.conflict, cause: cause, outcome: .notApplied))
        case .conflict(let newer, isDefinite: false):
            return rejected(.conflict, "the key has the newer version \(newer)")
        case .failed(let shortfall) where shortfall.code == .badRequest:
            return rejected(.badRequest, "the value, type or expiry differs from the first attempt")
        case .failed(let shortfall) where shortfall.code == .conflict:
            return rejected(.conflict, "the version is older than the purge horizon")
        case .failed, .written:
            return response(to: outcome, write, existed: existed, context).indefinite
        }
    }

    private func response(
        to outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        switch outcome {
        case .written(let version, let acks):
            .written(
                WriteReceipt(
                    version: version, acks: acks, owners: write.coordinator.owners.count,
                    existed: existed))
        case .conflict(let newer, let isDefinite):
            .failure(
                Failure(
                    .conflict, cause: "conflict with a concurrent write (version \(newer))",
                    outcome: isDefinite ? .notApplied : .unknown))
        case .failed(let shortfall): .failure(shortfall.failure(naming: { context.name(of: $0) }))
        }
    }
}

extension Response {
    /// This response with any failure marked as indefinite: something may have been written.
    var indefinite: Response {
        guard case .failure(let failure) = self else { return self }
        return .failure(failure.indefinite)
    }
}

extension PendingWrite {
    var key: Key {
        record.withUnsafeBytes { Key(Array(RecordView(start: $0.baseAddress!).key)) }
    }
}
