import GrepvineDistCore
import GrepvineStorage

/// The records that peers have missed, collected while fast-path writes are retired. Each peer's
/// records go to hinted handoff in one event.
struct MissedRecords {
    /// The concatenated records by index in the peer table.
    private var peers: [(index: Int, records: [UInt8])] = []

    mutating func append(_ record: RecordView, forPeer index: Int) {
        let position = peers.firstIndex { $0.index == index } ?? peers.count
        if position == peers.count { peers.append((index, [])) }
        peers[position].records.append(contentsOf: record.encoded)
    }

    /// Emits the records. It must be called before the peer table or the topology can change.
    mutating func handOff(_ context: inout NodeContext) {
        guard !peers.isEmpty else { return }
        for (index, records) in peers {
            context.events.append(.writesMissed(records, by: context.peers.all[index].id))
        }
        peers.removeAll(keepingCapacity: true)
    }
}

/// Retires fast-path writes that have reached their quorum without a replica, and leaves hints for
/// that replica (rule H1, docs/design/replication.md).
extension WritePath {
    /// Retires a write once its outcome is reported and no acknowledgement is outstanding.
    @inline(__always)
    mutating func retireIfFinished(_ index: Int, _ context: borrowing NodeContext) {
        guard fastPath[index].isFinished else { return }
        if fastPath[index].hasSkippedOwners { collectHints(of: index, context) }
        fastPath.finish(at: index)
    }

    /// Retires a write whose outcome is reported if all replicas that lack it are lagging. Returns
    /// false if the write must wait on.
    mutating func retireIfOnlyLaggingRemain(_ index: Int, _ context: borrowing NodeContext) -> Bool
    {
        let write = fastPath[index]
        guard write.hasReplied else { return false }
        for rotation in 0..<write.owners {
            let owner = context.routes.owner(rotation, of: write.hash.partition)
            guard write.awaitsAck(from: owner.preference) else { continue }
            guard owner.peer >= 0, context.peers.isLagging(at: owner.peer) else { return false }
        }
        collectHints(of: index, context)
        fastPath.finish(at: index)
        return true
    }

    /// Keeps the writes that wait only for lagging replicas from filling the fast path's queue.
    mutating func retireBacklog(_ context: borrowing NodeContext) {
        while fastPath.count > context.limits.maxPendingOperations / 8
            || fastPath.bytes > context.limits.maxPeerOutputBytes / 8
        {
            guard let oldest = fastPath.oldest, retireIfOnlyLaggingRemain(oldest, context) else {
                return
            }
        }
    }

    private mutating func collectHints(of index: Int, _ context: borrowing NodeContext) {
        let record = RecordView(start: fastPath.start(of: index))
        for rotation in 0..<fastPath[index].owners {
            let owner = context.routes.owner(rotation, of: record.partition)
            guard owner.peer >= 0, !fastPath[index].isHeld(by: owner.preference) else { continue }
            missed.append(record, forPeer: owner.peer)
        }
    }
}
