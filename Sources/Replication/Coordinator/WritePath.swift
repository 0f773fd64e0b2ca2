package import GrepvineDistCore
import GrepvineStorage

/// The component that coordinates writes. It sends each record to all replicas, and replies once
/// the consistency level is met.
package struct WritePath: ~Copyable {
    /// The fast-path writes in flight, with their records. A client's QUORUM write stays here as
    /// long as a quorum is reachable and no replica rejects it (design decisions 0040 and 0093).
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

    /// Assigns a version to a mutation and starts the write.
    package mutating func write(
        _ mutation: Mutation, level: Consistency, purpose: PendingWrite.Purpose, deadline: Instant,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let isSoleOwner = context.isSoleOwner
        if let atomic = AtomicExpiryChange(ifTooOld: mutation, isSoleOwner: isSoleOwner, replica) {
            return context.events.append(.changeExpiry(atomic, deadline: deadline))
        }
        let partition = Partition(of: mutation.key)
        let (version, versionSource) = chooseVersion(
            mutation.versionChoice, partition, &context, replica)
        if case .above = mutation.versionChoice, level == .quorum, versionSource == .aboveQuorum,
            case .client(let request, let existed) = purpose,
            begin(
                mutation, under: version, existed: existed, request, until: deadline, &context,
                replica)
        {
            return
        }
        let owners = context.topology?.owners(of: partition) ?? []
        var hasFreshVersion = true
        if case .successorOf = mutation.versionChoice { hasFreshVersion = false }
        let record = Record(
            key: mutation.key, version: version, kind: mutation.kind,
            expiry: expiry(mutation.ttl, of: version, hasFreshVersion: hasFreshVersion, context)
                ?? mutation.expiry,
            contentType: mutation.contentType, value: mutation.value
        ).encoded()
        // The local write is deferred until other replicas have accepted. Exceptions: a reused
        // version may be stored here already, and if one acknowledgement is enough, the local
        // replica may be the only one to accept in time.
        let local = context.localQuorum(of: partition, at: level)
        let defersLocalWrite =
            versionSource != .existing && level != .one && local?.size != 1 && owners.count > 1
        var coordinator = WriteCoordinator(
            owners: owners, rule: context.quorumRule(of: partition), level: level, local: local,
            version: version, versionSource: versionSource,
            deferredLocal: defersLocalWrite ? context.id : nil)
        if versionSource == .existing { coordinator.includePreviousEpoch() }
        write(
            PendingWrite(
                coordinator: coordinator, record: record, partition: partition,
                ttl: hasFreshVersion ? mutation.ttl : nil, purpose: purpose, deadline: deadline,
                startedAt: context.now.instant, hasFreshVersion: hasFreshVersion,
                admission: mutation.admission, expiryChange: mutation.expiryChange),
            &context, &replica)
    }

    private mutating func chooseVersion(
        _ choice: Mutation.VersionChoice, _ partition: Partition, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> (Version, WriteCoordinator.VersionSource) {
        switch choice {
        case .now: return (context.clock.next(at: context.now.wall), .localClock)
        case .reusing(let version): return (version, .existing)
        case .above(let seen):
            // The new version normally exceeds `seen`, the version that a quorum read returned. It
            // does not if `seen` came from a clock so far ahead that this node's clock refused to
            // advance to it (rule V3).
            let version = context.clock.next(at: context.now.wall)
            return (version, version > seen ? .aboveQuorum : .localClock)
        // With eviction enabled, a version just above the one read could be rejected as no newer
        // than an evicted record. Take one from the clock; only a sole owner gets here.
        case .successorOf(let seen) where replica.isAffectedByEviction(context):
            return self.chooseVersion(.above(seen), partition, &context, replica)
        case .successorOf(let seen):
            // Only a sole owner gets here with a version below the horizon.
            let horizon = Version.upperBound(replica.horizons.horizon(of: partition))
            return (max(seen, horizon).successor(salt: salt(&context)), .aboveQuorum)
        }
    }

    /// Converts a TTL to an expiry time. The TTL counts from the version's timestamp, so that a
    /// retry under the same version writes an identical record (rule V2). It counts from now if the
    /// timestamp does not reflect the current time: a rewritten record keeps its old timestamp, and
    /// another node's clock may be ahead.
    func expiry(
        _ ttl: Duration?, of version: Version, hasFreshVersion: Bool,
        _ context: borrowing NodeContext
    ) -> WallTime? {
        let timestamp = version.clock.wall
        let isTimestampCurrent =
            hasFreshVersion && timestamp - context.now.wall <= VersionClock.tolerance
        return ttl.map { (isTimestampCurrent ? timestamp : context.now.wall) + $0 }
    }

    /// Returns a cluster-wide unique tie-breaker, so that two writes that each choose the version
    /// immediately above the same stored version get different versions.
    private func salt(_ context: inout NodeContext) -> UInt64 {
        FastHash.fold(context.clock.origin, context.nextID() | 1 << 63)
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
        let owners =
            write.withheldFrom.isEmpty ? owners : owners.filter { !write.withheldFrom.contains($0) }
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
        }
        if owners.contains(context.id), !write.coordinator.isLocalWriteDeferred {
            let reply = replica.merge(write, &context)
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
                reply, from: owner, attempt: write.coordinator.version)
            guard reply == .promised, write.isRepair, write.ballot != nil else { return step }
            return write.coordinator.fail(.conflict)
        }
        guard let step else { return false }
        if reply == .promised, step == .wait { scheduleResend(id, &context) }
        if step == .wait {
            resolveConflict(id, &context, &replica)
        } else {
            proceed(id, step, &context, &replica)
        }
        if reply == .accepted, owner != context.id { sendToWithheldOwners(id, &context, &replica) }
        return true
    }

    mutating func scheduleResend(
        _ id: UInt64, after delay: Duration = .milliseconds(5), _ context: inout NodeContext
    ) {
        guard generalPath[id]?.isResendScheduled == false else { return }
        _ = generalPath.update(id) { $0.isResendScheduled = true }
        context.schedule(.writeRetry(id), after: delay)
    }

    /// Resends a write to the replicas at which a promise blocked it, and checks again for a
    /// conflict. By now the promises may have ended, or a majority may hold a newer write.
    package mutating func handleResendTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let owners = generalPath.update(id) { write in
            write.isResendScheduled = false
            let owners = write.coordinator.promised
            if !owners.isEmpty {
                write.startedAt = nil
                write.coordinator.recordRetransmission()
            }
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
            let reply =
                write.coordinator.versionSource == .localClock
                ? replica.mergeOwn(write.record, &context)
                : replica.merge(write, &context)
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
            return
        case .retry(let above): retryWithNewVersion(id, above: above, &context, &replica)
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

    /// Retries a write with a version above `blockingVersion`, when no read can have returned its
    /// first version (rule W2). The retry gets a new attempt ID, so late replies to the first
    /// attempt are ignored.
    private mutating func retryWithNewVersion(
        _ id: UInt64, above blockingVersion: Version, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        var blockingVersion = blockingVersion
        if let write = generalPath[id], write.coordinator.isLocalWriteDeferred {
            let (stored, reply) = localState(write, context, replica)
            if let reply, let step = generalPath.update(id, { $0.coordinator.cancelRetry(reply) }) {
                return proceed(id, step, &context, &replica)
            }
            blockingVersion = max(blockingVersion, stored)
        }
        guard var write = generalPath.remove(id) else { return }
        context.metrics.timestampRetries += 1
        // Under a higher version, the old value would replace the write that has blocked it.
        if let change = write.expiryChange {
            let atomic = AtomicExpiryChange(
                change: change, key: write.key, seen: write.coordinator.version)
            return context.events.append(.changeExpiry(atomic, deadline: write.deadline))
        }
        let next: Version?
        if write.coordinator.versionSource == .aboveQuorum {
            // Choose a version just above the one that blocked the write (the tombstone purge
            // horizon), so that any later write still wins.
            next = blockingVersion.successor(salt: salt(&context))
        } else {
            next = context.clock.next(above: blockingVersion, at: context.now.wall)
        }
        guard let next, next > write.coordinator.version else {
            // Fail the write: the version that it must exceed is further ahead than this node's
            // clock may advance (rule V3).
            let step = write.coordinator.fail()
            if case .finish(let outcome) = step { finish(write, with: outcome, &context) }
            return
        }
        // A version chosen just above an old one has an old timestamp. Counting the TTL from it
        // would expire the value early, so the expiry is not recomputed.
        let ttl = write.coordinator.versionSource == .aboveQuorum ? nil : write.ttl
        let expiry = expiry(ttl, of: next, hasFreshVersion: true, context)
        Record.setVersion(&write.record, next, expiry: expiry)
        write.coordinator.startAttempt(version: next)
        write.startedAt = context.now.instant
        write.isResendScheduled = false
        let attempt = context.nextID()
        generalPath.insert(write, attempt)
        context.timers.add(.write(attempt), due: context.now.instant + context.timeouts.retry)
        send(attempt, to: write.coordinator.owners, isFirst: true, &context, &replica)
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
        _ = generalPath.update(id) {
            $0.coordinator.recordRetransmission()
            $0.startedAt = nil
        }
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
