package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates writes. It sends each record to all replicas, and replies once
/// the consistency level is met (docs/design/replication.md).
///
/// Nearly all writes stay on the *fast path*, which comes first in this file: `beginSet` sends the
/// record, `handleWriteBatchReply` counts the acknowledgements, and `completeFastWrite` replies to
/// the client. After anything but a timely acknowledgement, `fallBack` moves the write to the
/// *general path*, where a `WriteCoordinator` decides every case. docs/internals/traced-write.md
/// follows one write through both.
package struct WritePath: ~Copyable {
    private let inPlace = InPlace()
    /// The fast-path writes in flight, with their records. A client's QUORUM write stays here as
    /// long as a quorum is reachable and no replica rejects it (docs/design/replication.md).
    package var fastPath: FastPathRequestQueue<PendingFastWrite>
    /// A buffer that is reused for each batch of replies.
    private var spareBatch = ReplicaPrefetchBatch()
    /// Empty between events.
    var missed = MissedRecords()
    /// The purposes of the fast-path writes of Paxos rounds and transactions.
    private var purposes = SlotArray<PendingWrite.Purpose>()
    package var generalPath = PendingWrites()

    /// Maximum value size on the fast path, in bytes. Larger values gain nothing from batching.
    static let maxFastPathValueSize = 64 << 10
    /// The fast path holds at most `maxPendingOperations` divided by this. Further writes take the
    /// general path, which has a limit of its own and can refuse them (rule W6).
    private static let fastPathOperationsDivisor = 4
    /// A write takes the fast path only while both paths together hold less than `maxPendingBytes`
    /// divided by this.
    private static let fastPathBytesDivisor = 2
    /// Answered writes that only lagging replicas lack become hints early, once the fast path
    /// exceeds `maxPendingOperations` or `maxPeerOutputBytes` divided by this. Both thresholds are
    /// below those at which new writes would leave the fast path or wait.
    private static let backlogDivisor = 8
    /// The maximum number of times that the delay of a blocked write doubles.
    private static let maxResendDoublings = 8
    /// A blocked write is resent at least this many times in a retry interval, unless a round trip
    /// takes longer than that allows.
    private static let minResendsPerRetry = 8
    /// A blocked write asks for a fence once in this many resends. Each fence is a Paxos round.
    private static let resendsPerFence = 20
    /// The resends before a write that needs a majority first asks for a fence. They give the
    /// blocking round time to finish.
    private static let resendsBeforeFence = 3

    /// - Parameter firstID: The start of the fast path's request IDs; see `FastPathRequestQueue`.
    package init(firstID: UInt64) { fastPath = FastPathRequestQueue(first: firstID) }

    package var count: Int { generalPath.count + fastPath.count }

    package var bytes: Int { generalPath.bytes + fastPath.bytes }

    /// Whether the outcome of any write has not been reported yet.
    package var hasWaitingClients: Bool {
        generalPath.hasWaitingClients || fastPath.contains { !$0.hasReplied }
    }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        fastPath.releaseSpareCapacity()
        generalPath.releaseSpareCapacity()
    }

    // MARK: A SET on the fast path

    // The writes of one event loop iteration go to each replica in one frame, and are acknowledged
    // in one frame.

    /// Starts a Redis SET or the write of a document at QUORUM on the fast path. Returns false,
    /// without side effects, if the write must take the general path.
    package mutating func beginSet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        contentType: GrepvineContentType = .bytes, expiry: GrepvineTime?,
        level: GrepvineConsistency?, _ id: RequestID,
        _ context: NodeContext
    ) -> Bool {
        // The general path serves the other levels, and reports a bad request or that this node
        // does not know the cluster time yet.
        guard (level ?? context.configuration.writeConsistency) == .quorum,
            context.time.canAssignVersions, context.splitBrainProblem == nil,
            GrepvineKey.isValid(key), value.count <= context.limits.maxValueSize
        else { return false }
        var id = id
        id.keyOrderTicket = context.replies.order.queueID(of: id.session, key.bytes)
        // An earlier command of this connection on the key is in flight, and must end first.
        guard context.replies.order.isIdle(id.keyOrderTicket) else { return false }
        let source = RecordWriter.Source(
            key: key, version: .zero, kind: .value, expiry: expiry, contentType: contentType,
            partition: hash.partition, value: value)
        let end = context.operationDeadline
        guard beginOnFastPath(source, hash, id, until: end, usesFastReply: true, context) else {
            return false
        }
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        return true
    }

    /// Starts a decoded write request on the fast path. Returns false if it must take the general
    /// path.
    package mutating func beginDecodedSet(
        _ key: GrepvineKey, _ value: [UInt8], _ contentType: GrepvineContentType,
        _ expiration: GrepvineExpiration,
        _ id: RequestID, until end: Instant, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        var expiry: GrepvineTime?
        var ttl: Duration?
        switch expiration {
        case .never: break
        case .at(let time): expiry = time
        case .after(let time): ttl = time
        // KEEPTTL depends on the stored record.
        case .keep: return false
        }
        let record = Record(
            key: key, version: .zero, expiry: expiry, contentType: contentType, value: value)
        return record.withSource(in: replica.store) { source, hash in
            beginOnFastPath(source, hash, id, ttl: ttl, until: end, usesFastReply: false, context)
        }
    }

    /// Gives a record its version, and queues it for the other owners. Returns false, without side
    /// effects, if the write must take the general path.
    ///
    /// - Parameters:
    ///   - source: The record to write. If its version is zero, one is assigned here.
    ///   - accept: Makes the write phase 2 of Paxos.
    ///   - delta: The form in which the value of such a write is sent, if it is not sent in full.
    ///   - defersLocalWrite: If false, the caller stores the record in the local replica.
    private mutating func beginOnFastPath(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ request: RequestID, ttl: Duration? = nil,
        until end: Instant, usesFastReply: Bool, accept: AcceptBatchMessage.Suffix? = nil,
        delta: (value: ValueDelta, base: GrepvineKey)? = nil, defersLocalWrite: Bool = true,
        _ context: NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount(of: hash.partition)
        // The fast path needs a topology, and counts acknowledgements in a bit set.
        guard owners > 0, owners <= UInt16.bitWidth, context.limits.allowsFastPath
        else { return false }
        // The value is too large to gain from a batch, or the queue has used its share.
        guard source.value.count <= Self.maxFastPathValueSize || delta != nil,
            fastPath.count < context.limits.maxPendingOperations / Self.fastPathOperationsDivisor,
            fastPath.bytes + generalPath.bytes < context.limits.maxPendingBytes
                / Self.fastPathBytesDivisor,
            !context.configuration.plantedBugs.contains(.equalVersionDifferentBytes)
        else { return false }
        let isLocalOwner = context.isOwner(of: hash.partition)
        let others = isLocalOwner ? owners - 1 : owners
        // A sole owner has nobody to ask, or an owner can be neither sent a batch nor skipped.
        guard others > 0,
            let skipped = skippedOwners(
                of: hash.partition, others: others, isAccept: accept != nil, context)
        else { return false }
        invariant(
            (owners - skipped.nonzeroBitCount) * 2 > owners, rule: "W5",
            "a write skips \(skipped.nonzeroBitCount) of \(owners) owners")
        costlyInvariant(
            context.quorumRule(of: hash.partition) == .majority, rule: "M2",
            "a write takes the fast path, although a majority of \(hash.partition) is no quorum")
        var source = source
        if source.version == .zero { source.version = context.clock.next(at: context.now.wall) }
        if ttl != nil {
            source = RecordWriter.Source(
                key: source.key, version: source.version, kind: source.kind,
                expiry: expiry(ttl, of: source.version, context),
                contentType: source.contentType, partition: source.partition, value: source.value)
        }
        context.readReports.send(beforeWriting: source.size, context)
        let id = fastPath.nextID
        // The local replica is written last, so that a write that all peers reject leaves no trace.
        let localBit: UInt16 =
            isLocalOwner && defersLocalWrite
            ? 1 << UInt16(context.routes.owner(others, of: hash.partition).preference) : 0
        let write = PendingFastWrite(
            request: request, version: source.version, hash: hash, startedAt: context.now.instant,
            deadline: end, owners: owners, localBit: localBit, usesFastReply: usesFastReply,
            skipped: skipped, ttl: ttl)
        let size = source.size + (accept?.size ?? 0)
        let start = fastPath.append(write, bytes: size)
        // Omit the checksum: records need one only in the write-ahead log.
        RecordWriter.write(source, at: start, withChecksum: false)
        accept?.write(at: start + source.size)
        let item = UnsafeRawBufferPointer(start: start, count: size)
        func send(_ kind: PeerMessageKind, _ item: UnsafeRawBufferPointer) {
            for rotation in 0..<others {
                let owner = context.routes.owner(rotation, of: hash.partition)
                guard !write.wasSkipped(owner.preference) else { continue }
                context.peers.all[owner.peer].outbox.add(context.header(of: kind), kind, id, item)
            }
        }
        if let delta {
            delta.value.item(replacing: item, baseKey: delta.base).withUnsafeBytes {
                send(.deltaBatch, $0)
            }
        } else {
            send(accept == nil ? .writeBatch : .acceptBatch, item)
        }
        return true
    }

    /// Returns the lagging owners that cannot be sent a batch, as a bit set of positions in the
    /// owner list. Returns nil if the write must take the general path.
    ///
    /// - Parameters:
    ///   - others: The number of the partition's owners, without this node.
    ///   - isAccept: Whether the write is phase 2 of Paxos.
    @inline(__always)
    private func skippedOwners(
        of partition: Partition, others: Int, isAccept: Bool, _ context: NodeContext
    ) -> UInt16? {
        var skipped: UInt16 = 0
        for rotation in 0..<others {
            let owner = context.routes.owner(rotation, of: partition)
            // This node has not heard of the owner yet.
            guard owner.peer >= 0 else { return nil }
            if context.peers.acceptsBatches(at: owner.peer) { continue }
            // The owner is only busy, so the general path waits for it instead of leaving a hint.
            guard context.peers.isLagging(at: owner.peer) else { return nil }
            skipped |= 1 << UInt16(owner.preference)
        }
        guard skipped != 0 else { return 0 }
        // While an owner is down, a coordinator that is not an owner must run a SET as a round
        // (rule W7).
        let owners = context.routes.ownerCount(of: partition)
        return (others < owners || isAccept)
            && owners - skipped.nonzeroBitCount >= GrepvineConsistency.quorum.required(of: owners)
            ? skipped : nil
    }

    /// Converts a TTL to an expiry time. The TTL counts from the version's timestamp, so that a
    /// retry under the same version writes an identical record (rule V2). It counts from now if
    /// another node's clock has pushed the timestamp far ahead.
    func expiry(_ ttl: Duration?, of version: GrepvineVersion, _ context: NodeContext)
        -> GrepvineTime?
    {
        let timestamp = version.clock.wall
        let isTimestampCurrent = timestamp - context.now.wall <= VersionClock.tolerance
        return ttl.map { (isTimestampCurrent ? timestamp : context.now.wall) + $0 }
    }

    /// Handles a replica's batch of write acknowledgements. Returns false if the body is malformed.
    package mutating func handleWriteBatchReply(
        _ body: RawSpan, from owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let idSize = MemoryLayout<UInt64>.size
        guard body.byteCount % idSize == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.byteCount, by: idSize) {
            let id = body.word(at: offset)
            // The write has fallen back, has been retired, or is past its deadline. A late
            // acknowledgement does not count: this node may have been paused, and the replica may
            // have lost its data since.
            guard let index = fastPath.index(of: id), context.now.instant < fastPath[index].deadline
            else {
                handleWriteReply(.accepted, of: id, from: owner, context, replica)
                continue
            }
            let write = fastPath[index]
            if offset == 0 {
                context.recordReply(from: owner, after: context.now.instant - write.startedAt)
            }
            // The write needs more acknowledgements, or has had enough before this one.
            guard let peer, recordAck(peer, for: index, context) else { continue }
            complete.append(id, RecordStore.Prefetch(write.hash, for: .write))
        }
        // The writes are completed together, so that their index entries can be prefetched.
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            completeFastWrite(id, context, replica)
        }
        retireBacklog(context)
        missed.handOff(context)
        return true
    }

    /// Records a replica's acknowledgement. Returns true if enough other replicas now have the
    /// record to finish the write.
    ///
    /// - Parameter peer: The replica's index in the peer table.
    private mutating func recordAck(_ peer: Int, for index: Int, _ context: NodeContext) -> Bool {
        let partition = fastPath[index].hash.partition
        // The peer is not an owner, so its acknowledgement does not count.
        guard let ownerIndex = context.routes.preference(ofPeer: peer, in: partition) else {
            return false
        }
        let hasQuorum = fastPath[index].recordAck(from: ownerIndex)
        retireIfFinished(index, context)
        return hasQuorum
    }

    /// Stores the record locally if this node is an owner, and replies to the client. Falls back to
    /// the general path if the local replica rejects the record.
    private mutating func completeFastWrite(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The write is looked up again, because indices change when earlier writes are retired.
        guard let index = fastPath.index(of: id) else { return }
        let write = fastPath[index]
        if write.isLocalOwner {
            let record = RecordView(start: fastPath.start(of: index))
            let reply = replica.mergeFastWrite(record, of: write, context)
            // Only the general path handles other replies, for example when a promise blocks the
            // write, or the local replica is full or recovering.
            guard case .accepted = reply else {
                fallBack(index, isLocalWriteDeferred: false, context)
                handleWriteReply(reply, of: id, from: context.id, context, replica)
                return
            }
        }
        write.assertQuorum()
        costlyInvariant(
            context.now.instant < write.deadline, rule: "R5",
            "an acknowledgement counts after the deadline, by which its owner may have restarted")
        costlyInvariant(
            write.owners == context.routes.ownerCount(of: write.hash.partition), rule: "M1",
            "a write has outlasted its \(write.owners) owners on the fast path")
        if write.usesFastReply {
            context.metrics.writes += 1
            context.replies.add(fastPath: .ok, to: write.request, wrote: write.version)
        } else {
            reportFastWrite(write, context)
        }
        fastPath[index].markReplied()
        retireIfFinished(index, context)
    }

    /// Reports a completed fast-path write that is a decoded request or phase 2 of Paxos.
    private mutating func reportFastWrite(_ write: PendingFastWrite, _ context: NodeContext) {
        guard case .accept(let index) = write.role else {
            context.metrics.writes += 1
            let receipt = GrepvineWriteReceipt(
                version: write.version, acks: write.requiredAcks, owners: write.owners)
            return context.reply(.written(receipt), to: write.request)
        }
        switch purposes.take(index) {
        case .cleanup: break
        case .atomic(let queue): context.emit(.roundAccepted(queue))
        case .transaction(let id, _):
            context.emit(.transactionAccepted(id, write.version, acks: write.requiredAcks))
        case let purpose:
            let outcome = WriteCoordinator.Outcome.written(write.version, acks: write.requiredAcks)
            context.emit(.writeFinished(purpose, write.hash.partition, outcome))
        }
    }

    // MARK: Retiring a fast-path write

    // A write stays after its reply, until the other replicas have acknowledged it too. A replica
    // that does not gets a hint (rule H1).

    /// Retires a write once its outcome is reported and no acknowledgement is outstanding.
    @inline(__always)
    private mutating func retireIfFinished(_ index: Int, _ context: NodeContext) {
        guard fastPath[index].isFinished else { return }
        if fastPath[index].hasSkippedOwners { collectHints(of: index, context) }
        fastPath.finish(at: index)
    }

    /// Retires a write whose outcome is reported if all replicas that lack it are lagging. Returns
    /// false if the write must wait on.
    mutating func retireIfOnlyLaggingRemain(_ index: Int, _ context: NodeContext) -> Bool {
        let write = fastPath[index]
        // The client still waits, and a hint is no acknowledgement (rule W3).
        guard write.hasReplied else { return false }
        for rotation in 0..<write.owners {
            let owner = context.routes.owner(rotation, of: write.hash.partition)
            guard write.awaitsAck(from: owner.preference) else { continue }
            // A healthy replica will acknowledge soon, which is cheaper than a hint.
            guard owner.peer >= 0, context.peers.isLagging(at: owner.peer) else { return false }
        }
        collectHints(of: index, context)
        fastPath.finish(at: index)
        return true
    }

    /// Keeps the writes that wait only for lagging replicas from filling the fast path's queue.
    private mutating func retireBacklog(_ context: NodeContext) {
        while fastPath.count > context.limits.maxPendingOperations / Self.backlogDivisor
            || fastPath.bytes > context.limits.maxPeerOutputBytes / Self.backlogDivisor
        {
            guard let oldest = fastPath.oldest, retireIfOnlyLaggingRemain(oldest, context) else {
                return
            }
        }
    }

    /// Notes a write for the peers that have not acknowledged it.
    private mutating func collectHints(of index: Int, _ context: NodeContext) {
        invariant(fastPath[index].hasReplied, rule: "H1", "a write without a quorum leaves hints")
        let record = RecordView(start: fastPath.start(of: index))
        for rotation in 0..<fastPath[index].owners {
            let owner = context.routes.owner(rotation, of: record.partition)
            guard owner.peer >= 0, !fastPath[index].isHeld(by: owner.preference) else { continue }
            missed.append(record, forPeer: owner.peer)
        }
    }

    /// Moves writes that have waited for the retry interval to the general path, which resends each
    /// of them individually. Those that only lagging replicas lack become hints instead.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = fastPath.oldest, fastPath[oldest].startedAt <= cutoff {
            if !retireIfOnlyLaggingRemain(oldest, context) { fallBack(oldest, context) }
        }
        missed.handOff(context)
    }

    /// When the oldest fast-path write reaches the retry timeout.
    package func nextWake(_ context: NodeContext) -> Instant {
        guard let oldest = fastPath.oldest else { return .distantFuture }
        return Instant(
            nanoseconds: fastPath[oldest].startedAt.nanoseconds + context.retryNanoseconds)
    }

    // MARK: Paxos phase 2

    /// Starts phase 2 of a Paxos round or a transaction: a write whose version is the ballot.
    package mutating func beginAccept(
        _ request: AcceptRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if beginFastAccept(request, context, replica) { return }
        let record = request.record
        let partition = Partition(of: record.key)
        let owners = context.topology?.owners(of: partition) ?? []
        let coordinator = WriteCoordinator(
            owners: owners, rule: context.quorumRule(of: partition), level: request.level,
            version: record.version, kind: request.purpose.kind,
            deferredLocal: request.isSingleRecord && owners.count > 1 ? context.id : nil)
        beginOnGeneralPath(
            PendingWrite(
                coordinator: coordinator, record: record.encoded(), partition: partition,
                purpose: request.purpose, deadline: context.operationDeadline,
                startedAt: context.now.instant, ballot: record.version, base: request.base,
                forwardedReplies: request.replies, admission: request.admission,
                reservedOn: request.reservedOn),
            context, replica)
    }

    /// Starts phase 2 on the fast path. Returns false, without side effects, if it must take the
    /// general path.
    private mutating func beginFastAccept(
        _ request: AcceptRequest, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        // The fast path serves only QUORUM, and a batch cannot carry a reservation or large replies.
        guard request.level == .quorum, request.reservedOn.isEmpty,
            request.replies.count <= Self.maxFastPathValueSize
        else { return false }
        let end = context.operationDeadline
        let deltaBase = request.deltaBase ?? request.record.key
        let hasBegun = request.record.withSource(in: replica.store) { source, hash in
            let delta =
                request.delta ?? Self.delta(source.value, against: deltaBase, context, replica)
            return request.replies.withUnsafeBytes { replies in
                beginOnFastPath(
                    source, hash, .none, until: end, usesFastReply: false,
                    accept: AcceptBatchMessage.Suffix(
                        request.admission, base: request.base, replies: replies),
                    delta: delta.map { ($0, deltaBase) },
                    defersLocalWrite: request.isSingleRecord, context)
            }
        }
        guard hasBegun else { return false }
        let index = fastPath.indices.upperBound - 1
        fastPath[index].role = .accept(purpose: purposes.insert(request.purpose))
        if !request.isSingleRecord { storeAcceptLocally(index, context, replica) }
        return true
    }

    /// Stores a write in the local replica, if this node is an owner, before the others reply.
    private mutating func storeAcceptLocally(
        _ index: Int, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let write = fastPath[index]
        let partition = write.hash.partition
        guard context.isOwner(of: partition) else { return }
        let reply = replica.mergeFastWrite(
            RecordView(start: fastPath.start(of: index)), of: write, context)
        guard case .accepted = reply else {
            let id = fastPath.id(at: index)
            handleWriteReply(reply, of: id, from: context.id, context, replica)
            return
        }
        // There is another owner, so this acknowledgement is not a quorum.
        let local = context.routes.owner(write.owners - 1, of: partition)
        _ = fastPath[index].recordAck(from: local.preference)
    }

    /// Returns the difference between a value and the local record under the key `base`, if that is
    /// worth sending instead of the value (docs/design/data-types.md).
    private static func delta(
        _ value: UnsafeRawBufferPointer, against base: GrepvineKey, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> ValueDelta? {
        // The value is small, or the base is not at hand or much larger than the value.
        guard value.count >= context.limits.minDeltaSize, context.routes.maxOwnerCount > 1,
            let stored = replica.store.find(base), !stored.isTombstone, !stored.isStub,
            stored.valueLength <= value.count * ValueDelta.maxBaseRatio,
            let base = replica.store.original(of: stored)
        else { return nil }
        return ValueDelta(
            value.bytes, against: base.value.bytes, version: base.version, overhead: base.keyLength)
    }

    /// Sends the complete record to a replica that lacked the base of its delta.
    package mutating func resendWithoutDelta(
        _ id: UInt64, to owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let index = fastPath.index(of: id) { fallBack(index, context) }
        let isDue = generalPath.update(id) { write in
            guard context.now.instant < write.deadline, write.coordinator.missing.contains(owner)
            else { return false }
            write.startedAt = nil
            return true
        }
        if isDue == true { sendAttempt(id, to: [owner], isFirst: false, context, replica) }
    }

    // MARK: From the fast path to the general path

    /// Moves a fast-path write to the general path, keeping its ID and the acknowledgements
    /// received so far.
    ///
    /// - Parameter isLocalWriteDeferred: False if the local write has already been attempted.
    mutating func fallBack(
        _ index: Int, isLocalWriteDeferred: Bool = true, _ context: NodeContext
    ) {
        let write = fastPath[index]
        let owners = context.topology?.owners(of: write.hash.partition) ?? []
        let holders = owners.indices.filter { write.isHeld(by: $0) }.map { owners[$0] }
        let defersLocalWrite = write.isLocalOwner && isLocalWriteDeferred && !write.hasReplied
        let record = RecordView(start: fastPath.start(of: index))
        let purpose = takePurpose(of: write, record)
        let coordinator = WriteCoordinator(
            owners: owners, level: .quorum, version: write.version,
            kind: purpose.kind, holders: holders,
            unreachable: owners.indices.filter(write.wasSkipped).map { owners[$0] },
            deferredLocal: defersLocalWrite ? context.id : nil, isFinished: write.hasReplied)
        var pending = PendingWrite(
            coordinator: coordinator, record: Array(record.encoded),
            partition: write.hash.partition, ttl: write.ttl, purpose: purpose,
            deadline: write.deadline, startedAt: write.startedAt)
        pending.hasReplied = write.hasReplied
        if case .accept = write.role {
            let accept = AcceptBatchMessage.Suffix(after: record)
            pending.ballot = write.version
            pending.admission = accept.admission
            pending.forwardedReplies = Array(accept.replies)
            if holders.isEmpty { pending.base = accept.base }
        }
        let id = fastPath.id(at: index)
        generalPath.insert(pending, id)
        context.timers.add(.write(WriteID(id)), due: write.startedAt + context.timeouts.retry)
        fastPath.finish(at: index)
    }

    /// Returns the purpose of a write that is about to leave the fast path.
    private mutating func takePurpose(of write: PendingFastWrite, _ record: RecordView)
        -> PendingWrite.Purpose
    {
        // The outcome is reported, and the write continues only for the remaining replicas.
        guard !write.hasReplied else { return .cleanup }
        if case .accept(let index) = write.role { return purposes.take(index) }
        return .client(
            ClientWrite(
                write.request, GrepvineKey(Array(record.key)), .quorum, until: write.deadline))
    }

    // MARK: The general path

    /// Starts a set or delete as a plain write.
    package mutating func beginPlainWrite(
        _ mutation: Mutation, for client: ClientWrite, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(
            mutation.isBlind || client.version != nil, rule: "W7",
            "a write that depends on the stored record is a round")
        let partition = Partition(of: client.key)
        let level = client.level
        let version = client.version ?? context.clock.next(at: context.now.wall)
        var record = Record.tombstone(client.key, version)
        var ttl: Duration?
        if case .set(let value, let type) = mutation.change {
            record = Record(
                key: client.key, version: version, contentType: type, value: Array(value))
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
        beginOnGeneralPath(
            PendingWrite(
                coordinator: coordinator, record: record.encoded(), partition: partition, ttl: ttl,
                purpose: purpose, deadline: client.deadline, startedAt: context.now.instant),
            context, replica)
    }

    /// Starts a write whose record already has its version. Fails immediately if too few replicas
    /// are reachable or too many writes are pending.
    package mutating func beginOnGeneralPath(
        _ write: PendingWrite, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let owners = write.coordinator.owners
        let level = write.coordinator.level
        // A write that cannot reach its level fails before any replica stores it (rule W5).
        if let quorumFailure = QuorumFailure.ifUnavailable(
            owners: owners, rule: write.coordinator.rule, level: level,
            local: write.coordinator.local, isLive: { context.isReachable($0) })
        {
            return reportOutcome(of: write, .failed(quorumFailure), context)
        }
        costlyInvariant(
            write.coordinator.isWeak || owners.count(where: context.isReachable) * 2 > owners.count,
            rule: "W5", "a write at \(level) starts, although no majority of \(owners) is reachable"
        )
        context.readReports.send(beforeWriting: write.record.count, context)
        // The queue is bounded (rule W6). Nothing has been sent, so the client can safely retry.
        guard generalPath.hasCapacity(for: write.record.count, context.limits) else {
            context.metrics.overloaded += 1
            return reportOutcome(of: write, .failed(.tooManyPending(owners, level)), context)
        }
        let id = context.nextID()
        generalPath.insert(write, id)
        context.timers.add(.write(WriteID(id)), due: context.now.instant + context.timeouts.retry)
        sendAttempt(id, to: owners, isFirst: true, context, replica)
    }

    /// Sends the current attempt to `owners`, and handles the results that are known immediately:
    /// the local replica's reply, and unreachable replicas.
    private mutating func sendAttempt(
        _ id: UInt64, to owners: [NodeID], isFirst: Bool, _ context: NodeContext,
        _ replica: LocalReplica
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
            if body.admission != admission {
                body = (write.messageBody(admission, id: id, isFirst: isFirst), admission)
            }
            // Skip a replica that is down: it gets a hint later, and its outbox would only fill up.
            let isSent =
                !(isFirst && !context.isReachable(owner))
                && context.send(
                    write.messageKind, id, body.bytes, to: owner, deadline: write.deadline)
            // A failed retransmission proves nothing, because an earlier copy may have arrived.
            if !isSent, isFirst { replies.append((owner, .unreachable)) }
            if isSent, !isFirst {
                generalPath.update(id) { $0.coordinator.recordRetransmission(to: owner) }
            }
        }
        if owners.contains(context.id), !write.coordinator.isLocalWriteDeferred {
            let wasBlocked = !isFirst && write.coordinator.promised.contains(context.id)
            let reply =
                wasBlocked
                ? replica.mergeOwnPending(write, context) : replica.mergePending(write, context)
            replies.append((context.id, reply))
        }
        for (owner, reply) in replies {
            handleWriteReply(reply, of: id, from: owner, context, replica)
        }
    }

    /// Handles a replica's reply to one write attempt. A reply after the deadline fails the write:
    /// this node may have been paused, and the replica may have lost what it acknowledged.
    ///
    /// - Returns: False if the attempt is unknown, for example because it has finished.
    @discardableResult
    package mutating func handleWriteReply(
        _ reply: WriteCoordinator.Reply, of id: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        if let index = fastPath.index(of: id) { fallBack(index, context) }
        // The replica is in another epoch. The write is sent again when this node adopts that
        // epoch, or after the retry interval if the replica is behind (rule M1).
        if case .notOwner = reply { return generalPath[id] != nil }
        if let startedAt = generalPath[id]?.startedAt, reply.isFromReplica {
            context.recordReply(from: owner, after: context.now.instant - startedAt)
        }
        let step = generalPath.update(id) { write in
            guard context.now.instant < write.deadline else { return write.coordinator.fail() }
            if reply.isAck { write.base = nil }
            // A read repair for an atomic command fails instead of waiting when a Paxos promise
            // blocks it. The promise belongs to a later command, which may itself be waiting for
            // this one.
            let step = write.coordinator.receive(reply, from: owner)
            guard reply.awaitsPromise, write.isRepair, write.ballot != nil else { return step }
            return write.coordinator.fail(.conflict)
        }
        // The write has been retired, or restarted under another ID.
        guard let step else { return false }
        if reply.isAck || reply == .baseMismatch { resendRefusedAccept(id, context, replica) }
        if reply.awaitsPromise, step == .wait { scheduleResend(id, context) }
        if step == .wait {
            resolveConflict(id, context, replica)
        } else {
            proceed(id, step, context, replica)
        }
        return true
    }

    /// Takes the step that a write's coordinator has decided on.
    private mutating func proceed(
        _ id: UInt64, _ step: WriteCoordinator.Step, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch step {
        case .wait: break
        case .storeLocally:
            guard let write = generalPath[id] else { invariantFailure("write \(id) is unknown") }
            let reply = replica.mergeOwnPending(write, context)
            handleWriteReply(reply, of: id, from: context.id, context, replica)
            return
        case .finish(let outcome):
            guard let write = generalPath[id] else { invariantFailure("write \(id) is unknown") }
            invariant(
                !write.hasReplied, rule: "W4", "\(write.coordinator.version) gets a second outcome")
            _ = generalPath.update(id) { $0.hasReplied = true }
            reportOutcome(of: write, outcome, context)
        }
        retireIfDone(id, context, replica)
    }

    /// Reports the outcome of a write to the client or component that requested it.
    func reportOutcome(
        of write: PendingWrite, _ outcome: WriteCoordinator.Outcome, _ context: NodeContext
    ) {
        if case .failed(let failure) = outcome { write.span?.end(failure.code) }
        write.span?.end()
        if case .conflict(_, isDefinite: true) = outcome, !write.coordinator.isCertainlyAbsent {
            if case .atomic(let queue) = write.purpose { context.emit(.acceptLost(queue)) }
            if case .transaction(let id, _) = write.purpose {
                context.emit(.transactionWriteLost(id))
            }
        }
        switch write.purpose {
        case .client(let client):
            if case .written = outcome {
                costlyInvariant(
                    write.coordinator.owners == context.topology?.owners(of: write.partition),
                    rule: "W3",
                    "\(write.coordinator.owners) acknowledge a write in epoch \(context.epoch)")
            }
            client.finish(write, with: outcome, context)
        case .readRepair, .atomic, .chunk, .transaction, .transactionRecovery:
            context.emit(.writeFinished(write.purpose, write.partition, outcome))
        case .cleanup: break
        }
    }

    /// Stops tracking a write whose outcome has been reported, unless it is worth waiting for the
    /// remaining replicas. Waiting continues only while one of them is reachable and not
    /// overloaded, and the pending writes are within half of their capacity and their share.
    private mutating func retireIfDone(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The write is retired already, or its requester still waits.
        guard let write = generalPath[id], write.hasReplied else { return }
        let missing = write.coordinator.missing
        let overloaded = write.coordinator.overloadedOwners
        if missing.allSatisfy({ !context.isReachable($0) || overloaded.contains($0) })
            || generalPath.isHalfFull(context.limits) || generalPath.bytes > context.memoryShare
        {
            retire(id, context, replica)
        }
    }

    /// Stops tracking a write, and hands it to hinted handoff for the replicas that still lack it
    /// (rule H1). If no replica is known to hold the write, a hint would apply a write that was
    /// reported as failed, so the partition is marked for anti-entropy instead.
    private mutating func retire(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        guard let write = generalPath.remove(id) else { return }
        // This node was paused while the other replicas accepted the write. No other node has a
        // hint for it, so store the record now.
        if write.coordinator.isLocalWritePending, replica.mergePending(write, context) != .accepted
        {
            replica.markBehind(write.partition, context)
        }
        let missing = write.coordinator.missing
        // No replica is known to hold the write.
        guard !write.coordinator.holders.isEmpty else {
            for owner in missing { context.markDirty(write.partition, at: owner) }
            return
        }
        context.emit(.writeMissed(write, by: missing))
    }

    // MARK: Replicas that are slow, down or blocked

    /// Handles a write's retry timer: resends the record to the replicas that have not acknowledged
    /// it, which is idempotent. At the deadline, the write fails and is retired.
    package mutating func handleTimer(
        _ timer: WriteID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        // Timers are never cancelled, and most writes are retired long before theirs fires.
        guard let write = generalPath[id] else { return }
        // The deadline has passed. Replicas that lack an accepted write get hints.
        if write.deadline <= context.now.instant {
            if let step = generalPath.update(id, { $0.coordinator.fail() }) {
                proceed(id, step, context, replica)
            }
            return retire(id, context, replica)
        }
        let interval = context.timeouts.retry
        context.timers.add(
            .write(WriteID(id)), due: min(write.deadline, context.now.instant + interval))
        _ = generalPath.update(id) { $0.startedAt = nil }
        let overloaded = write.coordinator.overloadedOwners
        let missing = write.coordinator.missing.filter { !overloaded.contains($0) }
        for owner in missing where !write.coordinator.hasReply(from: owner) {
            context.recordTimeout(of: owner)
        }
        let waiting = missing.filter { !context.peers.isBlocked($0) && !context.isBacklogged($0) }
        sendAttempt(id, to: waiting, isFirst: false, context, replica)
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // Only the general path can do without a reply, so it takes over first.
        while let oldest = fastPath.oldest { fallBack(oldest, context) }
        for id in generalPath.ids where generalPath[id]?.coordinator.owners.contains(owner) == true
        {
            handleWriteReply(.lost, of: id, from: owner, context, replica)
        }
    }

    /// Schedules the resend of a blocked write, with a backoff that starts at one round trip.
    ///
    /// Promises that end without a write could block it forever, so a write that stays blocked asks
    /// for a fence, after which it has either taken effect or lost. Below QUORUM it first outwaits
    /// the promise, since the fence needs a majority.
    private mutating func scheduleResend(_ id: UInt64, _ context: NodeContext) {
        // One timer serves all replicas that block the write.
        guard let write = generalPath[id], !write.isResendScheduled else { return }
        generalPath.update(id) {
            $0.isResendScheduled = true
            $0.resends = write.resends + 1
        }
        let delay = context.quorumRoundTrip * (1 << min(write.resends, Self.maxResendDoublings))
        let limit = max(context.timeouts.retry / Self.minResendsPerRetry, context.quorumRoundTrip)
        context.schedule(.writeRetry(WriteID(id)), after: min(delay, limit))
        // Nobody waits for the outcome, or it is fixed already.
        guard !write.hasReplied, write.purpose.kind != .committed else { return }
        let fenceAt = write.coordinator.isWeak ? Self.resendsPerFence - 1 : Self.resendsBeforeFence
        guard write.resends % Self.resendsPerFence == fenceAt else { return }
        context.metrics.fences += 1
        // A round fences its own key, because a fence in its queue would wait for the round.
        if case .atomic(let queue) = write.purpose { return context.emit(.roundBlocked(queue)) }
        context.execute(.fence(below: write.coordinator.version), on: write.key)
    }

    /// Resends a write to the replicas at which a promise blocked it, and checks again for a
    /// conflict. By now the promises may have ended, or a majority may hold a newer write.
    package mutating func handleResendTimer(
        _ timer: WriteID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        let owners = generalPath.update(id) { write in
            write.isResendScheduled = false
            let owners = write.coordinator.promised
            if !owners.isEmpty { write.startedAt = nil }
            return owners
        }
        // The write has been retired since the timer was set.
        guard let owners else { return }
        sendAttempt(id, to: owners, isFirst: false, context, replica)
        resolveConflict(id, context, replica)
    }

    /// Sends a record that one owner has accepted to those that have refused its condition. Until
    /// they have it, they refuse the key's next rounds too.
    private mutating func resendRefusedAccept(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let refused = generalPath.update(id) { $0.base == nil ? $0.coordinator.takeRefusals() : [] }
        // No owner has accepted the record yet, or none has refused it.
        guard let refused, !refused.isEmpty, let write = generalPath[id] else { return }
        if write.hasReplied { context.emit(.baseMissed(write.key)) }
        sendAttempt(id, to: refused.filter { $0 != context.id }, isFirst: false, context, replica)
    }

    // MARK: Conflicts

    // A replica has rejected the write, because it has a newer version.

    /// Decides the outcome of a write for which another replica has reported a newer version,
    /// without waiting for unresponsive replicas. The local store decides if it can; otherwise a
    /// quorum read does. A write that needs no such decision is passed to `retireIfDone`.
    private mutating func resolveConflict(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let write = generalPath[id], write.coordinator.needsQuorumRead else {
            return retireIfDone(id, context, replica)
        }
        if let reply = localReply(to: write, context, replica) {
            handleWriteReply(reply, of: id, from: context.id, context, replica)
        } else if !write.isReadingOutcome {
            _ = generalPath.update(id) { $0.isReadingOutcome = true }
            context.read(
                write.key, under: nil, for: .writeConflict(id),
                atLeast: write.coordinator.newestSuperseding,
                until: write.deadline)
        }
    }

    /// The local replica's reply to a deferred write, which this node stores only after other
    /// replicas accept it: an ack if read repair already stored it, or a rejection if it is now too
    /// old. Nil if the outcome is still open or the write is not deferred.
    private func localReply(
        to write: PendingWrite, _ context: NodeContext, _ replica: LocalReplica
    ) -> WriteCoordinator.Reply? {
        // The local replica has replied like any other, or this node is not an owner.
        guard write.coordinator.isLocalWriteDeferred else { return nil }
        let version = write.coordinator.version
        let hash = replica.store.hash(of: write.key)
        let stored = replica.store.find(write.key)?.version ?? .zero
        let wasStored = replica.wasStored(
            version, in: write.partition, isFromThisBoot: true, context)
        // A read repair has stored this very write here.
        if stored == version || wasStored == true {
            return replica.acknowledgement(of: version, hash)
        }
        // The proposer that holds the promise may write this value under its ballot.
        let newest = max(stored, replica.promises.ballot(of: hash) ?? .zero)
        if wasStored == nil, newest > version { return .supersededMayHaveHeld(newest) }
        if stored > version {
            // Under its promise, the write could still count as held and overwritten.
            if write.ballot != nil {
                replica.release(PromiseReleaseMessage(ballot: version, key: write.key), context)
            }
            return .superseded(stored)
        }
        let horizon = replica.horizons.horizon(of: write.partition)
        return version.clock <= horizon ? .belowHorizon(horizon, wasNeverHeld: true) : nil
    }

    /// Handles the quorum read that `resolveConflict` started. If the outcome is still undecided,
    /// the write is resent.
    package mutating func handleConflictRead(
        _ outcome: ReadCoordinator.Outcome, of id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let write = generalPath[id] else { return }
        _ = generalPath.update(id) { $0.isReadingOutcome = false }
        // Store the newer record locally, so that a delayed read repair can no longer store this
        // write's version here.
        let current: Record? =
            switch outcome {
            case .value(let record): record
            case .tombstone(let version): .tombstone(write.key, version)
            default: nil
            }
        if write.coordinator.isLocalWriteDeferred, let current {
            _ = replica.mergeEncoded(
                current.encoded(), expected: current.version, admission: .repair, context)
        }
        // The newer record, or a read repair meanwhile, has decided the local replica's reply.
        if let reply = localReply(to: write, context, replica) {
            handleWriteReply(reply, of: id, from: context.id, context, replica)
            return
        }
        let step = outcome.version.flatMap { current in
            generalPath.update(id) { $0.coordinator.receiveQuorumRead(current) }
        }
        if let step, step != .wait { return proceed(id, step, context, replica) }
        // The local replica replies at once, and a read can fail at once. Only the timer may start
        // the next read, or the two would alternate without end.
        _ = generalPath.update(id) { $0.isReadingOutcome = true }
        sendAttempt(id, to: write.coordinator.recovering, isFirst: false, context, replica)
        _ = generalPath.update(id) { $0.isReadingOutcome = false }
        scheduleResend(id, context)
    }

    // MARK: Changes of owners

    // Writes in flight continue with the new owners of their partitions (rule M1).

    /// Moves the fast-path writes of these partitions to the general path. Call it before the new
    /// topology is adopted, because the fast path tallies acknowledgements by owner position.
    package mutating func leaveFastPath(in changed: PartitionSet, _ context: NodeContext) {
        for id in fastPath.ids(where: { changed.contains($0.hash.partition) }) {
            if let index = fastPath.index(of: id) { fallBack(index, context) }
        }
    }

    /// Sends the unfinished writes of these partitions to their new owners, under the same version.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in generalPath.ids {
            guard let write = generalPath[id], changed.contains(write.partition) else { continue }
            if write.hasReplied {
                retire(id, context, replica)
            } else if write.isRepair {
                // The read that waits for this repair starts again.
                if let step = generalPath.update(id, { $0.coordinator.fail(.notOwner) }) {
                    proceed(id, step, context, replica)
                }
                _ = generalPath.remove(id)
            } else {
                restart(id, context, replica)
            }
        }
    }

    /// Restarts a write under a new attempt ID, so that replies from the old epoch are ignored.
    private mutating func restart(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        guard var write = generalPath.remove(id) else { invariantFailure("write \(id) is unknown") }
        let owners = context.topology?.owners(of: write.partition) ?? []
        let local = context.localQuorum(of: write.partition, at: write.coordinator.level)
        write.coordinator.reroute(
            to: owners, rule: context.quorumRule(of: write.partition), local: local,
            destination: context.topology?.move(of: write.partition)?.destination)
        write.startedAt = nil
        write.isResendScheduled = false
        write.isReadingOutcome = false
        context.metrics.rebalance.reroutedRequests += 1
        let attempt = context.nextID()
        generalPath.insert(write, attempt)
        let due = min(write.deadline, context.now.instant + context.timeouts.retry)
        context.timers.add(.write(WriteID(attempt)), due: due)
        sendAttempt(attempt, to: owners, isFirst: false, context, replica)
    }
}

extension LocalReplica {
    /// Merges the record of a fast-path write that this node coordinates.
    @inline(__always)
    func mergeFastWrite(
        _ record: RecordView, of write: PendingFastWrite, _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        switch write.role {
        case .set: mergeOwn(record, write.hash, context)
        case .accept:
            accept(record, write.hash, AcceptBatchMessage.Suffix(after: record).admission, context)
        }
    }
}

extension PendingWrite {
    var key: GrepvineKey {
        record.withUnsafeBytes { GrepvineKey(Array(RecordView(start: $0.baseAddress!).key)) }
    }
}

extension Record {
    fileprivate func withSource(
        in store: borrowing RecordStore, _ body: (RecordWriter.Source, KeyHash) -> Bool
    ) -> Bool {
        key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let partition = Slot(of: key.bytes).partition
                let source = RecordWriter.Source(
                    key: key, version: version, kind: kind, expiry: expiry,
                    contentType: contentType, partition: partition, value: value, stamp: stamp)
                return body(source, store.hash(of: key, partition: partition))
            }
        }
    }
}
