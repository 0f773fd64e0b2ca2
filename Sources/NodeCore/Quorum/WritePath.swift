package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates writes. It sends each record to all owners, and reports the
/// outcome once the consistency level is met (docs/design/replication.md).
///
/// `begin` queues and sends a record, `handleReplies` passes the owners' replies to its
/// `QuorumWrite`, and `report` ends it. docs/internals/traced-write.md follows one write. The
/// second half of this file serves the writes for which that tally has needed a coordinator.
package struct WritePath: ~Copyable {
    private typealias Position = RequestQueue<PendingWrite>.Position

    /// The result of `beginSet`.
    package enum SetResult {
        /// The reply will come through `ClientReplies`.
        case started
        /// This node is the only member, and has stored the value. The caller replies.
        case stored
        /// This node is the only member, and has no space. The caller replies.
        case overloaded
        /// Nothing has happened, and the caller must submit a `Request`.
        case declined
    }

    private let inPlace = InPlace()
    private var queue: RequestQueue<PendingWrite>
    private var purposes = SlotArray<PendingWrite.Purpose>()
    /// The nodes on which a transaction has reserved the memory for a write.
    private var reservations = SlotArray<[NodeID]>()
    /// The size in bytes of the writes that are set aside and have no outcome yet.
    private var awaitedAsideBytes = 0
    /// A buffer that is reused for each batch of replies.
    private var spareBatch = ReplicaPrefetchBatch()
    /// Empty between events.
    private var missed = MissedRecords()

    /// The largest record in bytes that shares the queue's buffer.
    private static let maxBufferedSize = 64 << 10
    /// The queue has a backlog once it exceeds `maxPendingOperations` or `maxPeerOutputBytes`
    /// divided by this. Both thresholds are below those at which new writes would wait.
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

    /// - Parameter firstID: The start of the request IDs; see `RequestQueue`.
    package init(firstID: UInt64) { queue = RequestQueue(first: firstID) }

    package var count: Int { queue.count }

    package var bytes: Int { queue.bufferedBytes + queue.asideBytes }

    /// The bytes that hold back further requests. A write that has its outcome counts only while it
    /// is recent, so a replica that is a little slower than the others sets the pace.
    var pacingBytes: Int { queue.bufferedBytes + awaitedAsideBytes }

    /// Whether the outcome of any write has not been reported yet.
    package var hasWaitingClients: Bool { !queue.ids { !queue[$0].hasReplied }.isEmpty }

    /// The lowest timestamp of a new write that a replica may still lack; tombstone GC must stay
    /// below it. Read repairs are excluded: if GC has passed their timestamps, they are rejected.
    package var lowestTimestamp: HybridTimestamp? {
        var lowest: HybridTimestamp?
        queue.visitAll { position in
            guard !queue[position].terms.isRepair else { return }
            let timestamp = queue[position].quorum.version.clock
            lowest = min(lowest ?? timestamp, timestamp)
        }
        return lowest
    }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        queue.releaseSpareCapacity()
        purposes.releaseSpareCapacity()
    }

    /// Handles `ComponentEvent.writesMissed`.
    package mutating func takeMissed() -> MissedRecords { exchange(&missed, with: MissedRecords()) }

    @inline(__always)
    private func record(at position: Position) -> RecordView {
        RecordView(start: queue.bytes(at: position).baseAddress.unsafelyUnwrapped)
    }

    private func key(at position: Position) -> GrepvineKey {
        GrepvineKey(Array(record(at: position).key))
    }

    // MARK: The kinds of write

    /// Starts a Redis SET or the write of a document, whose key and value are in a front end's
    /// buffer. It declines a bad request, and one that must wait or run as a round.
    ///
    /// - Parameter isOnlyRequest: Whether the session certainly has no other request in flight.
    @inline(__always)
    package mutating func beginSet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, to value: UnsafeRawBufferPointer,
        contentType: GrepvineContentType = .bytes, expiry: GrepvineTime?,
        level: GrepvineConsistency?, _ id: RequestID, isOnlyRequest: Bool = false,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> SetResult {
        guard GrepvineKey.isValid(key), value.count <= context.limits.maxValueSize,
            context.splitBrainProblem == nil
        else { return .declined }
        var id = id
        if !isOnlyRequest || !context.isSoleOwner {
            id.keyOrderTicket = context.replies.order.queueID(of: id.session, key.bytes)
            // An earlier command of this connection on the key is in flight, and must end first.
            guard context.replies.order.isIdle(id.keyOrderTicket) else { return .declined }
        }
        guard !context.isSoleOwner else {
            return Self.storeAlone(key, hash, value, contentType, expiry, context, replica)
        }
        let level = level ?? context.configuration.writeConsistency
        guard context.time.canAssignVersions, context.allowsPlainSet(in: hash.partition, at: level)
        else { return .declined }
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        let source = RecordWriter.Source(
            key: key, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: contentType, partition: hash.partition, value: value)
        var write = Self.plainWrite(
            of: source.version, hash, .new, level, until: context.operationDeadline, context)
        write.request = id
        begin(consume write, source, context, replica)
        return .started
    }

    /// Stores a value on the only member of a cluster, which needs no quorum.
    @inline(__always)
    private static func storeAlone(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ value: UnsafeRawBufferPointer,
        _ contentType: GrepvineContentType, _ expiry: GrepvineTime?, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> SetResult {
        let outcome = replica.mergeAsSoleOwner(
            key, hash, value: value, contentType, expiry: expiry, context)
        switch outcome {
        case .accepted, .identical:
            context.countRequest(for: key)
            context.acknowledgeWrite(to: .caller)
            return .stored
        case .overloaded:
            context.countRequest(for: key)
            context.metrics.overloaded += 1
            return .overloaded
        // The stored version came from a clock ahead of ours. A `Request` is repeated with a higher
        // version (rule W2).
        case .superseded, .evicted, .conflictingValue: return .declined
        }
    }

    /// Starts a set or delete as a plain write.
    package mutating func beginPlainWrite(
        _ mutation: Mutation, for client: ClientWrite, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(
            mutation.isBlind || client.version != nil, rule: "W7",
            "a write that depends on the stored record is a round")
        let version = client.version ?? context.clock.next(at: context.now.wall)
        var value: ArraySlice<UInt8> = []
        var kind = RecordKind.tombstone
        var contentType = GrepvineContentType.bytes
        var ttl: Duration?
        var expiry: GrepvineTime?
        if case .set(let bytes, let type) = mutation.change {
            value = bytes
            kind = .value
            contentType = type
            if case .after(let time) = mutation.expiration { ttl = time }
            expiry = Self.expiry(ttl, of: version, context)
            if case .at(let time) = mutation.expiration { expiry = time }
        }
        let purpose = PendingWrite.Purpose.client(client)
        let hash = replica.store.hash(of: client.key)
        var write = Self.plainWrite(
            of: version, hash, purpose.kind, client.level, until: client.deadline, context)
        write.ttl = ttl
        write.purpose = purposes.insert(purpose)
        client.key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let source = RecordWriter.Source(
                    key: key, version: version, kind: kind, expiry: expiry,
                    contentType: contentType, partition: hash.partition, value: value)
                begin(write, source, context, replica)
            }
        }
    }

    @inline(__always)
    private static func plainWrite(
        of version: GrepvineVersion, _ hash: KeyHash, _ kind: WriteCoordinator.Kind,
        _ level: GrepvineConsistency, until deadline: Instant, _ context: NodeContext
    ) -> PendingWrite {
        // The local write is deferred until other replicas have accepted. Exceptions: a reused
        // version may be stored here already, and if one acknowledgement is enough, the local
        // replica may be the only one to accept in time.
        let local = context.localQuorum(of: hash.partition, at: level)
        let quorum = context.quorumWrite(
            of: version, kind, in: hash.partition, at: level, local: local,
            defersLocalWrite: kind == .new && level != .one && local?.size != 1)
        return PendingWrite(
            quorum: quorum, hash: hash, deadline: deadline, startedAt: context.now.instant,
            terms: WriteTerms(isWeak: level == .one || local != nil))
    }

    /// Converts a TTL to an expiry time. The TTL counts from the version's timestamp, so that a
    /// retry under the same version writes an identical record (rule V2). It counts from now if
    /// another node's clock has pushed the timestamp far ahead.
    private static func expiry(
        _ ttl: Duration?, of version: GrepvineVersion, _ context: NodeContext
    )
        -> GrepvineTime?
    {
        let timestamp = version.clock.wall
        let isTimestampCurrent = timestamp - context.now.wall <= VersionClock.tolerance
        return ttl.map { (isTimestampCurrent ? timestamp : context.now.wall) + $0 }
    }

    /// Starts phase 2 of a Paxos round or a transaction: a write whose version is the ballot.
    package mutating func beginAccept(
        _ request: AcceptRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let hash = replica.store.hash(of: request.record.key)
        request.record.withSource(in: hash.partition) { source in
            let quorum = context.quorumWrite(
                of: source.version, request.purpose.kind, in: hash.partition, at: request.level,
                defersLocalWrite: request.isSingleRecord)
            let write = PendingWrite(
                quorum: quorum, hash: hash, deadline: context.operationDeadline,
                startedAt: context.now.instant,
                terms: WriteTerms(
                    ballot: source.version, base: request.base, admission: request.admission),
                purpose: purposes.insert(request.purpose),
                reservation: request.reservedOn.isEmpty
                    ? nil : reservations.insert(request.reservedOn))
            let base = request.deltaBase ?? request.record.key
            let delta = request.delta ?? ValueDelta(source.value, against: base, context, replica)
            begin(
                write, source, replies: request.replies, delta: delta.map { ($0, base) }, context,
                replica)
        }
    }

    /// Starts a read repair: the write of an existing record to one stale replica.
    package mutating func beginRepair(
        _ repair: ReadRepairID, with record: Record, span: OpenSpan?, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let outer = context.enter(span ?? context.currentSpan)
        defer { context.enter(outer) }
        let coordinator = WriteCoordinator(
            owners: [repair.owner], level: .all, version: record.version, kind: .resent)
        let hash = replica.store.hash(of: record.key)
        record.withSource(in: hash.partition) { source in
            let write = PendingWrite(
                quorum: QuorumWrite(coordinator), hash: hash,
                deadline: context.now.instant + context.timeouts.operation,
                startedAt: context.now.instant,
                terms: WriteTerms(ballot: repair.ballot, admission: .repair, isRepair: true),
                purpose: purposes.insert(.readRepair(repair, span)))
            begin(write, source, context, replica)
        }
    }

    // MARK: Sending

    // The writes of one event loop iteration go to each replica in one frame, and are acknowledged
    // in one frame.

    /// Queues a write and sends it to its owners. Fails it at once if too few of them are reachable
    /// or too many writes are pending.
    ///
    /// - Parameter delta: The form in which the value is first sent, if it is not sent in full.
    private mutating func begin(
        _ write: consuming PendingWrite, _ source: RecordWriter.Source, replies: [UInt8]? = nil,
        delta: (value: ValueDelta, base: GrepvineKey)? = nil, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let size = source.size + (replies?.count ?? 0)
        let refusal = refusal(of: write.quorum, size: size, context)
        if hasBacklog(context) { relieveBacklog(context, replica) }
        let position =
            size <= Self.maxBufferedSize
            ? queue.append(write, size: size) : appendAside(write, size: size, context)
        let payload = queue.bytes(at: position)
        // Omit the checksum: records need one only in the write-ahead log.
        RecordWriter.write(source, at: payload.baseAddress.unsafelyUnwrapped, withChecksum: false)
        if let replies, !replies.isEmpty {
            UnsafeMutableRawBufferPointer(rebasing: payload[source.size...]).copyBytes(
                from: replies)
        }
        if let refusal {
            createCoordinator(at: position, context)
            report(.failed(refusal), at: position, context)
            return remove(at: position)
        }
        context.readReports.send(beforeWriting: source.size, context)
        let encodedDelta = delta.map {
            $0.value.payload(replacing: UnsafeRawBufferPointer(payload), baseKey: $0.base)
        }
        sendFirstAttempt(at: position, delta: encodedDelta, context, replica)
    }

    /// Returns the failure of a write that must not start. Nothing has been sent then, so the
    /// client can safely retry.
    @inline(__always)
    private func refusal(of quorum: borrowing QuorumWrite, size: Int, _ context: NodeContext)
        -> QuorumFailure?
    {
        // A write that cannot reach its level fails before any replica stores it (rule W5).
        if quorum.hasCoordinator, let failure = context.unavailability(of: quorum.coordinator) {
            return failure
        }
        // The queue is bounded (rule W6).
        guard
            count >= context.limits.maxPendingOperations
                || bytes + size > context.limits.maxPendingBytes
        else { return nil }
        context.metrics.overloaded += 1
        return .tooManyPending(owners: quorum.owners, quorum.level)
    }

    /// Sends a write to all of its owners, and handles the results that are known at once: those of
    /// the owners that are skipped, and that of the local replica.
    @inline(__always)
    private mutating func sendFirstAttempt(
        at position: Position, delta: [UInt8]?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = queue.id(at: position)
        guard !queue[position].quorum.hasCoordinator else {
            let owners = queue[position].quorum.coordinator.owners
            return send(id, to: owners, isFirst: true, delta: delta, context, replica)
        }
        let partition = queue[position].hash.partition
        let owners = context.routes.ownerCount(of: partition)
        let isLocalOwner = context.isOwner(of: partition)
        let storesFirst = isLocalOwner && !queue[position].quorum.isLocalWriteDeferred
        var skipped: UInt16 = 0
        for rotation in 0..<(isLocalOwner ? owners - 1 : owners) {
            let owner = context.routes.owner(rotation, of: partition)
            guard owner.peer >= 0,
                context.peers.acceptsBatches(at: owner.peer)
                    || !skips(peerAt: owner.peer, position, besides: skipped, context),
                add(position, id, toPeerAt: owner.peer, isFirst: true, delta, context)
            else {
                skipped |= 1 << UInt16(owner.preference)
                continue
            }
        }
        while skipped != 0, let position = queue.position(of: id) {
            let index = skipped.trailingZeroBitCount
            skipped &= skipped - 1
            if let step = count(.unreachable, at: index, for: position, context) {
                proceed(step, at: position, context, replica)
            } else if let owner = context.topology?.owners(of: partition)[index] {
                decide(.unreachable, of: id, from: owner, context, replica)
            }
        }
        guard storesFirst, let position = queue.position(of: id) else { return }
        receiveLocalReply(mergeLocally(at: position, context, replica), position, context, replica)
    }

    /// Whether a counted write leaves out an owner that is down, or that lags and is backed up. That
    /// owner gets a hint later, and its outbox would only fill up.
    private func skips(
        peerAt peer: Int, _ position: Position, besides skipped: UInt16, _ context: NodeContext
    ) -> Bool {
        guard context.peers.isReachable(at: peer) else { return true }
        let write = queue[position]
        let partition = write.hash.partition
        // While an owner is skipped, only a coordinator that stores last can prove that a plain
        // write has lost (rule W7).
        return context.peers.isLagging(at: peer)
            && (context.isOwner(of: partition) || write.terms.ballot != nil)
            && context.reachableOwnerCount(of: partition) - skipped.nonzeroBitCount
                > write.quorum.level.required(of: write.quorum.owners)
    }

    /// Adds a write to the outbox of a peer. Returns false if it definitely will not be sent.
    @inline(__always)
    private func add(
        _ position: Position, _ id: UInt64, toPeerAt peer: Int, isFirst: Bool, _ delta: [UInt8]?,
        _ context: NodeContext
    ) -> Bool {
        let version = queue[position].quorum.version
        var terms = terms(at: position, on: context.peers.all[peer].id)
        // A replica may have refused the first transmission, and forgotten that in a restart.
        if !isFirst, terms.base != nil { terms.base = version }
        let payload = UnsafeRawBufferPointer(queue.bytes(at: position))
        let replies = payload.count - record(at: position).size
        let outbox = context.peers.all[peer].outbox
        if let delta {
            return delta.withUnsafeBytes {
                outbox.addWrite(.deltaBatch, id, terms, $0, replies: replies, context)
            }
        }
        let kind: PeerMessageKind =
            terms.ballot == nil || terms.isRepair ? .writeBatch : .acceptBatch
        return outbox.addWrite(kind, id, terms, payload, replies: replies, context)
    }

    @inline(__always)
    private func terms(at position: Position, on node: @autoclosure () -> NodeID) -> WriteTerms {
        var terms = queue[position].terms
        if let index = queue[position].reservation, reservations[index].contains(node()) {
            terms.admission = .reserved
        }
        return terms
    }

    /// Writes the local replica, and returns its reply.
    ///
    /// - Parameter isLate: Whether other writes may have arrived since this one began.
    @inline(__always)
    private func mergeLocally(
        at position: Position, isLate: Bool = false, _ context: NodeContext, _ replica: LocalReplica
    ) -> WriteCoordinator.Reply {
        let terms = terms(at: position, on: context.id)
        // Only a new plain write is known to have been above all local versions when it began.
        let wasNewest =
            isLate && terms.ballot == nil && queue[position].quorum.kind == .new
            && !queue[position].hasReplied
        return replica.mergeOwn(
            record(at: position), queue[position].hash, terms, wasNewest: wasNewest, context)
    }

    // MARK: Replies

    /// Handles a replica's `writeBatchReply`. Returns false if the body is malformed.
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
            guard let item = WriteReplyItem(from: &reader) else {
                isValid = false
                break
            }
            guard let position = queue.position(of: item.id) else {
                // The reply is to a hint, or to a write that has been retired.
                if !RequestQueue<PendingWrite>.assigns(item.id), let reply = item.reply {
                    context.emit(.hintAnswered(item.id, reply, from: owner))
                }
                continue
            }
            if !hasSample, queue[position].isTimed {
                hasSample = true
                context.recordReply(
                    from: owner, after: context.now.instant - queue[position].startedAt)
            }
            guard let reply = item.reply else {
                resendWithoutDelta(at: position, to: owner, context, replica)
                continue
            }
            let hash = queue[position].hash
            guard let peer, let index = context.routes.preference(ofPeer: peer, in: hash.partition),
                let step = count(reply, at: index, for: position, context)
            else {
                decide(reply, of: item.id, from: owner, context, replica)
                continue
            }
            // The local replica is written afterwards, so that its index entries can be prefetched.
            if case .storeLocally = step {
                due.append(item.id, RecordStore.Prefetch(hash, for: .write))
            } else {
                proceed(step, at: position, context, replica)
            }
        }
        for index in due.indices {
            guard let position = queue.position(of: due.item(index, in: replica.store).id) else {
                continue
            }
            storeLast(at: position, context, replica)
        }
        if hasBacklog(context) { relieveBacklog(context, replica) }
        return isValid
    }

    /// Counts a reply. Returns nil if `decide` must have it. That includes any reply after the
    /// deadline: this node may have been paused, and the replica may have lost its data since.
    @inline(__always)
    private mutating func count(
        _ reply: WriteCoordinator.Reply, at index: Int, for position: Position,
        _ context: NodeContext
    ) -> WriteCoordinator.Step? {
        guard context.now.instant < queue[position].deadline,
            let step = queue[position].quorum.count(reply, at: index)
        else { return nil }
        costlyInvariant(
            queue[position].quorum.owners
                == context.routes.ownerCount(of: queue[position].hash.partition), rule: "M1",
            "a write is counted, although its owners or their quorums have changed")
        if case .accepted = reply { queue[position].terms.base = nil }
        return step
    }

    /// Writes the local replica of a write that other owners have accepted.
    private mutating func storeLast(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let reply = mergeLocally(at: position, isLate: true, context, replica)
        receiveLocalReply(reply, position, context, replica)
    }

    @inline(__always)
    private mutating func receiveLocalReply(
        _ reply: WriteCoordinator.Reply, _ position: Position, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let partition = queue[position].hash.partition
        guard !queue[position].quorum.hasCoordinator,
            let step = count(
                reply, at: context.routes.ownPreference(in: partition), for: position, context)
        else {
            return decide(reply, of: queue.id(at: position), from: context.id, context, replica)
        }
        proceed(step, at: position, context, replica)
    }

    /// Takes the step that a write's tally has decided on.
    private mutating func proceed(
        _ step: WriteCoordinator.Step, at position: Position, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        switch step {
        case .wait: break
        case .storeLocally: return storeLast(at: position, context, replica)
        case .finish(let outcome): report(outcome, at: position, context)
        }
        retireIfDone(at: position, context, replica)
    }

    /// Reports the outcome of a write to the client or component that requested it.
    @inline(__always)
    private mutating func report(
        _ outcome: WriteCoordinator.Outcome, at position: Position, _ context: NodeContext
    ) {
        invariant(
            !queue[position].hasReplied, rule: "W4",
            "\(queue[position].quorum.version) gets a second outcome")
        queue[position].hasReplied = true
        if position.isAside { awaitedAsideBytes -= queue.bytes(at: position).count }
        if let index = queue[position].purpose.take() {
            let purpose = purposes.take(index)
            return report(outcome, for: purpose, at: position, context)
        }
        guard case .written(let version, _) = outcome else {
            return finish(nil, at: position, with: outcome, context)
        }
        assertOwnersAreCurrent(at: position, context)
        context.acknowledgeWrite(to: .connection(queue[position].request, version))
    }

    @inline(never)
    private func report(
        _ outcome: WriteCoordinator.Outcome, for purpose: PendingWrite.Purpose,
        at position: Position, _ context: NodeContext
    ) {
        switch purpose {
        case .client(let client): finish(client, at: position, with: outcome, context)
        case .cleanup: break
        default:
            if case .readRepair(_, let span?) = purpose {
                if case .failed(let failure) = outcome { span.end(failure.code) }
                span.end()
            }
            // A write that has lost may still have been stored by a minority (rule W4).
            var mayBeStored = false
            if case .conflict(_, isDefinite: true) = outcome {
                mayBeStored = !queue[position].quorum.coordinator.isCertainlyAbsent
            }
            let partition = queue[position].hash.partition
            context.emit(.writeFinished(purpose, partition, outcome, mayBeStored: mayBeStored))
        }
    }

    @inline(never)
    private func finish(
        _ client: ClientWrite?, at position: Position, with outcome: WriteCoordinator.Outcome,
        _ context: NodeContext
    ) {
        let write = queue[position]
        if case .written = outcome { assertOwnersAreCurrent(at: position, context) }
        let client =
            client
            ?? ClientWrite(
                write.request, key(at: position), write.quorum.level, until: write.deadline)
        client.finish(write, record(at: position), with: outcome, context)
    }

    @inline(__always)
    private func assertOwnersAreCurrent(at position: Position, _ context: NodeContext) {
        costlyInvariant(
            !queue[position].quorum.hasCoordinator
                || queue[position].quorum.coordinator.owners
                    == context.topology?.owners(of: queue[position].hash.partition),
            rule: "W3",
            "former owners acknowledge a write in epoch \(context.epoch)")
    }

    // MARK: Retiring a write

    // A write stays after its outcome, until the other replicas have acknowledged it too. A replica
    // that does not gets a hint (rule H1).

    /// Retires a write whose outcome is reported, unless it is worth waiting for the remaining
    /// replicas. The writes that are set aside wait only within half of the limits, and their share.
    @inline(__always)
    private mutating func retireIfDone(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard queue[position].hasReplied else { return }
        if queue[position].quorum.isAcceptedByAll { return remove(at: position) }
        let isCrowded =
            position.isAside
            && (queue.asideCount > context.limits.maxPendingOperations / 2
                || queue.asideBytes > min(context.limits.maxPendingBytes / 2, context.memoryShare))
        guard isCrowded || !queue[position].quorum.isUndisturbed else { return }
        let missing = missingOwners(at: position, context)
        guard isCrowded || !missing.contains(where: { $0.isWorthWaitingFor(context) }) else {
            return
        }
        retire(at: position, missing: missing, context, replica)
    }

    /// Retires a write whose outcome is reported if all replicas that lack it are lagging. A healthy
    /// one will acknowledge soon, which is cheaper than a hint. Returns false if the write waits on.
    private mutating func retireIfOnlyLaggingRemain(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        // The client still waits, and a hint is no acknowledgement (rule W3).
        guard queue[position].hasReplied else { return false }
        let missing = missingOwners(at: position, context)
        guard missing.allSatisfy({ $0.isLagging(context) }) else { return false }
        retire(at: position, missing: missing, context, replica)
        return true
    }

    private func missingOwners(at position: Position, _ context: NodeContext) -> [MissingOwner] {
        guard !queue[position].quorum.hasCoordinator else {
            let coordinator = queue[position].quorum.coordinator
            let overloaded = coordinator.overloadedOwners
            return coordinator.missing.map {
                MissingOwner(
                    id: $0, peer: context.peers.position(of: $0),
                    isOverloaded: overloaded.contains($0))
            }
        }
        let partition = queue[position].hash.partition
        return (0..<queue[position].quorum.owners).compactMap { rotation in
            let owner = context.routes.owner(rotation, of: partition)
            guard !queue[position].quorum.isHeld(at: owner.preference),
                let id = owner.peer >= 0
                    ? context.peers.all[owner.peer].id
                    : context.topology?.owners(of: partition)[owner.preference]
            else { return nil }
            return MissingOwner(
                id: id, peer: owner.peer >= 0 ? owner.peer : nil,
                wasSkipped: queue[position].quorum.isUnreachable(at: owner.preference))
        }
    }

    /// Removes a write, and hands it to hinted handoff for the replicas that still lack it (rule
    /// H1). If no replica is known to hold the write, a hint would apply a write that was reported
    /// as failed, so the partition is marked for anti-entropy instead.
    private mutating func retire(
        at position: Position, missing: [MissingOwner], _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(queue[position].hasReplied, rule: "H1", "a write without an outcome leaves hints")
        defer { remove(at: position) }
        let partition = queue[position].hash.partition
        if queue[position].quorum.isLocalWriteDeferred { createCoordinator(at: position, context) }
        let isCounted = !queue[position].quorum.hasCoordinator
        if !isCounted {
            let coordinator = queue[position].quorum.coordinator
            // This node was paused while the other replicas accepted the write. No other node has a
            // hint for it, so store the record now.
            if coordinator.isLocalWritePending,
                mergeLocally(at: position, context, replica) != .accepted
            {
                replica.markBehind(partition, context)
            }
            guard !coordinator.holders.isEmpty else {
                for owner in missing { context.markDirty(partition, at: owner.id) }
                return
            }
        }
        for owner in missing
        where isCounted || context.topology?.isOwner(owner.id, of: partition) == true {
            // The local replica had no capacity for the write; anti-entropy will fetch it.
            if owner.id == context.id {
                context.markDirty(partition)
            } else {
                missed.append(record(at: position), for: owner.id, context)
            }
        }
    }

    @inline(__always)
    private mutating func remove(at position: Position) {
        if let index = queue[position].reservation { _ = reservations.take(index) }
        queue.remove(at: position)
    }

    // MARK: Slow writes

    // A write needs no timer while it is in the queue's order, whose oldest write is due first.

    @inline(__always)
    private func hasBacklog(_ context: NodeContext) -> Bool {
        queue.length > context.limits.maxPendingOperations / Self.backlogDivisor
            || queue.bufferedBytes
                > min(
                    context.limits.maxPeerOutputBytes / Self.backlogDivisor, context.memoryShare / 2
                )
    }

    /// Keeps the oldest writes from holding back new ones, if they wait only for lagging replicas,
    /// if their level asks for no majority, or if most of the later ones have finished.
    private mutating func relieveBacklog(_ context: NodeContext, _ replica: LocalReplica) {
        while hasBacklog(context), let oldest = queue.oldest {
            if queue[oldest].hasReplied, queue[oldest].quorum.isWeak || queue.isMostlyVacant {
                retireIfDone(at: setAside(oldest, context), context, replica)
            } else if queue.isMostlyVacant {
                _ = setAside(oldest, context)
            } else {
                guard context.peers.isAnyLagging,
                    retireIfOnlyLaggingRemain(at: oldest, context, replica)
                else { return }
            }
        }
    }

    /// Starts the timers of the writes that have waited for the retry interval. Those that only
    /// lagging replicas lack become hints instead.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = queue.oldest, queue[oldest].startedAt <= cutoff {
            if !retireIfOnlyLaggingRemain(at: oldest, context, replica) {
                _ = setAside(oldest, context)
            }
        }
    }

    /// When the oldest write without a timer reaches the retry interval.
    package func nextWake(_ context: NodeContext) -> Instant {
        guard let oldest = queue.oldest else { return .distantFuture }
        return Instant(nanoseconds: queue[oldest].startedAt.nanoseconds + context.retryNanoseconds)
    }

    private mutating func setAside(_ position: Position, _ context: NodeContext) -> Position {
        startTimer(at: queue.setAside(position), context)
    }

    private mutating func appendAside(_ write: PendingWrite, size: Int, _ context: NodeContext)
        -> Position
    {
        startTimer(at: queue.appendAside(write, size: size), context)
    }

    /// Starts the retry timer of a write that has just been set aside.
    private mutating func startTimer(at position: Position, _ context: NodeContext) -> Position {
        if !queue[position].hasReplied { awaitedAsideBytes += queue.bytes(at: position).count }
        let due = min(queue[position].deadline, queue[position].startedAt + context.timeouts.retry)
        context.timers.add(.write(WriteID(queue.id(at: position))), due: due)
        return position
    }

    /// Handles a write's retry timer: resends the record to the replicas that have not acknowledged
    /// it, which is idempotent. At the deadline, the write fails and is retired.
    package mutating func handleTimer(
        _ timer: WriteID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        // Timers are never cancelled, and most writes are retired long before theirs fires.
        guard let position = queue.position(of: id),
            !retireIfOnlyLaggingRemain(at: position, context, replica)
        else { return }
        createCoordinator(at: position, context)
        let deadline = queue[position].deadline
        // The deadline has passed. Replicas that lack an accepted write get hints.
        if deadline <= context.now.instant {
            if case .finish(let outcome) = queue[position].quorum.update({ $0.fail() }) {
                report(outcome, at: position, context)
            }
            return retire(
                at: position, missing: missingOwners(at: position, context), context, replica)
        }
        context.timers.add(
            .write(timer), due: min(deadline, context.now.instant + context.timeouts.retry))
        queue[position].isTimed = false
        let coordinator = queue[position].quorum.coordinator
        let overloaded = coordinator.overloadedOwners
        let missing = coordinator.missing.filter { !overloaded.contains($0) }
        for owner in missing where !coordinator.hasReply(from: owner) {
            context.recordTimeout(of: owner)
        }
        let waiting = missing.filter { !context.peers.isBlocked($0) && !context.isBacklogged($0) }
        send(id, to: waiting, isFirst: false, context, replica)
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let ids = queue.ids { position in
            queue[position].quorum.hasCoordinator
                ? queue[position].quorum.coordinator.owners.contains(owner)
                : context.topology?.isOwner(owner, of: queue[position].hash.partition) == true
        }
        for id in ids { decide(.lost, of: id, from: owner, context, replica) }
    }

    // MARK: Writes with a coordinator

    private mutating func createCoordinator(at position: Position, _ context: NodeContext) {
        guard !queue[position].quorum.hasCoordinator else { return }
        let owners = context.topology?.owners(of: queue[position].hash.partition) ?? []
        queue[position].quorum.createCoordinator(owners: owners)
    }

    /// Passes a reply that cannot simply be counted to the write's coordinator.
    @inline(never)
    private mutating func decide(
        _ reply: WriteCoordinator.Reply, of id: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The replica is in another epoch. The write is sent again when this node adopts that
        // epoch, or after the retry interval if the replica is behind (rule M1).
        if case .notOwner = reply { return }
        // The write has been retired, or restarted under another ID.
        guard let position = queue.position(of: id) else { return }
        createCoordinator(at: position, context)
        let isOverdue = queue[position].deadline <= context.now.instant
        if reply.isAck, !isOverdue { queue[position].terms.base = nil }
        // A read repair for an atomic command fails instead of waiting when a Paxos promise blocks
        // it. The promise belongs to a later command, which may itself be waiting for this one.
        let terms = queue[position].terms
        let yields = reply.awaitsPromise && terms.isRepair && terms.ballot != nil
        let step = queue[position].quorum.update { coordinator in
            guard !isOverdue else { return coordinator.fail() }
            let step = coordinator.receive(reply, from: owner)
            return yields ? coordinator.fail(.conflict) : step
        }
        if reply.isAck || reply == .baseMismatch { resendRefusedAccept(id, context, replica) }
        if reply.awaitsPromise, step == .wait { scheduleResend(id, context) }
        guard let position = queue.position(of: id) else { return }
        if step == .wait {
            resolveConflict(at: position, context, replica)
        } else {
            proceed(step, at: position, context, replica)
        }
    }

    /// Sends a write that has a coordinator to `owners`, and handles the results that are known at
    /// once: the local replica's reply, and unreachable replicas.
    private mutating func send(
        _ id: UInt64, to owners: [NodeID], isFirst: Bool, delta: [UInt8]? = nil,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id) else { return }
        let outer = context.enter(callerOf: CallID(.write, id))
        defer { context.enter(outer) }
        let coordinator = queue[position].quorum.coordinator
        var replies: [(NodeID, WriteCoordinator.Reply)] = []
        for owner in owners where owner != context.id {
            // Skip a replica that is down: it gets a hint later, and its outbox would only fill up.
            let peer =
                isFirst && !context.isReachable(owner) ? nil : context.peers.connectedPeer(owner)
            let isSent =
                peer.map { add(position, id, toPeerAt: $0, isFirst: isFirst, delta, context) }
                ?? false
            // A failed retransmission proves nothing, because an earlier copy may have arrived.
            if !isSent, isFirst { replies.append((owner, .unreachable)) }
            if isSent, !isFirst {
                queue[position].quorum.update { $0.recordRetransmission(to: owner) }
            }
        }
        if owners.contains(context.id), !coordinator.isLocalWriteDeferred {
            let wasBlocked = !isFirst && coordinator.promised.contains(context.id)
            replies.append(
                (context.id, mergeLocally(at: position, isLate: wasBlocked, context, replica)))
        }
        for (owner, reply) in replies { decide(reply, of: id, from: owner, context, replica) }
    }

    /// Sends the complete record to a replica that lacked the base of its delta.
    private mutating func resendWithoutDelta(
        at position: Position, to owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        createCoordinator(at: position, context)
        guard context.now.instant < queue[position].deadline,
            queue[position].quorum.coordinator.missing.contains(owner)
        else { return }
        queue[position].isTimed = false
        send(queue.id(at: position), to: [owner], isFirst: false, context, replica)
    }

    // MARK: Blocked writes

    /// Schedules the resend of a blocked write, with a backoff that starts at one round trip.
    ///
    /// Promises that end without a write could block it forever, so a write that stays blocked asks
    /// for a fence, after which it has either taken effect or lost. Below QUORUM it first outwaits
    /// the promise, since the fence needs a majority.
    private mutating func scheduleResend(_ id: UInt64, _ context: NodeContext) {
        // One timer serves all replicas that block the write.
        guard let position = queue.position(of: id), !queue[position].isResendScheduled else {
            return
        }
        let write = queue[position]
        let resends = Int(write.resends)
        queue[position].isResendScheduled = true
        queue[position].resends += 1
        let delay = context.quorumRoundTrip * (1 << min(resends, Self.maxResendDoublings))
        let limit = max(context.timeouts.retry / Self.minResendsPerRetry, context.quorumRoundTrip)
        context.schedule(.writeRetry(WriteID(id)), after: min(delay, limit))
        // Nobody waits for the outcome, or it is fixed already.
        guard !write.hasReplied, write.quorum.kind != .committed else { return }
        let fenceAt = write.quorum.isWeak ? Self.resendsPerFence - 1 : Self.resendsBeforeFence
        guard resends % Self.resendsPerFence == fenceAt else { return }
        context.metrics.fences += 1
        // A round fences its own key, because a fence in its queue would wait for the round.
        if case .atomic(let commands)? = write.purpose.map({ purposes[$0] }) {
            return context.emit(.roundBlocked(commands))
        }
        context.execute(.fence(below: write.quorum.version), on: key(at: position))
    }

    /// Resends a write to the replicas at which a promise blocked it, and checks again for a
    /// conflict. By now the promises may have ended, or a majority may hold a newer write.
    package mutating func handleResendTimer(
        _ timer: WriteID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        // The write has been retired since the timer was set.
        guard let position = queue.position(of: id) else { return }
        queue[position].isResendScheduled = false
        let owners = queue[position].quorum.coordinator.promised
        if !owners.isEmpty { queue[position].isTimed = false }
        send(id, to: owners, isFirst: false, context, replica)
        if let position = queue.position(of: id) { resolveConflict(at: position, context, replica) }
    }

    /// Sends a record that one owner has accepted to those that have refused its condition. Until
    /// they have it, they refuse the key's next rounds too.
    private mutating func resendRefusedAccept(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // No owner has accepted the record yet.
        guard let position = queue.position(of: id), queue[position].terms.base == nil else {
            return
        }
        let refused = queue[position].quorum.update { $0.takeRefusals() }
        guard !refused.isEmpty else { return }
        if queue[position].hasReplied { context.emit(.baseMissed(key(at: position))) }
        send(id, to: refused.filter { $0 != context.id }, isFirst: false, context, replica)
    }

    // MARK: Conflicts

    // A replica has rejected the write, because it has a newer version.

    /// Decides the outcome of a write for which another replica has reported a newer version,
    /// without waiting for unresponsive replicas. The local store decides if it can; otherwise a
    /// quorum read does. A write that needs no such decision is passed to `retireIfDone`.
    private mutating func resolveConflict(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard queue[position].quorum.coordinator.needsQuorumRead else {
            return retireIfDone(at: position, context, replica)
        }
        let id = queue.id(at: position)
        if let reply = deferredLocalReply(at: position, context, replica) {
            decide(reply, of: id, from: context.id, context, replica)
        } else if !queue[position].isReadingOutcome {
            queue[position].isReadingOutcome = true
            context.read(
                key(at: position), under: nil, for: .writeConflict(id),
                atLeast: queue[position].quorum.coordinator.newestSuperseding,
                until: queue[position].deadline)
        }
    }

    /// The local replica's reply to a deferred write, which this node stores only after other
    /// replicas accept it: an ack if read repair already stored it, or a rejection if it is now too
    /// old. Nil if the outcome is still open or the write is not deferred.
    private func deferredLocalReply(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) -> WriteCoordinator.Reply? {
        let write = queue[position]
        // The local replica has replied like any other, or this node is not an owner.
        guard write.quorum.isLocalWriteDeferred else { return nil }
        let version = write.quorum.version
        let hash = write.hash
        let key = key(at: position)
        let stored = replica.store.find(key)?.version ?? .zero
        let wasStored = replica.wasStored(
            version, in: hash.partition, isFromThisBoot: true, context)
        // A read repair has stored this very write here.
        if stored == version || wasStored == true {
            return replica.acknowledgement(of: version, hash)
        }
        // The proposer that holds the promise may write this value under its ballot.
        let newest = max(stored, replica.promises.ballot(of: hash) ?? .zero)
        if wasStored == nil, newest > version { return .supersededMayHaveHeld(newest) }
        if stored > version {
            // Under its promise, the write could still count as held and overwritten.
            if write.terms.ballot != nil {
                replica.release(PromiseReleaseMessage(ballot: version, key: key), context)
            }
            return .superseded(stored)
        }
        let horizon = replica.horizons.horizon(of: hash.partition)
        return version.clock <= horizon ? .belowHorizon(horizon, wasNeverHeld: true) : nil
    }

    /// Handles the quorum read that `resolveConflict` started. If the outcome is still undecided,
    /// the write is resent.
    package mutating func handleConflictRead(
        _ outcome: ReadCoordinator.Outcome, of id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let position = queue.position(of: id) else { return }
        queue[position].isReadingOutcome = false
        let before = queue[position].quorum.coordinator
        // Store the newer record locally, so that a delayed read repair can no longer store this
        // write's version here.
        let current: Record? =
            switch outcome {
            case .value(let record): record
            case .tombstone(let version): .tombstone(key(at: position), version)
            default: nil
            }
        if before.isLocalWriteDeferred, let current {
            _ = replica.mergeEncoded(
                current.encoded(), expected: current.version, admission: .repair, context)
        }
        // The newer record, or a read repair meanwhile, has decided the local replica's reply.
        if let reply = deferredLocalReply(at: position, context, replica) {
            return decide(reply, of: id, from: context.id, context, replica)
        }
        if let current = outcome.version {
            let step = queue[position].quorum.update { $0.receiveQuorumRead(current) }
            if step != .wait { return proceed(step, at: position, context, replica) }
        }
        // The local replica replies at once, and a read can fail at once. Only the timer may start
        // the next read, or the two would alternate without end.
        queue[position].isReadingOutcome = true
        send(id, to: before.recovering, isFirst: false, context, replica)
        if let position = queue.position(of: id) { queue[position].isReadingOutcome = false }
        scheduleResend(id, context)
    }

    // MARK: Changes of owners

    // Writes in flight continue with the new owners of their partitions (rule M1).

    /// Gives the writes of these partitions their coordinators. Call it before the new topology is
    /// adopted, because a tally knows its owners only by their positions.
    package mutating func prepareToReroute(_ changed: PartitionSet, _ context: NodeContext) {
        for id in ids(in: changed) {
            if let position = queue.position(of: id) { createCoordinator(at: position, context) }
        }
    }

    private func ids(in partitions: PartitionSet) -> [UInt64] {
        queue.ids { partitions.contains(queue[$0].hash.partition) }
    }

    /// Sends the unfinished writes of these partitions to their new owners, under the same version.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in ids(in: changed) {
            // A write that has no coordinator has begun in the new epoch.
            guard let position = queue.position(of: id), queue[position].quorum.hasCoordinator
            else { continue }
            if queue[position].hasReplied {
                retire(
                    at: position, missing: missingOwners(at: position, context), context, replica)
            } else if queue[position].terms.isRepair {
                // The read that waits for this repair starts again.
                let step = queue[position].quorum.update { $0.fail(.notOwner) }
                proceed(step, at: position, context, replica)
                if let position = queue.position(of: id) { remove(at: position) }
            } else {
                restart(at: position, context, replica)
            }
        }
    }

    /// Restarts a write under a new ID, so that replies from the old epoch are ignored.
    private mutating func restart(
        at position: Position, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var write = queue[position]
        let payload = Array(queue.bytes(at: position))
        if position.isAside { awaitedAsideBytes -= payload.count }
        queue.remove(at: position)
        let partition = write.hash.partition
        let owners = context.topology?.owners(of: partition) ?? []
        let local = context.localQuorum(of: partition, at: write.quorum.level)
        write.quorum.update {
            $0.reroute(
                to: owners, rule: context.quorumRule(of: partition), local: local,
                destination: context.topology?.move(of: partition)?.destination)
        }
        write.terms.isWeak = write.terms.ballot == nil && write.quorum.isWeak
        write.startedAt = context.now.instant
        write.isTimed = false
        write.isResendScheduled = false
        write.isReadingOutcome = false
        context.metrics.rebalance.reroutedRequests += 1
        let restarted = appendAside(write, size: payload.count, context)
        queue.bytes(at: restarted).copyBytes(from: payload)
        send(queue.id(at: restarted), to: owners, isFirst: false, context, replica)
    }
}

extension Record {
    @inline(__always)
    fileprivate func withSource(in partition: Partition, _ body: (RecordWriter.Source) -> Void) {
        key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let source = RecordWriter.Source(
                    key: key, version: version, kind: kind, expiry: expiry,
                    contentType: contentType, partition: partition, value: value, stamp: stamp)
                body(source)
            }
        }
    }
}
