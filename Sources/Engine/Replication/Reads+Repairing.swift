import GrepvineDistCore

/// A record on its way to an owner that reads found behind. The version names the record (V2).
struct ReadRepair: Hashable {
    let version: Version
    let owner: NodeID
    /// The ballot of the operation that found the record: nobody else may write while the owner
    /// keeps its promise.
    var ballot: Version?
}

/// Bringing up to date the owners that reads find behind (R2). However many reads find it, a record
/// goes to an owner once: they share the write.
extension Reads {
    /// Stale members of a read set; the answer waits for them.
    mutating func writeBack(
        _ answer: ReadAnswer, to owners: [NodeID], for id: UInt64, _ context: inout NodeContext
    ) {
        guard let key = single[id]?.key, let record = answer.record(of: key) else { return }
        for owner in owners { repair(owner, with: record, for: id, &context) }
    }

    /// Owners that are behind but whose answers were not needed get the record behind the reply.
    mutating func repair(_ read: PendingRead, _ context: inout NodeContext) {
        guard let (answer, owners) = read.coordinator.repairs,
            let record = answer.record(of: read.key)
        else { return }
        for owner in owners { repair(owner, with: record, for: nil, &context) }
    }

    /// The record keeps its version, so it never climbs above a newer one.
    private mutating func repair(
        _ owner: NodeID, with record: Record, for read: UInt64?, _ context: inout NodeContext
    ) {
        let ballot = read.flatMap { single[$0]?.ballot }
        let repair = ReadRepair(version: record.version, owner: owner, ballot: ballot)
        let isUnderWay = repairs[repair] != nil
        repairs[repair, default: []] += read.map { [$0] } ?? []
        guard !isUnderWay else { return }
        context.events.append(
            .write(
                PendingWrite(
                    coordinator: WriteCoordinator(
                        owners: [owner], level: .all, version: record.version, stamp: .again),
                    record: record.encoded(), partition: Partition(of: record.key),
                    purpose: .readRepair(repair),
                    deadline: context.now.instant + context.timeouts.operation,
                    began: context.now.instant,
                    isNew: false, ballot: ballot)))
    }

    /// The write of a record to an owner that was behind has ended.
    mutating func onRepaired(
        _ repair: ReadRepair, _ partition: Partition, with outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let readers = repairs.removeValue(forKey: repair) ?? []
        let result: ReadCoordinator.WrittenBack
        switch outcome {
        case .written:
            context.metrics.readRepairs += 1
            result = .held
        // An owner that holds something newer has nothing to be brought up to. A limit stands for
        // what went there long ago, for room or behind a fence: no write under way is meant.
        case .conflict(let newer, _): result = newer.isLimit ? .held : .overtaken(newer)
        case .failed(let shortfall) where shortfall.code == .conflict: result = .promised
        case .failed:
            result = .failed
            context.markDirty(partition, at: repair.owner)
        }
        for reader in readers { wroteBack(reader, repair, result, &context, &replica) }
    }

    private mutating func wroteBack(
        _ id: UInt64, _ repair: ReadRepair, _ result: ReadCoordinator.WrittenBack,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let deadline = single[id]?.deadline else { return }
        guard context.now.instant < deadline else { return due(id, &context, &replica) }
        let step = single[id]?.coordinator.wroteBack(repair.version, to: repair.owner, result)
        if let step { proceed(id, step, &context, &replica) }
    }
}
