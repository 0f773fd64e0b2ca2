import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates reads. It requests the value from one replica and only versions
/// from the others, and repairs stale replicas.
package struct ReadPath: ~Copyable {
    /// The fast-path reads in flight, with their keys. A client's read stays here as long as the
    /// queried replicas reply and agree (docs/design/replication.md).
    var fastPath: FastPathRequestQueue<PendingFastRead>
    /// A buffer that is reused for each batch of replies.
    var spareBatch = ReplicaPrefetchBatch()
    /// Values returned by other replicas, held until enough replicas confirm their version.
    var bufferedValues = SlotArray<Entry>()
    /// The fast-path reads of Paxos rounds and transactions.
    var quorumReads = SlotArray<QuorumReadRequest>()
    /// The general-path reads in flight, by ID.
    package var generalPath: [UInt64: PendingRead] = [:]
    /// Total size in bytes of the values that general-path reads hold or expect.
    package private(set) var bytesHeld = 0
    /// Estimated size in bytes of a value from another replica: a maximum of recent sizes that
    /// decays with each smaller value.
    private(set) var valueSizeEstimate = maxFastPathValueSize
    /// The read repairs in flight, each with the IDs of the reads that wait for it.
    var repairs: [ReadRepairID: [UInt64]] = [:]
    var hedging: ReadHedging

    /// - Parameter firstID: The start of the fast path's request IDs; see `FastPathRequestQueue`.
    package init(firstID: UInt64, now: Instant) {
        fastPath = FastPathRequestQueue(first: firstID)
        hedging = ReadHedging(startingAt: now)
    }

    package var count: Int { generalPath.count + fastPath.count }

    package mutating func releaseSpareCapacity() {
        fastPath.releaseSpareCapacity()
        generalPath.releaseSpareCapacity()
    }

    package mutating func read(
        _ key: Key, level: Consistency, atLeast: Version? = nil, ballot: Version? = nil,
        purpose: PendingRead.Purpose, deadline: Instant, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: key)
        let owners = context.sortedByPreference(context.topology?.owners(of: partition) ?? [])
        let local = context.localQuorum(of: partition, at: level)
        var read = PendingRead(
            key: key, partition: partition,
            coordinator: ReadCoordinator(
                owners: owners, rule: context.quorumRule(of: partition), level: level, local: local,
                atLeast: atLeast ?? .zero),
            ballot: ballot, purpose: purpose, deadline: deadline, startedAt: context.now.instant)
        if let quorumFailure = QuorumFailure.ifUnavailable(
            owners: owners, rule: read.coordinator.rule, level: level, local: local,
            isLive: { context.isReachable($0) })
        {
            return finish(read, with: .failed(quorumFailure), &context, &replica)
        }
        guard generalPath.count < context.limits.maxPendingOperations,
            bytesHeld <= context.limits.maxPendingBytes
        else {
            context.metrics.overloaded += 1
            return finish(
                read, with: .failed(context.tooManyPending(owners, level)), &context, &replica)
        }
        let id = context.nextID()
        let requests = read.coordinator.start()
        if !owners.contains(context.id) { read.bytes = valueSizeEstimate }
        bytesHeld += read.bytes
        generalPath[id] = read
        context.timers.add(.read(id), due: context.now.instant + context.timeouts.retry)
        sendRequests(requests, for: id, &context, &replica)
        scheduleHedge(of: id, &context)
    }

    /// Restarts the reads of partitions whose owners have changed (rule M1).
    package mutating func reroute(
        _ changed: PartitionSet, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in generalPath.filter({ changed.contains($0.value.partition) }).keys.sorted() {
            guard let old = generalPath.removeValue(forKey: id) else { continue }
            bytesHeld -= old.bytes
            context.metrics.rebalance.reroutedRequests += 1
            restart(old, &context, &replica)
        }
        for id in fastPath.ids(where: { changed.contains($0.hash.partition) }) {
            guard let index = fastPath.index(of: id) else { continue }
            context.metrics.rebalance.reroutedRequests += 1
            fallBack(index, &context, &replica)
        }
    }

    private mutating func restart(
        _ old: PendingRead, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        read(
            old.key, level: old.coordinator.level, atLeast: old.coordinator.atLeast,
            ballot: old.ballot, purpose: old.purpose, deadline: old.deadline, &context, &replica)
    }

    mutating func sendRequests(
        _ requests: [ReadCoordinator.ReplicaRequest], for id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let key = generalPath[id]?.key, let deadline = generalPath[id]?.deadline else {
            return
        }
        let outer = context.enter(callerOf: CallID(.read, id))
        defer { context.enter(outer) }
        let promise = generalPath[id]?.promise
        var localRequest: ReadCoordinator.ReplicaRequest?
        var unreachable: [NodeID] = []
        for request in requests {
            generalPath[id]?.outstanding.append(request)
            if request.owner == context.id {
                localRequest = request
            } else {
                let body =
                    promise.map { promise in
                        var promise = promise
                        promise.wantsValue = request.wantsValue
                        return promise.encoded(key: key.bytes)
                    } ?? ReadMessage.encoded(wantsValue: request.wantsValue, key: key.bytes)
                let kind = promise == nil ? PeerMessageKind.read : .prepare
                if !context.send(kind, id, body, to: request.owner, deadline: deadline) {
                    unreachable.append(request.owner)
                }
            }
        }
        if let localRequest {
            readLocalReplica(
                wantsValue: localRequest.wantsValue, for: id, mayWait: true, &context, &replica)
        }
        for owner in unreachable { fail(.unreachable, of: id, from: owner, &context, &replica) }
    }

    /// Serves a read's request to this node's own replica.
    ///
    /// - Parameter mayWait: Whether the read may wait for the key's current promise to end.
    package mutating func readLocalReplica(
        wantsValue: Bool, for id: UInt64, mayWait: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let key = generalPath[id]?.key, let partition = generalPath[id]?.partition else {
            return
        }
        guard context.isOwner(of: partition) else {
            return fail(
                .notOwner(epoch: context.topology?.epoch ?? 0), of: id, from: context.id, &context,
                &replica)
        }
        if mayWait {
            let prepare = generalPath[id]?.promise
            let isDeferred = key.bytes.withUnsafeBytes {
                replica.deferRead(
                    of: $0, prepare: prepare, wantsValue: wantsValue, id, from: context.id,
                    epoch: context.epoch, context)
            }
            if isDeferred { return }
        }
        if let promise = generalPath[id]?.promise,
            !key.bytes.withUnsafeBytes({
                replica.handlePrepare(promise, on: $0, partition, &context)
            })
        {
            return fail(.refused(.conflict), of: id, from: context.id, &context, &replica)
        }
        var reply = key.bytes.withUnsafeBytes { replica.readReply($0, partition, context) }
        if generalPath[id]?.ballot == nil, replica.promises.isLocked(replica.store.hash(of: key)) {
            reply.markProvisional()
        }
        if wantsValue, reply.state != .absent, reply.state != .evicted {
            reply.record = replica.loadRecord(key, partition, &context)
        }
        handleReadReply(reply, of: id, from: context.id, &context, &replica)
    }

    /// Handles a replica's reply to a read. `reply` is nil if the node reports that it does not own
    /// the key.
    package mutating func handleReadReply(
        _ reply: ReplicaReadReply?, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if let index = fastPath.index(of: id) { return fallBack(index, &context, &replica) }
        guard let isOverdue = generalPath[id]?.isOverdue(context) else { return }
        // Do not trust a reply after the deadline: this node may have been paused, and the replica
        // may have lost its data since.
        guard !isOverdue else { return handleTimer(id, &context, &replica) }
        // The replica is in another epoch. The read restarts when this node adopts that epoch, and
        // is hedged or resent if the replica is behind (rule M1).
        guard var reply else { return }
        if reply.isProvisional, let read = generalPath[id] {
            if case .atomic = read.purpose, read.ballot != nil {
                generalPath[id]?.purpose = .atomic(rewrites: true)
            } else if !read.coordinator.mayBeStale, !context.isSoleOwner {
                return fail(.refused(.conflict), of: id, from: owner, &context, &replica)
            }
            reply.isRecovering = false
        }
        if let startedAt = generalPath[id]?.startedAt {
            context.recordReply(from: owner, after: context.now.instant - startedAt)
        }
        // A duplicate version-only reply does not satisfy an outstanding request for the value.
        let isComplete = reply.isComplete
        generalPath[id]?.outstanding.removeAll {
            $0.owner == owner && (isComplete || !$0.wantsValue)
        }
        _ = context.clock.observe(reply.version.clock, at: context.now.wall)
        let bytes = reply.record?.value.count ?? 0
        generalPath[id]?.bytes += bytes
        bytesHeld += bytes
        if isComplete, owner != context.id { recordValueSize(of: bytes) }
        if let step = generalPath[id]?.coordinator.receive(reply, from: owner) {
            proceed(id, step, &context, &replica)
        }
    }

    /// Updates `valueSizeEstimate` with the size of a value from another replica.
    mutating func recordValueSize(of bytes: Int) {
        valueSizeEstimate = max(bytes, valueSizeEstimate - valueSizeEstimate / 16, 4 << 10)
    }

    package mutating func fail(
        _ failure: ReadCoordinator.ReplicaFailure, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        generalPath[id]?.outstanding.removeAll { $0.owner == owner }
        if let step = generalPath[id]?.coordinator.receive(failure, from: owner) {
            proceed(id, step, &context, &replica)
        }
        // Two proposers that each hold one promise must not both wait for a silent third replica.
        let awaitsSilentReplica = generalPath[id]?.outstanding.contains {
            context.peers[$0.owner]?.health.isAvoided(at: context.now.instant) == true
        }
        if awaitsSilentReplica == true, let step = generalPath[id]?.coordinator.abortOnConflict() {
            proceed(id, step, &context, &replica)
        }
    }

    mutating func proceed(
        _ id: UInt64, _ step: ReadCoordinator.Step, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch step {
        case .wait: break
        case .send(let requests): sendRequests(requests, for: id, &context, &replica)
        case .readRepair(let reply, let owners):
            repairBeforeReply(reply, to: owners, for: id, &context)
        case .finish(let outcome):
            guard let read = generalPath.removeValue(forKey: id) else { return }
            bytesHeld -= read.bytes
            // A read under a ballot needs no background repair, because its command is about to
            // rewrite the key.
            if read.ballot == nil { repair(read, &context) }
            finish(read, with: outcome, &context, &replica)
        }
    }

    /// Handles a read's retry timer: resends the outstanding requests, or fails the read at its
    /// deadline.
    package mutating func handleTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let read = generalPath[id] else { return }
        if read.isOverdue(context) {
            if let step = generalPath[id]?.coordinator.timeOut() {
                proceed(id, step, &context, &replica)
            }
            return
        }
        let (now, next) = (context.now.instant, context.now.instant + context.timeouts.retry)
        context.timers.add(.read(id), due: now < read.deadline ? min(read.deadline, next) : next)
        generalPath[id]?.startedAt = nil
        for request in read.outstanding { context.recordTimeout(of: request.owner) }
        if let step = generalPath[id]?.coordinator.abortOnConflict(), step != .wait {
            return proceed(id, step, &context, &replica)
        }
        if let hedge = generalPath[id]?.coordinator.hedge() {
            sendRequests([hedge], for: id, &context, &replica)
        }
        generalPath[id]?.outstanding.removeAll { !context.isBacklogged($0.owner) }
        let lost = read.outstanding.filter { !context.isBacklogged($0.owner) }
        sendRequests(lost, for: id, &context, &replica)
        if let step = generalPath[id]?.coordinator.hedgeRepair() {
            proceed(id, step, &context, &replica)
        }
    }

    package mutating func linkDown(
        _ owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in generalPath.keys.sorted()
        where generalPath[id]?.outstanding.contains(where: { $0.owner == owner }) == true {
            fail(.unreachable, of: id, from: owner, &context, &replica)
        }
    }

    /// Acts on the outcome of a read according to its purpose: replies to the client, starts the
    /// write that follows, or notifies the requesting component.
    private mutating func finish(
        _ read: PendingRead, with outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        var failure: Response?
        if case .failed(let quorumFailure) = outcome {
            // The key is still locked, or its owners are reconciling.
            if quorumFailure.code == .conflict, read.waitsForPromises, !read.isOverdue(context) {
                return restart(read, &context, &replica)
            }
            failure = .failure(quorumFailure.failure(naming: { context.name(of: $0) }))
        }
        let hasValue = if case .value = outcome { true } else { false }
        switch read.purpose {
        case .transaction(_, _, let bound?)
        where outcome == .absent && read.coordinator.stablePoint > bound:
            let removed = ReadCoordinator.Outcome.evicted(.upperBound(read.coordinator.stablePoint))
            return context.events.append(.readFinished(read.key, read.purpose, removed))
        case .atomic, .transaction, .commitPart, .chunk, .writeConflict, .trackedGet, .feed:
            return context.events.append(.readFinished(read.key, read.purpose, outcome))
        case .get(let request, let others):
            let isStale = read.coordinator.mayBeStale
            for request in [request] + others {
                context.reply(
                    failure ?? .entry(context.entry(from: outcome, mayBeStale: isStale)),
                    to: request)
            }
        case .watch(let request, let earlier):
            let bound = max(earlier, read.coordinator.lowestStablePoint)
            context.reply(
                failure ?? .atomic(.ok, outcome.watchedVersion(removalBound: bound)), to: request)
        case .delete(var client):
            client.existed = hasValue
            if let failure {
                context.reply(failure, to: client.request)
            } else {
                // Even an absent key gets a tombstone, which shuts out writes that are in flight.
                context.events.append(.mutate(Mutation(.delete, level: client.level), client))
            }
        }
        if failure != nil { context.metrics.readFailures += 1 }
    }
}
