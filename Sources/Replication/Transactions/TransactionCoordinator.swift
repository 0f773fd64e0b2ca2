package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that runs this node's MULTI blocks, scripts and commands on several keys. It locks
/// their keys with intents, and commits them with a commit record (docs/design/atomic-commands.md).
package struct TransactionCoordinator {
    var transactions: [UInt64: RunningTransaction] = [:]
    var transactionQueue = TransactionQueue()
    var spaceReservations = SpaceReservations()
    var commitIDs = CommitIDPool()

    package init() {}

    /// Number of commands, such as BLPOP, that wait for data.
    package var blockedCount: Int { transactions.values.count(where: \.isBlocked) }
    package var hasRequestsInFlight: Bool { blockedCount < transactions.count }

    /// A lower bound on the timestamps that the transactions may still write.
    package var lowestBallot: HybridTimestamp? {
        transactions.values.flatMap(\.ballots.values).min()?.clock
    }

    package var hasReady: Bool { transactionQueue.hasReady }

    /// Returns a transaction whose turn has come, for `startQueued`.
    package mutating func takeReady() -> (id: UInt64, request: RequestID?)? {
        transactionQueue.takeReady().map { ($0, transactions[$0]?.request) }
    }

    /// Starts a transaction. It ends with an `.atomic` response or a failure or, if it needs the
    /// keys that match a pattern, with an effect that asks the runtime to list them.
    package mutating func run(
        _ transaction: Transaction, _ request: RequestID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        // The reservation is counted again below, unless the transaction is refused.
        if transaction.reservedBytes > 0 {
            context.budget.release(MemoryHolder(.transactions, request))
        }
        guard context.requireClusterTime(request) else { return }
        let duration = transaction.blockTimeout ?? context.timeouts.operation
        let id = context.nextID()
        let keys = transaction.keys
        for key in keys { context.hotKeys.record(key) }
        transactions[id] = RunningTransaction(
            request: request, transaction: transaction, keys: keys,
            size: transaction.size, isBlind: transaction.isBlind,
            deadline: duration == .seconds(Int64.max)
                ? .distantFuture : context.now.instant + duration,
            isProbing: transaction.blockTimeout != nil)
        transactions[id]?.hold(0, &context)
        // A single node completes each transaction before it starts the next.
        if transaction.blockTimeout != nil || context.isSoleOwner {
            read(keys, for: id, &context, &replica)
        } else {
            enqueue(id)
        }
    }

    private mutating func enqueue(_ id: UInt64) {
        guard let run = transactions[id] else { return }
        transactionQueue.add(id, keys: run.keys, weight: run.weight)
    }

    /// Starts a transaction whose turn has come. Waiting does not count towards its timeout, unless
    /// the transactions before it are failing.
    package mutating func startQueued(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if run.transaction.blockTimeout == nil {
            guard !run.followsFailure || context.now.instant < run.deadline else {
                return finishTransaction(id, .failure(.queueTimeout), &context, &replica)
            }
            let steps = 1 + run.weight / RunningTransaction.maxStepKeys
            transactions[id]?.deadline = context.now.instant + context.timeouts.operation * steps
        }
        refreshSpaceReports(&context)
        read(formGroup(ledBy: id, context, replica), for: id, &context, &replica)
    }

    mutating func read(
        _ keys: [Key], for id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        var missing = Set(keys).filter { run.values[$0] == nil }.sorted()
        guard run.values.count + missing.count <= Transaction.maxKeys else {
            let text =
                "transaction accesses \(run.values.count + missing.count) keys, the limit"
                + " is \(Transaction.maxKeys); nothing was written"
            return finishTransaction(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        if !run.isBlind, run.followers.isEmpty, missing.count > 4 || replica.store.hasLargeRecords {
            var bytes = run.bytesRead
            for key in missing { bytes += replica.valueLength(of: key, Partition(of: key)) }
            let isTooLarge = bytes > context.limits.maxTransactionReads
            guard !isTooLarge, bytes <= run.allowance(&context) else {
                return stop(id, at: isTooLarge ? .reads : .allowance, &context, &replica)
            }
            run.hold(bytes, &context)
        }
        missing = run.loadLocalChunks(among: missing, &context, &replica)
        run.unread = missing[...]
        transactions[id] = run
        continueReading(id, &context, &replica)
    }

    /// Reads the next keys, or executes the transaction if none is left or a read has failed.
    private mutating func continueReading(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard transactions[id]?.bytesKept ?? 0 <= context.limits.maxTransactionReads else {
            return stop(id, at: .reads, &context, &replica)
        }
        guard var run = transactions.removeValue(forKey: id) else { return }
        guard !run.unread.isEmpty, run.failure == nil else {
            transactions[id] = run
            return verifyIntents(of: run, id, &context, &replica)
        }
        // The reads of a single node finish at once, and each further step would nest its calls.
        let isLocal = context.isSoleOwner
        let keys = run.unread.takeStep { isLocal ? 0 : replica.expectedLength(of: $0, context) }
        run.outstanding = keys.count
        if !run.isProbing {
            context.takeLead(afterConflicts: run.conflicts)
            for key in keys where !InternalKey.contains(key.bytes) {
                run.ballots[key] = context.clock.nextBallot(at: context.now.wall)
            }
            if run.commit == nil, let first = keys.first, let ballot = run.ballots[first] {
                run.lockedAt = context.now.instant
                run.commit = CommitRecord.ID(
                    partition: Partition(of: first), index: commitIDs.allocate(), ballot: ballot)
            }
        }
        transactions[id] = run
        reportProgress(of: run, &context)
        for key in keys {
            let bound = run.transaction.watched[key]?.removalBound
            context.read(
                key, under: run.ballots[key],
                for: .transaction(id, run.commit, removalBound: bound), isRetry: run.conflicts > 0,
                until: context.now.instant + context.timeouts.operation)
        }
    }

    /// Executes a transaction that has read its keys. If that took long, a replica may have ended
    /// the first intent before the last was granted, and will then have rewritten the key of the
    /// commit record. That key is read first, because not every transaction writes it.
    private mutating func verifyIntents(
        of run: RunningTransaction, _ id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let commit = run.commit, run.ballots.count > 1, run.failure == nil,
            !context.isSoleOwner,
            context.now.instant - run.lockedAt > context.timeouts.promise * 3 / 4
        else { return evaluate(id, &context, &replica) }
        context.read(
            commit.key, under: nil, for: .transaction(id, commit, removalBound: nil),
            until: context.operationDeadline)
    }

    /// Keeps the replicas from recovering a large transaction while it performs its next step.
    func reportProgress(of run: RunningTransaction, _ context: inout NodeContext) {
        guard run.isLarge, let commit = run.commit, !context.isSoleOwner else { return }
        for member in context.topology?.members ?? [] {
            _ = context.send(TransactionProgressMessage(commit), 0, to: member.id)
        }
    }

    /// Handles the outcome of reading one of the transaction's keys.
    package mutating func run(
        _ id: UInt64, reading key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if case .failed(let quorumFailure) = outcome {
            transactions[id]?.failure = quorumFailure.failure(naming: { context.name(of: $0) })
        }
        if InternalKey.contains(key.bytes), let commit = transactions[id]?.commit, key == commit.key
        {
            guard outcome.version ?? .zero < commit.ballot else {
                return retryAfterConflict(id, &context, &replica)
            }
            return evaluate(id, &context, &replica)
        }
        // Mutate in place: copying thousands of values once per key would take seconds.
        guard transactions[id]?.recordRead(key, outcome) == true else { return }
        continueReading(id, &context, &replica)
    }

    /// Executes the transaction once all reads have finished. Depending on the result, it then
    /// reads more keys, blocks, replies or commits.
    mutating func evaluate(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        if let failure = run.failure { return conclude(id, failure, &context, &replica) }
        let isUnchanged = run.transaction.watched.allSatisfy {
            run.versions[$0.key]?.isUnchanged(since: $0.value) == true
        }
        guard isUnchanged else {
            return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
        }
        let values: [Key: StoredValue?]
        do throws(Failure) {
            values = try run.completeValues()
        } catch {
            transactions[id] = run
            return conclude(id, error, &context, &replica)
        }
        let execution = execute(run, on: values, &context, &replica)
        let (assumed, meter) = (execution.assumedKeys, execution.result.meter)
        if !execution.isFinal, !run.followers.isEmpty {
            dissolveGroup(ledBy: id)
            (run.followers, run.runsAlone) = ([], true)
        }
        // A script may have looped only because this node has no copy of a key.
        if let limit = meter.exceeded,
            limit != .time || assumed.allSatisfy({ context.isOwner(of: Partition(of: $0)) })
        {
            return stop(id, at: limit, &context, &replica)
        }
        if !assumed.isEmpty, execution.result.missingInput == nil {
            return rerun(id, with: assumed, after: meter.time, &context, &replica)
        }
        (run.reply, run.messages) = (execution.reply, execution.result.messages)
        run.bytesRead += execution.chunkBytes
        run.hold(run.bytesKept + meter.bytes, &context)
        transactions[id]?.messages = run.messages
        switch execution.result.missingInput {
        case .keys(let keys):
            return rerun(id, with: keys + assumed, after: meter.time, &context, &replica)
        case .listing(let selection):
            cancel(id, &context, &replica)
            return context.effects.append(.listKeys(selection, run.request))
        case nil: if startCountingReceivers(for: id, &context) { return }
        }
        let isUnmodified = execution.result.isUnmodified && run.chunks.unavailable.isEmpty
        var changed: [Key: StoredValue?] =
            isUnmodified ? [:] : execution.changes(from: run.values, run.versions)
        if !run.followers.isEmpty {
            executeFollowers(of: &run, after: execution, &changed, &context, &replica)
            transactions[id]?.followers = run.followers
        }
        guard !changed.isEmpty else {
            if run.transaction.blockTimeout != nil, run.reply == .null {
                transactions[id]?.transaction.rewrite(execution.result.rewrittenCommand)
                return block(id, &context, &replica)
            }
            // Followers, messages and tracking rely on finishing while the keys are locked.
            if run.ballots.count > RunningTransaction.maxStepKeys, !context.isSoleOwner,
                run.followers.isEmpty, run.messages.isEmpty, run.transaction.tracking == .none,
                run.transaction.blockTimeout == nil, context.slice.isOver
            {
                run.stage = .releasing
                transactions[id] = run
                return context.schedule(.transactionRetry(id), after: .milliseconds(1))
            }
            return finishTransaction(id, .atomic(run.reply, .zero), &context, &replica)
        }
        guard !run.isProbing else {
            run.isProbing = false
            run.reset()
            transactions[id] = run
            return context.isSoleOwner
                ? read(run.keys, for: id, &context, &replica) : enqueue(id)
        }
        run.admission = WriteAdmission(changing: run.values, to: changed)
        run.records = changed.sorted { $0.key < $1.key }.flatMap { key, value in
            run.ballots[key].map { context.records(of: key, value, under: $0) } ?? []
        }
        run.findDroppedChunks()
        if run.transaction.tracking != .none {
            context.events.append(
                .trackedWritesBegan(run.records.map(\.key), session: run.request.session))
        }
        transactions[id] = run
        beginWriting(id, &context, &replica)
    }

    /// Ends an attempt that wrote all of its records or, with a failure, none of them.
    mutating func conclude(
        _ id: UInt64, _ failure: Failure?, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        deleteObsoleteChunks(of: id, isCommitted: failure == nil, &context, replica)
        if let failure {
            if failure.code == .conflict { return retryAfterConflict(id, &context, &replica) }
            dissolveGroup(ledBy: id)
            // The failure may be due to a follower, so the leader tries again alone.
            return !run.followers.isEmpty && context.now.instant < run.deadline
                ? pause(id, for: .zero, &context, &replica)
                : finishTransaction(id, .failure(failure), &context, &replica)
        }
        // The blocking command wrote only bookkeeping, such as a new consumer, and found no data.
        if run.transaction.blockTimeout != nil, run.reply == .null {
            return block(id, &context, &replica)
        }
        finishTransaction(id, .atomic(run.reply, .zero), &context, &replica)
    }

    /// Releases the transaction's locks (intents) on the keys that it does not write, its commit
    /// ID and its reserved memory. A write releases the lock on its own key.
    private mutating func releaseIntents(
        _ id: UInt64, willRetry: Bool = false, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        // If the replicas reject the write of a single-key transaction, its intent remains.
        let hasWritten = run.isCommitted || run.stage == .writing && run.failure == nil
        let written = hasWritten ? Set(run.records.map(\.key)) : []
        for key in run.ballots.keys.sorted() where !written.contains(key) {
            replica.releaseEverywhere(run.ballots[key], on: key, willRetry: willRetry, &context)
        }
        if let commit = run.commit { commitIDs.release(commit.index) }
        context.deleteCommitRecords(run.commitParts.map(\.key))
        spaceReservations.release(run.space)
        transactions[id]?.commitParts = []
        transactions[id]?.space = SpaceClaim()
        transactions[id]?.ballots = [:]
        transactions[id]?.commit = nil
    }

    /// Releases the next intents of a transaction that writes nothing, and replies after the last.
    private mutating func continueReleasing(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        if run.unread.isEmpty { run.unread = ArraySlice(run.ballots.keys.sorted()) }
        for key in run.unread.takeStep(size: { $0.bytes.count }) {
            replica.releaseEverywhere(run.ballots[key], on: key, &context)
        }
        if run.unread.isEmpty {
            transactions[id]?.ballots = [:]
            return finishTransaction(id, .atomic(run.reply, .zero), &context, &replica)
        }
        transactions[id] = run
        reportProgress(of: run, &context)
        context.schedule(.transactionRetry(id), after: .milliseconds(1))
    }

    /// Removes a transaction that has written nothing, without a reply.
    mutating func cancel(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        releaseIntents(id, &context, &replica)
        if let run = transactions.removeValue(forKey: id) { context.budget.release(run.holder) }
        transactionQueue.remove(id)
    }

    /// Removes the transaction and replies to its client.
    ///
    /// - Parameter isResolved: False if writes of the transaction may still be applied. Its key
    ///   locks (intents) then remain, and the replicas complete or abort it.
    mutating func finishTransaction(
        _ id: UInt64, _ response: Response, isResolved: Bool = true, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if isResolved { releaseIntents(id, &context, &replica) }
        guard let run = transactions.removeValue(forKey: id) else { return }
        spaceReservations.release(run.space)
        context.budget.release(run.holder)
        context.metrics.atomicCommands += 1
        var hasSucceeded = false
        if case .atomic = response {
            hasSucceeded = true
            for (channel, payload) in run.messages {
                context.events.append(.publish(payload, to: channel))
            }
        }
        context.reply(response, to: run.request)
        if run.transaction.tracking != .none {
            let tracked = TrackedTransaction(run, succeeded: hasSucceeded)
            context.events.append(.trackedTransactionFinished(tracked))
        }
        // If it is certain that nothing was written, the followers stay queued.
        let followers = hasSucceeded || !isResolved ? run.followers : []
        let successors =
            finishFollowers(followers, response, &context) + transactionQueue.remove(id)
        if !hasSucceeded {
            for successor in successors { transactions[successor]?.followsFailure = true }
        }
    }

    /// Restarts a transaction that lost a conflict without writing anything, after a randomised
    /// exponential backoff. Gives up at the deadline.
    mutating func retryAfterConflict(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        context.metrics.atomicCommandRetries += 1
        guard let run = transactions[id], context.now.instant < run.deadline else {
            // A blocking command has consumed nothing, so it ends like an ordinary timeout.
            if transactions[id]?.transaction.blockTimeout != nil {
                return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
            }
            let text =
                "timed out retrying after conflicts with concurrent writes; nothing was written"
            return finishTransaction(id, .failure(Failure(.conflict, text)), &context, &replica)
        }
        releaseIntents(id, willRetry: true, &context, &replica)
        transactions[id]?.conflicts += 1
        transactions[id]?.discoveryTime = .zero
        // The backoff is measured in round trips, because distant nodes take longer to resolve a
        // conflict.
        let roundTrip = context.nearestRoundTrip
        let backoff = Backoff(from: roundTrip * 2, to: roundTrip * 64)
        let maxRoundTrips = UInt64((backoff.delay(doublings: run.attempts) / roundTrip).rounded())
        let random = FastHash.fold(context.nextID(), context.clock.origin)
        pause(id, for: roundTrip * Int(1 + random % maxRoundTrips), &context, &replica)
    }

    mutating func pause(
        _ id: UInt64, for duration: Duration, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        releaseIntents(id, &context, &replica)
        transactions[id]?.attempts += 1
        transactions[id]?.reset()
        transactions[id]?.pauseState = .paused
        context.schedule(.transactionRetry(id), after: duration)
    }

    package mutating func resumeTransaction(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if run.stage == .reserving { return repeatSpaceQueries(of: id, &context, &replica) }
        if run.stage == .releasing { return continueReleasing(id, &context, &replica) }
        guard run.pauseState != .none else { return }
        if run.isProbing, context.slice.isOver { return context.postpone(.probeDue(id)) }
        transactions[id]?.pauseState = .none
        let keys = formGroup(ledBy: id, context, replica) + run.discoveredKeys
        read(keys, for: id, &context, &replica)
    }

    /// Cancels the transactions of a disconnected client. Transactions that have started to write
    /// continue, but neither retry nor block again.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in transactions.keys.sorted() {
            guard let run = transactions[id], run.request.session == session else { continue }
            transactions[id]?.deadline = context.now.instant
            guard run.canBeCancelled else { continue }
            cancel(id, &context, &replica)
        }
    }
}

extension LocalReplica {
    /// Size in bytes assumed for a value that this node does not store.
    private static let remoteValueEstimate = 8 << 10

    /// The expected size in bytes of a value that a transaction is about to read.
    func expectedLength(of key: Key, _ context: borrowing NodeContext) -> Int {
        let partition = Partition(of: key)
        return context.isOwner(of: partition)
            ? valueLength(of: key, partition) : Self.remoteValueEstimate
    }
}

/// Allocates the number that forms part of the key of a transaction's commit record. Numbers are
/// reused, so that deleted commit records leave few tombstones.
struct CommitIDPool {
    private var free: [UInt32] = []
    private var next: UInt32 = 0

    mutating func allocate() -> UInt32 {
        if let id = free.popLast() { return id }
        next += 1
        return next
    }

    /// Returns a number to the pool. Call this only when no write of the transaction can still be
    /// applied.
    mutating func release(_ id: UInt32) { free.append(id) }
}
