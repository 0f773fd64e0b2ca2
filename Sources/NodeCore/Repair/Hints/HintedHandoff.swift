package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Hinted handoff: the coordinator of a write stores it for owners that missed it, and replays it
/// when they return (rule H1). If hints exceed their memory or age limit, the partition is marked
/// for anti-entropy instead, so no missed write is silently dropped.
package struct HintedHandoff {
    package private(set) var targets: [NodeID: PeerHints] = [:]
    private let seed: UInt64
    /// The spans of the replays in progress, by owner.
    private var spans: [NodeID: OpenSpan] = [:]

    /// - Parameter seed: The seed for hashing keys.
    package init(seed: UInt64) { self.seed = seed }

    package var bytes: Int { targets.values.reduce(0) { $0 + $1.bytes } }

    package var count: Int { targets.values.reduce(0) { $0 + $1.count } }

    func isEmpty(for owner: NodeID) -> Bool { targets[owner].map { $0.count == 0 } ?? true }

    /// All owners that have ever missed a write, sorted by ID.
    package var owners: [NodeID] { targets.keys.sorted() }

    /// Mutates the hints of one owner, creating the entry if needed.
    mutating func update<Result>(_ owner: NodeID, _ change: (inout PeerHints) -> Result) -> Result {
        change(&targets[owner, default: PeerHints(seed: seed)])
    }

    /// Stores a hint for each of the concatenated records, and enforces the memory limits. Returns
    /// the owners and partitions whose queues were dropped and that need anti-entropy instead.
    mutating func add(
        _ records: UnsafeRawBufferPointer, for owner: NodeID, missedAt: Instant,
        _ settings: NodeHintSettings
    ) -> [(owner: NodeID, partition: Partition)] {
        var dropped: [(owner: NodeID, partition: Partition)] = []
        update(owner) { target in
            for access in HintQueue.Access.allCases {
                records.forEachRecord { target.prefetch(access, for: $0) }
            }
            records.forEachRecord { record in
                target.add(record, missedAt: missedAt)
                while target.bytes > settings.memoryPerNode, let largest = target.largest {
                    target.drop(largest.partition)
                    dropped.append((owner, largest.partition))
                }
            }
        }
        return dropped + shrink(to: settings.memory)
    }

    /// Drops the largest queues until the hints fit, and returns their owners and partitions.
    private mutating func shrink(to limit: Int) -> [(owner: NodeID, partition: Partition)] {
        var dropped: [(owner: NodeID, partition: Partition)] = []
        while bytes > limit, let largest = largest {
            update(largest.owner) { $0.drop(largest.partition) }
            dropped.append(largest)
        }
        return dropped
    }

    private var largest: (owner: NodeID, partition: Partition)? {
        var best: (owner: NodeID, partition: Partition, bytes: Int)?
        for owner in owners {
            guard let largest = targets[owner]?.largest, largest.bytes > best?.bytes ?? 0 else {
                continue
            }
            best = (owner, largest.partition, largest.bytes)
        }
        return best.map { ($0.owner, $0.partition) }
    }
}

/// Storing hints, and replaying them at the pace of the owner's acks (rules H1, H2).
extension HintedHandoff {
    /// Stores a hint for a write that a client coordinated and an owner missed. The hint uses the
    /// local copy of the record. If that copy is newer, its own coordinator is responsible and no
    /// hint is stored. Returns false if the message is malformed.
    package mutating func storeHint(
        fromClient body: UnsafeRawBufferPointer, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let missed = MissedWriteMessage(wireBytes: body.bytes) else { return false }
        let partition = Partition(of: missed.key)
        guard missed.owner != context.id, context.isOwner(of: partition),
            context.topology?.isOwner(missed.owner, of: partition) == true
        else { return true }
        missed.key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: partition)
            guard let stored = replica.store.find(bytes, hash), stored.version == missed.version,
                let record = replica.store.original(of: stored)
            else { return }
            storeHints(record.encoded, for: missed.owner, context)
        }
        return true
    }

    /// Stores a hint for each of the concatenated records, all of whose partitions `owner` owns.
    package mutating func storeHints(
        _ records: UnsafeRawBufferPointer, for owner: NodeID, _ context: NodeContext
    ) {
        invariant(owner != context.id, rule: "H1", "a node stores a hint for itself")
        var settings = context.configuration.hints
        settings.memory = min(settings.memory, context.memoryShare)
        for dropped in add(records, for: owner, missedAt: context.now.instant, settings) {
            context.markDirty(dropped.partition, at: dropped.owner)
        }
    }

    /// Starts the replay when a connection to the owner is established.
    package mutating func linkUp(_ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        guard targets[owner] != nil else { return }
        update(owner) { target in
            target.resetAfterConnect()
            target.isNotified = target.missed.isEmpty
        }
        reportDropped(owner, context)
        notifyBehind(owner, context)
        replay(to: owner, context, replica)
    }

    /// Marks the partitions for anti-entropy again whose hints are still being dropped, because a
    /// comparison may have cleared the mark.
    private mutating func reportDropped(_ owner: NodeID, _ context: NodeContext) {
        for partition in update(owner, { $0.takeDropped() }) {
            context.markDirty(partition, at: owner)
        }
    }

    /// Notifies the owner of the partitions in which it missed writes, so that it does not serve
    /// incomplete results to single-replica queries such as grep (rule G2).
    private mutating func notifyBehind(_ owner: NodeID, _ context: NodeContext) {
        guard let target = targets[owner], !target.isNotified, context.isReachable(owner) else {
            return
        }
        if context.send(ReplicaBehindMessage(owner: owner, partitions: target.missed), 0, to: owner)
        {
            update(owner) { $0.isNotified = true }
        }
    }

    /// Sends hints to the owner until its in-flight window is full. Without a lease, they may be
    /// older than a reset that the cluster has forgotten (rule M7).
    private mutating func replay(to owner: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        guard context.isReachable(owner), !isEmpty(for: owner), replica.partitions.lease.isHeld
        else { return }
        let outer = context.enter(spans[owner])
        defer { context.enter(outer) }
        while let hint = update(owner, { $0.nextToReplay(now: context.now.instant) }) {
            if spans[owner] == nil,
                let span = context.beginTrace("hint replay", .hints, with: owner)
            {
                spans[owner] = span
                context.enter(span)
            }
            spans[owner]?.add(1, to: "grepvine.hints")
            let requestID = context.nextID()
            let deadline = context.now.instant + context.timeouts.operation
            update(owner) { $0.markInFlight(hint, requestID, deadline: deadline) }
            let isSent = hint.record.withUnsafeBytes {
                context.peers[owner]?.outbox.addWrite(
                    .writeBatch, requestID, WriteTerms(), $0, context)
            }
            guard isSent == true else {
                return update(owner) { target in
                    target.requeue(requestID)
                    target.backOff(now: context.now.instant)
                }
            }
        }
    }

    /// Handles `ComponentEvent.hintAnswered`. The reply is ignored unless the hint is in flight.
    package mutating func handleWriteReply(
        _ reply: WriteCoordinator.Reply, of requestID: UInt64, from owner: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let hint = targets[owner]?.inFlight[requestID]?.hint else { return }
        // The owner rejected the hint as too old: tombstones up to its timestamp may have been
        // purged. Leave the write to anti-entropy among the owners (rule T3).
        if case .belowHorizon = reply { context.markDirty(hint.partition, at: owner) }
        var reply = reply
        if case .notOwner = reply, context.topology?.isOwner(owner, of: hint.partition) == true {
            // The two nodes are in different epochs, so try again.
            reply = .lost
        }
        update(owner) { target in
            switch reply {
            case .accepted, .acceptedWhileRecovering, .acceptedWhileLocked, .superseded,
                .supersededMayHaveHeld,
                .belowHorizon, .notOwner:
                target.markDelivered(requestID)
            case .overloaded, .promised, .baseMismatch, .refused, .unreachable, .lost:
                target.requeue(requestID)
                target.backOff(now: context.now.instant)
            }
        }
        if isEmpty(for: owner) { spans.removeValue(forKey: owner)?.end() }
        replay(to: owner, context, replica)
    }

    /// Drops the hints for nodes that no longer own the partitions. Their successors have copied
    /// the writes from other owners, or get them by anti-entropy.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let topology = context.topology else { return }
        for owner in owners {
            for partition in changed.elements where !topology.isOwner(owner, of: partition) {
                if update(owner, { $0.forget(partition) }) { context.markDirty(partition) }
            }
            if topology.member(owner) == nil { targets[owner] = nil }
        }
    }

    /// Requeues all in-flight hints after the connection to the owner was lost.
    package mutating func linkDown(_ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        spans.removeValue(forKey: owner)?.end(.disconnected)
        guard let target = targets[owner], !target.inFlight.isEmpty else { return }
        for requestID in target.inFlight.keys.sorted() { update(owner) { $0.requeue(requestID) } }
    }

    /// Periodic work: sends pending notifications, requeues timed-out hints, expires old hints and
    /// resumes replay after a backoff.
    ///
    /// A hint also expires when this node has evicted a value that is as recent. The other owners
    /// may have evicted its value, which would then displace a live one on the owner that returns.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        for dropped in shrink(to: context.memoryShare) {
            context.markDirty(dropped.partition, at: dropped.owner)
        }
        for owner in spans.keys.sorted() where isEmpty(for: owner) || !context.isReachable(owner) {
            spans.removeValue(forKey: owner)?.end(isEmpty(for: owner) ? .cancelled : .unavailable)
        }
        for owner in owners {
            reportDropped(owner, context)
            notifyBehind(owner, context)
        }
        for owner in targets.filter({ $0.value.count > 0 }).keys.sorted() {
            let evictedAge = context.now.wall - replica.store.evictedUpTo.wall
            let oldest = context.now.instant - min(evictedAge, context.configuration.hints.maxAge)
            let linkTime = context.linkTime(of: owner)
            let expired = update(owner) { target in
                let overdue = target.overdue(at: linkTime)
                for requestID in overdue { target.requeue(requestID) }
                if !overdue.isEmpty { target.backOff(now: context.now.instant) }
                return target.expire(before: oldest)
            }
            for partition in expired { context.markDirty(partition, at: owner) }
            replay(to: owner, context, replica)
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Visits the records of a buffer that consists of valid, concatenated records.
    @inline(__always)
    fileprivate func forEachRecord(_ body: (RecordView) -> Void) {
        var offset = 0
        while offset < count {
            let record = RecordView(start: baseAddress.unsafelyUnwrapped + offset)
            offset += record.size
            body(record)
        }
    }
}
