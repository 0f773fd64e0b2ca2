import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The write phase of a transaction: it reserves memory on the owners, stores the commit record and
/// then writes the keys (docs/design/atomic-commands.md).
extension TransactionCoordinator {
    /// Starts the write phase of a transaction that has executed.
    mutating func beginWriting(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let records = transactions[id]?.records else { return }
        let size = RecordStore.size(ofBatch: records)
        guard size <= RecordStore.maxBatchSize else {
            return conclude(
                id, Self.tooLarge(size, limit: RecordStore.maxBatchSize), &context, &replica)
        }
        // A value that is no longer than a compressed one can still take more memory.
        if replica.store.isOvercommitted, records.contains(where: { $0.kind == .value }) {
            transactions[id]?.admission = .ordinary
        }
        guard records.count > 1 else { return commit(id, &context, &replica) }
        guard context.isSoleOwner else { return reserveSpace(for: id, &context, &replica) }
        guard !context.configuration.plantedBugs.contains(.unbatchedTransactions) else {
            transactions[id]?.unwritten = records[...]
            return writeStep(.writing, of: id, &context)
        }
        let admission = transactions[id]?.admission ?? .ordinary
        let failure = replica.writeLocally(batch: records, admission, &context)
        if failure == nil { transactions[id]?.stage = .writing }
        conclude(id, failure, &context, &replica)
    }

    /// Commits a transaction whose memory is reserved and whose new chunks are stored.
    private mutating func commit(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let records = transactions[id]?.records else { return }
        transactions[id]?.unwritten = records[...]
        // A transaction that writes one key is atomic without a commit record.
        guard records.count > 1, !context.configuration.plantedBugs.contains(.partialTransactions)
        else {
            return writeStep(.writing, of: id, &context)
        }
        writeCommitRecord(of: id, &context, &replica)
    }

    private static func tooLarge(_ size: Int, limit: Int) -> Failure {
        let cause = "transaction writes \(size) bytes, the limit is \(limit)"
        return Failure(.tooLarge, cause: cause, outcome: .notApplied)
    }

    /// Asks the members for their free memory while a transaction reads its keys, so that
    /// `reserveSpace` rarely needs a round trip of its own.
    mutating func refreshSpaceReports(_ context: inout NodeContext) {
        for member in context.topology?.members ?? [] where member.id != context.id {
            guard spaceReservations.beginRefresh(of: member.id, now: context.now.instant) else {
                continue
            }
            _ = context.send(SpaceQueryMessage(), 0, to: member.id)
        }
    }

    private mutating func reserveSpace(
        for id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        let now = context.now.instant
        var sizes = run.sizes
        // Overwriting a compressed value frees only its stored size.
        for record in run.records where run.admission != .removal && replica.store.savedBytes > 0 {
            guard let stored = replica.store.find(record.key), stored.isCompressed else { continue }
            sizes[record.key] = min(sizes[record.key] ?? 0, stored.size)
        }
        var claim = SpaceClaim(run.records, replacing: sizes, run.admission, context)
        replica.compress(toFit: claim.need(on: context.id).memory)
        spaceReservations.record(free: replica.freeSpace(context), of: context.id, now: now)
        for owner in claim.growth.keys.sorted() where context.isReachable(owner) {
            let (isLocal, need) = (owner == context.id, claim.need(on: owner))
            if spaceReservations.reserve(need, on: owner, isCurrent: isLocal, now: now) {
                claim.granted.append(owner)
            } else if isLocal {
                claim.refused.append(owner)
            } else if context.send(SpaceQueryMessage(need: need.memory), id, to: owner) {
                claim.pending.append(owner)
            }
        }
        transactions[id]?.space = claim
        transactions[id]?.stage = .reserving
        if !claim.pending.isEmpty {
            transactions[id]?.spaceDeadline = now + context.timeouts.operation
            reportProgress(of: run, &context)
            context.schedule(.transactionRetry(id), after: context.timeouts.retry)
        }
        continueReserving(id, &context, &replica)
    }

    /// Asks again the owners that have not reported their free memory, and stops waiting for those
    /// that are unreachable or too late.
    mutating func repeatSpaceQueries(
        of id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        transactions[id]?.space.pending = run.space.pending.filter {
            let query = SpaceQueryMessage(need: run.space.need(on: $0).memory)
            return context.now.instant < run.spaceDeadline && context.send(query, id, to: $0)
        }
        context.schedule(.transactionRetry(id), after: context.timeouts.retry)
        continueReserving(id, &context, &replica)
    }

    /// Handles a node's report of its free space. The transaction `id` may be waiting for it.
    package mutating func handleFreeSpace(
        _ free: ReplicaSpace, of owner: NodeID, for id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let now = context.now.instant
        spaceReservations.record(free: free, of: owner, now: now)
        guard var claim = transactions[id]?.space, claim.pending.contains(owner) else { return }
        claim.pending.removeAll { $0 == owner }
        if spaceReservations.reserve(claim.need(on: owner), on: owner, isCurrent: true, now: now) {
            claim.granted.append(owner)
        } else {
            claim.refused.append(owner)
        }
        transactions[id]?.space = claim
        if transactions[id]?.stage == .reserving { continueReserving(id, &context, &replica) }
    }

    /// Starts to write once enough owners have the memory, or fails if they cannot.
    private mutating func continueReserving(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if run.space.isGranted(at: run.transaction.writeLevel) {
            if !writeChunks(of: id, &context) { commit(id, &context, &replica) }
            return
        }
        guard run.space.pending.isEmpty else { return }
        var (code, cause) = (Failure.Code.unavailable, "too few owners of the keys replied")
        if let full = run.space.refused.first {
            context.metrics.overloaded += 1
            code = .overloaded
            cause = "node \(context.name(of: full)) reached its memory or disk limit (--max-memory)"
        }
        conclude(id, Failure(code, cause: cause, outcome: .notApplied), &context, &replica)
    }

    /// Writes the commit record, or its next part if the records are too large for one step. The
    /// commit record then lists the parts in place of the records.
    private mutating func writeCommitRecord(
        of id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id], let commitID = run.commit else { return }
        let step = Array(run.unwritten.takeStep())
        let isPart = !step.isEmpty && step.count < run.records.count
        var location = commitID
        let commit = CommitRecord(id: commitID, records: step.isEmpty ? run.commitParts : step)
        if isPart {
            // The index of a part is never reused, so any node may delete a part at any time.
            location = CommitRecord.ID(
                partition: commitID.partition, index: commitIDs.allocate(),
                ballot: context.clock.nextBallot(at: context.now.wall))
            run.commitParts.append(
                Record(key: location.key, version: location.ballot, contentType: .commit, value: [])
            )
        }
        let value = commit.encoded()
        guard value.count <= CommitRecord.maxSize else {
            return conclude(
                id, Self.tooLarge(value.count, limit: CommitRecord.maxSize), &context, &replica)
        }
        (run.stage, run.outstanding) = (isPart ? .staging : .committing, 1)
        transactions[id] = run
        reportProgress(of: run, &context)
        // A replica that recovers the transaction reads the same key under a higher Paxos ballot,
        // so this write is rejected if recovery has got there first.
        context.write(
            Record(key: location.key, version: location.ballot, contentType: .commit, value: value),
            for: .transaction(id, isCommitted: false), admission: .reserved)
    }

    /// Writes the next of the transaction's unwritten records, which are its chunks or its keys.
    mutating func writeStep(
        _ stage: RunningTransaction.Stage, of id: UInt64, _ context: inout NodeContext
    ) {
        guard var run = transactions[id] else { return }
        run.stage = stage
        let step = run.unwritten.takeStep()
        run.outstanding = step.count
        transactions[id] = run
        reportProgress(of: run, &context)
        for record in step {
            context.write(
                record, for: .transaction(id, isCommitted: run.isCommitted),
                isSingleRecord: stage == .writing && run.records.count == 1,
                admission: run.admission, level: run.transaction.writeLevel,
                reservedOn: run.space.granted)
        }
    }

    /// Handles the outcome of writing the commit record, one of its parts or one of the keys.
    package mutating func run(
        _ id: UInt64, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let isChunk = transactions[id]?.stage == .storingChunks
        if let failure = isChunk ? outcome.chunkFailure(context) : outcome.failure(context) {
            transactions[id]?.failure = failure
        }
        transactions[id]?.outstanding -= 1
        if transactions[id]?.outstanding == 0 { continueWriting(id, &context, &replica) }
    }

    private mutating func continueWriting(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if let failure = run.failure {
            guard run.isCommitted || !failure.isDefinite && run.stage != .staging else {
                return conclude(id, failure.with(.notApplied), &context, &replica)
            }
            let result: Failure.Outcome = run.isCommitted ? .committed : .unknown
            return finishTransaction(
                id, .failure(Failure(failure.code, cause: failure.cause, outcome: result)),
                isResolved: false, &context, &replica)
        }
        switch run.stage {
        case .staging: return writeCommitRecord(of: id, &context, &replica)
        case .committing:
            transactions[id]?.unwritten = run.records[...]
            return writeStep(.writing, of: id, &context)
        case _ where !run.unwritten.isEmpty: return writeStep(run.stage, of: id, &context)
        case .storingChunks: return commit(id, &context, &replica)
        case .reading, .reserving, .writing, .releasing: break
        }
        if run.isCommitted, let commit = run.commit { context.deleteCommitRecords([commit.key]) }
        conclude(id, nil, &context, &replica)
    }

}
