package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that coordinates writes. It sends each record to all replicas, and replies once
/// the consistency level is met.
package struct WritePath: ~Copyable {
    /// The fast-path writes in flight, with their records. A client's QUORUM write stays here as
    /// long as a quorum is reachable and no replica rejects it (docs/design/replication.md).
    package var fastPath: FastPathRequestQueue<PendingFastWrite>
    /// A buffer that is reused for each batch of replies.
    var spareBatch = ReplicaPrefetchBatch()
    /// Empty between events.
    var missed = MissedRecords()
    /// The purposes of the fast-path writes of Paxos rounds and transactions.
    var purposes = SlotArray<PendingWrite.Purpose>()
    /// The general-path writes in flight.
    package var generalPath = PendingWrites()

    /// - Parameter firstID: The start of the fast path's request IDs; see `FastPathRequestQueue`.
    package init(firstID: UInt64) { fastPath = FastPathRequestQueue(first: firstID) }

    package var count: Int { generalPath.count + fastPath.count }

    /// Whether the outcome of any write has not been reported yet.
    package var hasWaitingClients: Bool {
        generalPath.hasWaitingClients || fastPath.contains { !$0.hasReplied }
    }

    package mutating func releaseSpareCapacity() {
        fastPath.releaseSpareCapacity()
        generalPath.releaseSpareCapacity()
    }

    /// Starts a set or delete as a plain write.
    package mutating func write(
        _ mutation: Mutation, for client: ClientWrite, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let (partition, level) = (Partition(of: client.key), client.level)
        let version = client.version ?? context.clock.next(at: context.now.wall)
        var record = Record.tombstone(client.key, version)
        var ttl: Duration?
        if case .set(let value, let type) = mutation.change {
            record = Record(key: client.key, version: version, contentType: type, value: value)
            if case .after(let time) = mutation.expiration { ttl = time }
            record.expiry = expiry(ttl, of: version, context)
            if case .at(let time) = mutation.expiration { record.expiry = time }
        }
        // The local write is deferred until other replicas have accepted. Exceptions: a reused
        // version may be stored here already, and if one acknowledgement is enough, the local
        // replica may be the only one to accept in time.
        let owners = context.topology?.owners(of: partition) ?? []
        let local = context.localQuorum(of: partition, at: level)
        let purpose = PendingWrite.Purpose.client(client)
        let defersLocalWrite =
            purpose.kind == .new && level != .one && local?.size != 1 && owners.count > 1
        var coordinator = WriteCoordinator(
            owners: owners, rule: context.quorumRule(of: partition), level: level, local: local,
            version: version, kind: purpose.kind, deferredLocal: defersLocalWrite ? context.id : nil
        )
        if purpose.kind == .resent { coordinator.includePreviousEpoch() }
        write(
            PendingWrite(
                coordinator: coordinator, record: record.encoded(), partition: partition, ttl: ttl,
                purpose: purpose, deadline: client.deadline, startedAt: context.now.instant),
            &context, &replica)
    }

    /// Converts a TTL to an expiry time. The TTL counts from the version's timestamp, so that a
    /// retry under the same version writes an identical record (rule V2). It counts from now if
    /// another node's clock has pushed the timestamp far ahead.
    func expiry(_ ttl: Duration?, of version: Version, _ context: borrowing NodeContext)
        -> WallTime?
    {
        let timestamp = version.clock.wall
        let isTimestampCurrent = timestamp - context.now.wall <= VersionClock.tolerance
        return ttl.map { (isTimestampCurrent ? timestamp : context.now.wall) + $0 }
    }

    /// Reports the outcome of a write to the client or component that requested it.
    func finish(
        _ write: PendingWrite, with outcome: WriteCoordinator.Outcome, _ context: inout NodeContext
    ) {
        if case .failed(let failure) = outcome { write.span?.end(failure.code) }
        write.span?.end()
        switch write.purpose {
        case .client(let client): client.finish(write, with: outcome, &context)
        case .readRepair, .atomic, .chunk, .transaction, .transactionRecovery:
            context.events.append(.writeFinished(write.purpose, write.partition, outcome))
        case .cleanup: break
        }
    }

    /// Starts a write whose record already has its version. Fails immediately if too few replicas
    /// are reachable or too many writes are pending.
    package mutating func write(
        _ write: PendingWrite, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let (owners, level) = (write.coordinator.owners, write.coordinator.level)
        if let quorumFailure = QuorumFailure.ifUnavailable(
            owners: owners, rule: write.coordinator.rule, level: level,
            local: write.coordinator.local, isLive: { context.isReachable($0) })
        {
            return finish(write, with: .failed(quorumFailure), &context)
        }
        guard generalPath.hasCapacity(for: write.record.count, context.limits) else {
            context.metrics.overloaded += 1
            return finish(write, with: .failed(context.tooManyPending(owners, level)), &context)
        }
        let id = context.nextID()
        generalPath.insert(write, id)
        context.timers.add(.write(id), due: context.now.instant + context.timeouts.retry)
        send(id, to: owners, isFirst: true, &context, &replica)
    }

    /// Sends the current attempt to `owners`, and handles the results that are known immediately:
    /// the local replica's reply, and unreachable replicas.
    mutating func send(
        _ id: UInt64, to owners: [NodeID], isFirst: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = generalPath[id] else { return }
        let outer =
            write.span == nil
            ? context.enter(callerOf: CallID(.write, id)) : context.enter(write.span)
        defer { context.enter(outer) }
        var body: (bytes: [UInt8], admission: WriteAdmission?) = ([], nil)
        var replies: [(NodeID, WriteCoordinator.Reply)] = []
        for owner in owners where owner != context.id {
            let admission = write.admission(on: owner)
            if body.admission != admission { body = (write.messageBody(admission), admission) }
            // Skip a replica that is down: it gets a hint later, and its outbox would only fill up.
            let isSent =
                !(isFirst && !context.isReachable(owner))
                && context.send(.write, id, body.bytes, to: owner, deadline: write.deadline)
            // A failed retransmission proves nothing, because an earlier copy may have arrived.
            if !isSent, isFirst { replies.append((owner, .unreachable)) }
            if isSent, !isFirst {
                generalPath.update(id) { $0.coordinator.recordRetransmission(to: owner) }
            }
        }
        if owners.contains(context.id), !write.coordinator.isLocalWriteDeferred {
            let wasBlocked = !isFirst && write.coordinator.promised.contains(context.id)
            let reply =
                wasBlocked ? replica.mergeOwn(write, &context) : replica.merge(write, &context)
            replies.append((context.id, reply))
        }
        for (owner, reply) in replies {
            handleWriteReply(reply, of: id, from: owner, &context, &replica)
        }
    }

    /// Handles a replica's reply to one write attempt. A reply after the deadline fails the write:
    /// this node may have been paused, and the replica may have lost what it acknowledged.
    ///
    /// - Returns: False if the attempt is unknown, for example because it has finished.
    @discardableResult
    package mutating func handleWriteReply(
        _ reply: WriteCoordinator.Reply, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        if let index = fastPath.index(of: id) { fallBack(index, &context) }
        // The replica is in another epoch. The write is sent again when this node adopts that
        // epoch, or after the retry interval if the replica is behind (rule M1).
        if case .notOwner = reply { return generalPath[id] != nil }
        if let startedAt = generalPath[id]?.startedAt, reply.isFromReplica {
            context.recordReply(from: owner, after: context.now.instant - startedAt)
        }
        let step = generalPath.update(id) { write in
            guard context.now.instant < write.deadline else { return write.coordinator.fail() }
            // A read repair for an atomic command fails instead of waiting when a Paxos promise
            // blocks it. The promise belongs to a later command, which may itself be waiting for
            // this one.
            let step = write.coordinator.receive(
                reply, from: owner)
            guard reply.awaitsPromise, write.isRepair, write.ballot != nil else { return step }
            return write.coordinator.fail(.conflict)
        }
        guard let step else { return false }
        if reply.awaitsPromise, step == .wait { scheduleResend(id, &context) }
        if step == .wait {
            resolveConflict(id, &context, &replica)
        } else {
            proceed(id, step, &context, &replica)
        }
        return true
    }

    /// Schedules the resend of a blocked write, with a backoff that starts at one round trip.
    ///
    /// Promises that end without a write could block it forever, so a write that stays blocked asks
    /// for a fence, after which it has either taken effect or lost. Below QUORUM it first outwaits
    /// the promise, since the fence needs a majority.
    mutating func scheduleResend(_ id: UInt64, _ context: inout NodeContext) {
        guard let write = generalPath[id], !write.isResendScheduled else { return }
        generalPath.update(id) { ($0.isResendScheduled, $0.resends) = (true, write.resends + 1) }
        let delay = context.nearestRoundTrip * (1 << min(write.resends, 8))
        context.schedule(.writeRetry(id), after: min(delay, context.timeouts.retry / 8))
        guard !write.hasReplied, write.purpose.kind != .committed,
            write.resends % 20 == (write.coordinator.isWeak ? 19 : 3)
        else { return }
        context.metrics.fences += 1
        context.execute(.fence(below: write.coordinator.version), on: write.key)
    }

    /// Resends a write to the replicas at which a promise blocked it, and checks again for a
    /// conflict. By now the promises may have ended, or a majority may hold a newer write.
    package mutating func handleResendTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let owners = generalPath.update(id) { write in
            write.isResendScheduled = false
            let owners = write.coordinator.promised
            if !owners.isEmpty { write.startedAt = nil }
            return owners
        }
        guard let owners else { return }
        send(id, to: owners, isFirst: false, &context, &replica)
        resolveConflict(id, &context, &replica)
    }

    mutating func proceed(
        _ id: UInt64, _ step: WriteCoordinator.Step, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch step {
        case .wait: break
        case .storeLocally:
            guard let write = generalPath[id] else { break }
            let reply = replica.mergeOwn(write, &context)
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
            return
        case .finish(let outcome):
            guard let write = generalPath[id], !write.hasReplied else { break }
            _ = generalPath.update(id) { $0.hasReplied = true }
            finish(write, with: outcome, &context)
        }
        retireIfDone(id, &context, &replica)
    }

    /// Stops tracking a write whose outcome has been reported, unless it is worth waiting for the
    /// remaining replicas. Waiting continues only while one of them is reachable and not
    /// overloaded, and at most half of the capacity for pending writes is in use.
    mutating func retireIfDone(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = generalPath[id], write.hasReplied else { return }
        let missing = write.coordinator.missing
        let overloaded = write.coordinator.overloadedOwners
        if missing.allSatisfy({ !context.isReachable($0) || overloaded.contains($0) })
            || generalPath.isHalfFull(context.limits)
        {
            retire(id, &context, &replica)
        }
    }

    /// Handles a write's retry timer: resends the record to the replicas that have not acknowledged
    /// it, which is idempotent. At the deadline, the write fails and is retired.
    package mutating func handleTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = generalPath[id] else { return }
        if write.deadline <= context.now.instant {
            if let step = generalPath.update(id, { $0.coordinator.fail() }) {
                proceed(id, step, &context, &replica)
            }
            return retire(id, &context, &replica)
        }
        let interval = context.timeouts.retry
        context.timers.add(.write(id), due: min(write.deadline, context.now.instant + interval))
        _ = generalPath.update(id) { $0.startedAt = nil }
        let overloaded = write.coordinator.overloadedOwners
        let missing = write.coordinator.missing.filter { !overloaded.contains($0) }
        for owner in missing where !write.coordinator.hasReply(from: owner) {
            context.recordTimeout(of: owner)
        }
        let waiting = missing.filter { !context.peers.isBlocked($0) && !context.isBacklogged($0) }
        send(id, to: waiting, isFirst: false, &context, &replica)
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    package mutating func linkDown(
        _ owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in generalPath.ids where generalPath[id]?.coordinator.owners.contains(owner) == true
        {
            handleWriteReply(.lost, of: id, from: owner, &context, &replica)
        }
    }

    /// Stops tracking a write, and hands it to hinted handoff for the replicas that still lack it
    /// (rule H1). If no replica is known to hold the write, a hint would apply a write that was
    /// reported as failed, so the partition is marked for anti-entropy instead.
    mutating func retire(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = generalPath.remove(id) else { return }
        // This node was paused while the other replicas accepted the write. No other node has a
        // hint for it, so store the record now.
        if write.coordinator.isLocalWritePending,
            replica.merge(write, &context) != .accepted
        {
            replica.markBehind(write.partition, context)
        }
        let missing = write.coordinator.missing
        guard !write.coordinator.holders.isEmpty else {
            for owner in missing { context.markDirty(write.partition, at: owner) }
            return
        }
        context.events.append(.writeMissed(write, by: missing))
    }
}

extension PendingWrite {
    var key: Key {
        record.withUnsafeBytes { Key(Array(RecordView(start: $0.baseAddress!).key)) }
    }
}
