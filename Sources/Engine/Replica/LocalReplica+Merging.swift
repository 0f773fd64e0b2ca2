import GrepvineDistCore
import GrepvineStorage

/// The one door to this node's store for records that it has a say about: it is one owner among
/// others, whoever coordinates a write.
extension LocalReplica {
    /// Merges a record in its stored form into this node's store: the local replica is just
    /// another owner.
    mutating func merge(
        _ record: [UInt8], expected: Version?, ballot: Version? = nil, _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        var record = record
        if context.configuration.plantedBug == .equalVersionDifferentBytes { Self.damage(&record) }
        return record.withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else {
                return .refused(.badRequest)
            }
            // What others refuse for its stamp, this node must not take either (V3).
            guard context.clock.observe(view.version.clock, at: context.now.wall) else {
                return .refused(.clockSkew)
            }
            return merge(view, store.hash(of: view), expected: expected, ballot: ballot, &context)
        }
    }

    /// Changes the last byte of the value, if there is one.
    private static func damage(_ record: inout [UInt8]) {
        let value = record.withUnsafeBytes { RecordView(start: $0.baseAddress!).valueStart }
        guard let end = record.lastIndex(of: UInt8(ascii: "\n")), end > value else { return }
        record[end - 1] ^= 1
    }

    /// Merges a record that this node stamped by its clock, and kept back while other owners took
    /// it. It was above all that was here then, so what is newer now has come since. That counts as
    /// having overwritten it, unless an operation may have read what was here in between (W2).
    mutating func mergeOwn(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        let answer = merge(record, hash, expected: nil, ballot: nil, &context)
        return settled(answer, record, hash)
    }

    mutating func mergeOwn(_ record: [UInt8], _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        let answer = merge(record, expected: nil, &context)
        return record.withUnsafeBytes { bytes in
            let view = RecordView(start: bytes.baseAddress!)
            return settled(answer, view, store.hash(of: view))
        }
    }

    /// What the writer of a version hears when something newer is stored: whether it was here
    /// before that came decides whether the write has taken effect (W2).
    func superseded(_ record: RecordView, by newer: Version, _ context: borrowing NodeContext)
        -> WriteCoordinator.Reply
    {
        switch store.held(record.version) {
        case true?: partitions.countsForQuorum(record.partition) ? .accepted : .held
        case false?: .superseded(newer)
        // Alone, an owner has seen every write itself.
        case nil: context.isSoleOwner ? .superseded(newer) : .forgotten(newer)
        }
    }

    /// The reply to a write when nothing is stored but all stamps up to `limit` are refused.
    func refused(_ record: RecordView, behind limit: HybridClock, _ context: borrowing NodeContext)
        -> WriteCoordinator.Reply
    {
        switch superseded(record, by: .limit(limit), context) {
        case .superseded: .fenced(limit, isNew: true)
        case .forgotten: .fenced(limit, isNew: false)
        case let ack: ack
        }
    }

    /// A version came with another value than the one that it names here (V2). The first one stays.
    func reused(_ record: RecordView, _ context: inout NodeContext) {
        context.metrics.versionsReused += 1
        context.log(
            .error, "version-reused",
            ["partition": .count(record.partition.number), "version": .of(record.version)])
    }

    /// What an owner answers to a write that its fence stops, unless it holds it or something newer
    /// already (T2).
    func answerBehindFence(
        _ record: RecordView, _ hash: KeyHash, expected: Version?, _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        let stored = store.find(record.key, hash)?.version
        // It was here, all owners agreed that it is deleted, and it went: as good as held, for
        // whoever only brings others up to it.
        if stored == nil, expected == record.version,
            record.isPurgeable(behind: fenceTable[record.partition].stable)
        {
            return partitions.countsForQuorum(record.partition) ? .accepted : .held
        }
        context.metrics.fences.fencedWrites += 1
        let fence = fenceTable.fence(of: record.partition)
        if let stored, stored.clock > fence { return superseded(record, by: stored, context) }
        return refused(record, behind: fence, context)
    }
}
