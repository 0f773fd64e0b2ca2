package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The fast path for writes (docs/design/replication.md). The writes of one event loop iteration go
/// to each replica in one frame and are acknowledged in one frame. After anything but a timely
/// acknowledgement, a write continues on the general path.
extension WritePath {
    /// Maximum value size on the fast path, in bytes. Larger values gain nothing from batching.
    static let maxFastPathValueSize = 64 << 10

    /// Starts a Redis SET or the write of a document at QUORUM on the fast path. Returns false,
    /// without side effects, if the write must take the general path.
    package mutating func begin(
        setting key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        contentType: ContentType = .bytes, expiry: WallTime?, level: Consistency?, _ id: RequestID,
        _ context: inout NodeContext
    ) -> Bool {
        guard (level ?? context.configuration.writeConsistency) == .quorum,
            context.time.canAssignVersions,
            Key.isValid(key), value.count <= context.limits.maxValueSize
        else { return false }
        var id = id
        id.keyOrderTicket = PerKeySequencer.queueID(of: id.session, key.bytes)
        guard context.replies.order.isIdle(id.keyOrderTicket) else { return false }
        let source = RecordWriter.Source(
            key: key, version: .zero, kind: .value, expiry: expiry, contentType: contentType,
            partition: hash.partition, value: value)
        let end = context.operationDeadline
        guard begin(source, hash, id, until: end, usesFastReply: true, &context) else {
            return false
        }
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        return true
    }

    /// Starts a decoded write request on the fast path. Returns false if it must take the general
    /// path.
    package mutating func begin(
        setting key: Key, _ value: [UInt8], _ contentType: ContentType, _ expiration: Expiration,
        _ id: RequestID, until end: Instant, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        var expiry: WallTime?
        var ttl: Duration?
        switch expiration {
        case .never: break
        case .at(let time): expiry = time
        case .after(let time): ttl = time
        // KEEPTTL depends on the stored record.
        case .keep: return false
        }
        return key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let partition = Slot(of: key.bytes).partition
                let source = RecordWriter.Source(
                    key: key, version: .zero, kind: .value, expiry: expiry,
                    contentType: contentType, partition: partition, value: value)
                let hash = replica.store.hash(of: key, partition: partition)
                return begin(source, hash, id, ttl: ttl, until: end, usesFastReply: false, &context)
            }
        }
    }

    /// - Parameters:
    ///   - source: The record to write. If its version is zero, one is assigned here.
    ///   - accept: Makes the write phase 2 of Paxos.
    ///   - delta: The form in which the value of such a write is sent, if it is not sent in full.
    ///   - defersLocalWrite: If false, the caller stores the record in the local replica.
    mutating func begin(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ request: RequestID, ttl: Duration? = nil,
        until end: Instant, usesFastReply: Bool, accept: AcceptBatchMessage.Suffix? = nil,
        delta: RecordDelta? = nil, defersLocalWrite: Bool = true, _ context: inout NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount(of: hash.partition)
        guard owners > 0, owners <= UInt16.bitWidth, context.configuration.limits.allowsFastPath,
            source.value.count <= Self.maxFastPathValueSize || delta != nil,
            fastPath.count < context.configuration.limits.maxPendingOperations / 4,
            fastPath.bytes + generalPath.bytes < context.configuration.limits.maxPendingBytes / 2,
            !context.configuration.plantedBugs.contains(.equalVersionDifferentBytes)
        else { return false }
        let isLocalOwner = context.isOwner(of: hash.partition)
        let others = isLocalOwner ? owners - 1 : owners
        guard others > 0,
            let skipped = skippedOwners(
                of: hash.partition, others: others, isAccept: accept != nil, context)
        else { return false }
        var source = source
        if source.version == .zero { source.version = context.clock.next(at: context.now.wall) }
        if ttl != nil {
            source = RecordWriter.Source(
                key: source.key, version: source.version, kind: source.kind,
                expiry: expiry(ttl, of: source.version, context),
                contentType: source.contentType, partition: source.partition, value: source.value)
        }
        let id = fastPath.nextID
        var write = PendingFastWrite(
            request, source.version, hash, startedAt: context.now.instant, deadline: end,
            owners: owners,
            localIndex: isLocalOwner && defersLocalWrite
                ? context.routes.owner(others, of: hash.partition).preference : nil,
            usesFastReply: usesFastReply)
        (write.skipped, write.ttl) = (skipped, ttl)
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
            delta.item(replacing: item).withUnsafeBytes { send(.deltaBatch, $0) }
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
        of partition: Partition, others: Int, isAccept: Bool,
        _ context: borrowing NodeContext
    ) -> UInt16? {
        var skipped: UInt16 = 0
        for rotation in 0..<others {
            let owner = context.routes.owner(rotation, of: partition)
            guard owner.peer >= 0 else { return nil }
            if context.peers.acceptsBatches(at: owner.peer) { continue }
            guard context.peers.isLagging(at: owner.peer) else { return nil }
            skipped |= 1 << UInt16(owner.preference)
        }
        guard skipped != 0 else { return 0 }
        // A coordinator that is not an owner must run a SET as a round (rule W7).
        let owners = context.routes.ownerCount(of: partition)
        return (others < owners || isAccept)
            && owners - skipped.nonzeroBitCount >= Consistency.quorum.required(of: owners)
            ? skipped : nil
    }

    /// Handles a replica's batch of write acknowledgements. Returns false if the body is malformed.
    package mutating func handleWriteBatchReply(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard body.count % 8 == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.count, by: 8) {
            let id = body.word(at: offset)
            guard let index = fastPath.index(of: id) else {
                handleWriteReply(.accepted, of: id, from: owner, &context, &replica)
                continue
            }
            let write = fastPath[index]
            // Do not count an acknowledgement after the deadline: this node may have been paused,
            // and the replica may have lost its data since.
            guard context.now.instant < write.deadline else {
                handleWriteReply(.accepted, of: id, from: owner, &context, &replica)
                continue
            }
            if offset == 0 {
                context.recordReply(from: owner, after: context.now.instant - write.startedAt)
            }
            guard let peer, recordAck(peer, for: index, &context) else { continue }
            complete.append(id, RecordStore.Prefetch(write.hash, for: .write))
        }
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            finish(id, &context, &replica)
        }
        retireBacklog(context)
        missed.handOff(&context)
        return true
    }

    /// Records a replica's acknowledgement. Returns true if enough other replicas now have the
    /// record to finish the write.
    ///
    /// - Parameter peer: The replica's index in the peer table.
    private mutating func recordAck(_ peer: Int, for index: Int, _ context: inout NodeContext)
        -> Bool
    {
        let partition = fastPath[index].hash.partition
        guard let ownerIndex = context.routes.preference(ofPeer: peer, in: partition) else {
            return false
        }
        let hasQuorum = fastPath[index].recordAck(from: ownerIndex)
        retireIfFinished(index, context)
        return hasQuorum
    }

    /// Stores the record locally if this node is an owner, and replies to the client. Falls back to
    /// the general path if the local replica rejects the record.
    private mutating func finish(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let index = fastPath.index(of: id) else { return }
        let write = fastPath[index]
        if write.isLocalOwner {
            let record = RecordView(start: fastPath.start(of: index))
            let reply = replica.merge(record, of: write, &context)
            guard case .accepted = reply else {
                fallBack(index, isLocalWriteDeferred: false, &context)
                handleWriteReply(reply, of: id, from: context.id, &context, &replica)
                return
            }
        }
        if write.usesFastReply {
            context.metrics.writes += 1
            context.replies.add(fastPath: .ok, to: write.request, wrote: write.version)
        } else {
            report(write, &context)
        }
        fastPath[index].markReplied()
        retireIfFinished(index, context)
    }

    /// Moves a fast-path write to the general path, keeping its ID and the acknowledgements
    /// received so far.
    ///
    /// - Parameter isLocalWriteDeferred: False if the local write has already been attempted.
    mutating func fallBack(
        _ index: Int, isLocalWriteDeferred: Bool = true, _ context: inout NodeContext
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
            (pending.ballot, pending.admission) = (write.version, accept.admission)
            pending.forwardedReplies = Array(accept.replies)
        }
        let id = fastPath.id(at: index)
        generalPath.insert(pending, id)
        context.timers.add(.write(id), due: write.startedAt + context.timeouts.retry)
        fastPath.finish(at: index)
    }

    /// Moves writes that have waited for the retry interval to the general path, which resends each
    /// of them individually. Those that only lagging replicas lack become hints instead.
    package mutating func wake(_ context: inout NodeContext) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = fastPath.oldest, fastPath[oldest].startedAt <= cutoff {
            if !retireIfOnlyLaggingRemain(oldest, context) { fallBack(oldest, &context) }
        }
        missed.handOff(&context)
    }

    /// Moves all fast-path writes to the general path, after a connection failure.
    package mutating func fallBackAll(_ context: inout NodeContext) {
        while let oldest = fastPath.oldest { fallBack(oldest, &context) }
    }

    /// When the oldest fast-path write reaches the retry timeout.
    package func nextWake(_ context: borrowing NodeContext) -> Instant {
        guard let oldest = fastPath.oldest else { return .distantFuture }
        return Instant(
            nanoseconds: fastPath[oldest].startedAt.nanoseconds + context.retryNanoseconds)
    }
}
