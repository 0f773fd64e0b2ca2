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
        _ ground: inout Ground
    ) -> Bool {
        guard (1...Key.longest).contains(key.count) else { return false }
        var id = id
        id.line = KeyOrder.line(of: id.session, key.bytes)
        let level = level ?? ground.configuration.readConsistency
        let end = ground.endOfOperation
        guard ground.order.isFree(id.line),
            begin(key, hash, level, id, until: end, isPlain: true, &ground)
        else { return false }
        ground.order.open(id.line)
        ground.metrics.requests += 1
        return true
    }

    /// Begins an ordinary read for a decoded request; false if it cannot take that path.
    mutating func begin(
        _ key: Key, _ level: Consistency, _ id: RequestID, until end: Instant,
        _ ground: inout Ground
    ) -> Bool {
        key.bytes.withUnsafeBytes { bytes in
            let hash = ground.store.hash(of: bytes, partition: Partition(of: key))
            return begin(bytes, hash, level, id, until: end, isPlain: false, &ground)
        }
    }

    private mutating func begin(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: Consistency,
        _ request: RequestID, until end: Instant, isPlain: Bool, _ ground: inout Ground
    ) -> Bool {
        let owners = ground.routes.ownerCount
        guard level != .all, owners > 0, owners <= UInt16.bitWidth,
            ordinary.count < ground.limits.pendingOperations / 4
        else { return false }
        let isOwn = ground.isOwner(of: hash.partition)
        let needed = level.required(of: owners) - (isOwn ? 1 : 0)
        // Longer values gain nothing, and take memory while they wait.
        guard needed > 0, isOwn || usualValue <= Self.longestOrdinary else { return false }
        // With one owner for each key an answer at ONE is never stale.
        var read = OrdinaryRead(
            request, hash, owners == 1 ? .quorum : level, began: ground.now.instant,
            deadline: end, needed: needed, isOwn: isOwn, isPlain: isPlain)
        /// The slowest of those asked, in nanoseconds.
        var usual: Int64 = 0
        // The nearest of them sends the value.
        var sender: Int?
        for _ in 0..<needed {
            guard let (place, peer) = nextOwner(for: read, ground) else { return false }
            if !isOwn, sender == nil { sender = place }
            read.ask(place, forValue: sender == place)
            usual = max(usual, ground.peers.all[peer].route.tail.nanoseconds)
        }
        if usual < ground.retryNanoseconds {
            read.late = Instant(nanoseconds: ground.now.instant.nanoseconds + usual)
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
            let owner = ground.routes.owner(turn, of: hash.partition)
            guard read.isAsked(owner.place) else { continue }
            ask(owner.peer, sender == owner.place ? .gets : .reads, question, for: id, &ground)
        }
        return true
    }

    /// Maximum size of a value that is sent in a batch, in bytes.
    static let longestOrdinary = 64 << 10

    private func ask(
        _ peer: Int, _ kind: PeerKind, _ key: UnsafeRawBufferPointer, for id: UInt64,
        _ ground: inout Ground
    ) {
        ground.peers.all[peer].outbox.add(ground.header(of: kind), kind, id, key)
    }

    /// The owner to ask next: its place among the owners, and among the peers.
    ///
    /// Among equally fast ones an owner asks the next one by id, whatever the key. So the
    /// reads of a turn share one frame and end in their order, and the load stays even.
    /// With eviction the preferred owner is asked, which has to see what is read (E1).
    private func nextOwner(
        for read: OrdinaryRead, _ ground: borrowing Ground
    ) -> (place: Int, peer: Int)? {
        var best: (place: Int, peer: Int)?
        var lowest = (rank: Int.max, order: Int.max)
        let asksSuccessor = read.isOwn && ground.limits.eviction != .s3fifo
        for turn in 0..<ground.routes.ownerCount {
            let owner = ground.routes.owner(turn, of: read.hash.partition)
            let (place, peer) = (owner.place, owner.peer)
            guard peer >= 0, !read.isAsked(place), ground.peers.takesMany(at: peer),
                read.isOwn || ground.peers.all[peer].protocolVersion >= ProtocolVersion.sendsValues
            else { continue }
            let rank = ground.peers.all[peer].route.rank(at: ground.now.instant)
            let order = asksSuccessor ? turn : place
            if (rank, order) < lowest { (best, lowest) = ((place, peer), (rank, order)) }
        }
        return best
    }

    /// The answer takes longer than it usually does: one more owner is asked (R3).
    mutating func hedge(_ index: Int, _ ground: inout Ground) {
        let read = ordinary[index]
        guard let (place, peer) = nextOwner(for: read, ground) else { return }
        guard hedging.budget.spend() else {
            ground.metrics.readHedgesSpared += 1
            return
        }
        ground.metrics.readHedges += 1
        for turn in 0..<ground.routes.ownerCount {
            let slow = ground.routes.owner(turn, of: read.hash.partition)
            guard slow.peer >= 0, read.awaits(slow.place) else { continue }
            ground.peers.all[slow.peer].route.tail.exceeded()
        }
        ordinary[index].ask(place, forValue: read.awaitsValue)
        let key = self.key(of: index)
        ask(
            peer, read.awaitsValue ? .gets : .reads,
            UnsafeRawBufferPointer(start: key.baseAddress.map { $0 - 2 }, count: key.count + 2),
            for: ordinary.id(at: index), &ground)
    }

    private func key(of index: Int) -> UnsafeRawBufferPointer {
        let start = ordinary.start(of: index)
        let count = UInt16(littleEndian: start.loadUnaligned(as: UInt16.self))
        return UnsafeRawBufferPointer(start: start + 2, count: Int(count))
    }

    /// What an owner stores of some keys: their versions.
    mutating func onVersions(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ ground: inout Ground
    ) -> Bool {
        guard body.count % 24 == 0 else { return false }
        let peer = ground.peers.position(of: owner)
        var complete = ground.spareBatch.take()
        defer { ground.spareBatch = complete }
        for offset in stride(from: 0, to: body.count, by: 24) {
            let id = body.word(at: offset)
            guard let index = ordinary.index(of: id) else { continue }
            if offset == 0 { noteAnswer(of: owner, to: index, &ground) }
            guard note(body.version(at: offset + 8), of: index, from: peer, &ground) else {
                resume(index, &ground)
                continue
            }
            guard ordinary[index].isComplete else { continue }
            guard ordinary[index].isOwn else {
                finish(index, &ground)
                continue
            }
            complete.append(id, RecordStore.Prefetch(ordinary[index].hash, for: .value))
        }
        for index in complete.indices {
            let id = complete.item(index, in: ground.store).id
            if let index = ordinary.index(of: id) { finish(index, &ground) }
        }
        return true
    }

    /// Handles an owner's batch of read replies that carry values.
    mutating func onValues(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ ground: inout Ground
    ) -> Bool {
        let peer = ground.peers.position(of: owner)
        var offset = 0
        while offset + 8 < body.count {
            let rest = UnsafeRawBufferPointer(rebasing: body[(offset + 8)...])
            guard let record = RecordView.validated(rest, checkingCRC: false) else { return false }
            let id = body.word(at: offset)
            let isFirst = offset == 0
            offset += 8 + record.size
            guard let index = ordinary.index(of: id) else { continue }
            if isFirst { noteAnswer(of: owner, to: index, &ground) }
            noteValue(of: record.valueLength)
            guard !record.isTombstone, record.hasKey(key(of: index)),
                note(record.version, of: index, from: peer, &ground)
            else {
                resume(index, &ground)
                continue
            }
            if ordinary[index].isComplete {
                finish(index, with: record, &ground)
            } else {
                forgetValue(of: index)
                let isStale = ordinary[index].level == .one
                ordinary[index].value = found.keep(Entry(record, mayBeStale: isStale))
            }
        }
        return offset == body.count
    }

    private func noteAnswer(of owner: NodeID, to index: Int, _ ground: inout Ground) {
        ground.noteAnswer(of: owner, after: ground.now.instant - ordinary[index].began)
    }

    /// False when the read must begin anew.
    ///
    /// - Parameter peer: the place among the peers of the owner that has answered.
    private mutating func note(
        _ version: Version, of index: Int, from peer: Int?, _ ground: inout Ground
    ) -> Bool {
        // Late, because this node was stopped: what the owner said may be lost by now.
        guard ground.now.instant < ordinary[index].deadline,
            ground.clock.observe(version.clock, at: ground.now.wall),
            let peer,
            let place = ground.routes.place(ofPeer: peer, in: ordinary[index].hash.partition)
        else { return false }
        return ordinary[index].note(version, by: place)
    }

    /// The client gets the value that all of them have.
    ///
    /// - Parameter found: what another owner has just sent.
    private mutating func finish(
        _ index: Int, with found: RecordView? = nil, _ ground: inout Ground
    ) {
        let read = ordinary[index]
        let earlier = read.value.flatMap { self.found.take($0) }
        ordinary[index].value = nil
        var found = found
        if read.isOwn {
            let key = key(of: index)
            let record = ground.load(key, read.hash)
            let answer = ground.ordinaryAnswer(key, record, read.hash.partition)
            guard let answer, answer.version == read.version else {
                return resume(index, &ground)
            }
            found = answer.state == .value ? record : nil
        }
        ordinary.end(at: index)
        if found == nil, earlier == nil {
            ground.metrics.misses += 1
        } else {
            ground.metrics.hits += 1
        }
        if read.isPlain, earlier == nil, let found, !found.contentType.isCollection,
            found.valueLength <= Self.longestOrdinary
        {
            ground.reply(value: found.value, to: read.request)
        } else if read.isPlain, earlier == nil, found == nil {
            ground.reply(plainly: .absent, to: read.request)
        } else {
            let isStale = !read.isOwn && read.level == .one
            let entry = found.map { Entry($0, mayBeStale: isStale) } ?? earlier
            ground.reply(.entry(entry), to: read.request)
        }
    }

    private mutating func forgetValue(of index: Int) {
        if let place = ordinary[index].value { _ = found.take(place) }
        ordinary[index].value = nil
    }

    /// The read begins anew, as one of `single`.
    mutating func resume(_ index: Int, _ ground: inout Ground) {
        forgetValue(of: index)
        let (request, deadline) = (ordinary[index].request, ordinary[index].deadline)
        let level = ordinary[index].level
        let key = Key(Array(key(of: index)))
        ordinary.end(at: index)
        read(key, level: level, purpose: .get(request, []), deadline: deadline, &ground)
    }

    /// Owners that were asked have not answered for as long as one waits.
    mutating func noteSilence(of read: OrdinaryRead, _ ground: inout Ground) {
        let owners = ground.topology?.owners(of: read.hash.partition) ?? []
        for (place, owner) in owners.enumerated() where read.awaits(place) {
            ground.noteSilence(of: owner)
        }
    }

    /// Owners that say nothing are asked again, each for itself.
    mutating func ordinaryDue(_ ground: inout Ground) {
        let late = ground.now.instant - ground.timeouts.retry
        while let oldest = ordinary.oldest, ordinary[oldest].began <= late {
            noteSilence(of: ordinary[oldest], &ground)
            resume(oldest, &ground)
        }
    }

    /// Something has changed for all of them: a node is gone, or owns other keys.
    mutating func resumeAll(_ ground: inout Ground) {
        while let oldest = ordinary.oldest { resume(oldest, &ground) }
    }
}

extension Entry {
    fileprivate init(_ record: RecordView, mayBeStale: Bool) {
        self.init(
            value: Array(record.value), contentType: record.contentType, version: record.version,
            expiry: record.expiry, mayBeStale: mayBeStale)
    }
}
