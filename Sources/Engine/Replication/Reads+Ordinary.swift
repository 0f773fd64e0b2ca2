import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The fast path for reads (decision 0040). One replica supplies the value, which is this node if
/// it owns the key. As many others as the consistency level requires return only their version. On
/// any disagreement, the read restarts on the general path.
extension Reads {
    /// Starts a Redis GET on the fast path. Returns false, without side effects, if the read must
    /// take the general path.
    mutating func begin(
        getting key: UnsafeRawBufferPointer, _ hash: KeyHash, level: Consistency?, _ id: RequestID,
        _ context: inout NodeContext
    ) -> Bool {
        guard (1...Key.longest).contains(key.count) else { return false }
        var id = id
        id.line = KeyOrder.line(of: id.session, key.bytes)
        let level = level ?? context.configuration.readConsistency
        let end = context.endOfOperation
        guard context.replies.order.isFree(id.line),
            begin(key, hash, level, id, until: end, isPlain: true, &context)
        else { return false }
        context.replies.order.open(id.line)
        context.metrics.requests += 1
        return true
    }

    /// Starts a decoded read request on the fast path. Returns false if it must take the general
    /// path.
    mutating func begin(
        _ key: Key, _ level: Consistency, _ id: RequestID, until end: Instant,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: Partition(of: key))
            return begin(bytes, hash, level, id, until: end, isPlain: false, &context)
        }
    }

    private mutating func begin(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: Consistency,
        _ request: RequestID, until end: Instant, isPlain: Bool, _ context: inout NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount
        guard level != .all, owners > 0, owners <= UInt16.bitWidth,
            ordinary.count < context.limits.pendingOperations / 4
        else { return false }
        let isOwn = context.isOwner(of: hash.partition)
        let needed = level.required(of: owners) - (isOwn ? 1 : 0)
        // Large remote values gain nothing from batching, and would use memory while buffered.
        guard needed > 0, isOwn || usualValue <= Self.longestOrdinary else { return false }
        // With a single replica, a read at ONE is never stale, so it is treated as QUORUM.
        var read = OrdinaryRead(
            request, hash, owners == 1 ? .quorum : level, began: context.now.instant,
            deadline: end, needed: needed, isOwn: isOwn, isPlain: isPlain)
        /// The highest tail latency among the queried replicas, in nanoseconds.
        var usual: Int64 = 0
        // Unless the value is local, the nearest replica sends it.
        var sender: Int?
        for _ in 0..<needed {
            guard let (place, peer) = nextOwner(for: read, context) else { return false }
            if !isOwn, sender == nil { sender = place }
            read.ask(place, forValue: sender == place)
            usual = max(usual, context.peers.all[peer].route.tail.nanoseconds)
        }
        if usual < context.retryNanoseconds {
            read.late = Instant(nanoseconds: context.now.instant.nanoseconds + usual)
            hedging.firstLate = min(hedging.firstLate, read.late)
        }
        hedging.budget.earn()
        let id = ordinary.next
        // Store the key in its wire form, with a 2-byte length prefix.
        let start = ordinary.append(read, bytes: 2 + key.count)
        start.storeBytes(of: UInt16(key.count).littleEndian, as: UInt16.self)
        UnsafeMutableRawBufferPointer(start: start + 2, count: key.count).copyMemory(from: key)
        let question = UnsafeRawBufferPointer(start: start, count: 2 + key.count)
        for turn in 0..<owners {
            let owner = context.routes.owner(turn, of: hash.partition)
            guard read.isAsked(owner.place) else { continue }
            ask(owner.peer, sender == owner.place ? .gets : .reads, question, for: id, &context)
        }
        return true
    }

    /// Maximum size of a value that is sent in a batch, in bytes.
    static let longestOrdinary = 64 << 10

    private func ask(
        _ peer: Int, _ kind: PeerKind, _ key: UnsafeRawBufferPointer, for id: UInt64,
        _ context: inout NodeContext
    ) {
        context.peers.all[peer].outbox.add(context.header(of: kind), kind, id, key)
    }

    /// Chooses the next replica to query, and returns its indices in the owner list and in the peer
    /// table.
    ///
    /// Among equally fast replicas, an owner prefers its successor by node ID, regardless of the
    /// key. The reads of one event loop iteration then share a frame and complete in order, and the
    /// load stays even. With eviction enabled, the preferred owner is queried instead, because it
    /// has to see which keys are read (E1).
    private func nextOwner(
        for read: OrdinaryRead, _ context: borrowing NodeContext
    ) -> (ownerIndex: Int, peer: Int)? {
        var best: (ownerIndex: Int, peer: Int)?
        var lowest = (rank: Int.max, order: Int.max)
        let asksSuccessor = read.isOwn && context.limits.eviction != .s3fifo
        for turn in 0..<context.routes.ownerCount {
            let owner = context.routes.owner(turn, of: read.hash.partition)
            let (place, peer) = (owner.place, owner.peer)
            guard peer >= 0, !read.isAsked(place), context.peers.takesMany(at: peer),
                read.isOwn || context.peers.all[peer].protocolVersion >= ProtocolVersion.sendsValues
            else { continue }
            let rank = context.peers.all[peer].route.rank(at: context.now.instant)
            let order = asksSuccessor ? turn : place
            if (rank, order) < lowest { (best, lowest) = ((place, peer), (rank, order)) }
        }
        return best
    }

    /// Sends a hedged request to one more replica, because the read is slower than usual (R3).
    mutating func hedge(_ index: Int, _ context: inout NodeContext) {
        let read = ordinary[index]
        guard let (place, peer) = nextOwner(for: read, context) else { return }
        guard hedging.budget.spend() else {
            context.metrics.readHedgesSpared += 1
            return
        }
        context.metrics.readHedges += 1
        for turn in 0..<context.routes.ownerCount {
            let slow = context.routes.owner(turn, of: read.hash.partition)
            guard slow.peer >= 0, read.awaits(slow.place) else { continue }
            context.peers.all[slow.peer].route.tail.exceeded()
        }
        ordinary[index].ask(place, forValue: read.awaitsValue)
        let key = self.key(of: index)
        ask(
            peer, read.awaitsValue ? .gets : .reads,
            UnsafeRawBufferPointer(start: key.baseAddress.map { $0 - 2 }, count: key.count + 2),
            for: ordinary.id(at: index), &context)
    }

    private func key(of index: Int) -> UnsafeRawBufferPointer {
        let start = ordinary.start(of: index)
        let count = UInt16(littleEndian: start.loadUnaligned(as: UInt16.self))
        return UnsafeRawBufferPointer(start: start + 2, count: Int(count))
    }

    /// Handles a replica's batch of versions. Returns false if the body is malformed.
    mutating func onVersions(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard body.count % 24 == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.count, by: 24) {
            let id = body.word(at: offset)
            guard let index = ordinary.index(of: id) else { continue }
            if offset == 0 { noteAnswer(of: owner, to: index, &context) }
            guard note(body.version(at: offset + 8), of: index, from: peer, &context) else {
                resume(index, &context, &replica)
                continue
            }
            guard ordinary[index].isComplete else { continue }
            guard ordinary[index].isOwn else {
                finish(index, &context, &replica)
                continue
            }
            complete.append(id, RecordStore.Prefetch(ordinary[index].hash, for: .value))
        }
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            if let index = ordinary.index(of: id) { finish(index, &context, &replica) }
        }
        return true
    }

    /// Handles a replica's batch of records. Returns false if the body is malformed.
    mutating func onValues(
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
            guard let index = ordinary.index(of: id) else { continue }
            if isFirst { noteAnswer(of: owner, to: index, &context) }
            noteValue(of: record.valueLength)
            guard !record.isTombstone, record.hasKey(key(of: index)),
                note(record.version, of: index, from: peer, &context)
            else {
                resume(index, &context, &replica)
                continue
            }
            if ordinary[index].isComplete {
                finish(index, with: record, &context, &replica)
            } else {
                forgetValue(of: index)
                let isStale = ordinary[index].level == .one
                ordinary[index].value = found.keep(Entry(record, mayBeStale: isStale))
            }
        }
        return offset == body.count
    }

    private func noteAnswer(of owner: NodeID, to index: Int, _ context: inout NodeContext) {
        context.noteAnswer(of: owner, after: context.now.instant - ordinary[index].began)
    }

    /// Records the version that a replica returned. Returns false if the read must restart on the
    /// general path.
    ///
    /// - Parameter peer: The replica's index in the peer table.
    private mutating func note(
        _ version: Version, of index: Int, from peer: Int?, _ context: inout NodeContext
    ) -> Bool {
        // Do not trust a reply after the deadline: this node may have been paused, and the replica
        // may have lost its data since.
        guard context.now.instant < ordinary[index].deadline,
            context.clock.observe(version.clock, at: context.now.wall),
            let peer,
            let place = context.routes.place(ofPeer: peer, in: ordinary[index].hash.partition)
        else { return false }
        return ordinary[index].note(version, by: place)
    }

    /// Replies to the client with the value on which the replicas agree. Falls back to the general
    /// path if the local replica disagrees.
    ///
    /// - Parameter found: The record that another replica has just sent, if any.
    private mutating func finish(
        _ index: Int, with found: RecordView? = nil, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let read = ordinary[index]
        let earlier = read.value.flatMap { self.found.take($0) }
        ordinary[index].value = nil
        var found = found
        if read.isOwn {
            let key = key(of: index)
            let record = replica.load(key, read.hash, &context)
            let answer = replica.ordinaryAnswer(key, record, read.hash.partition, context)
            guard let answer, answer.version == read.version else {
                return resume(index, &context, &replica)
            }
            found = answer.state == .value ? record : nil
        }
        ordinary.end(at: index)
        if found == nil, earlier == nil {
            context.metrics.misses += 1
        } else {
            context.metrics.hits += 1
        }
        if read.isPlain, earlier == nil, let found, !found.contentType.isCollection,
            found.valueLength <= Self.longestOrdinary
        {
            context.replies.add(value: found.value, to: read.request)
        } else if read.isPlain, earlier == nil, found == nil {
            context.replies.add(plainly: .absent, to: read.request)
        } else {
            let isStale = !read.isOwn && read.level == .one
            let entry = found.map { Entry($0, mayBeStale: isStale) } ?? earlier
            context.reply(.entry(entry), to: read.request)
        }
    }

    private mutating func forgetValue(of index: Int) {
        if let place = ordinary[index].value { _ = found.take(place) }
        ordinary[index].value = nil
    }

    /// Restarts a fast-path read on the general path.
    mutating func resume(_ index: Int, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        forgetValue(of: index)
        let (request, deadline) = (ordinary[index].request, ordinary[index].deadline)
        let level = ordinary[index].level
        let key = Key(Array(key(of: index)))
        ordinary.end(at: index)
        read(key, level: level, purpose: .get(request, []), deadline: deadline, &context, &replica)
    }

    /// Records a timeout for each queried replica that has not replied.
    mutating func noteSilence(of read: OrdinaryRead, _ context: inout NodeContext) {
        let owners = context.topology?.owners(of: read.hash.partition) ?? []
        for (place, owner) in owners.enumerated() where read.awaits(place) {
            context.noteSilence(of: owner)
        }
    }

    /// Moves reads that have waited for the retry interval to the general path, which retries each
    /// of them individually.
    mutating func ordinaryDue(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        let late = context.now.instant - context.timeouts.retry
        while let oldest = ordinary.oldest, ordinary[oldest].began <= late {
            noteSilence(of: ordinary[oldest], &context)
            resume(oldest, &context, &replica)
        }
    }

    /// Moves all fast-path reads to the general path, after a connection failure or a topology
    /// change.
    mutating func resumeAll(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        while let oldest = ordinary.oldest { resume(oldest, &context, &replica) }
    }
}

extension Entry {
    fileprivate init(_ record: RecordView, mayBeStale: Bool) {
        self.init(
            value: Array(record.value), contentType: record.contentType, version: record.version,
            expiry: record.expiry, mayBeStale: mayBeStale)
    }
}
