import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Writes that go their ordinary way (docs/decisions/0040): what one turn brings goes to each owner
/// in one frame, and the owners answer in one. As soon as anything else happens to a write, it goes
/// on as one of `single`.
extension Writes {
    /// Longer values gain nothing.
    static let longestOrdinary = 64 << 10

    /// What a Redis client sets at QUORUM. False when it must go another way; then nothing has
    /// happened.
    mutating func begin(
        setting key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        expiry: WallTime?, level: Consistency?, _ id: RequestID, _ context: inout NodeContext
    ) -> Bool {
        guard (level ?? context.configuration.writeConsistency) == .quorum, context.time.mayStamp,
            (1...Key.longest).contains(key.count), value.count <= context.limits.value
        else { return false }
        var id = id
        id.line = KeyOrder.line(of: id.session, key.bytes)
        guard context.replies.order.isFree(id.line) else { return false }
        let source = RecordWriter.Source(
            key: key, version: .zero, kind: .value, expiry: expiry, contentType: .bytes,
            partition: hash.partition, value: value)
        let end = context.endOfOperation
        guard begin(source, hash, id, until: end, isPlain: true, &context) else { return false }
        context.replies.order.open(id.line)
        context.metrics.requests += 1
        return true
    }

    /// Begins an ordinary write for a decoded request; false if it cannot take that path.
    mutating func begin(
        setting key: Key, _ value: [UInt8], _ contentType: ContentType, _ expiration: Expiration,
        _ id: RequestID, until end: Instant, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        var expiry: WallTime?
        switch expiration {
        case .never: break
        case .at(let time): expiry = time
        // Those depend on the version, or on what is there.
        case .after, .keep: return false
        }
        return key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let partition = Slot(of: key.bytes).partition
                let source = RecordWriter.Source(
                    key: key, version: .zero, kind: .value, expiry: expiry,
                    contentType: contentType, partition: partition, value: value)
                let hash = replica.store.hash(of: key, partition: partition)
                return begin(source, hash, id, until: end, isPlain: false, &context)
            }
        }
    }

    /// - Parameter source: the record but for its version.
    private mutating func begin(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ request: RequestID, until end: Instant,
        isPlain: Bool, _ context: inout NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount
        guard owners > 0, owners <= UInt16.bitWidth, source.value.count <= Self.longestOrdinary,
            ordinary.count < context.configuration.limits.pendingOperations / 4,
            ordinary.bytes + single.bytes < context.configuration.limits.pendingBytes / 2,
            context.configuration.plantedBug != .equalVersionDifferentBytes
        else { return false }
        let isOwn = context.isOwner(of: hash.partition)
        let others = isOwn ? owners - 1 : owners
        guard others > 0 else { return false }
        for turn in 0..<others {
            let peer = context.routes.owner(turn, of: hash.partition).peer
            guard peer >= 0, context.peers.takesMany(at: peer) else { return false }
        }
        var source = source
        source.version = context.clock.next(at: context.now.wall)
        let id = ordinary.next
        let write = OrdinaryWrite(
            request, source.version, hash, began: context.now.instant, deadline: end,
            owners: owners,
            ownPlace: isOwn ? context.routes.owner(others, of: hash.partition).place : nil,
            isPlain: isPlain)
        let start = ordinary.append(write, bytes: source.size)
        // Only the log has checksums of records.
        RecordWriter.write(source, at: start, withChecksum: false)
        let record = UnsafeRawBufferPointer(start: start, count: source.size)
        for turn in 0..<others {
            let peer = context.routes.owner(turn, of: hash.partition).peer
            context.peers.all[peer].outbox.add(context.header(of: .writes), .writes, id, record)
        }
        return true
    }

    /// An owner has simply taken these writes.
    mutating func onWritten(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard body.count % 8 == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.count, by: 8) {
            let id = body.word(at: offset)
            guard let index = ordinary.index(of: id) else {
                onWriteReply(.accepted, of: id, from: owner, &context, &replica)
                continue
            }
            let write = ordinary[index]
            // An owner may have lost what it said before this node was stopped for so long.
            guard context.now.instant < write.deadline else {
                onWriteReply(.accepted, of: id, from: owner, &context, &replica)
                continue
            }
            if offset == 0 {
                context.noteAnswer(of: owner, after: context.now.instant - write.began)
            }
            guard let peer, note(peer, has: index, &context) else { continue }
            complete.append(id, RecordStore.Prefetch(write.hash, for: .write))
        }
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            finish(id, &context, &replica)
        }
        return true
    }

    /// True when so many others have the record that the write may end.
    ///
    /// - Parameter peer: the place among the peers of who has it.
    private mutating func note(_ peer: Int, has index: Int, _ context: inout NodeContext) -> Bool {
        let partition = ordinary[index].hash.partition
        guard let place = context.routes.place(ofPeer: peer, in: partition) else { return false }
        let mayEnd = ordinary[index].note(holder: place)
        if ordinary[index].isOver { ordinary.end(at: index) }
        return mayEnd
    }

    /// This node takes the record last, and the client has its answer.
    private mutating func finish(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let index = ordinary.index(of: id) else { return }
        let write = ordinary[index]
        if write.isOwn {
            let record = RecordView(start: ordinary.start(of: index))
            let answer = replica.mergeOwn(record, write.hash, &context)
            guard case .accepted = answer else {
                resume(index, isKeptBack: false, &context)
                onWriteReply(answer, of: id, from: context.id, &context, &replica)
                return
            }
        }
        context.metrics.writes += 1
        if write.isPlain {
            context.replies.add(plainly: .ok, to: write.request, wrote: write.version)
        } else {
            let receipt = WriteReceipt(
                version: write.version, acks: write.needed, owners: write.owners)
            context.reply(.written(receipt), to: write.request)
        }
        ordinary[index].answered()
        if ordinary[index].isOver { ordinary.end(at: index) }
    }

    /// From now on the write is one of `single`.
    ///
    /// - Parameter isKeptBack: this node still waits for others before it takes the record.
    mutating func resume(_ index: Int, isKeptBack: Bool = true, _ context: inout NodeContext) {
        let write = ordinary[index]
        let owners = context.topology?.owners(of: write.hash.partition) ?? []
        let holders = owners.indices.filter { write.isHeld(by: $0) }.map { owners[$0] }
        let isLast = write.isOwn && isKeptBack && !write.isAnswered
        let coordinator = WriteCoordinator(
            owners: owners, level: .quorum, version: write.version, holders: holders,
            last: isLast ? context.id : nil, isFinished: write.isAnswered)
        let record = RecordView(start: ordinary.start(of: index))
        var pending = PendingWrite(
            coordinator: coordinator, record: Array(record.encoded),
            partition: write.hash.partition, purpose: .client(write.request, existed: true),
            deadline: write.deadline, began: write.began)
        pending.isAnswered = write.isAnswered
        let id = ordinary.id(at: index)
        single.insert(pending, id)
        context.timers.add(.write(id), due: write.began + context.timeouts.retry)
        ordinary.end(at: index)
    }

    /// Owners that say nothing are asked again, each for itself.
    mutating func ordinaryDue(_ context: inout NodeContext) {
        let late = context.now.instant - context.timeouts.retry
        while let oldest = ordinary.oldest, ordinary[oldest].began <= late {
            resume(oldest, &context)
        }
    }

    /// Something has changed for all of them: a node is gone, or owns other keys.
    mutating func resumeAll(_ context: inout NodeContext) {
        while let oldest = ordinary.oldest { resume(oldest, &context) }
    }
}
