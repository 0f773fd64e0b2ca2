import GrepvineDistCore
import GrepvineTransport

/// Starting and ending operations that the client coordinates by itself: one round trip to the
/// owners instead of two through one of them (docs/decisions/0008). Whatever is not the plain case
/// goes the long way, through an owner, which keeps every promise.
extension Engine {
    /// After an owner refused our stamps, or we theirs, nodes stamp our writes for so long (V3).
    private static let stampPause = Duration.seconds(1)

    /// True when the call is on its way. Tried once per call, and only at a level that the call
    /// names.
    func fanOut(_ call: Call) -> Bool {
        guard call.mayFanOut, case .direct = configuration.routing,
            case .owner(let partition) = call.target
        else { return false }
        call.mayFanOut = false
        switch call.request {
        case .get(let key, let level?, let atLeast):
            guard let owners = owners(of: partition) else { return false }
            return read(key, level, atLeast, call, owners)
        case .set(let key, let value, let contentType, let expiration, let level?, nil)
        where level != .one && expiration != .keep:
            guard stampsAgain <= now, let owners = owners(of: partition) else { return false }
            let version = clock.next(at: SystemClock.wall())
            var expiry: WallTime?
            switch expiration {
            case .never, .keep: break
            case .at(let time): expiry = time
            case .after(let time):
                // From the stamp on, as nodes count it: only when ours says what theirs would.
                guard isRight(version.clock.wall) else { return false }
                expiry = version.clock.wall + time
            }
            let record = Record(
                key: key, version: version, expiry: expiry, contentType: contentType, value: value)
            return write(record, level, call, owners.preferred)
        default: return false
        }
    }

    /// Owners without a connection are dialled, for the next call.
    private func owners(of partition: Partition) -> OwnerGroup? {
        let group =
            ownerGroups[partition] ?? topology.map { ownerGroups.make(partition, $0, memberLinks) }
        guard let group, group.canBeAsked else { return nil }
        for link in group.preferred.links where link.state == .idle && link.retryAt <= now {
            connect(link)
        }
        return group
    }

    private func read(
        _ key: Key, _ level: Consistency, _ atLeast: Version?, _ call: Call, _ group: OwnerGroup
    ) -> Bool {
        let size = FrameHeader.size + ReadMessage.headSize + key.bytes.count
        guard let order = order(of: group, taking: size, level) else { return false }
        let fanOut = start(call, key, order.links)
        fanOut.read = ReadCoordinator(owners: order.ids, level: level, atLeast: atLeast ?? .zero)
        for ask in fanOut.read?.start() ?? [] { sendRead(of: fanOut, wantsValue: ask.wantsValue) }
        planHedge(of: fanOut)
        return true
    }

    /// The order in which a read asks owners; nil when too few can be asked.
    private func order(of group: OwnerGroup, taking size: Int, _ level: Consistency) -> OwnerOrder?
    {
        let links = group.preferred.links
        if links.allSatisfy({ canTake(size, $0) && !$0.isSilent }) {
            // A preferred owner that evicts has to see what is read (E1).
            let isFree = level != .one && links.allSatisfy { $0.keepsAllInMemory }
            return isFree ? group.order(for: fanOuts.nextID) : group.preferred
        }
        let usable = links.filter { canTake(size, $0) }
        guard usable.count >= max(1, level.needed(of: links.count)) else { return nil }
        // Who said nothing lately comes last, so that its silence costs the first readers only.
        let rest = links.filter { link in !usable.contains { $0 === link } }
        return OwnerOrder(usable.filter { !$0.isSilent } + usable.filter(\.isSilent) + rest)
    }

    /// Only when every owner can be reached: a coordinator that is a node goes on trying for those
    /// that miss the write.
    private func write(
        _ record: Record, _ level: Consistency, _ call: Call, _ owners: OwnerOrder
    ) -> Bool {
        let bytes = record.encoded()
        let size = FrameHeader.size + WriteMessage.size + bytes.count
        guard size <= configuration.maxFrame, owners.links.allSatisfy({ canTake(size, $0) })
        else { return false }
        let fanOut = start(call, record.key, owners.links)
        fanOut.write = WriteCoordinator(owners: owners.ids, level: level, version: record.version)
        for _ in owners.links.indices {
            let link = fanOut.askNext()
            markDirty(link)
            if link.takesBatches, bytes.count <= ClientBatch.longestItem {
                if link.writes.add(fanOut.id, bytes) { closeBatches(of: link) }
            } else {
                // Writes arrive in the order of their stamps, or the earlier ones would be refused.
                closeBatches(of: link)
                link.connection?.output.appendWrite(header(.write, of: fanOut), record: bytes)
            }
        }
        return true
    }

    private func canTake(_ size: Int, _ link: Link) -> Bool {
        guard link.state == .ready, link.node == link.member, let connection = link.connection
        else { return false }
        return link.load < configuration.maxInFlight
            && connection.output.count + size <= connection.outputLimit
    }

    private func start(_ call: Call, _ key: Key, _ links: [Link]) -> FanOut {
        let fanOut = FanOut(
            fanOuts.nextID, call, key, links, due: now + configuration.ownerPatience)
        fanOuts.append(fanOut)
        call.place = .fanned(fanOut)
        wake(at: min(call.deadline, fanOut.due))
        return fanOut
    }

    /// Asks the first owner that was not asked yet.
    func sendRead(of fanOut: FanOut, wantsValue: Bool) {
        let link = fanOut.askNext(forValue: wantsValue)
        let key = fanOut.key.bytes
        markDirty(link)
        guard link.takesBatches, key.count <= ClientBatch.longestItem,
            // Only an answer of its own says whether the version that the reader knows was deleted.
            fanOut.read?.atLeast == .zero
        else {
            link.connection?.output.appendRead(
                header(.read, of: fanOut), wantsValue: wantsValue, key: key)
            return
        }
        let isFull = wantsValue ? link.gets.add(fanOut.id, key) : link.reads.add(fanOut.id, key)
        if isFull { closeBatches(of: link) }
    }

    /// The header of a question that has a frame of its own.
    private func header(_ kind: FrameKind, of fanOut: FanOut) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: fanOut.id, epoch: topology?.epoch ?? 0,
            clock: clock.latest.rawValue, deadline: Self.wireDeadline(fanOut.call.deadline - now))
    }

    /// Whether a time is about what the cluster's clocks say.
    private func isRight(_ time: WallTime) -> Bool {
        guard let clusterTime else { return false }
        return abs((time - clusterTime).wholeMilliseconds)
            <= VersionClock.tolerance.wholeMilliseconds
    }

    /// Learns a clock from a frame. Between a clock that we may not follow and ours, versions would
    /// be below what is stored: then nodes had better stamp.
    func observe(_ stamp: UInt64) {
        guard stamp > clock.latest.rawValue else { return }
        if !clock.observe(HybridClock(rawValue: stamp), at: SystemClock.wall()) { pauseStamps() }
    }

    func pauseStamps() { stampsAgain = now + Self.stampPause }

    /// Forgets the questions that are open; late answers to them are ignored. Not those of a write
    /// that has just been answered: whoever gives none has missed it.
    func drop(_ fanOut: FanOut) {
        if fanOut.isAnswered { return linger(fanOut) }
        forget(fanOut)
    }

    func forget(_ fanOut: FanOut) {
        fanOut.settleAll()
        fanOuts.remove(fanOut.id)
    }
}
