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
        case .get(let key, let level?, let atLeast) where level != .localQuorum:
            guard let owners = owners(of: partition) else { return false }
            return startRead(key, level, atLeast, call, owners)
        case .set(let key, let value, let contentType, let expiration, let level?, nil)
        where (level == .quorum || level == .all) && expiration != .keep:
            guard clientTimestampsResumeAt <= now, let owners = owners(of: partition) else {
                return false
            }
            let version = clock.next(at: SystemClock.wall())
            var expiry: WallTime?
            switch expiration {
            case .never, .keep: break
            case .at(let time): expiry = time
            case .after(let time):
                // Nodes measure a TTL from the write's timestamp, so the client's must be close to
                // cluster time.
                guard isNearClusterTime(version.clock.wall, for: time) else { return false }
                expiry = version.clock.wall + time
            }
            let record = Record(
                key: key, version: version, expiry: expiry, contentType: contentType, value: value)
            return startWrite(record, level, call, owners.preferred)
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
    private func connectIdle(_ links: [NodeLink]) {
        for link in links where link.state == .idle && link.retryAt <= now { connect(link) }
    }

    /// Returns nil for a partition that only nodes may coordinate during a rebalance.
    private func makeOwnerGroup(of partition: Partition) -> PartitionOwnerLinks? {
        guard let topology, topology.isUniform(partition) else { return nil }
        return ownerGroups.make(partition, topology, memberLinks)
    }

    private func startRead(
        _ key: Key, _ level: Consistency, _ atLeast: Version?, _ call: PendingCall,
        _ group: PartitionOwnerLinks
    ) -> Bool {
        let size = FrameHeader.size + ReadMessage.headerSize + key.bytes.count
        guard let order = order(of: group, taking: size, level) else { return false }
        let fanOut = registerFanOut(call, key, order.links)
        let read = LazyReadCoordinator(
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
    private func order(of group: PartitionOwnerLinks, taking size: Int, _ level: Consistency)
        -> OwnerContactOrder?
    {
        let links = group.nearest.links
        var keepsAllInMemory = true
        let isHealthy = links.allSatisfy {
            keepsAllInMemory = keepsAllInMemory && $0.keepsAllInMemory
            return canAccept(size, $0) && !$0.health.isAvoided
        }
        if isHealthy {
            // A node that evicts values or spills them to disk must see reads to know which keys
            // are in use, so reads then go to the key's first owner, in any zone (rule E1).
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
        _ record: Record, _ level: Consistency, _ call: PendingCall, _ owners: OwnerContactOrder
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
        fanOut.write = LazyWriteCoordinator(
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

    private func registerFanOut(_ call: PendingCall, _ key: Key, _ links: [NodeLink])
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
    func sendRead(of fanOut: FanOutRequest, wantsValue: Bool) {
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
    private func isNearClusterTime(_ time: WallTime, for ttl: Duration) -> Bool {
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

    func pauseClientTimestamps() { clientTimestampsResumeAt = now + Self.clientTimestampPause }

    /// Ends a fan-out and ignores its late replies. An acknowledged write keeps waiting for the
    /// remaining owners, to find out which of them missed it.
    func retire(_ fanOut: FanOutRequest) {
        completionDelay.recordCompletion(of: fanOut)
        if fanOut.isAcknowledged { return awaitRemainingAcks(fanOut) }
        removeFanOut(fanOut)
    }

    func removeFanOut(_ fanOut: FanOutRequest) {
        fanOut.endAllRequests()
        fanOuts.remove(fanOut.id)
    }
}
