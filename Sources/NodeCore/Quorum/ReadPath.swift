import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates reads. It requests the value from one replica and only versions
/// from the others, and repairs stale replicas (docs/design/replication.md).
///
/// `enqueue` and `askPeers` start a read, `handleReplies` passes their replies to its
/// `QuorumRead`, and `complete` ends it. The second half of this file serves the reads for which
/// that tally has needed a coordinator.
package struct ReadPath: ~Copyable {
    private typealias Position = RequestQueue<PendingRead>.Position

    private let inPlace = InPlace()
    private var queue: RequestQueue<PendingRead>
    private var details = SlotArray<QuorumReadRequest>()
    private var coordinators = SlotArray<ReadCoordinator>()
    private var commands = SlotArray<AtomicCommand>()
    private var values = SlotArray<PendingRead.HeldValue>()
    /// A buffer that is reused for each batch of replies.
    private var spareBatch = ReplicaPrefetchBatch()
    /// Total size in bytes of the values that the reads hold or expect.
    package private(set) var bytesHeld = 0
    /// Estimated size in bytes of a value from another replica: a maximum of recent sizes that
    /// decays with each smaller value.
    private var valueSizeEstimate = maxSmallValueSize
    /// The read repairs in flight, each with the IDs of the reads that wait for it.
    private var repairs: [ReadRepairID: [UInt64]] = [:]
    /// A lower bound on the hedge times of all reads. Each read stores its own: nearly all finish
    /// long before it, and a timer per read would add a tenth to the cost of a GET.
    private var nextHedge = Instant.distantFuture
    private var hedgeBudget = HedgeBudget()
    /// How often a client has read a key of this node with another result than the local record.
    package private(set) var foreignResults: UInt64 = 0

    /// The size in bytes up to which a value shares a buffer with others, and the limit on the
    /// number of requests is enough to bound its memory.
    static let maxSmallValueSize = 64 << 10
    /// The lower bound of `valueSizeEstimate`.
    private static let minEstimate = 4 << 10
    /// `valueSizeEstimate` loses one part in this many with each smaller value, so that it forgets
    /// one large value within about a hundred reads.
    private static let estimateDecayDivisor = 16
    /// Minimum size in bytes assumed for a value on another node. It keeps a client's concurrent
    /// remote reads few enough that replicas can send the replies even if all values have the
    /// maximum size.
    private static let minRemoteValueEstimate = 128 << 10
    /// The length of the queue from which a slow read is set aside before its retry interval.
    private static let backlogLength = 8192
    /// How far the timestamp of a write that begins now can be behind this node's time: the largest
    /// offsets of both clocks.
    static let maxTimestampLag = VersionClock.tolerance * 2

    /// - Parameter firstID: The start of the request IDs; see `RequestQueue`.
    package init(firstID: UInt64) { queue = RequestQueue(first: firstID) }

    package var count: Int { queue.count }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        queue.releaseSpareCapacity()
        details.releaseSpareCapacity()
        coordinators.releaseSpareCapacity()
    }

    @inline(__always)
    private func key(at position: Position) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(queue.bytes(at: position))
    }

    // MARK: The kinds of read

    /// Starts a Redis connection's read, whose key is in its buffer. Returns false, without side
    /// effects, if the read is bad, must wait or needs a coordinator. The caller must then submit a
    /// `Request`.
    ///
    /// - Parameter command: The command whose reply the client wants, unless that is the value.
    package mutating func beginGet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, level: GrepvineConsistency?,
        _ id: RequestID, as command: AtomicCommand? = nil, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard GrepvineKey.isReadable(key) else { return false }
        var id = id
        id.keyOrderTicket = context.replies.order.queueID(of: id.session, key.bytes)
        // An earlier command of this connection on the key is in flight, and must end first.
        guard context.replies.order.isIdle(id.keyOrderTicket) else { return false }
        let level = level ?? context.configuration.readConsistency
        if replica.canReadLocally(hash.partition, level, context) {
            return Self.replyLocally(key, hash, level, to: id, as: command, context, replica)
        }
        guard let quorum = context.quorumRead(in: hash.partition, at: level) else { return false }
        let position = enqueue(quorum, key, hash, until: context.operationDeadline, context)
        queue[position].request = id
        if let command {
            queue[position].access = command.stringAccess
            queue[position].command = commands.insert(command)
        }
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        guard askPeers(at: position, prepare: nil, context, replica) else { return true }
        readDeferredLocalReplica(at: position, context, replica)
        return true
    }

    /// Replies to a Redis read that needs no other owner. Returns false if it does after all.
    private static func replyLocally(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: GrepvineConsistency,
        to id: RequestID, as command: AtomicCommand?, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        var found: RecordView?
        switch replica.readLocally(
            key, hash.partition, hash, level: level, access: command?.stringAccess ?? .value,
            isCounted: context.countsReads(of: id.session) && command?.touchesKey != false, context)
        {
        case .needsCoordinator: return false
        case .absent: break
        case .value(let record): found = record
        }
        // The reply releases the key, unless the read goes on to fetch chunks.
        context.replies.order.markBusy(id.keyOrderTicket)
        let isStale = !context.isUnreplicated(hash.partition)
        reply(with: found, mayBeStale: isStale, to: id, as: command, context, replica)
        return true
    }

    /// Starts a read at any level. Fails it at once if too few replicas are reachable or too many
    /// reads are pending.
    package mutating func begin(
        _ request: QuorumReadRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let hash = request.localCopy?.queue.hash ?? replica.store.hash(of: request.key)
        let counted =
            request.atLeast == .zero && request.purpose.owner == nil
            ? context.quorumRead(in: hash.partition, at: request.level) : nil
        let coordinator =
            counted == nil ? Self.makeCoordinator(for: request, hash.partition, context) : nil
        if let failure = refusal(at: request.level, coordinator, in: hash.partition, context) {
            let isOverdue = request.deadline <= context.now.instant
            return report(
                .failed(failure), of: request, .unread, isOverdue: isOverdue, context, replica)
        }
        let position = request.key.bytes.withUnsafeBytes {
            enqueue(
                counted ?? .unused(at: request.level), $0, hash, until: request.deadline, context)
        }
        queue[position].details = details.insert(request)
        if let coordinator {
            queue[position].coordinator = coordinators.insert(coordinator)
            return startCoordinator(queue.id(at: position), context, replica)
        }
        let isDue = askPeers(at: position, prepare: request.prepare, context, replica)
        // A promise is made at once, and a local copy is known to be current only now.
        let isUrgent = request.ballot != nil || request.localCopy != nil
        if isDue || isUrgent && queue[position].defersLocalRead {
            readDeferredLocalReplica(at: position, context, replica)
        }
    }

    /// Removes the reads that need no place in the queue, because this node is the only owner
    /// of their keys, and returns their outcomes. The caller must `begin` the others.
    package static func finishAtOnce(
        _ reads: inout TransactionReads, _ context: NodeContext, _ replica: LocalReplica
    ) -> [TransactionReads.Result] {
        guard context.routes.maxOwnerCount == 1, reads.projection == nil else { return [] }
        var results: [TransactionReads.Result] = []
        results.reserveCapacity(reads.count)
        let commit = reads.commit
        reads.items.removeAll { item in
            let hash = replica.store.hash(of: item.key)
            // A read may have to wait for another promise.
            guard
                context.isSoleOwner
                    || context.isOwner(of: hash.partition)
                        && replica.promises.ballot(of: hash) == nil,
                var quorum = context.quorumRead(in: hash.partition, at: .quorum)
            else { return false }
            let answer = item.key.bytes.withUnsafeBytes { key in
                let prepare = item.ballot.map { PaxosPrepareMessage($0, for: commit) }
                return replica.serve(
                    ReadItem(id: 0, key: key, wantsValue: true, prepare: prepare), hash,
                    access: .value, for: .local(context), sharing: item.key, context)
            }
            guard case .reply(let status, let stored)? = answer,
                quorum.count(
                    status, hasValue: stored != nil,
                    at: context.routes.ownPreference(in: hash.partition)) == .agreed
            else { return false }
            let outcome = quorum.status.outcome(with: stored?.record(of: item.key))
            results.append((item.key, outcome.bounded(by: item.removalBound, quorum.summary)))
            return true
        }
        return results
    }

    @inline(never)
    private static func makeCoordinator(
        for request: QuorumReadRequest, _ partition: Partition, _ context: NodeContext
    ) -> ReadCoordinator {
        let owners =
            request.purpose.owner.map { [$0] }
            ?? context.sortedByPreference(context.topology?.owners(of: partition) ?? [])
        return ReadCoordinator(
            owners: owners,
            rule: request.purpose.owner == nil ? context.quorumRule(of: partition) : .majority,
            level: request.level, local: context.localQuorum(of: partition, at: request.level),
            atLeast: request.atLeast)
    }

    private func refusal(
        at level: GrepvineConsistency, _ coordinator: ReadCoordinator?, in partition: Partition,
        _ context: NodeContext
    ) -> QuorumFailure? {
        // A read that cannot reach its level fails at once, instead of at its deadline.
        if let coordinator,
            let failure = QuorumFailure.ifUnavailable(
                owners: coordinator.owners, rule: coordinator.rule, level: level,
                local: context.localQuorum(of: partition, at: level),
                isLive: { context.isReachable($0) })
        {
            return failure
        }
        // The queue is bounded (rule W6).
        guard
            count >= context.limits.maxPendingOperations
                || bytesHeld > context.limits.maxPendingBytes
        else { return nil }
        context.metrics.overloaded += 1
        return .tooManyPending(
            owners: context.topology?.owners(of: partition).count ?? 0, level)
    }

    /// Reads a key at QUORUM for WATCH, and replies with the version that `Transaction.watched`
    /// expects (rule C9, docs/design/deletion.md).
    package mutating func watch(
        _ key: GrepvineKey, _ id: RequestID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let earlier = HybridTimestamp(context.now.wall + (.zero - Self.maxTimestampLag))
        let request = QuorumReadRequest(
            key, for: .watch(id, earlier: earlier), projection: .header,
            until: context.operationDeadline)
        begin(request, context, replica)
    }

    // MARK: Asking the owners

    @inline(__always)
    private mutating func enqueue(
        _ quorum: QuorumRead, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        until deadline: Instant, _ context: NodeContext
    ) -> Position {
        while queue.length > Self.backlogLength, queue.isMostlyVacant, let oldest = queue.oldest {
            setAside(oldest, context)
        }
        if queue.oldest == nil { nextHedge = .distantFuture }
        let position = queue.append(
            PendingRead(
                quorum: quorum, hash: hash, deadline: deadline, startedAt: context.now.instant),
            size: key.count)
        queue.bytes(at: position).copyMemory(from: key)
        if valueSizeEstimate > Self.maxSmallValueSize, !context.isOwner(of: hash.partition) {
            hold(valueSizeEstimate, at: position)
        }
        return position
    }

    /// Sends the first requests of a counted read. Returns whether the local replica is due to be
    /// read already.
    @inline(__always)
    private mutating func askPeers(
        at position: Position, prepare: PaxosPrepareMessage?, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let partition = queue[position].hash.partition
        let isLocalOwner = context.isOwner(of: partition)
        let id = queue.id(at: position)
        queue[position].defersLocalRead = isLocalOwner
        var isSent = true
        /// The highest tail latency among the peers that are asked, in nanoseconds.
        var tailLatency: Int64 = 0
        for rotation in 0..<context.routes.ownerCount(of: partition) {
            let owner = context.routes.owner(rotation, of: partition)
            guard owner.peer >= 0, queue[position].quorum.wasAsked(owner.preference) else {
                continue
            }
            let wantsValue = queue[position].quorum.wasAskedForValue(owner.preference)
            if !ask(peerAt: owner.peer, position, id, wantsValue: wantsValue, prepare, context) {
                isSent = false
            }
            tailLatency = max(tailLatency, context.peers.all[owner.peer].health.tail.nanoseconds)
        }
        // A request that has not fitted into an outbox is hedged without delay.
        if tailLatency > 0 { scheduleHedge(at: position, after: isSent ? tailLatency : 0, context) }
        // A local replica that does not count must be replaced at once.
        return isLocalOwner
            && (queue[position].quorum.missingReplies == 1
                || !replica.partitions.countsForQuorum(partition))
    }

    /// Adds a request to the outbox of a peer. Returns false if it definitely will not be sent.
    @inline(__always)
    private func ask(
        peerAt peer: Int, _ position: Position, _ id: UInt64, wantsValue: Bool,
        _ prepare: PaxosPrepareMessage?, _ context: NodeContext
    ) -> Bool {
        var item = ReadItem(
            id: id, key: key(at: position), wantsValue: wantsValue, prepare: prepare)
        let outbox = context.peers.all[peer].outbox
        guard wantsValue, case .none = prepare, let projection = projection(at: position) else {
            return outbox.add(item, context)
        }
        return projection.encoded().withUnsafeBytes {
            item.projection = $0
            return outbox.add(item, context)
        }
    }

    @inline(never)
    private func projection(at position: Position) -> Projection? {
        if let index = queue[position].details { return details[index].projection }
        guard let index = queue[position].command, let projection = Projection(commands[index]),
            projection.isWorthSending
        else { return nil }
        return projection
    }

    /// Reads the local replica of a read that is being counted.
    @inline(__always)
    private mutating func readDeferredLocalReplica(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard queue[position].details == nil else {
            return readLocalReplica(at: position, wantsValue: true, mayWait: true, context, replica)
        }
        // A connection's reply is written from the stored record.
        let hash = queue[position].hash
        let item = ReadItem(id: queue.id(at: position), key: key(at: position), wantsValue: true)
        guard
            case .reply(let status, let record)? = replica.serve(
                item, hash, access: queue[position].access, for: .local(context), context),
            queue[position].quorum.count(
                status, hasValue: true, at: context.routes.ownPreference(in: hash.partition))
                == .agreed
        else { return createCoordinator(for: item.id, context, replica) }
        complete(at: position, with: record, context, replica)
    }

    /// Serves a read's request to this node's own replica, after it has waited for a promise.
    package mutating func resumeLocalRead(
        _ id: UInt64, wantsValue: Bool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id) else { return }
        readLocalReplica(at: position, wantsValue: wantsValue, mayWait: false, context, replica)
    }

    /// Serves the request of a read with `details` to this node's own replica.
    ///
    /// - Parameter mayWait: Whether the read may wait for the key's current promise to end.
    private mutating func readLocalReplica(
        at position: Position, wantsValue: Bool, mayWait: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        queue[position].defersLocalRead = false
        let id = queue.id(at: position)
        let hash = queue[position].hash
        let request = request(at: position)
        let isCounted = queue[position].coordinator == nil
        let copy = isCounted ? request.localCopy?.version : nil
        let item = ReadItem(
            id: id, key: key(at: position), wantsValue: wantsValue, prepare: request.prepare)
        let isLoaded = wantsValue && request.projection == nil && copy == nil
        let answer = replica.serve(
            item, hash, access: isLoaded ? .value : nil, for: .local(context), mayWait: mayWait,
            sharing: request.key, context)
        switch answer {
        // The replica has `resumeLocalRead` called when the promise has ended.
        case nil: createCoordinator(for: id, context, replica)
        case .notOwner?:
            handleFailure(
                .notOwner(epoch: context.epoch), of: id, from: context.id, context, replica)
        case .rejected?:
            handleFailure(.refused(.conflict), of: id, from: context.id, context, replica)
        case .reply(let status, let stored)?:
            var record: Record?
            if wantsValue, status.isStoredRecord, status.version != copy {
                record =
                    isLoaded
                    ? stored?.record(of: request.key)
                    : replica.record(of: request.key, hash, status, as: request.projection, context)
            }
            let progress =
                isCounted
                ? queue[position].quorum.count(
                    status, hasValue: record != nil || status.version == copy,
                    at: context.routes.ownPreference(in: hash.partition)) : .disputed
            switch progress {
            case .agreed: finishCounted(at: position, with: record, context, replica)
            case .incomplete:
                if let record { hold(.record(record), record.value.count, at: position) }
            case .disputed:
                decide(
                    ReplicaReadReply(status, record: record), of: id, from: context.id, context,
                    replica)
            }
        }
    }

    private func request(at position: Position) -> QuorumReadRequest {
        guard let index = queue[position].details else { invariantFailure("a read has no details") }
        return details[index]
    }

    private func coordinatorSlot(at position: Position) -> SlotArray<ReadCoordinator>.Index {
        guard let index = queue[position].coordinator else {
            invariantFailure("a read has no coordinator")
        }
        return index
    }

    private func coordinator(at position: Position) -> ReadCoordinator {
        coordinators[coordinatorSlot(at: position)]
    }

    // MARK: Replies

    /// Handles a replica's `readBatchReply`. Returns false if the body is malformed.
    package mutating func handleReplies(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let peer = context.peers.position(of: owner)
        var due = spareBatch.take()
        defer { spareBatch = due }
        var reader = BatchFrameReader(body)
        var isValid = true
        var hasSample = false
        while !reader.isAtEnd {
            guard let item = ReadReplyItem(from: &reader) else {
                isValid = false
                break
            }
            // The read has finished without this reply.
            guard let position = queue.position(of: item.id) else { continue }
            guard case .reply(let status, let record) = item.answer else {
                // An owner in another epoch is left to the hedge, the retry or the new topology
                // (rule M1).
                if case .rejected = item.answer {
                    handleFailure(.refused(.conflict), of: item.id, from: owner, context, replica)
                }
                continue
            }
            guard record?.hasKey(key(at: position)) != false else { continue }
            if !hasSample, queue[position].isTimed {
                hasSample = true
                context.recordReply(
                    from: owner, after: context.now.instant - queue[position].startedAt)
            }
            if let record { recordValueSize(of: record.fullValueLength) }
            _ = context.clock.observe(status.version.clock, at: context.now.wall)
            switch count(status, record, from: peer, at: position, context) {
            case .agreed: complete(at: position, with: record, context, replica)
            case .incomplete:
                // The local replica is read afterwards, so that its records can be prefetched.
                guard queue[position].defersLocalRead, queue[position].quorum.missingReplies == 1
                else { continue }
                due.append(item.id, RecordStore.Prefetch(queue[position].hash, for: .value))
            case .disputed:
                let reply = ReplicaReadReply(status, record: record?.record)
                decide(reply, of: item.id, from: owner, context, replica)
            }
        }
        for index in due.indices {
            guard let position = queue.position(of: due.item(index, in: replica.store).id),
                queue[position].defersLocalRead
            else { continue }
            readDeferredLocalReplica(at: position, context, replica)
        }
        return isValid
    }

    /// Counts a peer's reply, and holds its value if the read goes on. A reply after the deadline
    /// does not count: this node may have been paused, and the replica may have lost its data since.
    @inline(__always)
    private mutating func count(
        _ status: ReplicaReadStatus, _ record: RecordView?, from peer: Int?, at position: Position,
        _ context: NodeContext
    ) -> QuorumRead.Progress {
        let partition = queue[position].hash.partition
        guard context.now.instant < queue[position].deadline, let peer,
            let index = context.routes.preference(ofPeer: peer, in: partition),
            // The result of a client's read at an owner is the local record; see `foreignResults`.
            !queue[position].defersLocalRead || queue[position].quorum.missingReplies > 1
        else { return .disputed }
        let progress = queue[position].quorum.count(status, hasValue: record != nil, at: index)
        if progress == .incomplete, status.state == .value, let record, queue[position].value == nil
        {
            let value: PendingRead.HeldValue =
                queue[position].details == nil
                ? .encoded(Array(record.encoded)) : .record(record.record)
            hold(value, record.valueLength, at: position)
        }
        return progress
    }

    private mutating func hold(_ value: PendingRead.HeldValue, _ size: Int, at position: Position) {
        queue[position].value = values.insert(value)
        hold(size, at: position)
    }

    private mutating func hold(_ bytes: Int, at position: Position) {
        queue[position].bytes += bytes
        bytesHeld += bytes
    }

    private mutating func takeHeldRecord(at position: Position) -> Record? {
        switch queue[position].value.take().map({ values.take($0) }) {
        case nil: nil
        case .record(let record)?: record
        case .encoded(let bytes)?:
            bytes.withUnsafeBytes { RecordView(start: $0.baseAddress.unsafelyUnwrapped).record }
        }
    }

    /// Ends a read whose owners agree.
    ///
    /// - Parameter record: The record of the last reply, if it has one.
    private mutating func complete(
        at position: Position, with record: RecordView?, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        costlyInvariant(
            !queue[position].quorum.status.isProvisional, rule: "C3",
            "no read of a locked key counts")
        let isLive = queue[position].quorum.status.state == .value
        guard queue[position].details == nil, record?.isProjection != true else {
            addDetails(at: position)
            return finishCounted(
                at: position, with: isLive ? record?.record : nil, context, replica)
        }
        if record == nil, let index = queue[position].value, case .encoded(let held) = values[index]
        {
            // The record was validated when it arrived.
            return held.withUnsafeBytes {
                let record = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
                complete(at: position, with: record, context, replica)
            }
        }
        let found = isLive ? record : nil
        invariant(
            !isLive || found?.version == queue[position].quorum.status.version, rule: "R2",
            "a read returns a value whose version the other owners have not confirmed")
        let id = queue[position].request
        let hash = queue[position].hash
        let mayBeStale = queue[position].quorum.mayBeStale
        let command = queue[position].command.map { commands.take($0) }
        if found == nil {
            replica.countMiss(hash, context)
        } else {
            context.metrics.reads.hits += 1
            if context.countsReads(of: id.session), command?.touchesKey != false {
                replica.countRead(of: key(at: position), hash, context)
            }
        }
        remove(at: position)
        Self.reply(with: found, mayBeStale: mayBeStale, to: id, as: command, context, replica)
    }

    /// Replies to a Redis connection with a record, or with what its command makes of the record.
    @inline(__always)
    private static func reply(
        with found: RecordView?, mayBeStale: Bool, to id: RequestID, as command: AtomicCommand?,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let found else { return context.replies.add(.absent, to: id) }
        if let command, let reply = found.reply(to: command, context) {
            context.reply(.atomic(reply, .zero), to: id)
        } else if found.contentType.isChunked {
            context.reply(
                with: StoredEntry(found, mayBeStale: mayBeStale), of: GrepvineKey(Array(found.key)),
                to: .init(id, as: command))
        } else if found.valueLength <= maxSmallValueSize {
            context.replies.add(found, of: replica.store, to: id)
        } else {
            context.reply(.entry(StoredEntry(found, mayBeStale: mayBeStale)), to: id)
        }
    }

    /// Ends a read with `details` whose owners agree.
    private mutating func finishCounted(
        at position: Position, with record: Record?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let record = record ?? takeHeldRecord(at: position)
        let quorum = queue[position].quorum
        let request = takeRequest(at: position)
        if let (version, commands) = request.localCopy, version == quorum.status.version {
            return context.emit(.localCopyConfirmed(commands))
        }
        invariant(
            quorum.status.state != .value || record?.version == quorum.status.version, rule: "R2",
            "a read returns a value whose version the other owners have not confirmed")
        report(quorum.status.outcome(with: record), of: request, quorum.summary, context, replica)
    }

    /// Acts on the outcome of a read according to its purpose: replies to the client, starts the
    /// write that follows, or notifies the requesting component.
    private mutating func report(
        _ outcome: ReadCoordinator.Outcome, of request: QuorumReadRequest,
        _ summary: ReadSummary, isOverdue: Bool = false, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var failure: Response?
        if case .failed(let quorumFailure) = outcome {
            // The read has already waited, for a lock or for anti-entropy.
            if quorumFailure.code == .conflict, request.waitsForPromises, !isOverdue {
                return restart(request, context, replica)
            }
            failure = .failure(context.failure(for: quorumFailure))
        }
        switch request.purpose {
        case .transaction(_, _, let bound):
            let outcome = outcome.bounded(by: bound, summary)
            return context.emit(.readFinished(request.key, request.purpose, outcome))
        // An owner reports the eviction of an old version as absence.
        case .deltaBase where outcome == .absent, .feed where outcome == .absent:
            let removed = ReadCoordinator.Outcome.evicted(.upperBound(summary.stablePoint))
            return context.emit(.readFinished(request.key, request.purpose, removed))
        case .atomic, .commitPart, .deltaBase, .zone, .chunk, .writeConflict, .feed,
            .trackedGet:
            return context.emit(.readFinished(request.key, request.purpose, outcome))
        case .get(let client):
            if let failure {
                for reader in client.readers { context.reply(failure, to: reader.id) }
            } else {
                let isStale = summary.mayBeStale
                client.reply(with: outcome, of: request.key, mayBeStale: isStale, context, replica)
            }
        case .watch(let id, let earlier):
            let bound = max(earlier, summary.lowestStablePoint)
            context.reply(
                failure ?? .atomic(.ok, outcome.watchedVersion(removalBound: bound)), to: id)
        case .delete(var client):
            client.existed = outcome.liveRecord != nil
            if let failure {
                context.reply(failure, to: client.request)
            } else {
                // Even an absent key gets a tombstone, which shuts out writes that are in flight.
                context.emit(.mutate(Mutation(.delete, level: client.level), client))
            }
        }
        if failure != nil { context.metrics.readFailures += 1 }
    }

    private mutating func compareWithLocalRecord(
        _ outcome: ReadCoordinator.Outcome, of request: QuorumReadRequest, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if case .failed = outcome { return }
        switch request.purpose {
        case .get, .trackedGet: break
        default: return
        }
        guard context.isOwner(of: Partition(of: request.key)) else { return }
        let local = replica.store.find(request.key)
        let isLocal =
            outcome.version.map { $0 == local?.version }
            ?? (local?.isLive(at: context.now.wall) != true)
        if !isLocal { foreignResults += 1 }
    }

    /// Removes a read, and returns what it was started for.
    private mutating func takeRequest(at position: Position) -> QuorumReadRequest {
        addDetails(at: position)
        guard let index = queue[position].details else { invariantFailure("a read has no details") }
        remove(at: position)
        return details.take(index)
    }

    @inline(__always)
    private mutating func remove(at position: Position) {
        if let index = queue[position].value { _ = values.take(index) }
        if let index = queue[position].coordinator { _ = coordinators.take(index) }
        bytesHeld -= queue[position].bytes
        queue.remove(at: position)
        invariant(
            count == 0 ? bytesHeld == 0 : bytesHeld >= 0, rule: "W6",
            "\(count) reads hold \(bytesHeld) bytes")
    }

    /// Describes a Redis connection's read like any other.
    private mutating func addDetails(at position: Position) {
        guard queue[position].details == nil else { return }
        let command = queue[position].command.take().map { commands.take($0) }
        let client = ClientRead([.init(queue[position].request, as: command)], mode: .value)
        let request = QuorumReadRequest(
            GrepvineKey(Array(key(at: position))), level: queue[position].quorum.level,
            for: .get(client), projection: client.projection, until: queue[position].deadline)
        queue[position].details = details.insert(request)
    }

    // MARK: Slow reads

    // A read needs no timer while it is in the queue's order, whose oldest read is due first.

    /// Starts the timers of the reads that have waited for the retry interval, and hedges those
    /// that have waited longer than usual.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = queue.oldest, queue[oldest].startedAt <= cutoff {
            setAside(oldest, context)
        }
        guard nextHedge <= context.now.instant else { return }
        var due: [UInt64] = []
        var next = Instant.distantFuture
        queue.visitInOrder { position in
            let hedgeAt = queue[position].hedgeAt
            if hedgeAt <= context.now.instant {
                due.append(queue.id(at: position))
            } else {
                next = min(next, hedgeAt)
            }
        }
        // Scan the reads at most once per millisecond, however many there are.
        nextHedge = max(next, context.now.instant + TailLatencyEstimator.minEstimate)
        for id in due { hedge(id, context, replica) }
    }

    /// When a read is due to be hedged, or the oldest one without a timer reaches the retry interval.
    package func nextWake(_ context: NodeContext) -> Instant {
        guard let oldest = queue.oldest else { return .distantFuture }
        let timeout = queue[oldest].startedAt.nanoseconds + context.retryNanoseconds
        return min(nextHedge, Instant(nanoseconds: timeout))
    }

    private mutating func setAside(_ position: Position, _ context: NodeContext) {
        let due = queue[position].startedAt + context.timeouts.retry
        context.timers.add(.read(ReadID(queue.id(at: position))), due: due)
        _ = queue.setAside(position)
    }

    /// Schedules a hedge for when the read exceeds the tail latency of the slowest replica asked.
    @inline(__always)
    private mutating func scheduleHedge(
        at position: Position, after nanoseconds: Int64, _ context: NodeContext
    ) {
        hedgeBudget.recordRequest()
        // A later hedge is pointless, because the retry timer resends the requests by then.
        guard nanoseconds < context.retryNanoseconds else { return }
        let hedgeAt = Instant(nanoseconds: context.now.instant.nanoseconds + nanoseconds)
        queue[position].hedgeAt = hedgeAt
        nextHedge = min(nextHedge, hedgeAt)
    }

    /// Asks one more replica, because the read is slower than usual. The first reply to arrive is
    /// used (rule R3).
    private mutating func hedge(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        guard let position = queue.position(of: id) else { return }
        queue[position].hedgeAt = .distantFuture
        let quorum = queue[position].quorum
        let partition = queue[position].hash.partition
        let isCounted = queue[position].coordinator == nil
        let next = isCounted ? context.nextOwner(for: quorum, in: partition) : nil
        guard isCounted ? next != nil : coordinator(at: position).canHedge else { return }
        // Hedges are limited, because they would add to an overload.
        guard hedgeBudget.tryAcquire() else {
            context.metrics.readHedgesDenied += 1
            return
        }
        context.metrics.readHedges += 1
        queue[position].isTimed = false
        for peer in awaitedPeers(at: position, context) {
            context.peers.all[peer].health.tail.recordSlowReply()
        }
        guard let next else {
            let request = coordinators.update(coordinatorSlot(at: position)) { $0.hedge() }
            return send(request.map { [$0] } ?? [], for: id, context, replica)
        }
        let wantsValue = !quorum.hasValue && !queue[position].defersLocalRead
        queue[position].quorum.ask(next.preference, forValue: wantsValue)
        let outer = context.enter(callerOf: CallID(.read, id))
        defer { context.enter(outer) }
        let prepare = queue[position].details.flatMap { details[$0].prepare }
        _ = ask(peerAt: next.peer, position, id, wantsValue: wantsValue, prepare, context)
    }

    /// Returns the indexes in the peer table of the owners whose replies are outstanding.
    private func awaitedPeers(at position: Position, _ context: NodeContext) -> [Int] {
        if let index = queue[position].coordinator {
            return coordinators[index].outstanding.compactMap {
                context.peers.position(of: $0.owner)
            }
        }
        let quorum = queue[position].quorum
        let partition = queue[position].hash.partition
        return (0..<context.routes.ownerCount(of: partition)).compactMap { rotation in
            let owner = context.routes.owner(rotation, of: partition)
            return owner.peer >= 0 && quorum.awaitsReply(at: owner.preference) ? owner.peer : nil
        }
    }

    /// Handles a read's retry timer: resends the outstanding requests, or fails the read at its
    /// deadline.
    package mutating func handleTimer(
        _ timer: ReadID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        createCoordinator(for: id, context, replica)
        // Timers are never cancelled, and most reads finish long before theirs fires.
        guard let position = queue.position(of: id) else { return }
        guard !isOverdue(at: position, context) else {
            return proceed(id, context, replica) { $0.timeOut() }
        }
        let deadline = queue[position].deadline
        let next = context.now.instant + context.timeouts.retry
        context.timers.add(
            .read(timer), due: context.now.instant < deadline ? min(deadline, next) : next)
        queue[position].isTimed = false
        let outstanding = coordinator(at: position).outstanding
        for request in outstanding { context.recordTimeout(of: request.owner) }
        proceed(id, context, replica) { $0.abortOnConflict() }
        proceed(id, context, replica) { $0.hedge().map { .send([$0]) } ?? .wait }
        send(outstanding.filter { !context.isBacklogged($0.owner) }, for: id, context, replica)
        proceed(id, context, replica) { $0.hedgeRepair() }
    }

    /// Whether a read has timed out. A read for the change feed outlasts its deadline while a reply
    /// is in transit, because the feed cannot continue without the value (rule A4).
    private func isOverdue(at position: Position, _ context: NodeContext) -> Bool {
        let deadline = queue[position].deadline
        guard deadline <= context.now.instant else { return false }
        guard case .feed = request(at: position).purpose else { return true }
        return coordinator(at: position).outstanding.allSatisfy {
            deadline <= context.linkTime(of: $0.owner)
        }
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The peer table may have lost the owner, so all reads get their coordinators.
        for id in queue.ids(where: { _ in true }) {
            createCoordinator(for: id, context, replica)
            guard let position = queue.position(of: id),
                coordinator(at: position).outstanding.contains(where: { $0.owner == owner }
                )
            else { continue }
            handleFailure(.unreachable, of: id, from: owner, context, replica)
        }
    }

    // MARK: Reads with a coordinator

    @inline(never)
    private mutating func startCoordinator(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        proceed(id, context, replica) { coordinator in
            let requests = coordinator.start()
            invariant(
                requests.count(where: \.wantsValue) == 1, rule: "R1",
                "a read starts with the requests \(requests)")
            return .send(requests)
        }
        guard let position = queue.position(of: id), coordinator(at: position).canHedge else {
            return
        }
        let peers = awaitedPeers(at: position, context)
        let tailLatency = peers.map { context.peers.all[$0].health.tail.nanoseconds }.max()
        if let tailLatency { scheduleHedge(at: position, after: tailLatency, context) }
    }

    /// Gives a read its coordinator, unless it has one. That awaits the local replica like any
    /// other, so a deferred local read happens now, and may end the read.
    @inline(never)
    private mutating func createCoordinator(
        for id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id), queue[position].coordinator == nil else {
            return
        }
        addDetails(at: position)
        let owners = context.topology?.owners(of: queue[position].hash.partition) ?? []
        let value = takeHeldRecord(at: position)
        let coordinator = queue[position].quorum.handOver(
            owners: owners, preferred: context.sortedByPreference(owners), value: value)
        queue[position].coordinator = coordinators.insert(coordinator)
        guard queue[position].defersLocalRead else { return }
        readLocalReplica(at: position, wantsValue: true, mayWait: true, context, replica)
    }

    /// Sends a coordinator's requests, and handles the results that are known at once: the local
    /// replica's reply, and unreachable replicas.
    private mutating func send(
        _ requests: [ReadCoordinator.ReplicaRequest], for id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id) else { return }
        let outer = context.enter(callerOf: CallID(.read, id))
        defer { context.enter(outer) }
        let prepare = request(at: position).prepare
        let unreachable = requests.filter { request in
            guard request.owner != context.id else { return false }
            guard let peer = context.peers.connectedPeer(request.owner) else { return true }
            return !ask(
                peerAt: peer, position, id, wantsValue: request.wantsValue, prepare, context)
        }
        if let local = requests.first(where: { $0.owner == context.id }) {
            readLocalReplica(
                at: position, wantsValue: local.wantsValue, mayWait: true, context, replica)
        }
        for request in unreachable {
            handleFailure(.unreachable, of: id, from: request.owner, context, replica)
        }
    }

    /// Passes a reply that cannot simply be counted to the read's coordinator.
    @inline(never)
    private mutating func decide(
        _ reply: ReplicaReadReply, of id: UInt64, from owner: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        createCoordinator(for: id, context, replica)
        guard let position = queue.position(of: id), let index = queue[position].details else {
            return
        }
        guard !isOverdue(at: position, context) else {
            return proceed(id, context, replica) { $0.timeOut() }
        }
        var reply = reply
        if reply.isProvisional {
            let request = details[index]
            if case .atomic = request.purpose, request.ballot != nil {
                details[index].purpose = .atomic(rewrites: true)
            } else if !coordinator(at: position).mayBeStale, request.purpose.owner == nil,
                !context.isSoleOwner
            {
                return handleFailure(.refused(.conflict), of: id, from: owner, context, replica)
            }
            reply.status.isRecovering = false
        }
        _ = context.clock.observe(reply.version.clock, at: context.now.wall)
        hold(reply.record?.value.count ?? 0, at: position)
        proceed(id, context, replica) { $0.receive(reply, from: owner) }
    }

    /// Handles a replica that cannot answer a read, for which the coordinator may ask another.
    private mutating func handleFailure(
        _ failure: ReadCoordinator.ReplicaFailure, of id: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        createCoordinator(for: id, context, replica)
        proceed(id, context, replica) { $0.receiveFailure(failure, from: owner) }
        // Two proposers that each hold one promise must not both wait for a silent third replica.
        proceed(id, context, replica) { coordinator in
            coordinator.outstanding.contains { context.isUnresponsive($0.owner) }
                ? coordinator.abortOnConflict() : .wait
        }
    }

    /// Passes an event to the coordinator of a read, unless that has ended, and takes the step on
    /// which it decides.
    private mutating func proceed(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica,
        after event: (inout ReadCoordinator) -> ReadCoordinator.Step
    ) {
        guard let position = queue.position(of: id) else { return }
        switch coordinators.update(coordinatorSlot(at: position), event) {
        case .wait: break
        case .send(let requests): send(requests, for: id, context, replica)
        // A projection cannot repair a replica, so the read starts again without it.
        case .readRepair(let reply, _) where reply.isProjected:
            restart(takeRequest(at: position), context, replica)
        // The read's reply waits for the repair of the stale members of its quorum.
        case .readRepair(let reply, let owners):
            let request = request(at: position)
            guard let record = reply.record(of: request.key) else { return }
            let ballot = request.ballot ?? (request.waitsForPromises ? nil : .zero)
            for owner in owners {
                sendRepair(to: owner, with: record, under: ballot, for: id, context)
            }
        case .reconcile:
            context.markDirty(queue[position].hash.partition)
            // A plain read waits for its retry timer. A round's promise would block the copy.
            guard !request(at: position).waitsForPromises else { return }
            proceed(id, context, replica) { $0.abortOnConflict() }
        case .finish(let outcome):
            let isOverdue = isOverdue(at: position, context)
            let coordinator = coordinator(at: position)
            let request = takeRequest(at: position)
            // A read under a ballot needs no background repair, because its command is about to
            // rewrite the key.
            if request.ballot == nil {
                repairInBackground(request.key, coordinator, context)
            }
            compareWithLocalRecord(outcome, of: request, context, replica)
            report(
                outcome, of: request, coordinator.summary, isOverdue: isOverdue, context, replica)
        }
    }

    // MARK: Read repair

    // The newest record goes to the replicas that a read found to be stale (rule R2). Concurrent
    // reads that find the same stale replica share one write.

    /// Sends a record to one stale replica, unless that repair is already in flight. The record
    /// keeps its version, so it never overwrites a newer one.
    private mutating func sendRepair(
        to owner: NodeID, with record: Record, under ballot: GrepvineVersion? = nil,
        for read: UInt64? = nil, _ context: NodeContext
    ) {
        let repair = ReadRepairID(version: record.version, owner: owner, ballot: ballot)
        let isInFlight = repairs[repair] != nil
        repairs[repair, default: []] += read.map { [$0] } ?? []
        // Another read has sent the same repair, and this one shares its outcome.
        guard !isInFlight else { return }
        let span = context.currentSpan?.child("read repair")
        span?.set("grepvine.peer", context.name(of: owner))
        context.emit(.repair(repair, record, span))
    }

    /// Repairs, in the background, the stale replicas that the read did not need for its quorum.
    private mutating func repairInBackground(
        _ key: GrepvineKey, _ coordinator: ReadCoordinator, _ context: NodeContext
    ) {
        guard let (reply, owners) = coordinator.backgroundRepairs,
            let record = reply.record(of: key)
        else { return }
        // The reply lacks the value, so anti-entropy must copy it.
        guard !reply.isProjected else { return context.markDirty(Partition(of: key)) }
        for owner in owners { sendRepair(to: owner, with: record, context) }
    }

    /// Handles the outcome of a read repair, and resumes the reads that were waiting for it.
    package mutating func handleRepairOutcome(
        _ repair: ReadRepairID, _ partition: Partition, with outcome: WriteCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let readers = repairs.removeValue(forKey: repair) ?? []
        let result: ReadCoordinator.RepairResult
        switch outcome {
        case .written:
            context.metrics.readRepairs += 1
            result = .held
        case .conflict(let newer, _): result = .superseded(newer)
        case .failed(let quorumFailure) where quorumFailure.code == .conflict: result = .promised
        case .failed:
            result = .failed
            context.markDirty(partition, at: repair.owner)
        }
        for reader in readers {
            resumeAfterRepair(reader, repair, outcome, result, context, replica)
        }
    }

    private mutating func resumeAfterRepair(
        _ id: UInt64, _ repair: ReadRepairID, _ outcome: WriteCoordinator.Outcome,
        _ result: ReadCoordinator.RepairResult, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id), let index = queue[position].details else {
            return
        }
        guard !isOverdue(at: position, context) else {
            return proceed(id, context, replica) { $0.timeOut() }
        }
        let read = details[index]
        var result = result
        switch (read.purpose, result) {
        // A rewrite brings the value to a replica that rejects its old version. It must not wait
        // for anti-entropy, which is blocked by the promise that the rewrite is to end.
        case (.atomic(rewrites: true), .superseded(let newer)) where newer.isUpperBound:
            result = .held
        // The replica takes the value only under a new ballot (C2).
        case (.atomic, .superseded(let newer)) where newer == read.ballot:
            details[index].purpose = .atomic(rewrites: true)
            result = .held
        case (_, .superseded(let newer)) where newer == read.ballot:
            result = .promised
        default: break
        }
        proceed(id, context, replica) { coordinator in
            let step = coordinator.repairCompleted(repair.version, on: repair.owner, result)
            // A read that had enough holders without this one would have finished already.
            if case .failed = outcome, case .finish(let end) = step {
                invariant(
                    end.version == nil, rule: "R2",
                    "a read returns \(repair.version) because its repair has failed")
            }
            return step
        }
    }

    // MARK: Changes of owners

    /// Gives the reads of these partitions their coordinators. Call it before the new topology is
    /// adopted, because a tally knows its owners only by their positions.
    package mutating func prepareToReroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in ids(in: changed) { createCoordinator(for: id, context, replica) }
    }

    private func ids(in partitions: PartitionSet) -> [UInt64] {
        queue.ids { partitions.contains(queue[$0].hash.partition) }
    }

    /// Restarts the reads of partitions whose owners have changed (rule M1).
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in ids(in: changed) {
            guard let position = queue.position(of: id) else { continue }
            context.metrics.rebalance.reroutedRequests += 1
            let outer = context.enter(callerOf: CallID(.read, id))
            defer { context.enter(outer) }
            restart(takeRequest(at: position), context, replica)
        }
    }

    /// Starts a read again under a new ID, so that earlier replies are ignored.
    private mutating func restart(
        _ request: QuorumReadRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var request = request
        request.projection = nil
        request.localCopy = nil
        begin(request, context, replica)
    }

    // MARK: The memory that reads take

    /// Estimates the size in bytes of the value that a read of the key will return. Other replicas
    /// may have a newer value, and the size is guessed for keys that this node does not own.
    /// Returns 0 for an owned key while the store has no large records, because the limit on the
    /// number of requests then suffices.
    package func expectedBytes(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Int {
        if !replica.store.hasLargeRecords, context.isOwner(of: hash.partition) { return 0 }
        if let record = replica.store.find(key, hash) { return record.valueLength }
        guard !context.isOwner(of: hash.partition) else { return 0 }
        // The minimum is only a precaution, and must not make the read wait.
        return max(
            valueSizeEstimate, min(Self.minRemoteValueEstimate, context.budget.minLargeSize - 1))
    }

    /// Updates `valueSizeEstimate` with the size of a value from another replica.
    private mutating func recordValueSize(of bytes: Int) {
        valueSizeEstimate = max(
            bytes, valueSizeEstimate - valueSizeEstimate / Self.estimateDecayDivisor,
            Self.minEstimate)
    }
}

/// Identifies a read repair in flight: a record, identified by its version (rule V2), and the stale
/// replica that it is sent to.
package struct ReadRepairID: Hashable {
    let version: GrepvineVersion
    let owner: NodeID
    /// The Paxos ballot of the atomic command whose read found the record. The stale replica's
    /// promise to that ballot blocks other writes, but lets a repair that carries the ballot
    /// through. It is zero for a round without a ballot, whose repair must not wait either.
    var ballot: GrepvineVersion?
}

extension ReadCoordinator.Outcome {
    /// Reports an absent key as evicted, if records after the bound have been purged (rule C9).
    @inline(__always)
    fileprivate func bounded(by removalBound: HybridTimestamp?, _ read: ReadSummary) -> Self {
        guard let removalBound, case .absent = self, read.stablePoint > removalBound else {
            return self
        }
        return .evicted(.upperBound(read.stablePoint))
    }
}

extension RecordView {
    /// Returns a copy of the record that shares the storage of its key.
    fileprivate func record(of key: GrepvineKey) -> Record {
        Record(
            key: key, version: version, kind: kind, expiry: expiry, contentType: contentType,
            value: Array(value), stamp: stamp)
    }
}
