import GrepvineDistCore
import GrepvineTransport

/// Client-coordinated reads and writes (fan-outs). Contacting the owners directly takes one round
/// trip instead of two through a coordinator (docs/design/client.md). Anything but the common case
/// falls back to a coordinating owner, which provides the same guarantees.
extension ClientEventLoop {
    /// How long nodes assign the timestamps of this client's writes after either side has rejected
    /// the other's timestamp for clock skew (rule V3).
    private static let clientTimestampPause = Duration.seconds(1)
    /// A larger write is sent once, to a node: a copy for each owner could outlast `ownerTimeout`.
    private static let maxFanOutWriteSize = 256 << 10

    /// Sends the call directly to its key's replicas if possible, and returns whether it did. This
    /// is tried once per call.
    func tryFanOut(_ call: PendingCall) -> Bool {
        guard call.mayFanOut, routesDirectly, let partition = call.partition else { return false }
        call.mayFanOut = false
        switch call.request {
        case .get(let key, let level?, let atLeast, let mode)
        where level != .localQuorum && mode != .header:
            guard let owners = owners(of: partition) else { return false }
            return startRead(key, level, atLeast, call, owners)
        case .set(let key, let value, let contentType, let expiration, let level?, nil)
        where (level == .quorum || level == .all) && expiration != .keep:
            guard clientTimestampsResumeAt <= now, let owners = owners(of: partition) else {
                return false
            }
            let version = clock.next(at: SystemClock.wall())
            // Nodes measure a TTL from the write's timestamp, so the client's must be close to
            // cluster time.
            if case .after(let ttl) = expiration, !isNearClusterTime(version.clock.wall, for: ttl) {
                return false
            }
            let expiry = expiration.expiry(at: version.clock.wall)
            let record = Record(
                key: key, version: version, expiry: expiry, contentType: contentType, value: value)
            return startWrite(record, level, call, owners.preferred)
        case .delete(let key, let level?, nil, reportsExistence: false)
        where level == .quorum || level == .all:
            guard clientTimestampsResumeAt <= now, let owners = owners(of: partition) else {
                return false
            }
            // Even an absent key gets a tombstone, which replaces any placeholder (rule C7).
            let tombstone = Record.tombstone(key, clock.next(at: SystemClock.wall()))
            return startWrite(tombstone, level, call, owners.preferred)
        default: return false
        }
    }

    /// Returns the owners of a partition, or nil if a fan-out cannot use them.
    private func owners(of partition: Partition) -> PartitionOwnerLinks? {
        guard let group = ownerGroups[partition] ?? makeOwnerGroup(of: partition),
            group.supportsFanOut
        else { return nil }
        return group
    }

    /// Starts connecting to disconnected owners, for later calls.
    func connectIdle(_ links: [NodeLink]) {
        for link in links where link.state == .idle && link.retryAt <= now { connect(link) }
    }

    /// Returns nil for a partition that only nodes may coordinate during a rebalance.
    private func makeOwnerGroup(of partition: Partition) -> PartitionOwnerLinks? {
        guard let topology, topology.isUniform(partition) else { return nil }
        return ownerGroups.make(partition, topology, memberLinks)
    }

    private func startRead(
        _ key: GrepvineKey, _ level: GrepvineConsistency, _ atLeast: GrepvineVersion?,
        _ call: PendingCall,
        _ group: PartitionOwnerLinks
    ) -> Bool {
        let size = FrameHeader.size + ReadMessage.headerSize + key.bytes.count
        guard let order = order(of: group, taking: size, level) else { return false }
        let fanOut = registerFanOut(call, key, order.links)
        let read = DirectRead(
            key, owners: order.ids, level: level, atLeast: atLeast ?? .zero)
        // A batched reply cannot say whether the minimum version was deleted.
        if let atLeast, atLeast != .zero { fanOut.mayBatch = false }
        for index in 0..<read.initialRequests { sendRead(of: fanOut, wantsValue: index == 0) }
        fanOut.startedAt = now
        if read.canHedge { scheduleHedge(of: fanOut) }
        fanOut.read = consume read
        return true
    }

    /// Returns the order in which a read contacts the owners, or nil if too few are usable.
    private func order(
        of group: PartitionOwnerLinks, taking size: Int, _ level: GrepvineConsistency
    )
        -> OwnerContactOrder?
    {
        let links = group.nearest.links
        var keepsAllInMemory = true
        let isHealthy = links.allSatisfy {
            keepsAllInMemory = keepsAllInMemory && $0.keepsAllInMemory
            return canAccept(size, $0) && !$0.health.isAvoided
        }
        if isHealthy {
            // A node that spills values to disk must see reads to know which keys are in use, so
            // reads then go to the key's first owner, in any zone.
            guard keepsAllInMemory else { return group.preferred }
            return level == .one ? group.nearest : group.order(rotatedBy: readRotation)
        }
        connectIdle(group.preferred.links)
        let usable = links.filter { canAccept(size, $0) }
        guard usable.count >= max(1, level.repliesNeeded(of: links.count)) else { return nil }
        // Unresponsive owners go last, so that only the first reads wait for their timeout.
        let unusable = links.filter { link in !usable.contains { $0 === link } }
        return OwnerContactOrder(
            usable.filter { !$0.health.isAvoided } + usable.filter(\.health.isAvoided) + unusable)
    }

    /// Starts a write fan-out, but only if every owner responds. Otherwise a node must
    /// coordinate, because it keeps retrying the owners that miss the write.
    private func startWrite(
        _ record: Record, _ level: GrepvineConsistency, _ call: PendingCall,
        _ owners: OwnerContactOrder
    ) -> Bool {
        let recordSize = record.encodedSize
        let size = FrameHeader.size + WriteMessage.size + recordSize
        guard size <= min(configuration.maxFrame, Self.maxFanOutWriteSize),
            owners.links.allSatisfy({ canAccept(size, $0) && !$0.health.isAvoided })
        else {
            connectIdle(owners.links)
            return false
        }
        let fanOut = registerFanOut(call, record.key, owners.links)
        fanOut.write = DirectWrite(
            owners: owners.ids, level: level, version: record.version)
        // Safe: the bytes are used only inside the closure, after `encode` has initialised them.
        unsafe withUnsafeTemporaryAllocation(byteCount: recordSize, alignment: 8) { buffer in
            unsafe record.encode(to: buffer)
            let bytes = unsafe UnsafeRawBufferPointer(rebasing: buffer[..<recordSize])
            for _ in owners.links.indices { unsafe sendWrite(bytes, of: fanOut) }
        }
        return true
    }

    /// Sends an encoded record to the next owner that has not been contacted.
    private func sendWrite(_ record: UnsafeRawBufferPointer, of fanOut: FanOutRequest) {
        let link = fanOut.beginNextRequest()
        markDirty(link)
        if link.supportsBatches, fanOut.mayBatch, record.count <= ClientRequestBatcher.maxItemSize {
            useBatches(of: link, for: fanOut.epoch)
            if unsafe link.writes.add(fanOut.id, record) { flushBatches(of: link) }
        } else {
            // Writes must arrive in timestamp order, or the owner would reject the earlier ones.
            flushBatches(of: link)
            unsafe link.connection?.output.appendWrite(header(.write, of: fanOut), record: record)
        }
    }

    private func canAccept(_ size: Int, _ link: NodeLink) -> Bool {
        guard link.state == .ready, link.node == link.member, let connection = link.connection
        else { return false }
        return link.load < configuration.maxInFlight
            && connection.output.count + size <= connection.outputLimit
    }

    private func registerFanOut(_ call: PendingCall, _ key: GrepvineKey, _ links: [NodeLink])
        -> FanOutRequest
    {
        let fanOut = FanOutRequest(
            fanOuts.nextID, call, key, links, epoch: topology?.epoch ?? 0,
            ownerDeadline: now + configuration.ownerTimeout)
        fanOuts.append(fanOut)
        call.stage = .fannedOut(fanOut)
        wake(at: min(call.deadline, fanOut.ownerDeadline))
        return fanOut
    }

    /// Sends the read to the next owner that has not been contacted.
    private func sendRead(of fanOut: FanOutRequest, wantsValue: Bool) {
        let link = fanOut.beginNextRequest(forValue: wantsValue)
        let key = fanOut.key.bytes
        markDirty(link)
        guard link.supportsBatches, fanOut.mayBatch, key.count <= ClientRequestBatcher.maxItemSize
        else {
            link.connection?.output.appendRead(
                header(.read, of: fanOut), wantsValue: wantsValue, key: key)
            return
        }
        useBatches(of: link, for: fanOut.epoch)
        let isFull = wantsValue ? link.gets.add(fanOut.id, key) : link.reads.add(fanOut.id, key)
        if isFull { flushBatches(of: link) }
    }

    /// Returns the frame header for an unbatched fan-out request.
    private func header(_ kind: FrameKind, of fanOut: FanOutRequest) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: fanOut.id, epoch: fanOut.epoch,
            clock: clock.latest.rawValue, deadline: Self.wireDeadline(fanOut.deadline - now),
            trace: fanOut.trace)
    }

    /// Returns whether `time` differs from the cluster time by no more than the clock skew
    /// tolerance and a twentieth of `ttl`.
    private func isNearClusterTime(_ time: GrepvineTime, for ttl: Duration) -> Bool {
        guard let clusterTime else { return false }
        return abs((time - clusterTime).wholeMilliseconds)
            <= min(VersionClock.tolerance.wholeMilliseconds, ttl.wholeMilliseconds / 20)
    }

    /// Advances the client's hybrid logical clock to a timestamp from a node. If the timestamp is
    /// too far ahead to adopt, the client's versions would be lower than stored ones, so nodes
    /// assign the timestamps for a while.
    func observe(_ timestamp: UInt64) {
        guard timestamp > clock.latest.rawValue else { return }
        if !clock.observe(HybridTimestamp(rawValue: timestamp), at: SystemClock.wall()) {
            pauseClientTimestamps()
        }
    }

    private func pauseClientTimestamps() {
        clientTimestampsResumeAt = now + Self.clientTimestampPause
    }

    /// Ends a fan-out and ignores its late replies. An acknowledged write keeps waiting for the
    /// remaining owners, to find out which of them missed it.
    func retire(_ fanOut: FanOutRequest) {
        completionDelay.recordCompletion(of: fanOut)
        if fanOut.isAcknowledged { return awaitRemainingAcks(fanOut) }
        removeFanOut(fanOut)
    }

    private func removeFanOut(_ fanOut: FanOutRequest) {
        fanOut.endAllRequests()
        fanOuts.remove(fanOut.id)
    }
}

/// Handling of the owners' replies to client-coordinated reads and writes.
extension ClientEventLoop {
    /// Handles a frame of replies from an owner. Returns false if it is malformed; replies before
    /// the malformed part have already been processed.
    func handleOwnerFrame(_ header: FrameHeader, _ body: UnsafeRawBufferPointer, on link: NodeLink)
        -> Bool
    {
        recordClusterTime(header.clock)
        observe(header.clock)
        defer { refreshIfStale(epoch: header.epoch, at: link.address) }
        return unsafe FanOutReplies.decode(
            header, body, key: { fanOuts[$0]?.key },
            write: { handleWriteReply($1, to: $0, on: link) },
            read: { handleReadReply(to: $0, on: link, $1) })
    }

    private func handleWriteReply(
        _ reply: WriteCoordinator.Reply, to id: UInt64, on link: NodeLink
    ) {
        guard let fanOut = fanOuts[id], fanOut.isWrite, let index = fanOut.endRequest(on: link)
        else { return }
        if !fanOut.isAcknowledged {
            guard acceptReply(fanOut) else { return }
            switch reply {
            case .refused(.clockSkew): pauseClientTimestamps()
            case .superseded(let version): observe(version.clock.rawValue)
            default: break
            }
        }
        recordWriteReply(reply, of: fanOut, at: index)
    }

    /// Passes a replica's read reply to the state machine that counts the read's quorum.
    private func handleReadReply(
        to id: UInt64, on link: NodeLink, _ reply: (Bool) -> ReplicaReadReply?
    ) {
        guard let fanOut = fanOuts[id], !fanOut.isWrite,
            let index = fanOut.endRequest(on: link),
            acceptReply(fanOut)
        else { return }
        if let began = fanOut.startedAt { link.tailLatency.record(now - began) }
        guard let reply = reply(fanOut.wantsValue(of: index)) else { return fallBack(fanOut) }
        observe(reply.version.clock.rawValue)
        if let step = fanOut.read?.receive(reply, at: index) { proceed(fanOut, step) }
    }

    /// Returns whether a reply may count towards the quorum; otherwise reroutes the call to a
    /// coordinating owner. A reply from a newer epoch counts, because the owner would have rejected
    /// the request had the partition's owners changed (rule M1).
    private func acceptReply(_ fanOut: FanOutRequest) -> Bool {
        // A reply is this late only if the process was paused. Earlier acknowledgements may have
        // been lost since, and nodes assume that no operation stays open this long
        // (docs/design/replication.md).
        guard
            now <= fanOut.ownerDeadline || now <= fanOut.ownerDeadline + configuration.ownerTimeout
        else {
            fallBack(fanOut)
            return false
        }
        return true
    }

    /// Records that the connection to the owner at `index` was lost before it replied.
    func handleDisconnect(_ fanOut: FanOutRequest, at index: Int, wasTransmitted: Bool) {
        guard let step = fanOut.read?.disconnect(at: index) else {
            return recordWriteReply(wasTransmitted ? .lost : .unreachable, of: fanOut, at: index)
        }
        proceed(fanOut, step)
    }

    private func recordWriteReply(
        _ reply: WriteCoordinator.Reply, of fanOut: FanOutRequest, at index: Int
    ) {
        if let receipt = fanOut.write?.receive(reply, at: index) {
            guard let call = fanOut.call.take() else { return }
            return finish(call, .init(result: .success(.written(receipt))))
        }
        // Wait for the remaining replies, which show whether a failed write may have been applied.
        guard !fanOut.hasPendingReplies else { return }
        // All replicas have replied, but the write may still lack a quorum if some are recovering,
        // are in another epoch or have promised the key to a Paxos ballot. Retrying is left to a
        // node.
        if fanOut.isAcknowledged { reportMissedWrite(fanOut) } else { fallBack(fanOut) }
    }

    private func proceed(_ fanOut: FanOutRequest, _ step: DirectRead.Step) {
        switch step {
        case .wait: break
        case .send(let requests): sendReads(requests, of: fanOut)
        case .finish(let entry):
            if let call = fanOut.call { finish(call, .init(result: .success(.entry(entry)))) }
        case .fallBack: fallBack(fanOut)
        }
    }

    /// Sends reads to owners that have not been contacted. A second request to the same owner means
    /// that it has a newer version and read repair is needed, so the call falls back to a node.
    private func sendReads(_ requests: [ReadCoordinator.ReplicaRequest], of fanOut: FanOutRequest) {
        for request in requests {
            guard fanOut.sentCount < fanOut.links.count,
                fanOut.links[fanOut.sentCount].node == request.owner
            else { return fallBack(fanOut) }
            sendRead(of: fanOut, wantsValue: request.wantsValue)
        }
    }

    /// Handles replicas that did not reply in time. A read waits for a large reply, or tries one
    /// more replica if it can; otherwise the call is retried with a node as its coordinator.
    func handleOwnerTimeout(of fanOut: FanOutRequest) {
        fanOut.ownerDeadline = now + configuration.ownerTimeout
        fanOut.startedAt = nil
        if fanOut.isWrite || !fanOut.isReceiving {
            fanOut.markUnresponsive()
            guard let hedge = fanOut.read?.hedge() else { return fallBack(fanOut) }
            sendReads([hedge], of: fanOut)
        }
        wake(at: min(fanOut.deadline, fanOut.ownerDeadline))
    }

    /// Retries the call through a coordinating owner. A write that a read may already have seen
    /// keeps its version, so that it takes effect once. Any other write gets a new version above
    /// `timestampFloor`, so that the first attempt can never overwrite later writes.
    /// The call does not wait for a newer topology, since any node can coordinate any key.
    private func fallBack(_ fanOut: FanOutRequest) {
        guard let call = fanOut.call else { return }
        instruments?.retrying(call, reason: "needs-coordinator")
        retire(fanOut)
        if let write = fanOut.write?.coordinator, !write.isCertainlyAbsent {
            call.timestampFloor = write.version.clock
            if fanOut.write?.mayUseNewVersion == false { call.pinVersion(write.version) }
        }
        call.stage = .unrouted
        backlog.append(call)
    }
}

/// Hedged reads: a read that exceeds the owners' tail latency is sent to one more owner (rule R3).
extension ClientEventLoop {
    private func scheduleHedge(of fanOut: FanOutRequest) {
        guard configuration.hedgesReads else { return }
        hedgeBudget.recordRequest()
        var tailNanoseconds: Int64 = 0
        for index in 0..<fanOut.sentCount {
            tailNanoseconds = max(tailNanoseconds, fanOut.links[index].tailLatency.nanoseconds)
        }
        // Add a millisecond of slack, so that the hedge timer does not fire while replies are
        // prompt.
        let hedgeAt = Instant(nanoseconds: now.nanoseconds + tailNanoseconds + 1_000_000)
        // Do not hedge if the wait for the replicas' replies would time out first.
        guard hedgeAt < fanOut.ownerDeadline else { return }
        fanOut.hedgeAt = hedgeAt
        nextHedge = min(nextHedge, hedgeAt)
    }

    /// Hedges every read in flight that is overdue. Runs at most once per millisecond.
    func hedgeLateReads() {
        var next = Instant.distantFuture
        for fanOut in fanOuts.all {
            if fanOut.hedgeAt <= now { hedge(fanOut) } else { next = min(next, fanOut.hedgeAt) }
        }
        nextHedge = max(next, now + TailLatencyEstimator.minEstimate)
    }

    /// Sends the read to one more owner if the hedge budget allows. The first reply is used.
    private func hedge(_ fanOut: FanOutRequest) {
        fanOut.hedgeAt = .distantFuture
        guard fanOut.startedAt != nil, fanOut.read?.canHedge == true,
            fanOut.links[fanOut.sentCount].state == .ready, hedgeBudget.tryAcquire()
        else { return }
        fanOut.startedAt = nil
        for index in 0..<fanOut.sentCount where fanOut.isPending(index) {
            fanOut.links[index].tailLatency.recordSlowReply()
        }
        if let hedge = fanOut.read?.hedge() { sendReads([hedge], of: fanOut) }
    }
}

/// Hinted handoff for client-coordinated writes. If a write reached its consistency level but not
/// every owner, the client asks an owner that has it to store hints for the others (rule H1).
extension ClientEventLoop {
    /// Waits for the owners that have not acknowledged the write, unless all of them are already
    /// known to be unresponsive.
    private func awaitRemainingAcks(_ fanOut: FanOutRequest) {
        let isWorthWaiting = (0..<fanOut.sentCount).contains {
            fanOut.isPending($0) && !fanOut.links[$0].health.isUnresponsive
        }
        guard isWorthWaiting else { return reportMissedWrite(fanOut) }
        fanOut.ownerDeadline = now + configuration.ownerTimeout
        wake(at: fanOut.ownerDeadline)
    }

    /// Ends a write fan-out, and reports the owners that missed the write to one that has it.
    func reportMissedWrite(_ fanOut: FanOutRequest) {
        fanOut.markUnresponsive()
        removeFanOut(fanOut)
        guard fanOut.write?.isAcceptedByAll == false, let write = fanOut.write?.coordinator,
            !write.missing.isEmpty,
            let holder = fanOut.links.first(where: {
                $0.state == .ready && write.holders.contains($0.member)
            }), let connection = holder.connection
        else { return }
        for owner in write.missing {
            let body = MissedWriteMessage(owner: owner, version: write.version, key: fanOut.key)
                .wireBytes
            guard connection.output.count + body.count < connection.outputLimit else { return }
            connection.output.appendFrame(
                FrameHeader(kind: FrameKind.missedWrite.rawValue, requestID: 0), body: body)
        }
        markDirty(holder)
    }
}
