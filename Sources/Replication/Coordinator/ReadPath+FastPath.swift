package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The fast path for reads (docs/design/replication.md). One replica supplies the value, which is
/// this node if it owns the key. As many others as the consistency level requires return only their
/// version. On any disagreement, the read restarts on the general path.
extension ReadPath {
    /// Starts a Redis read on the fast path. Returns false, without side effects, if the read must
    /// take the general path.
    package mutating func begin(
        getting key: UnsafeRawBufferPointer, _ hash: KeyHash, level: Consistency?, _ id: RequestID,
        _ context: inout NodeContext
    ) -> Bool {
        guard Key.isValid(key) else { return false }
        var id = id
        id.keyOrderTicket = PerKeySequencer.queueID(of: id.session, key.bytes)
        let level = level ?? context.configuration.readConsistency
        let end = context.operationDeadline
        guard context.replies.order.isIdle(id.keyOrderTicket),
            begin(key, hash, level, id, until: end, usesFastReply: true, &context)
        else { return false }
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        return true
    }

    /// Starts a decoded read request on the fast path. Returns false if it must take the general
    /// path.
    package mutating func begin(
        _ key: Key, _ level: Consistency, _ id: RequestID, until end: Instant,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: Partition(of: key))
            return begin(bytes, hash, level, id, until: end, usesFastReply: false, &context)
        }
    }

    /// - Parameter prepare: Makes the read phase 1 of Paxos. This node must own the key.
    mutating func begin(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: Consistency,
        _ request: RequestID, until end: Instant, usesFastReply: Bool,
        prepare: PrepareBatchMessage.Suffix? = nil, _ context: inout NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount(of: hash.partition)
        guard level == .quorum || level == .one, owners > 0, owners <= UInt16.bitWidth,
            context.limits.allowsFastPath,
            fastPath.count < context.limits.maxPendingOperations / 4
        else { return false }
        let isLocalOwner = context.isOwner(of: hash.partition)
        let requiredReplies = level.required(of: owners) - (isLocalOwner ? 1 : 0)
        // Large remote values gain nothing from batching, and would use memory while buffered.
        guard requiredReplies > 0, isLocalOwner || valueSizeEstimate <= Self.maxFastPathValueSize
        else { return false }
        // With a single replica, a read at ONE is never stale, so it is treated as QUORUM.
        var read = PendingFastRead(
            request, hash, owners == 1 ? .quorum : level, startedAt: context.now.instant,
            deadline: end, requiredReplies: requiredReplies, isLocalOwner: isLocalOwner,
            usesFastReply: usesFastReply)
        read.prepareSize = UInt8(prepare?.size ?? 0)
        /// The highest tail latency among the queried replicas, in nanoseconds.
        var tailLatency: Int64 = 0
        // Unless the value is local, the nearest replica sends it.
        var valueSource: Int?
        for _ in 0..<requiredReplies {
            guard let (ownerIndex, peer) = nextOwner(for: read, context) else { return false }
            if !isLocalOwner, valueSource == nil { valueSource = ownerIndex }
            read.markQueried(ownerIndex, forValue: valueSource == ownerIndex)
            tailLatency = max(tailLatency, context.peers.all[peer].health.tail.nanoseconds)
        }
        if tailLatency < context.retryNanoseconds {
            read.hedgeAt = Instant(nanoseconds: context.now.instant.nanoseconds + tailLatency)
            hedging.nextFastPathHedge = min(hedging.nextFastPathHedge, read.hedgeAt)
        }
        hedging.budget.recordRequest()
        let id = fastPath.nextID
        // Store the key in its wire form, with a 2-byte length prefix.
        let size = 2 + key.count + Int(read.prepareSize)
        let start = fastPath.append(read, bytes: size)
        start.storeBytes(of: UInt16(key.count).littleEndian, as: UInt16.self)
        UnsafeMutableRawBufferPointer(start: start + 2, count: key.count).copyMemory(from: key)
        prepare?.write(at: start + 2 + key.count)
        let item = UnsafeRawBufferPointer(start: start, count: size)
        for rotation in 0..<owners {
            let owner = context.routes.owner(rotation, of: hash.partition)
            guard read.wasQueried(owner.preference) else { continue }
            let kind = read.requestKind(forValue: valueSource == owner.preference)
            enqueueRequest(owner.peer, kind, item, for: id, &context)
        }
        return true
    }

    /// Maximum size of a value that is sent in a batch, in bytes.
    static let maxFastPathValueSize = 64 << 10

    private func enqueueRequest(
        _ peer: Int, _ kind: PeerMessageKind, _ key: UnsafeRawBufferPointer, for id: UInt64,
        _ context: inout NodeContext
    ) {
        context.peers.all[peer].outbox.add(context.header(of: kind), kind, id, key)
    }

    /// Chooses the next replica to query, and returns its indices in the owner list and in the peer
    /// table.
    ///
    /// If this node owns the key, then among equally fast replicas it prefers the next one by node
    /// ID, whatever the key. The reads of one event loop iteration then share a frame and complete
    /// in order, and the load stays even. With eviction enabled, the owner that decides evictions
    /// is queried instead, because it has to see which keys are read (rule E1).
    private func nextOwner(
        for read: PendingFastRead, _ context: borrowing NodeContext
    ) -> (ownerIndex: Int, peer: Int)? {
        var best: (ownerIndex: Int, peer: Int)?
        var lowest = (rank: Int.max, order: Int.max)
        let prefersSuccessor = read.isLocalOwner && context.limits.eviction == .noeviction
        for rotation in 0..<context.routes.ownerCount(of: read.hash.partition) {
            let owner = context.routes.owner(rotation, of: read.hash.partition)
            let (ownerIndex, peer) = (owner.preference, owner.peer)
            guard peer >= 0, !read.wasQueried(ownerIndex), context.peers.acceptsBatches(at: peer)
            else { continue }
            let rank = context.readRank(ofPeer: peer)
            let order = prefersSuccessor ? rotation : ownerIndex
            if (rank, order) < lowest { (best, lowest) = ((ownerIndex, peer), (rank, order)) }
        }
        return best
    }

    /// Sends a hedged request to one more replica, because the read is slower than usual (rule R3).
    mutating func hedge(_ index: Int, _ context: inout NodeContext) {
        let read = fastPath[index]
        guard let (ownerIndex, peer) = nextOwner(for: read, context) else { return }
        guard hedging.budget.tryAcquire() else {
            context.metrics.readHedgesDenied += 1
            return
        }
        context.metrics.readHedges += 1
        for rotation in 0..<context.routes.ownerCount(of: read.hash.partition) {
            let slow = context.routes.owner(rotation, of: read.hash.partition)
            guard slow.peer >= 0, read.awaitsReply(slow.preference) else { continue }
            context.peers.all[slow.peer].health.tail.recordSlowReply()
        }
        fastPath[index].markQueried(ownerIndex, forValue: read.awaitsValue)
        let outer = context.enter(callerOf: CallID(.read, fastPath.id(at: index)))
        defer { context.enter(outer) }
        let size = 2 + key(of: index).count + Int(read.prepareSize)
        enqueueRequest(
            peer, read.requestKind(forValue: read.awaitsValue),
            UnsafeRawBufferPointer(start: fastPath.start(of: index), count: size),
            for: fastPath.id(at: index), &context)
    }

    private func key(of index: Int) -> UnsafeRawBufferPointer {
        let start = fastPath.start(of: index)
        let count = UInt16(littleEndian: start.loadUnaligned(as: UInt16.self))
        return UnsafeRawBufferPointer(start: start + 2, count: Int(count))
    }

    /// Handles a replica's batch of versions. Returns false if the body is malformed.
    package mutating func handleVersionBatchReply(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard body.count % 24 == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.count, by: 24) {
            let id = body.word(at: offset)
            guard let index = fastPath.index(of: id) else { continue }
            if offset == 0 { recordLatency(of: owner, to: index, &context) }
            guard recordReply(body.version(at: offset + 8), of: index, from: peer, &context) else {
                fallBack(index, &context, &replica)
                continue
            }
            guard fastPath[index].isComplete else { continue }
            guard fastPath[index].isLocalOwner, !fastPath[index].hasLocalVersion else {
                finish(index, &context, &replica)
                continue
            }
            complete.append(id, RecordStore.Prefetch(fastPath[index].hash, for: .value))
        }
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            if let index = fastPath.index(of: id) { finish(index, &context, &replica) }
        }
        return true
    }

    /// Handles a replica's batch of records. Returns false if the body is malformed.
    package mutating func handleReadBatchReply(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let peer = context.peers.position(of: owner)
        var offset = 0
        while offset + 8 < body.count {
            let rest = UnsafeRawBufferPointer(rebasing: body[(offset + 8)...])
            guard let record = RecordView.validated(rest, checkingCRC: false) else { return false }
            let id = body.word(at: offset)
            let isFirst = offset == 0
            offset += 8 + record.size
            guard let index = fastPath.index(of: id) else { continue }
            if isFirst { recordLatency(of: owner, to: index, &context) }
            recordValueSize(of: record.valueLength)
            guard !record.isTombstone, record.hasKey(key(of: index)),
                recordReply(record.version, of: index, from: peer, &context)
            else {
                fallBack(index, &context, &replica)
                continue
            }
            if fastPath[index].isComplete {
                finish(index, with: record, &context, &replica)
            } else {
                discardBufferedValue(of: index)
                let isStale = fastPath[index].level == .one
                fastPath[index].value = bufferedValues.insert(Entry(record, mayBeStale: isStale))
            }
        }
        return offset == body.count
    }

    private func recordLatency(of owner: NodeID, to index: Int, _ context: inout NodeContext) {
        context.recordReply(from: owner, after: context.now.instant - fastPath[index].startedAt)
    }

    /// Records the version that a replica returned. Returns false if the read must restart on the
    /// general path.
    ///
    /// - Parameter peer: The replica's index in the peer table.
    private mutating func recordReply(
        _ version: Version, of index: Int, from peer: Int?, _ context: inout NodeContext
    ) -> Bool {
        // Do not trust a reply after the deadline: this node may have been paused, and the replica
        // may have lost its data since.
        guard context.now.instant < fastPath[index].deadline,
            context.clock.observe(version.clock, at: context.now.wall),
            let peer,
            let ownerIndex = context.routes.preference(
                ofPeer: peer, in: fastPath[index].hash.partition)
        else { return false }
        return fastPath[index].recordReply(version, from: ownerIndex)
    }

    /// Replies to the client with the value on which the replicas agree. Falls back to the general
    /// path if the local replica disagrees.
    ///
    /// - Parameter found: The record that another replica has just sent, if any.
    private mutating func finish(
        _ index: Int, with found: RecordView? = nil, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let read = fastPath[index]
        let buffered = read.value.flatMap { self.bufferedValues.take($0) }
        fastPath[index].value = nil
        guard read.quorumRead == nil else {
            return finishQuorumRead(index, &context, &replica)
        }
        var found = found
        if read.isLocalOwner {
            let key = key(of: index)
            let record = replica.load(key, read.hash, &context)
            let reply = replica.fastReadReply(key, record, read.hash.partition, context)
            guard let reply, reply.version == read.version, !replica.promises.isLocked(read.hash)
            else {
                return fallBack(index, &context, &replica)
            }
            found = reply.state == .value ? record : nil
        }
        fastPath.finish(at: index)
        if found == nil, buffered == nil {
            context.metrics.misses += 1
        } else {
            context.metrics.hits += 1
        }
        if read.usesFastReply, buffered == nil, let found, !found.contentType.isChunked,
            found.valueLength <= Self.maxFastPathValueSize
        {
            context.replies.add(found, to: read.request)
        } else if read.usesFastReply, buffered == nil, found == nil {
            context.replies.add(fastPath: .absent, to: read.request)
        } else {
            let isStale = !read.isLocalOwner && read.level == .one
            let entry = found.map { Entry($0, mayBeStale: isStale) } ?? buffered
            context.reply(.entry(entry), to: read.request)
        }
    }

    private mutating func discardBufferedValue(of index: Int) {
        if let valueIndex = fastPath[index].value { _ = bufferedValues.take(valueIndex) }
        fastPath[index].value = nil
    }

    /// Restarts a fast-path read on the general path.
    mutating func fallBack(
        _ index: Int, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let outer = context.enter(callerOf: CallID(.read, fastPath.id(at: index)))
        defer { context.enter(outer) }
        discardBufferedValue(of: index)
        if let request = fastPath[index].quorumRead.flatMap({ quorumReads.take($0) }) {
            fastPath.finish(at: index)
            return readOnGeneralPath(request, &context, &replica)
        }
        let (request, deadline) = (fastPath[index].request, fastPath[index].deadline)
        let level = fastPath[index].level
        let key = Key(Array(key(of: index)))
        fastPath.finish(at: index)
        read(key, level: level, purpose: .get(request, []), deadline: deadline, &context, &replica)
    }

    /// Records a timeout for each queried replica that has not replied.
    mutating func recordTimeout(of read: PendingFastRead, _ context: inout NodeContext) {
        let owners = context.topology?.owners(of: read.hash.partition) ?? []
        for (ownerIndex, owner) in owners.enumerated() where read.awaitsReply(ownerIndex) {
            context.recordTimeout(of: owner)
        }
    }

    /// Moves reads that have waited for the retry interval to the general path, which retries each
    /// of them individually.
    package mutating func wake(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = fastPath.oldest, fastPath[oldest].startedAt <= cutoff {
            recordTimeout(of: fastPath[oldest], &context)
            fallBack(oldest, &context, &replica)
        }
    }

    /// Moves all fast-path reads to the general path, after a connection failure.
    package mutating func fallBackAll(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        while let oldest = fastPath.oldest { fallBack(oldest, &context, &replica) }
    }

    /// When a read is due to be hedged, or the oldest fast-path read reaches the retry timeout.
    package func nextWake(_ context: borrowing NodeContext) -> Instant {
        guard let oldest = fastPath.oldest else { return hedging.nextDeadline }
        let timeout = fastPath[oldest].startedAt.nanoseconds + context.retryNanoseconds
        return min(hedging.nextDeadline, Instant(nanoseconds: timeout))
    }
}
