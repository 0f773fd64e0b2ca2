import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates reads. It requests the value from one replica and only versions
/// from the others, and repairs stale replicas (docs/design/replication.md).
///
/// Nearly all reads stay on the *fast path*, which comes first in this file: `beginGet` asks for a
/// version, `handleVersionBatchReply` receives it, and `completeFastRead` replies with the local
/// value of that version. On any disagreement, `fallBack` restarts the read on the *general path*,
/// where a `ReadCoordinator` decides every case.
package struct ReadPath: ~Copyable {
    private let inPlace = InPlace()
    /// The fast-path reads in flight, with their keys. A client's read stays here as long as the
    /// queried replicas reply and agree (docs/design/replication.md).
    var fastPath: FastPathRequestQueue<PendingFastRead>
    /// A buffer that is reused for each batch of replies.
    private var spareBatch = ReplicaPrefetchBatch()
    /// Encoded records from other replicas, held until enough replicas confirm their version.
    private var bufferedRecords = SlotArray<[UInt8]>()
    /// The fast-path reads of Paxos rounds and transactions.
    private var quorumReads = SlotArray<QuorumReadRequest>()
    /// The commands, other than GET, for which fast-path reads fetch a value.
    private var commands = SlotArray<AtomicCommand>()
    /// The general-path reads in flight, by ID.
    package var generalPath: [UInt64: PendingRead] = [:]
    /// Total size in bytes of the values that general-path reads hold or expect.
    package private(set) var bytesHeld = 0
    /// Estimated size in bytes of a value from another replica: a maximum of recent sizes that
    /// decays with each smaller value.
    private var valueSizeEstimate = maxFastPathValueSize
    /// The read repairs in flight, each with the IDs of the reads that wait for it.
    private var repairs: [ReadRepairID: [UInt64]] = [:]
    private var hedging: ReadHedging
    /// How often a client has read a key of this node with another result than the local record.
    /// That never happens on the fast path.
    package private(set) var foreignResults: UInt64 = 0

    /// Maximum size of a value that is sent in a batch, in bytes.
    static let maxFastPathValueSize = 64 << 10
    /// The fast path holds at most `maxPendingOperations` divided by this. Further reads take the
    /// general path, which has a limit of its own and can refuse them (rule W6).
    private static let fastPathOperationsDivisor = 4
    /// The lower bound of `valueSizeEstimate`. A value of this size costs less to send in a batch
    /// than a projection of it costs on the general path.
    private static let minEstimate = 4 << 10
    /// `valueSizeEstimate` loses one part in this many with each smaller value, so that it forgets
    /// one large value within about a hundred reads.
    private static let estimateDecayDivisor = 16
    /// Minimum size in bytes assumed for a value on another node. It keeps a client's concurrent
    /// remote reads few enough that replicas can send the replies even if all values have the
    /// maximum size.
    private static let minRemoteValueEstimate = 128 << 10
    /// How far the timestamp of a write that begins now can be behind this node's time: the largest
    /// offsets of both clocks.
    static let maxTimestampLag = VersionClock.tolerance * 2
    /// The size of the ID that precedes each item of a batch.
    private static let idSize = MemoryLayout<UInt64>.size
    /// The size of an item in a batch of versions: the ID, a timestamp and an origin.
    private static let versionItemSize = 3 * MemoryLayout<UInt64>.size
    /// The size of the length that precedes a key in a batch.
    private static let keyLengthSize = MemoryLayout<UInt16>.size

    /// - Parameter firstID: The start of the fast path's request IDs; see `FastPathRequestQueue`.
    package init(firstID: UInt64, now: Instant) {
        fastPath = FastPathRequestQueue(first: firstID)
        hedging = ReadHedging(startingAt: now)
    }

    package var count: Int { generalPath.count + fastPath.count }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        fastPath.releaseSpareCapacity()
        generalPath.releaseSpareCapacity()
    }

    // MARK: A GET on the fast path

    // One replica supplies the value, which is this node if it has it. As many others as the
    // consistency level requires return only their version.

    /// Starts a Redis read on the fast path. Returns false, without side effects, if the read must
    /// take the general path.
    ///
    /// - Parameter command: The command whose reply the client wants, unless that is the value.
    package mutating func beginGet(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, level: GrepvineConsistency?,
        _ id: RequestID,
        as command: AtomicCommand? = nil, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        // The general path has the error for a bad key.
        guard GrepvineKey.isReadable(key) else { return false }
        let access = command?.stringAccess ?? .value
        // Sending the command to the value is cheaper than fetching the value.
        guard !needsProjection(command, of: hash, context) else { return false }
        var id = id
        id.keyOrderTicket = context.replies.order.queueID(of: id.session, key.bytes)
        let level = level ?? context.configuration.readConsistency
        let end = context.operationDeadline
        // An earlier command of this connection on the key is in flight, and must end first.
        guard context.replies.order.isIdle(id.keyOrderTicket) else { return false }
        guard
            beginOnFastPath(
                key, hash, level, id, until: end, usesFastReply: true, context)
        else {
            // No other replica was asked, perhaps because none is needed.
            return Self.replyLocally(key, hash, level, to: id, as: command, context, replica)
        }
        attach(command, access)
        context.replies.order.markBusy(id.keyOrderTicket)
        context.countRequest(for: key)
        return true
    }

    /// Starts a decoded read request on the fast path. Returns false if it must take the general
    /// path.
    package mutating func beginDecodedRead(
        _ key: GrepvineKey, _ level: GrepvineConsistency, _ id: RequestID,
        as command: AtomicCommand?, mode: ReadMode, until end: Instant, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        // Only the general path can ask a replica for a header alone.
        guard mode != .header else { return false }
        return key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: Partition(of: key))
            let access = command?.stringAccess ?? .value
            guard !needsProjection(command, of: hash, context),
                beginOnFastPath(
                    bytes, hash, level, id, until: end, usesFastReply: false, context)
            else { return false }
            attach(command, access)
            return true
        }
    }

    /// Chooses the replicas to query, and queues a request for each. Returns false, without side
    /// effects, if the read must take the general path.
    ///
    /// - Parameter prepare: Makes the read phase 1 of Paxos. This node must own the key.
    private mutating func beginOnFastPath(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: GrepvineConsistency,
        _ request: RequestID, until end: Instant, usesFastReply: Bool,
        prepare: PaxosPrepareMessage? = nil, _ context: NodeContext
    ) -> Bool {
        let owners = context.routes.ownerCount(of: hash.partition)
        // The fast path has only the usual levels, counts replies in a bit set, and has a bounded
        // share of the pending reads.
        guard level == .quorum || level == .one, owners > 0, owners <= UInt16.bitWidth,
            context.limits.allowsFastPath,
            fastPath.count < context.limits.maxPendingOperations / Self.fastPathOperationsDivisor
        else { return false }
        let isLocalOwner = context.isOwner(of: hash.partition)
        let requiredReplies = level.required(of: owners) - (isLocalOwner ? 1 : 0)
        // The local replica is enough, or the remote value is large. Such a value gains nothing
        // from batching, and would use memory while buffered.
        guard requiredReplies > 0, isLocalOwner || valueSizeEstimate <= Self.maxFastPathValueSize
        else { return false }
        costlyInvariant(
            context.quorumRule(of: hash.partition) == .majority, rule: "M2",
            "a read takes the fast path, although a majority of \(hash.partition) is no quorum")
        // With a single replica, a read at ONE is never stale, so it is treated as QUORUM.
        var read = PendingFastRead(
            request: request, hash: hash, level: owners == 1 ? .quorum : level,
            startedAt: context.now.instant, deadline: end, requiredReplies: requiredReplies,
            isLocalOwner: isLocalOwner, usesFastReply: usesFastReply,
            prepareSize: UInt8(prepare?.batchedSize ?? 0))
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
        if fastPath.oldest == nil { hedging.nextFastPathHedge = .distantFuture }
        if tailLatency < context.retryNanoseconds {
            read.hedgeAt = Instant(nanoseconds: context.now.instant.nanoseconds + tailLatency)
            hedging.nextFastPathHedge = min(hedging.nextFastPathHedge, read.hedgeAt)
        }
        hedging.budget.recordRequest()
        let id = fastPath.nextID
        // Store the key in its wire form, after its length.
        let size = Self.keyLengthSize + key.count + Int(read.prepareSize)
        let start = fastPath.append(read, bytes: size)
        start.storeBytes(of: UInt16(key.count).littleEndian, as: UInt16.self)
        UnsafeMutableRawBufferPointer(start: start + Self.keyLengthSize, count: key.count)
            .copyMemory(from: key)
        prepare?.write(at: start + Self.keyLengthSize + key.count)
        let item = UnsafeRawBufferPointer(start: start, count: size)
        for rotation in 0..<owners {
            let owner = context.routes.owner(rotation, of: hash.partition)
            guard read.wasQueried(owner.preference) else { continue }
            let kind = read.requestKind(forValue: valueSource == owner.preference)
            context.peers.all[owner.peer].outbox.add(context.header(of: kind), kind, id, item)
        }
        return true
    }

    /// Chooses the next replica to query, and returns its indices in the owner list and in the peer
    /// table.
    ///
    /// Among equally fast replicas it prefers the next one by node ID, whatever the key. The reads
    /// of one event loop iteration then share frames, and the load stays even.
    private func nextOwner(
        for read: PendingFastRead, _ context: NodeContext
    ) -> (ownerIndex: Int, peer: Int)? {
        var best: (ownerIndex: Int, peer: Int)?
        var lowestRank = Int.max
        for rotation in 0..<context.routes.ownerCount(of: read.hash.partition) {
            let owner = context.routes.owner(rotation, of: read.hash.partition)
            let ownerIndex = owner.preference
            let peer = owner.peer
            guard peer >= 0, !read.wasQueried(ownerIndex), context.peers.acceptsBatches(at: peer)
            else { continue }
            let rank = context.readRank(ofPeer: peer)
            if rank < lowestRank {
                best = (ownerIndex, peer)
                lowestRank = rank
            }
        }
        return best
    }

    /// Handles a replica's batch of versions. Returns false if the body is malformed.
    package mutating func handleVersionBatchReply(
        _ body: RawSpan, from owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard body.byteCount % Self.versionItemSize == 0 else { return false }
        let peer = context.peers.position(of: owner)
        var complete = spareBatch.take()
        defer { spareBatch = complete }
        for offset in stride(from: 0, to: body.byteCount, by: Self.versionItemSize) {
            let id = body.word(at: offset)
            guard let index = fastPath.index(of: id) else { continue }
            if offset == 0 { recordLatency(of: owner, to: index, context) }
            // The replicas disagree, or the reply is too late or otherwise cannot count.
            guard
                recordReply(body.version(at: offset + Self.idSize), of: index, from: peer, context)
            else {
                fallBack(index, context, replica)
                continue
            }
            // The level needs more replies.
            guard fastPath[index].isComplete else { continue }
            // Only a read that looks up the local record gains from waiting for the prefetch below.
            guard fastPath[index].isLocalOwner, !fastPath[index].hasLocalVersion else {
                completeFastRead(index, context, replica)
                continue
            }
            complete.append(id, RecordStore.Prefetch(fastPath[index].hash, for: .value))
        }
        for index in complete.indices {
            let id = complete.item(index, in: replica.store).id
            if let index = fastPath.index(of: id) { completeFastRead(index, context, replica) }
        }
        return true
    }

    /// Handles a replica's batch of records. Returns false if the body is malformed.
    package mutating func handleReadBatchReply(
        _ body: UnsafeRawBufferPointer, from owner: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let peer = context.peers.position(of: owner)
        var offset = 0
        while offset + Self.idSize < body.count {
            let rest = UnsafeRawBufferPointer(rebasing: body[(offset + Self.idSize)...])
            guard let record = RecordView.validated(rest, checkingCRC: false) else { return false }
            let id = body.word(at: offset)
            let isFirst = offset == 0
            offset += Self.idSize + record.size
            guard let index = fastPath.index(of: id) else { continue }
            if isFirst { recordLatency(of: owner, to: index, context) }
            recordValueSize(of: record.valueLength)
            // The record is a tombstone or has another key or version, or the reply cannot count.
            guard !record.isTombstone, record.hasKey(key(of: index)),
                recordReply(record.version, of: index, from: peer, context)
            else {
                fallBack(index, context, replica)
                continue
            }
            if fastPath[index].isComplete {
                completeFastRead(index, with: record, context, replica)
            } else {
                _ = takeBufferedRecord(of: index)
                fastPath[index].record = bufferedRecords.insert(Array(record.encoded))
            }
        }
        return offset == body.count
    }

    /// Records the version that a replica returned. Returns false if the read must restart on the
    /// general path.
    ///
    /// - Parameter peer: The replica's index in the peer table.
    private mutating func recordReply(
        _ version: GrepvineVersion, of index: Int, from peer: Int?, _ context: NodeContext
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
    /// - Parameter found: The record that another replica has sent; by default the buffered one.
    private mutating func completeFastRead(
        _ index: Int, with found: RecordView? = nil, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let buffered = takeBufferedRecord(of: index), found == nil {
            // The record was validated when it arrived.
            return buffered.withUnsafeBytes {
                let record = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
                completeFastRead(index, with: record, context, replica)
            }
        }
        let read = fastPath[index]
        read.assertQuorum(of: context.routes.ownerCount(of: read.hash.partition))
        guard read.quorumRead == nil else {
            return completeFastQuorumRead(index, context, replica)
        }
        var found = found
        if read.isLocalOwner {
            let key = key(of: index)
            let record = replica.load(key, read.hash, for: read.access, context)
            let reply = replica.fastReadReply(key, record, read.hash.partition, context)
            // The local replica is recovering or has another version, or a transaction has locked the
            // key.
            guard let reply, read.agrees(with: reply.version), !replica.promises.isLocked(read.hash)
            else { return fallBack(index, context, replica) }
            found = reply.state == .value ? record : nil
        }
        costlyInvariant(
            found.map { read.agrees(with: $0.version) } ?? true, rule: "R2",
            "a read returns a value whose version the other owners have not confirmed")
        let command = read.command.map { commands.take($0) }
        if found != nil, context.countsReads(of: read.request.session), command?.touchesKey != false
        {
            replica.countRead(of: key(of: index), read.hash, context)
        }
        fastPath.finish(at: index)
        if found == nil {
            replica.countMiss(read.hash, context)
        } else {
            context.metrics.reads.hits += 1
        }
        Self.replyWithRecord(
            found, mayBeStale: !read.isLocalOwner && read.level == .one, to: read.request,
            as: command, usesFastReply: read.usesFastReply, context, replica)
    }

    /// Replies to a client with a record, or with what its command makes of the record.
    @inline(__always)
    private static func replyWithRecord(
        _ found: RecordView?, mayBeStale: Bool, to id: RequestID, as command: AtomicCommand?,
        usesFastReply: Bool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let command, let reply = found?.reply(to: command, context) {
            context.reply(.atomic(reply, .zero), to: id)
        } else if usesFastReply, let found, !found.contentType.isChunked,
            found.valueLength <= maxFastPathValueSize
        {
            context.replies.add(found, of: replica.store, to: id)
        } else if usesFastReply, found == nil {
            context.replies.add(fastPath: .absent, to: id)
        } else if let found, found.contentType.isChunked {
            context.reply(
                with: StoredEntry(found, mayBeStale: mayBeStale), of: GrepvineKey(Array(found.key)),
                to: .init(id, as: command))
        } else {
            context.reply(.entry(found.map { StoredEntry($0, mayBeStale: mayBeStale) }), to: id)
        }
    }

    /// Replies to a Redis read for which the local replica is enough. Returns false if it is not.
    private static func replyLocally(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ level: GrepvineConsistency,
        to id: RequestID, as command: AtomicCommand?, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard context.limits.allowsFastPath else { return false }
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
        replyWithRecord(
            found, mayBeStale: isStale, to: id, as: command, usesFastReply: true, context,
            replica)
        return true
    }

    /// Whether another node should evaluate a command, which only the general path can ask for.
    /// While remote values are small, batching saves more than a projection.
    @inline(__always)
    private func needsProjection(
        _ command: AtomicCommand?, of hash: KeyHash, _ context: NodeContext
    ) -> Bool {
        guard let command, !context.isOwner(of: hash.partition) else { return false }
        return valueSizeEstimate > Self.minEstimate && Projection(command) != nil
    }

    /// Gives the read that has just begun the command whose reply its client wants.
    @inline(__always)
    private mutating func attach(_ command: AtomicCommand?, _ access: StringAccess) {
        guard let command else { return }
        let index = fastPath.indices.upperBound - 1
        fastPath[index].command = commands.insert(command)
        fastPath[index].access = access
    }

    private func key(of index: Int) -> UnsafeRawBufferPointer {
        let start = fastPath.start(of: index)
        let count = UInt16(littleEndian: start.loadUnaligned(as: UInt16.self))
        return UnsafeRawBufferPointer(start: start + Self.keyLengthSize, count: Int(count))
    }

    private func recordLatency(of owner: NodeID, to index: Int, _ context: NodeContext) {
        context.recordReply(from: owner, after: context.now.instant - fastPath[index].startedAt)
    }

    private mutating func takeBufferedRecord(of index: Int) -> [UInt8]? {
        fastPath[index].record.take().map { bufferedRecords.take($0) }
    }

    // MARK: The reads of Paxos rounds, transactions and WATCH

    // The first two share the fast path with GET, and restart on the general path under the same
    // ballot.

    /// Starts a read for a Paxos round or a transaction, which is phase 1 if it has a ballot.
    package mutating func beginQuorumRead(
        _ request: QuorumReadRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let hasBegun = request.key.bytes.withUnsafeBytes { key in
            beginFastQuorumRead(request, key, context, replica)
        }
        if !hasBegun { beginGeneralQuorumRead(request, context, replica) }
    }

    /// Returns false, without side effects, if the read must take the general path.
    private mutating func beginFastQuorumRead(
        _ request: QuorumReadRequest, _ key: UnsafeRawBufferPointer, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let hash =
            request.localCopy?.queue.hash
            ?? replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
        let prepare = request.ballot.map(request.purpose.prepare(under:))
        // A batch cannot carry a minimum version, or wait for another promise. A retry is likely to
        // meet one.
        guard request.atLeast == .zero, !request.isRetry,
            mayBatch(request, key, hash, context, replica),
            prepare.map({ !replica.mustWait($0, hash) }) ?? !replica.promises.isLocked(hash),
            beginOnFastPath(
                key, hash, .quorum, .none, until: request.deadline,
                usesFastReply: false, prepare: prepare, context)
        else { return false }
        let index = fastPath.indices.upperBound - 1
        fastPath[index].quorumRead = quorumReads.insert(request)
        fastPath[index].hasLocalVersion = request.localCopy != nil
        if let prepare,
            replica.promise(prepare, on: key, hash, sharing: request.key, context) == nil
        {
            fallBack(index, context, replica)
        }
        return true
    }

    private func mayBatch(
        _ request: QuorumReadRequest, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        switch request.purpose {
        case .atomic: request.localCopy != nil
        // The general path limits the memory that large values take, and reports stable points.
        case .transaction(_, _, removalBound: nil):
            context.isOwner(of: hash.partition)
                && (!replica.store.hasLargeRecords
                    || replica.store.find(key, hash)?.valueLength ?? 0
                        <= (request.projection == nil
                            ? Self.maxFastPathValueSize : Projection.maxPlainSize))
        default: false
        }
    }

    /// Reports a read for which enough other replicas have returned the same version. Falls back to
    /// the general path if the local replica disagrees.
    private mutating func completeFastQuorumRead(
        _ index: Int, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let read = fastPath[index]
        fastPath.finish(at: index)
        guard let request = read.quorumRead.map({ quorumReads.take($0) }),
            let version = read.version
        else { invariantFailure("a complete quorum read lacks its request or version") }
        if let (localVersion, queue) = request.localCopy {
            // The round has evaluated its commands on a copy that the quorum does not confirm.
            guard localVersion == version else {
                return beginGeneralQuorumRead(request, context, replica)
            }
            return context.emit(.localCopyConfirmed(queue))
        }
        // The key has been locked or changed here since the read began.
        guard request.ballot != nil || !replica.promises.isLocked(read.hash),
            let local = replica.localCopy(of: request.key, read.hash, context),
            local.storedVersion == version
        else { return beginGeneralQuorumRead(request, context, replica) }
        context.emit(.readFinished(request.key, request.purpose, local))
    }

    private mutating func beginGeneralQuorumRead(
        _ request: QuorumReadRequest, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let level = request.purpose.level
        beginOnGeneralPath(
            request.key, level: level, atLeast: request.atLeast, ballot: request.ballot,
            projection: level == .localQuorum
                ? .reply(AtomicCommand("exists")) : request.projection,
            purpose: request.purpose, deadline: request.deadline, context, replica)
    }

    /// Reads a key at QUORUM for WATCH, and replies with the version that `Transaction.watched`
    /// expects (rule C9, docs/design/deletion.md).
    package mutating func watch(
        _ key: GrepvineKey, _ id: RequestID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let earlier = HybridTimestamp(context.now.wall + (.zero - Self.maxTimestampLag))
        beginOnGeneralPath(
            key, level: .quorum, projection: .header, purpose: .watch(id, earlier: earlier),
            deadline: context.operationDeadline, context, replica)
    }

    // MARK: From the fast path to the general path

    /// Restarts a fast-path read on the general path.
    mutating func fallBack(_ index: Int, _ context: NodeContext, _ replica: LocalReplica) {
        let outer = context.enter(callerOf: CallID(.read, fastPath.id(at: index)))
        defer { context.enter(outer) }
        _ = takeBufferedRecord(of: index)
        if let request = fastPath[index].quorumRead.map({ quorumReads.take($0) }) {
            fastPath.finish(at: index)
            return beginGeneralQuorumRead(request, context, replica)
        }
        let request = fastPath[index].request
        let deadline = fastPath[index].deadline
        let level = fastPath[index].level
        let key = GrepvineKey(Array(key(of: index)))
        let command = fastPath[index].command.map { commands.take($0) }
        let client = ClientRead([.init(request, as: command)], mode: .value)
        fastPath.finish(at: index)
        beginOnGeneralPath(
            key, level: level, projection: client.projection, purpose: .get(client),
            deadline: deadline, context, replica)
    }

    /// Moves reads that have waited for the retry interval to the general path, which retries each
    /// of them individually, and hedges the slow ones.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        let cutoff = context.now.instant - context.timeouts.retry
        while let oldest = fastPath.oldest, fastPath[oldest].startedAt <= cutoff {
            recordTimeout(of: fastPath[oldest], context)
            fallBack(oldest, context, replica)
        }
        hedgeSlowReads(context, replica)
    }

    /// When a read is due to be hedged, or the oldest fast-path read reaches the retry timeout.
    package mutating func nextWake(_ context: NodeContext) -> Instant {
        let hedge = hedging.timers.nextDeadline ?? .distantFuture
        guard let oldest = fastPath.oldest else { return hedge }
        let timeout = fastPath[oldest].startedAt.nanoseconds + context.retryNanoseconds
        return min(min(hedge, hedging.nextFastPathHedge), Instant(nanoseconds: timeout))
    }

    /// Records a timeout for each queried replica that has not replied.
    mutating func recordTimeout(of read: PendingFastRead, _ context: NodeContext) {
        let owners = context.topology?.owners(of: read.hash.partition) ?? []
        for (ownerIndex, owner) in owners.enumerated() where read.awaitsReply(ownerIndex) {
            context.recordTimeout(of: owner)
        }
    }

    // MARK: The general path

    /// Starts a read at any level. Fails it immediately if too few replicas are reachable or too
    /// many reads are pending.
    ///
    /// - Parameter projection: A result that serves the reader as well as the value.
    package mutating func beginOnGeneralPath(
        _ key: GrepvineKey, level: GrepvineConsistency, atLeast: GrepvineVersion? = nil,
        ballot: GrepvineVersion? = nil,
        projection: Projection? = nil, purpose: PendingRead.Purpose, deadline: Instant,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let partition = Partition(of: key)
        let owners =
            purpose.owner.map { [$0] }
            ?? context.sortedByPreference(context.topology?.owners(of: partition) ?? [])
        let local = context.localQuorum(of: partition, at: level)
        var read = PendingRead(
            key: key, partition: partition,
            coordinator: ReadCoordinator(
                owners: owners,
                rule: purpose.owner == nil ? context.quorumRule(of: partition) : .majority,
                level: level, local: local,
                atLeast: atLeast ?? .zero),
            ballot: ballot, purpose: purpose, deadline: deadline, startedAt: context.now.instant)
        // A read that cannot reach its level fails at once, instead of at its deadline.
        if let quorumFailure = QuorumFailure.ifUnavailable(
            owners: owners, rule: read.coordinator.rule, level: level, local: local,
            isLive: { context.isReachable($0) })
        {
            return reportOutcome(of: read, .failed(quorumFailure), context, replica)
        }
        // The queue is bounded (rule W6).
        guard generalPath.count < context.limits.maxPendingOperations,
            bytesHeld <= context.limits.maxPendingBytes
        else {
            context.metrics.overloaded += 1
            return reportOutcome(
                of: read, .failed(.tooManyPending(owners, level)), context, replica)
        }
        let id = context.nextID()
        let requests = read.coordinator.start()
        invariant(
            requests.count(where: \.wantsValue) == 1, rule: "R1",
            "a read starts with the requests \(requests)")
        if !owners.contains(context.id) { read.bytes = valueSizeEstimate }
        if projection?.isWorthSending == true { read.projection = projection }
        bytesHeld += read.bytes
        generalPath[id] = read
        context.timers.add(.read(ReadID(id)), due: context.now.instant + context.timeouts.retry)
        sendRequests(requests, for: id, context, replica)
        scheduleHedge(of: id, context)
    }

    /// Sends requests to replicas, and handles the results that are known immediately: the local
    /// replica's reply, and unreachable replicas.
    private mutating func sendRequests(
        _ requests: [ReadCoordinator.ReplicaRequest], for id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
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
            guard request.owner != context.id else {
                localRequest = request
                continue
            }
            let isSent: Bool
            if request.wantsValue, promise == nil, let projection = generalPath[id]?.projection {
                let message = ProjectedReadMessage(projection, of: key)
                isSent = context.send(message, id, to: request.owner, deadline: deadline)
            } else if var promise {
                promise.wantsValue = request.wantsValue
                let body = promise.encoded(key: key.bytes)
                isSent = context.send(.prepare, id, body, to: request.owner, deadline: deadline)
            } else {
                let body = ReadMessage.encoded(wantsValue: request.wantsValue, key: key.bytes)
                isSent = context.send(.read, id, body, to: request.owner, deadline: deadline)
            }
            if !isSent { unreachable.append(request.owner) }
        }
        if let localRequest {
            readLocalReplica(
                wantsValue: localRequest.wantsValue, for: id, mayWait: true, context, replica)
        }
        for owner in unreachable {
            handleFailure(.unreachable, of: id, from: owner, context, replica)
        }
    }

    /// Serves a read's request to this node's own replica.
    ///
    /// - Parameter mayWait: Whether the read may wait for the key's current promise to end.
    package mutating func readLocalReplica(
        wantsValue: Bool, for id: UInt64, mayWait: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let key = generalPath[id]?.key, let partition = generalPath[id]?.partition else {
            return
        }
        // The partition has moved away since the read began.
        guard context.isOwner(of: partition) else {
            return handleFailure(
                .notOwner(epoch: context.topology?.epoch ?? 0), of: id, from: context.id, context,
                replica)
        }
        if mayWait {
            let prepare = generalPath[id]?.promise
            let isDeferred = key.bytes.withUnsafeBytes {
                replica.deferRead(
                    of: $0, prepare: prepare, wantsValue: wantsValue, id, from: context.id,
                    epoch: context.epoch, context)
            }
            // The replica calls this method again when the promise has ended.
            if isDeferred { return }
        }
        if let promise = generalPath[id]?.promise,
            !key.bytes.withUnsafeBytes({
                replica.handlePrepare(promise, on: $0, partition, context)
            })
        {
            return handleFailure(.refused(.conflict), of: id, from: context.id, context, replica)
        }
        var reply = key.bytes.withUnsafeBytes { replica.readReply($0, partition, context) }
        if generalPath[id]?.ballot == nil, replica.promises.isLocked(replica.store.hash(of: key)) {
            reply.markProvisional()
        }
        if !reply.isRecovering {
            replica.checkCountingReply(to: generalPath[id]?.promise, replica.store.hash(of: key))
        }
        let projection = wantsValue ? generalPath[id]?.projection : nil
        let isProjected =
            projection.map { replica.project($0, ofString: key, into: &reply, context) } ?? false
        if !isProjected, reply.isStoredRecord, wantsValue {
            reply.record = replica.loadRecord(key, partition, context)
        }
        handleReadReply(reply, of: id, from: context.id, context, replica)
    }

    /// Handles a replica's reply to a read. `reply` is nil if the node reports that it does not own
    /// the key.
    package mutating func handleReadReply(
        _ reply: ReplicaReadReply?, of id: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        // A replica answers a batched request singly if its reply is unusual, so the read starts
        // again.
        if let index = fastPath.index(of: id) { return fallBack(index, context, replica) }
        // The read has finished without this reply.
        guard let isOverdue = generalPath[id]?.isOverdue(context) else { return }
        // Do not trust a reply after the deadline: this node may have been paused, and the replica
        // may have lost its data since.
        guard !isOverdue else { return handleTimer(ReadID(id), context, replica) }
        // The replica is in another epoch. The read restarts when this node adopts that epoch, and
        // is hedged or resent if the replica is behind (rule M1).
        guard var reply else { return }
        if reply.isProvisional, let read = generalPath[id] {
            if case .atomic = read.purpose, read.ballot != nil {
                generalPath[id]?.purpose = .atomic(rewrites: true)
            } else if !read.coordinator.mayBeStale, read.purpose.owner == nil, !context.isSoleOwner
            {
                return handleFailure(.refused(.conflict), of: id, from: owner, context, replica)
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
        if isComplete, owner != context.id {
            recordValueSize(of: reply.record?.projected?.length ?? bytes)
        }
        if let step = generalPath[id]?.coordinator.receive(reply, from: owner) {
            proceed(id, step, context, replica)
        }
    }

    /// Takes the step that a read's coordinator has decided on.
    private mutating func proceed(
        _ id: UInt64, _ step: ReadCoordinator.Step, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch step {
        case .wait: break
        case .send(let requests): sendRequests(requests, for: id, context, replica)
        // A projection cannot repair a replica, so the read starts again without it.
        case .readRepair(let reply, _) where reply.isProjected:
            restart(remove(id), context, replica)
        // The read's reply waits for the repair of the stale members of its quorum.
        case .readRepair(let reply, let owners):
            guard let key = generalPath[id]?.key, let record = reply.record(of: key) else { return }
            for owner in owners { sendRepair(to: owner, with: record, for: id, context) }
        case .reconcile:
            guard let read = generalPath[id] else { invariantFailure("read \(id) is unknown") }
            context.markDirty(read.partition)
            // A plain read waits for its retry timer. A round's promise would block the copy.
            if !read.waitsForPromises, let step = generalPath[id]?.coordinator.abortOnConflict() {
                proceed(id, step, context, replica)
            }
        case .finish(let outcome):
            let read = remove(id)
            // A read under a ballot needs no background repair, because its command is about to
            // rewrite the key.
            if read.ballot == nil { repairInBackground(read, context) }
            reportOutcome(of: read, outcome, context, replica)
        }
    }

    /// Acts on the outcome of a read according to its purpose: replies to the client, starts the
    /// write that follows, or notifies the requesting component.
    private mutating func reportOutcome(
        of read: PendingRead, _ outcome: ReadCoordinator.Outcome, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var failure: Response?
        if case .failed(let quorumFailure) = outcome {
            // The read has already waited, for a lock or for anti-entropy.
            if quorumFailure.code == .conflict, read.waitsForPromises, !read.isOverdue(context) {
                return restart(read, context, replica)
            }
            failure = .failure(context.failure(for: quorumFailure))
        }
        switch read.purpose {
        case .get, .trackedGet:
            if failure == nil { compareWithLocalRecord(outcome, of: read, context, replica) }
        default: break
        }
        switch read.purpose {
        case .transaction(_, _, let bound?)
        where outcome == .absent && read.coordinator.stablePoint > bound:
            let removed = ReadCoordinator.Outcome.evicted(.upperBound(read.coordinator.stablePoint))
            return context.emit(.readFinished(read.key, read.purpose, removed))
        // An owner reports the eviction of an old version as absence.
        case .deltaBase where outcome == .absent, .feed where outcome == .absent:
            let removed = ReadCoordinator.Outcome.evicted(.upperBound(read.coordinator.stablePoint))
            return context.emit(.readFinished(read.key, read.purpose, removed))
        case .atomic, .transaction, .commitPart, .deltaBase, .zone, .chunk, .writeConflict, .feed,
            .trackedGet:
            return context.emit(.readFinished(read.key, read.purpose, outcome))
        case .get(let client):
            if let failure {
                for reader in client.readers { context.reply(failure, to: reader.id) }
            } else {
                let isStale = read.coordinator.mayBeStale
                client.reply(with: outcome, of: read.key, mayBeStale: isStale, context, replica)
            }
        case .watch(let request, let earlier):
            let bound = max(earlier, read.coordinator.lowestStablePoint)
            context.reply(
                failure ?? .atomic(.ok, outcome.watchedVersion(removalBound: bound)), to: request)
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
        _ outcome: ReadCoordinator.Outcome, of read: PendingRead, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard context.isOwner(of: read.partition) else { return }
        let local = replica.store.find(read.key)
        let isLocal =
            outcome.version.map { $0 == local?.version }
            ?? (local?.isLive(at: context.now.wall) != true)
        if !isLocal { foreignResults += 1 }
    }

    private mutating func remove(_ id: UInt64) -> PendingRead {
        guard let read = generalPath.removeValue(forKey: id) else {
            invariantFailure("read \(id) is unknown")
        }
        bytesHeld -= read.bytes
        invariant(
            generalPath.isEmpty ? bytesHeld == 0 : bytesHeld >= 0, rule: "W6",
            "\(generalPath.count) reads hold \(bytesHeld) bytes")
        return read
    }

    // MARK: Read repair

    // The newest record goes to the replicas that a read found to be stale (rule R2). Concurrent
    // reads that find the same stale replica share one write.

    /// Sends a record to one stale replica, unless that repair is already in flight. The record
    /// keeps its version, so it never overwrites a newer one.
    private mutating func sendRepair(
        to owner: NodeID, with record: Record, for read: UInt64?, _ context: NodeContext
    ) {
        let pending = read.flatMap { generalPath[$0] }
        let ballot = pending?.ballot ?? (pending?.waitsForPromises == false ? .zero : nil)
        let repair = ReadRepairID(version: record.version, owner: owner, ballot: ballot)
        let isInFlight = repairs[repair] != nil
        repairs[repair, default: []] += read.map { [$0] } ?? []
        // Another read has sent the same repair, and this one shares its outcome.
        guard !isInFlight else { return }
        let span = context.currentSpan?.child("read repair")
        span?.set("grepvine.peer", context.name(of: owner))
        context.emit(
            .write(
                PendingWrite(
                    coordinator: WriteCoordinator(
                        owners: [owner], level: .all, version: record.version,
                        kind: .resent),
                    record: record.encoded(), partition: Partition(of: record.key),
                    purpose: .readRepair(repair),
                    deadline: context.now.instant + context.timeouts.operation,
                    startedAt: context.now.instant,
                    ballot: ballot, admission: .repair, span: span)))
    }

    /// Repairs, in the background, the stale replicas that the read did not need for its quorum.
    mutating func repairInBackground(_ read: PendingRead, _ context: NodeContext) {
        guard let (reply, owners) = read.coordinator.backgroundRepairs,
            let record = reply.record(of: read.key)
        else { return }
        // The reply lacks the value, so anti-entropy must copy it.
        guard !reply.isProjected else { return context.markDirty(read.partition) }
        for owner in owners { sendRepair(to: owner, with: record, for: nil, context) }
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
        guard let read = generalPath[id] else { return }
        guard context.now.instant < read.deadline else {
            return handleTimer(ReadID(id), context, replica)
        }
        var result = result
        switch (read.purpose, result) {
        // A rewrite brings the value to a replica that rejects its old version. It must not wait
        // for anti-entropy, which is blocked by the promise that the rewrite is to end.
        case (.atomic(rewrites: true), .superseded(let newer)) where newer.isUpperBound:
            result = .held
        // The replica takes the value only under a new ballot (C2).
        case (.atomic, .superseded(let newer)) where newer == read.ballot:
            generalPath[id]?.purpose = .atomic(rewrites: true)
            result = .held
        case (_, .superseded(let newer)) where newer == read.ballot:
            result = .promised
        default: break
        }
        let step = generalPath[id]?.coordinator.repairCompleted(
            repair.version, on: repair.owner, result)
        // A read that had enough holders without this one would have finished already.
        if case .failed = outcome, case .finish(let end)? = step {
            invariant(
                end.version == nil, rule: "R2",
                "a read returns \(repair.version) because its repair has failed")
        }
        if let step { proceed(id, step, context, replica) }
    }

    // MARK: Replicas that are slow or down

    /// Handles a replica that cannot answer a read, for which the coordinator may ask another.
    package mutating func handleFailure(
        _ failure: ReadCoordinator.ReplicaFailure, of id: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        generalPath[id]?.outstanding.removeAll { $0.owner == owner }
        if let step = generalPath[id]?.coordinator.receiveFailure(failure, from: owner) {
            proceed(id, step, context, replica)
        }
        // Two proposers that each hold one promise must not both wait for a silent third replica.
        let awaitsSilentReplica = generalPath[id]?.outstanding.contains {
            context.peers[$0.owner]?.health.isAvoided(at: context.now.instant) == true
        }
        if awaitsSilentReplica == true, let step = generalPath[id]?.coordinator.abortOnConflict() {
            proceed(id, step, context, replica)
        }
    }

    /// Handles a read's retry timer: resends the outstanding requests, or fails the read at its
    /// deadline.
    package mutating func handleTimer(
        _ timer: ReadID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = timer.number
        // Timers are never cancelled, and most reads finish long before theirs fires.
        guard let read = generalPath[id] else { return }
        if read.isOverdue(context) {
            if let step = generalPath[id]?.coordinator.timeOut() {
                proceed(id, step, context, replica)
            }
            return
        }
        let now = context.now.instant
        let next = context.now.instant + context.timeouts.retry
        context.timers.add(
            .read(ReadID(id)), due: now < read.deadline ? min(read.deadline, next) : next)
        generalPath[id]?.startedAt = nil
        for request in read.outstanding { context.recordTimeout(of: request.owner) }
        if let step = generalPath[id]?.coordinator.abortOnConflict(), step != .wait {
            return proceed(id, step, context, replica)
        }
        if let hedge = generalPath[id]?.coordinator.hedge() {
            sendRequests([hedge], for: id, context, replica)
        }
        generalPath[id]?.outstanding.removeAll { !context.isBacklogged($0.owner) }
        let lost = read.outstanding.filter { !context.isBacklogged($0.owner) }
        sendRequests(lost, for: id, context, replica)
        if let step = generalPath[id]?.coordinator.hedgeRepair() {
            proceed(id, step, context, replica)
        }
    }

    /// Handles a broken connection to a replica, whose outstanding replies will never arrive.
    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // Only the general path can do without a reply, so it takes over first.
        while let oldest = fastPath.oldest { fallBack(oldest, context, replica) }
        for id in generalPath.keys.sorted()
        where generalPath[id]?.outstanding.contains(where: { $0.owner == owner }) == true {
            handleFailure(.unreachable, of: id, from: owner, context, replica)
        }
    }

    // MARK: Hedging

    // A read that is slower than usual queries one more replica (rule R3).

    /// Schedules a hedge for when the read exceeds the tail latency of the slowest replica queried.
    private mutating func scheduleHedge(of id: UInt64, _ context: NodeContext) {
        guard let read = generalPath[id], read.coordinator.canHedge else { return }
        hedging.budget.recordRequest()
        let tailLatency = read.outstanding.reduce(TailLatencyEstimator.minEstimate) {
            slowest, request in
            max(slowest, context.peers[request.owner]?.health.tail.value ?? slowest)
        }
        // A later hedge is pointless, because the retry timer resends the requests by then.
        guard tailLatency < context.timeouts.retry else { return }
        hedging.timers.add(id, deadline: context.now.instant + tailLatency)
    }

    /// Hedges the reads of both paths that have waited longer than usual.
    private mutating func hedgeSlowReads(_ context: NodeContext, _ replica: LocalReplica) {
        for id in hedging.timers.popExpired(until: context.now.instant) {
            hedgeGeneralRead(id, context, replica)
        }
        guard hedging.nextFastPathHedge <= context.now.instant else { return }
        var next = Instant.distantFuture
        for index in fastPath.indices where !fastPath.isFinished(at: index) {
            if fastPath[index].hedgeAt <= context.now.instant {
                fastPath[index].hedgeAt = .distantFuture
                hedgeFastRead(index, context)
            } else {
                next = min(next, fastPath[index].hedgeAt)
            }
        }
        // Scan the fast-path reads at most once per millisecond, however many there are.
        hedging.nextFastPathHedge =
            next == .distantFuture
            ? next : max(next, context.now.instant + TailLatencyEstimator.minEstimate)
    }

    /// Sends a hedged request to one more replica, because the read is slower than usual (rule R3).
    private mutating func hedgeFastRead(_ index: Int, _ context: NodeContext) {
        let read = fastPath[index]
        guard let (ownerIndex, peer) = nextOwner(for: read, context) else { return }
        // Hedges are limited, because they would add to an overload.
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
        let size = Self.keyLengthSize + key(of: index).count + Int(read.prepareSize)
        let item = UnsafeRawBufferPointer(start: fastPath.start(of: index), count: size)
        let kind = read.requestKind(forValue: read.awaitsValue)
        let id = fastPath.id(at: index)
        context.peers.all[peer].outbox.add(context.header(of: kind), kind, id, item)
    }

    /// Queries one more replica if the read is still pending and the budget allows. The first reply
    /// to arrive is used.
    private mutating func hedgeGeneralRead(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The read has finished or was resent, or has queried all replicas.
        guard let read = generalPath[id], read.startedAt != nil, read.coordinator.canHedge else {
            return
        }
        // Hedges are limited, because they would add to an overload.
        guard hedging.budget.tryAcquire() else {
            context.metrics.readHedgesDenied += 1
            return
        }
        context.metrics.readHedges += 1
        generalPath[id]?.startedAt = nil
        for request in read.outstanding {
            guard let index = context.peers.position(of: request.owner) else { continue }
            context.peers.all[index].health.tail.recordSlowReply()
        }
        if let hedge = generalPath[id]?.coordinator.hedge() {
            sendRequests([hedge], for: id, context, replica)
        }
    }

    // MARK: Changes of owners

    /// Restarts the reads of partitions whose owners have changed (rule M1).
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in generalPath.filter({ changed.contains($0.value.partition) }).keys.sorted() {
            guard let old = generalPath.removeValue(forKey: id) else { continue }
            bytesHeld -= old.bytes
            context.metrics.rebalance.reroutedRequests += 1
            restart(old, context, replica)
        }
        for id in fastPath.ids(where: { changed.contains($0.hash.partition) }) {
            guard let index = fastPath.index(of: id) else { continue }
            context.metrics.rebalance.reroutedRequests += 1
            fallBack(index, context, replica)
        }
    }

    private mutating func restart(
        _ old: PendingRead, _ context: NodeContext, _ replica: LocalReplica
    ) {
        beginOnGeneralPath(
            old.key, level: old.coordinator.level, atLeast: old.coordinator.atLeast,
            ballot: old.ballot, purpose: old.purpose, deadline: old.deadline, context, replica)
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

/// Timers and budget for hedged reads, which query one more replica when a read is slow (rule R3).
struct ReadHedging {
    /// The hedge timers of general-path reads, by read ID.
    var timers: TimerWheel<UInt64>
    /// A lower bound on the hedge times of all fast-path reads. Each such read stores its own hedge
    /// time: nearly all finish long before it, and a timer per read would add a tenth to the cost
    /// of a GET.
    var nextFastPathHedge = Instant.distantFuture
    var budget = HedgeBudget()

    init(startingAt now: Instant) { timers = TimerWheel(startingAt: now, tick: .milliseconds(1)) }
}

extension ReadCoordinator.Outcome {
    /// The version in the read replies that give this outcome.
    var storedVersion: GrepvineVersion {
        if case .evicted(let version) = self { version } else { version ?? .zero }
    }
}

extension ReadCoordinator.Outcome {
    /// Returns the version that WATCH records.
    ///
    /// - Parameter removalBound: A timestamp below those of all later writes, which stands in for
    ///   the version of a key without a record.
    func watchedVersion(removalBound: HybridTimestamp) -> GrepvineVersion {
        if let liveRecord { return liveRecord.version }
        let last = version ?? .upperBound(max(removalBound, storedVersion.clock))
        return last.watched(hasValue: false)
    }
}

extension RequestID {
    /// The ID of a fast-path read or write for which no client waits directly.
    static var none: RequestID { RequestID(session: 0, number: 0) }
}
