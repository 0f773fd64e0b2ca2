package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A read or Paxos prepare that a replica has received but not yet answered.
package struct DeferredRead {
    let key: GrepvineKey
    let prepare: PaxosPrepareMessage?
    package let wantsValue: Bool
    /// The coordinator, which may be this node, and the ID of its read.
    package let sender: NodeID
    package let request: UInt64
    /// The topology epoch in which the coordinator routed the read.
    let epoch: UInt64
    let arrivedAt: Instant
    /// The key's promise when the read arrived.
    let blockedBy: GrepvineVersion
}

/// The reads that wait for a key's promise to end.
///
/// A plain read waits for a transaction, so that a client that has seen one of its writes sees the
/// others. Prepares wait in ballot order, which serves the transactions of all nodes in turn.
package struct DeferredReads {
    private var plain: [KeyHash: [DeferredRead]] = [:]
    private var prepares: [KeyHash: [DeferredRead]] = [:]

    package var isEmpty: Bool { plain.isEmpty && prepares.isEmpty }

    func firstPrepare(of hash: KeyHash) -> DeferredRead? { prepares[hash]?.first }

    mutating func add(_ read: DeferredRead, _ hash: KeyHash) {
        guard let ballot = read.prepare?.ballot else {
            return plain[hash, default: []].append(read)
        }
        removePrepare(ballot, of: hash)
        let position = prepares[hash]?.count { ($0.prepare?.ballot ?? .zero) < ballot } ?? 0
        prepares[hash, default: []].insert(read, at: position)
    }

    mutating func removePrepare(_ ballot: GrepvineVersion, of hash: KeyHash) {
        guard !prepares.isEmpty else { return }
        _ = Self.remove(from: &prepares[hash]) { $0.prepare?.ballot == ballot }
    }

    /// Removes the plain reads that waited for another promise than the key's current one.
    package mutating func removePlainReads(of hash: KeyHash, promised: GrepvineVersion?)
        -> [DeferredRead]
    {
        Self.remove(from: &plain[hash]) { $0.blockedBy != promised }
    }

    /// Removes the reads that arrived before `time`, and returns them with the prepares last, in
    /// ballot order.
    mutating func removeAll(before time: Instant) -> [DeferredRead] {
        var removed: [DeferredRead] = []
        for hash in Set(plain.keys).union(prepares.keys) {
            removed += Self.remove(from: &plain[hash]) { $0.arrivedAt < time }
            removed += Self.remove(from: &prepares[hash]) { $0.arrivedAt < time }
        }
        return removed.sorted {
            ($0.prepare?.ballot ?? .zero, $0.sender, $0.request)
                < ($1.prepare?.ballot ?? .zero, $1.sender, $1.request)
        }
    }

    private static func remove(
        from reads: inout [DeferredRead]?, where isRemoved: (DeferredRead) -> Bool
    ) -> [DeferredRead] {
        let removed = reads?.filter(isRemoved) ?? []
        reads?.removeAll(where: isRemoved)
        if reads?.isEmpty == true { reads = nil }
        return removed
    }
}

extension LocalReplica {
    /// Queues a read or prepare that must wait for the key's promise to end. Returns false if the
    /// caller must answer it now.
    func deferRead(
        _ read: ReadItem, _ hash: KeyHash, for sender: ItemSender, _ context: NodeContext
    )
        -> Bool
    {
        guard !context.isSoleOwner, let promised = promises.ballot(of: hash),
            read.prepare.map({ mustWait($0, hash) }) ?? promises.isLocked(hash)
        else { return false }
        let node =
            if case .peer(let peer) = sender.role { context.peers.all[peer].id } else { context.id }
        let deferred = DeferredRead(
            key: GrepvineKey(Array(read.key)), prepare: read.prepare, wantsValue: read.wantsValue,
            sender: node, request: read.id, epoch: sender.epoch, arrivedAt: context.now.instant,
            blockedBy: promised)
        deferredReads.add(deferred, hash)
        return true
    }

    /// Whether a prepare waits for the key's current promise. Only the younger of two proposers
    /// waits, and only if one of them is a transaction. Within a millisecond the first ballots
    /// decide, because the ballots that two transactions take for their keys can interleave.
    func mustWait(_ prepare: PaxosPrepareMessage, _ hash: KeyHash) -> Bool {
        guard let held = promises.ballot(of: hash), held < prepare.ballot else { return false }
        let holder = promises.transaction(of: hash)
        guard holder != nil || prepare.transaction != nil else { return false }
        return held.clock.wall < prepare.ballot.clock.wall
            || (holder?.ballot ?? held) < (prepare.transaction?.ballot ?? prepare.ballot)
    }

    /// Answers a peer's read that has waited.
    package func answer(_ read: DeferredRead, _ context: NodeContext) {
        guard let peer = context.peers.connectedPeer(read.sender) else { return }
        let hash = store.hash(of: read.key)
        read.key.bytes.withUnsafeBytes { key in
            let item = ReadItem(
                id: read.request, key: key, wantsValue: read.wantsValue, prepare: read.prepare)
            answer(
                item, hash, toPeerAt: peer, in: context.peers.all[peer].outbox, epoch: read.epoch,
                mayWait: false, context)
        }
    }

    /// Removes the key's first waiting prepare, if it need not wait any longer.
    package func takeReadyPrepare(of hash: KeyHash) -> DeferredRead? {
        guard let read = deferredReads.firstPrepare(of: hash), let prepare = read.prepare,
            !mustWait(prepare, hash)
        else { return nil }
        deferredReads.removePrepare(prepare.ballot, of: hash)
        return read
    }

    /// Removes the reads that have waited too long. This breaks deadlocks between transactions, and
    /// happens before the senders would suspect this node. A plain read is then sent again.
    package func takeOverdueReads(_ context: NodeContext) -> [DeferredRead] {
        guard !deferredReads.isEmpty else { return [] }
        // A prepare may be behind the groups of two other nodes, which take three round trips each.
        let retry = context.timeouts.retry
        let maxWait = min(max(retry / 4, context.quorumRoundTrip * 8), retry * 3 / 5)
        return deferredReads.removeAll(before: context.now.instant - maxWait)
    }
}
