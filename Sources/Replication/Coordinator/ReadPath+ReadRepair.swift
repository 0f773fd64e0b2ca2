package import GrepvineDistCore

/// Identifies a read repair in flight: a record, identified by its version (rule V2), and the stale
/// replica that it is sent to.
package struct ReadRepairID: Hashable {
    let version: Version
    let owner: NodeID
    /// The Paxos ballot of the atomic command whose read found the record. The stale replica's
    /// promise to that ballot blocks other writes, but lets a repair that carries the ballot
    /// through. It is zero for a round without a ballot, whose repair must not wait either.
    var ballot: Version?
}

/// Read repair: sends the newest record to the replicas that a read found to be stale (rule R2).
/// Concurrent reads that find the same stale replica share one write.
extension ReadPath {
    /// Repairs stale members of the read quorum. The read's reply waits for these writes.
    mutating func repairBeforeReply(
        _ reply: ReplicaReadReply, to owners: [NodeID], for id: UInt64, _ context: inout NodeContext
    ) {
        guard let key = generalPath[id]?.key, let record = reply.record(of: key) else { return }
        for owner in owners { repair(owner, with: record, for: id, &context) }
    }

    /// Repairs, in the background, the stale replicas that the read did not need for its quorum.
    mutating func repair(_ read: PendingRead, _ context: inout NodeContext) {
        guard let (reply, owners) = read.coordinator.backgroundRepairs,
            let record = reply.record(of: read.key)
        else { return }
        for owner in owners { repair(owner, with: record, for: nil, &context) }
    }

    /// Sends a record to one stale replica, unless that repair is already in flight. The record
    /// keeps its version, so it never overwrites a newer one.
    private mutating func repair(
        _ owner: NodeID, with record: Record, for read: UInt64?, _ context: inout NodeContext
    ) {
        let pending = read.flatMap { generalPath[$0] }
        let ballot = pending?.ballot ?? (pending?.waitsForPromises == false ? .zero : nil)
        let repair = ReadRepairID(version: record.version, owner: owner, ballot: ballot)
        let isInFlight = repairs[repair] != nil
        repairs[repair, default: []] += read.map { [$0] } ?? []
        guard !isInFlight else { return }
        let span = context.currentSpan?.child("read repair")
        span?.set("grepvine.peer", context.name(of: owner))
        context.events.append(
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

    /// Handles the outcome of a read repair, and resumes the reads that were waiting for it.
    package mutating func handleRepairOutcome(
        _ repair: ReadRepairID, _ partition: Partition, with outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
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
        for reader in readers { resumeAfterRepair(reader, repair, result, &context, &replica) }
    }

    private mutating func resumeAfterRepair(
        _ id: UInt64, _ repair: ReadRepairID, _ result: ReadCoordinator.RepairResult,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let read = generalPath[id] else { return }
        guard context.now.instant < read.deadline else {
            return handleTimer(id, &context, &replica)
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
        if let step { proceed(id, step, &context, &replica) }
    }
}
