package import GrepvineDistCore
import GrepvineStorage

/// The component that ends what failed proposers have left on this replica: promises, intents and
/// commit records. None of them expires by itself (rule C4).
///
/// A promise ends when its key is rewritten. For an intent, the transaction's commit record is read
/// first, and its writes are applied if it exists.
///
/// A takeover does not restart the wait for a fence, or proposers that keep preempting each other
/// would hold the key for ever. The first fence writes nothing if the promised ballot or a higher
/// version is already chosen, so that slow rounds do not ask for each other's fences.
package struct PromiseResolver {
    /// Progress of completing a transaction whose coordinator appears to have failed.
    private struct TransactionRecovery {
        /// Number of the transaction's writes that are still in flight.
        var outstanding = 0
        /// Whether a write has failed in this attempt.
        var hasFailed = false
        /// The encoded commit record, used to delete it only if it is unchanged.
        var value: [UInt8] = []
        var unwritten: ArraySlice<Record> = []
        /// The keys of the commit record's parts, and those that have not been read yet.
        var parts: [GrepvineKey] = []
        var unreadParts: ArraySlice<GrepvineKey> = []
        /// The records that have yet to be rebuilt from deltas.
        var deltas: [GrepvineKey: DeltaRecovery] = [:]
    }

    private var recoveries: [CommitRecord.ID: TransactionRecovery] = [:]
    /// The large transactions and Paxos rounds of any node that have reported progress, and are not
    /// recovered before the deadline.
    private var active: [CommitRecord.ID: (coordinator: NodeID, deadline: Instant)] = [:]
    /// The versions of the commit records that the last sweep has found.
    private var swept: [GrepvineKey: GrepvineVersion] = [:]
    private var nextSweep = Instant.start

    package init() {}

    package mutating func recordProgress(
        of id: CommitRecord.ID, by coordinator: NodeID, _ context: NodeContext
    ) {
        active[id] = (coordinator, context.operationDeadline)
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        active = active.filter { $0.value.coordinator != peer }
    }

    /// Resolves what has become overdue. Called every 100 ms.
    package mutating func tick(
        _ proposer: borrowing Proposer, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let now = context.now.instant
        // A report can arrive after its sender has left, and no `linkDown` follows then.
        active = active.filter { _, report in
            now < report.deadline
                && (report.coordinator == context.id || context.peers[report.coordinator] != nil)
        }
        guard context.isSoleOwner || context.time.isKnown else { return }
        if nextSweep <= now { sweepCommitRecords(context, replica) }
        guard !replica.promises.isIdle else { return }
        let overdue = replica.overduePromises(since: now - context.timeouts.promise, now: now)
        for transaction in overdue.transactions { resolve(transaction, context) }
        for key in overdue.keys where !proposer.hasRound(on: key) {
            guard let ballot = replica.promisedBallot(for: key),
                active[CommitRecord.ID(round: ballot, in: Partition(of: key))] == nil
            else { continue }
            context.metrics.abandonedPromises += 1
            // The round may only be slow. An unconditional fence would then be slow too, and ask
            // for the next one.
            let hash = replica.store.hash(of: key)
            let mayBeSlow =
                replica.promises.reports(of: hash) < 2 && !replica.promises.isLocked(hash)
            context.execute(.fence(below: mayBeSlow ? ballot : nil), on: key)
        }
    }

    /// Resolves the transactions of the commit records and parts that have stayed since the last
    /// sweep. No intent leads to them if their coordinator failed just before it deleted them.
    private mutating func sweepCommitRecords(_ context: NodeContext, _ replica: LocalReplica) {
        nextSweep = context.operationDeadline
        let earlier = swept
        swept = [:]
        for key in replica.store.commitRecords.sorted()
        where context.isOwner(of: Partition(of: key)) {
            swept[key] = replica.store.find(key)?.version
            guard swept[key] == earlier[key],
                let stored = replica.loadRecord(key, Partition(of: key), context),
                let id = CommitRecord.ID(ofEncoded: stored.value)
            else { continue }
            resolve(id, context)
            if key != id.key { recoveries[id]?.parts.append(key) }
        }
    }

    private mutating func resolve(_ transaction: CommitRecord.ID, _ context: NodeContext) {
        guard recoveries[transaction] == nil, active[transaction] == nil else { return }
        recoveries[transaction] = TransactionRecovery()
        // Rewriting the commit record's key under a higher Paxos ballot stops the transaction's
        // coordinator from committing if it has not done so yet.
        _ = context.clock.observe(transaction.ballot.clock, at: context.now.wall)
        context.execute(.noOp, on: transaction.key, for: .transactionRecovery(transaction))
    }

    /// Handles the result of reading a transaction's commit record, which may not exist. If the
    /// read failed, the replica retries when it next finds the transaction's key lock (intent)
    /// overdue.
    package mutating func handleCommitRecord(
        _ response: Response, of transaction: CommitRecord.ID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(
            recoveries[transaction]?.value.isEmpty == true, "a recovery reads its record once")
        guard case .atomic(let reply, _) = response else {
            recoveries[transaction] = nil
            return
        }
        guard case .bytes(let value) = reply, let record = CommitRecord(decoding: value),
            record.id == transaction
        else {
            context.deleteCommitRecords(recoveries.removeValue(forKey: transaction)?.parts ?? [])
            return replica.freeIntents(of: transaction)
        }
        let parts = record.records.filter { $0.contentType == .commit }.map(\.key)
        var recovery = TransactionRecovery(value: value, parts: parts, unreadParts: parts[...])
        for entry in record.records where parts.isEmpty {
            guard let delta = record.deltas[entry.key] else {
                recovery.unwritten.append(entry)
                continue
            }
            let owners = context.topology?.owners(of: Partition(of: entry.key)) ?? []
            recovery.deltas[entry.key] = DeltaRecovery(entry, delta, owners: owners)
            for owner in owners {
                context.read(
                    entry.key, under: nil, for: .deltaBase(transaction, owner: owner),
                    until: context.operationDeadline)
            }
        }
        recoveries[transaction] = recovery
        if recovery.deltas.isEmpty { continueRecovery(of: transaction, context, replica) }
    }

    /// Handles one owner's record of a key that the commit record has as a delta.
    package mutating func handleDeltaBase(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, from owner: NodeID,
        for transaction: CommitRecord.ID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // The first owner's reply may have been enough.
        switch recoveries[transaction]?.deltas[key]?.receive(outcome, from: owner) {
        case nil, .wait: return
        case .write(let record): recoveries[transaction]?.unwritten.append(record)
        case .failed: recoveries[transaction]?.hasFailed = true
        }
        recoveries[transaction]?.deltas[key] = nil
        guard recoveries[transaction]?.deltas.isEmpty == true else { return }
        continueRecovery(of: transaction, context, replica)
    }

    /// Handles the result of reading one part of a commit record. Parts are deleted only after all
    /// keys were written, so a missing part leaves nothing to do.
    package mutating func handleCommitPart(
        _ outcome: ReadCoordinator.Outcome, of transaction: CommitRecord.ID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch outcome {
        case .value(let record):
            let part = CommitRecord(decoding: record.value)
            recoveries[transaction]?.unwritten = part?.records[...] ?? []
            recoveries[transaction]?.hasFailed = part == nil
        case .failed: recoveries[transaction]?.hasFailed = true
        case .absent, .tombstone, .expired, .evicted: break
        }
        continueRecovery(of: transaction, context, replica)
    }

    package mutating func handleRecoveryWrite(
        _ outcome: WriteCoordinator.Outcome, of transaction: CommitRecord.ID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(
            recoveries[transaction]?.outstanding ?? 0 > 0, rule: "C13",
            "a recovery awaits all of its writes")
        recoveries[transaction]?.outstanding -= 1
        if case .failed = outcome { recoveries[transaction]?.hasFailed = true }
        guard recoveries[transaction]?.outstanding == 0 else { return }
        continueRecovery(of: transaction, context, replica)
    }

    /// Writes the next records or reads the next part. Once all writes have succeeded, releases the
    /// intents and deletes the commit record.
    private mutating func continueRecovery(
        of transaction: CommitRecord.ID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var recovery = recoveries.removeValue(forKey: transaction),
            recovery.outstanding == 0, recovery.deltas.isEmpty
        else { invariantFailure(rule: "C13", "a recovery continues after its reads and writes") }
        // The intents stay, and lead to another attempt (rule C4).
        guard !recovery.hasFailed else { return }
        let deadline = context.now.instant + context.timeouts.operation
        let step = recovery.unwritten.takeStep()
        if !step.isEmpty {
            recovery.outstanding = step.count
            // The coordinator reserved the memory before it committed.
            for record in step {
                context.write(record, for: .transactionRecovery(transaction), admission: .reserved)
            }
        } else if let part = recovery.unreadParts.popFirst() {
            context.read(part, under: nil, for: .commitPart(transaction), until: deadline)
        } else {
            context.metrics.transactionsRecovered += 1
            replica.freeIntents(of: transaction)
            context.deleteCommitRecords(recovery.parts)
            let delete = AtomicCommand([Array("delifeq".utf8), recovery.value])
            return context.execute(delete, on: transaction.key)
        }
        recoveries[transaction] = recovery
    }
}

extension NodeTimeouts {
    /// The age at which a replica takes a promise for abandoned.
    var promise: Duration { retry * 2 }
}

extension CommitRecord.ID {
    /// The ID by which a progress report names a Paxos round. No commit record has its index.
    init(round ballot: GrepvineVersion, in partition: Partition) {
        self.init(partition: partition, index: 0, ballot: ballot)
    }
}

extension NodeContext {
    /// Deletes commit records or their parts, once all keys are written or none will be.
    func deleteCommitRecords(_ keys: [GrepvineKey]) {
        for key in keys { write(Record(key, nil, clock.nextBallot(at: now.wall)), for: .cleanup) }
    }
}
