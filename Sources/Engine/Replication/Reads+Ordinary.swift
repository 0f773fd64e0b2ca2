import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Reads that go their ordinary way (docs/decisions/0040): one owner gives the value, which is this
/// node if it owns the key, and as many others as the level needs only say its version. As soon as
/// any of them says anything else, the read begins anew as one of `single`.
extension Reads {
    /// What a Redis client gets. False when it must go another way; then nothing has happened.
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

    /// Begins an ordinary read for a decoded request; false if it cannot take that path.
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
        // Longer values gain nothing, and take memory while they wait.
        guard needed > 0, isOwn || usualValue <= Self.longestOrdinary else { return false }
        // With one owner for each key an answer at ONE is never stale.
        var read = OrdinaryRead(
            request, hash, owners == 1 ? .quorum : level, began: context.now.instant,
            deadline: end, needed: needed, isOwn: isOwn, isPlain: isPlain)
        /// The slowest of those asked, in nanoseconds.
        var usual: Int64 = 0
        // The nearest of them sends the value.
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
        // Length and key, as they are sent.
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

    /// The owner to ask next: its place among the owners, and among the peers.
    ///
    /// Among equally fast ones an owner asks the next one by id, whatever the key. So the
    /// reads of a turn share one frame and end in their order, and the load stays even.
    /// With eviction the preferred owner is asked, which has to see what is read (E1).
    private func nextOwner(
        for read: OrdinaryRead, _ context: borrowing NodeContext
    ) -> (place: Int, peer: Int)? {
        var best: (place: Int, peer: Int)?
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

    /// The answer takes longer than it usually does: one more owner is asked (R3).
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

    /// What an owner stores of some keys: their versions.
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

    /// Handles an owner's batch of read replies that carry values.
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

    /// False when the read must begin anew.
    ///
    /// - Parameter peer: the place among the peers of the owner that has answered.
    private mutating func note(
        _ version: Version, of index: Int, from peer: Int?, _ context: inout NodeContext
    ) -> Bool {
        // Late, because this node was stopped: what the owner said may be lost by now.
        guard context.now.instant < ordinary[index].deadline,
            context.clock.observe(version.clock, at: context.now.wall),
            let peer,
            let place = context.routes.place(ofPeer: peer, in: ordinary[index].hash.partition)
        else { return false }
        return ordinary[index].note(version, by: place)
    }

    /// The client gets the value that all of them have.
    ///
    /// - Parameter found: what another owner has just sent.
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

    /// The read begins anew, as one of `single`.
    mutating func resume(_ index: Int, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        forgetValue(of: index)
        let (request, deadline) = (ordinary[index].request, ordinary[index].deadline)
        let level = ordinary[index].level
        let key = Key(Array(key(of: index)))
        ordinary.end(at: index)
        read(key, level: level, purpose: .get(request, []), deadline: deadline, &context, &replica)
    }

    /// Owners that were asked have not answered for as long as one waits.
    mutating func noteSilence(of read: OrdinaryRead, _ context: inout NodeContext) {
        let owners = context.topology?.owners(of: read.hash.partition) ?? []
        for (place, owner) in owners.enumerated() where read.awaits(place) {
            context.noteSilence(of: owner)
        }
    }

    /// Owners that say nothing are asked again, each for itself.
    mutating func ordinaryDue(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        let late = context.now.instant - context.timeouts.retry
        while let oldest = ordinary.oldest, ordinary[oldest].began <= late {
            noteSilence(of: ordinary[oldest], &context)
            resume(oldest, &context, &replica)
        }
    }

    /// Something has changed for all of them: a node is gone, or owns other keys.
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
