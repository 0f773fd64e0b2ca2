package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that runs this node's MULTI blocks, scripts and commands on several keys. It locks
/// their keys with intents, and commits them with a commit record (docs/design/atomic-commands.md).
package struct TransactionCoordinator {
    var transactions: [UInt64: RunningTransaction] = [:]
    private var transactionQueue = TransactionQueue()
    private var spaceReservations = SpaceReservations()
    private var commitIDs = CommitIDPool()
    private var releases = IntentReleases()
    /// The transactions that need the worker thread. Only the first may hold locks.
    private var longRuns: [UInt64] = []
    /// The transaction whose run is on the worker thread, even if it was cancelled.
    private var executing: UInt64?
    private var nextProgressReport = Instant.start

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
        // A tracking client and WATCH rely on locks. A single node gains nothing without them.
        let isOptimistic =
            !context.isSoleOwner && transaction.tracking == .none && transaction.watched.isEmpty
            && transaction.onlyReads
        transactions[id] = RunningTransaction(
            request: request, transaction: transaction, keys: keys,
            size: transaction.size, isBlind: transaction.isBlind,
            deadline: duration == .seconds(Int64.max)
                ? .distantFuture : context.now.instant + duration,
            isProbing: transaction.blockTimeout != nil || isOptimistic)
        transactions[id]?.hold(0, &context)
        if keys.count > RunningTransaction.maxBriefKeys {
            transactions[id]?.isLong = true
            if context.isSoleOwner { context.suspendSoleOwnership(&replica) }
        }
        // A single node completes each transaction before it starts the next.
        if transactions[id]?.isProbing == true || context.isSoleOwner {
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
            transactions[id]?.renewDeadline(context)
        }
        refreshSpaceReports(&context)
        read(formGroup(ledBy: id, context, replica), for: id, &context, &replica)
    }

    /// Begins an attempt by reading its declared keys.
    private mutating func read(
        _ keys: [Key], for id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if !run.isBlind, run.followers.isEmpty, keys.count > 4 || replica.store.hasLargeRecords {
            var bytes = 0
            for key in keys { bytes += replica.valueLength(of: key, Partition(of: key)) }
            let isTooLarge = bytes > context.limits.maxTransactionReads
            guard !isTooLarge, bytes <= run.allowance(&context) else {
                return stop(id, at: isTooLarge ? .reads : .allowance, &context, &replica)
            }
            run.hold(bytes, &context)
        }
        transactions[id]?.removalBound = HybridTimestamp(
            context.now.wall + (.zero - ReadPath.maxTimestampLag))
        read(more: keys.sorted(), for: id, &context, &replica)
    }

    /// Reads distinct keys that the attempt has not read yet.
    private mutating func read(
        more keys: [Key], for id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let count = (transactions[id]?.values.count ?? 0) + keys.count
        guard count <= context.limits.maxTransactionKeys else {
            let text =
                "transaction accesses \(count) keys, the limit is"
                + " \(context.limits.maxTransactionKeys) (client-memory); nothing was written"
            return finishTransaction(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        transactions[id]?.beginReading(keys, &context, &replica)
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
            guard run.stage == .validating else {
                return verifyIntents(of: id, &context, &replica)
            }
            return conclude(id, run.failure, &context, &replica)
        }
        // The reads of a single node finish at once, and each further step would nest its calls.
        let isLocal = context.isSoleOwner
        let keys = run.unread.takeStep(keys: context.stepKeys) {
            isLocal ? 0 : replica.expectedLength(of: $0, context)
        }
        run.outstanding = keys.count
        if run.stage == .reading { run.readKeys += keys.filter { !InternalKey.contains($0.bytes) } }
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
            let wasAbsent = run.stage == .validating && run.versions[key] == .zero
            let bound = wasAbsent ? run.removalBound : run.transaction.watched[key]?.removalBound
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
        of id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let commit = transactions[id]?.commitToVerify(context) else {
            return evaluate(id, &context, &replica)
        }
        context.read(
            commit.key, under: nil, for: .transaction(id, commit, removalBound: nil),
            until: context.operationDeadline)
    }

    /// Keeps the replicas from recovering a large transaction while it performs its next step.
    private func reportProgress(of run: RunningTransaction, _ context: inout NodeContext) {
        if run.isLarge, let commit = run.commit { context.reportProgress(of: commit) }
    }

    /// Handles the outcome of reading one of the transaction's keys.
    package mutating func run(
        _ id: UInt64, reading key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if case .failed(let quorumFailure) = outcome {
            transactions[id]?.failure = context.failure(for: quorumFailure)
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
        takeNextStep(id, &context, &replica)
    }

    /// Continues after the reads or writes of a step. A large transaction lets other work go first.
    package mutating func takeNextStep(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let stage = transactions[id]?.stage else { return }
        if transactions[id]?.isLong == true, context.slice.isOver {
            return context.postpone(.stepDue(id))
        }
        guard stage != .reading, stage != .validating else {
            return continueReading(id, &context, &replica)
        }
        continueWriting(id, &context, &replica)
    }

    /// Executes the transaction once all reads have finished.
    mutating func evaluate(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if let failure = transactions[id]?.checkChunks() {
            return conclude(id, failure, &context, &replica)
        }
        guard let execution = executeBriefly(id, &context, &replica) else { return }
        handle(execution, of: id, &context, &replica)
    }

    /// Returns the result of a run on the node's thread; nil if the transaction ends or is long.
    private mutating func executeBriefly(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> TransactionExecution? {
        guard let run = transactions[id] else { return nil }
        let isUnchanged = run.transaction.watched.allSatisfy {
            run.versions[$0.key]?.isUnchanged(since: $0.value) == true
        }
        guard isUnchanged else {
            finishTransaction(id, .atomic(.null, .zero), &context, &replica)
            return nil
        }
        if !run.isLong, run.chunks.bytes <= RunningTransaction.maxBriefBytes,
            run.discoveryTime <= context.briefRunTime
        {
            let execution = execute(id, run, on: run.completeValues, &context, &replica)
            if execution.meter.exceeded != .time { return execution }
        }
        beginLongRun(id, &context, &replica)
        return nil
    }

    private func execute(
        _ id: UInt64, _ run: RunningTransaction, on values: [Key: StoredValue?],
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> TransactionExecution {
        TransactionTask(id, run, on: values, isBrief: true, &context)
            .execute(context.scriptEngine, clock: context.configuration.cpuClock) {
                replica.localValue(of: $0, &context)
            }
    }

    /// Continues after a run. Depending on the result, the transaction reads more keys, blocks,
    /// replies or commits.
    private mutating func handle(
        _ execution: TransactionExecution, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if !execution.isFinal { dissolveGroup(ledBy: id) }
        if let old = transactions[id]?.provisional, transactions[id]?.isLong == true {
            context.effects.append(.discard(old))
        }
        transactions[id]?.provisional = execution.provisional
        // A script may have looped only because this node has no copy of a key.
        if let limit = execution.meter.exceeded,
            limit != .time || execution.assumedPartitions.allSatisfy({ context.isOwner(of: $0) })
        {
            return stop(id, at: limit, &context, &replica)
        }
        if let selection = execution.neededListing, let request = transactions[id]?.request {
            cancel(id, &context, &replica)
            return context.effects.append(.listKeys(selection, request))
        }
        guard execution.isComplete else {
            return rerun(
                id, with: execution.neededKeys, after: execution.meter.time, &context, &replica)
        }
        transactions[id]?.record(execution, &context)
        if startCountingReceivers(for: id, &context) { return }
        guard var run = transactions.removeValue(forKey: id) else { return }
        var changes = execution.changes
        if !run.followers.isEmpty {
            executeFollowers(of: &run, after: execution, &changes, &context, &replica)
        }
        let hasChanges = !changes.isEmpty || execution.writes != nil
        if hasChanges, !run.isProbing {
            run.writes =
                execution.writes
                ?? TransactionWrites(changes, of: run, chunkSize: context.limits.chunkSize)
        }
        transactions[id] = run
        guard hasChanges else {
            if run.transaction.blockTimeout != nil {
                transactions[id]?.transaction.rewrite(execution.rewrittenCommand)
            } else if run.isProbing, run.readKeys.count > 1 {
                transactions[id]?.stage = .validating
                transactions[id]?.unread = run.readKeys[...]
                return continueReading(id, &context, &replica)
            }
            return conclude(id, nil, &context, &replica)
        }
        guard !run.isProbing else { return beginLocking(id, &context, &replica) }
        if run.transaction.tracking != .none {
            context.events.append(
                .trackedWritesBegan(run.writes.records.map(\.key), session: run.request.session))
        }
        beginWriting(id, &context, &replica)
    }

    /// Starts a transaction again with locks, after it has read without them.
    private mutating func beginLocking(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        // It may now have to wait for a transaction that waits for the worker.
        longRuns.removeAll { $0 == id }
        transactions[id]?.isProbing = false
        transactions[id]?.reset()
        guard context.isSoleOwner, let keys = transactions[id]?.keys else { return enqueue(id) }
        read(keys, for: id, &context, &replica)
    }

    /// Ends an attempt that wrote all of its records or, with a failure, none of them.
    private mutating func conclude(
        _ id: UInt64, _ failure: Failure?, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        deleteObsoleteChunks(of: run, isCommitted: failure == nil, &context, replica)
        if let failure {
            if failure.code == .conflict { return retryAfterConflict(id, &context, &replica) }
            dissolveGroup(ledBy: id)
            // The failure may be due to a follower, so the leader tries again alone.
            return !run.followers.isEmpty && context.now.instant < run.deadline
                ? pause(id, for: .zero, &context, &replica)
                : finishTransaction(id, .failure(failure), &context, &replica)
        }
        // A blocking command that has found no data may have written a new consumer.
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
        releases.begin(run, willRetry: willRetry, &commitIDs, &context, &replica)
        context.deleteCommitRecords(run.commitParts.map(\.key))
        spaceReservations.release(run.space)
        transactions[id]?.commitParts = []
        transactions[id]?.space = SpaceClaim()
        transactions[id]?.ballots = [:]
        transactions[id]?.commit = nil
    }

    package mutating func continueReleases(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        releases.advance(&commitIDs, &context, &replica)
    }

    /// Removes a transaction that has written nothing, without a reply.
    mutating func cancel(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        releaseIntents(id, &context, &replica)
        if let run = transactions.removeValue(forKey: id) { context.budget.release(run.holder) }
        if executing == id { context.effects.append(.cancelExecution) }
        transactionQueue.remove(id)
    }

    /// Removes the transaction and replies to its client.
    ///
    /// - Parameter isResolved: False if writes of the transaction may still be applied. Its key
    ///   locks (intents) then remain, and the replicas complete or abort it.
    private mutating func finishTransaction(
        _ id: UInt64, _ response: Response, isResolved: Bool = true, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if isResolved { releaseIntents(id, &context, &replica) }
        guard let run = transactions.removeValue(forKey: id) else { return }
        if run.isLong { context.effects.append(.discard(run)) }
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
    private mutating func retryAfterConflict(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        context.metrics.atomicCommandRetries += 1
        // Writers could otherwise starve a transaction that only reads.
        if let run = transactions[id], run.isProbing, run.transaction.blockTimeout == nil,
            run.conflicts > 0 || run.isLong
        {
            transactions[id]?.conflicts = 0
            transactions[id]?.discoveryTime = .zero
            return beginLocking(id, &context, &replica)
        }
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
        guard run.pauseState != .none else { return }
        if run.isProbing, context.slice.isOver { return context.postpone(.probeDue(id)) }
        transactions[id]?.pauseState = .none
        read(formGroup(ledBy: id, context, replica), for: id, &context, &replica)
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

    /// Deletes the chunks that an attempt has made obsolete: those it dropped if it committed, and
    /// those it added if it wrote nothing.
    private func deleteObsoleteChunks(
        of run: RunningTransaction, isCommitted: Bool, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard isCommitted else {
            for chunk in run.writes.chunks where !run.canBeCancelled {
                guard let (key, name) = InternalKey.parseChunk(chunk.key.bytes) else { continue }
                replica.deleteChunks([name], of: key, &context)
            }
            return
        }
        for (key, names) in run.writes.droppedChunks {
            replica.deleteChunks(names, of: key, &context)
        }
    }
}

/// Runs that would hold up the node's other clients. They are performed on a worker thread, one at
/// a time, while their keys stay locked.
extension TransactionCoordinator {
    private mutating func beginLongRun(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        transactions[id]?.isLong = true
        dissolveGroup(ledBy: id)
        guard !context.isSoleOwner else {
            // The locks of a sole owner are not logged, so the transaction takes them again.
            releaseIntents(id, &context, &replica)
            context.suspendSoleOwnership(&replica)
            return beginLocking(id, &context, &replica)
        }
        transactions[id]?.stage = .executing
        if !longRuns.contains(id) { longRuns.append(id) }
        advanceLongRuns(&context)
        guard longRuns.first != id else {
            if let run = transactions[id] { reportProgress(of: run, &context) }
            return
        }
        releaseIntents(id, &context, &replica)
        transactions[id]?.reset()
        transactions[id]?.stage = .waitingForWorker
    }

    /// Lets the first transaction that still needs the worker read its keys, or starts its run.
    private mutating func advanceLongRuns(_ context: inout NodeContext) {
        longRuns.removeAll { transactions[$0].map { !$0.mayRunAgain || $0.isBlocked } ?? true }
        guard executing == nil, let id = longRuns.first, let run = transactions[id] else { return }
        if run.stage == .waitingForWorker {
            transactions[id]?.stage = .reading
            transactions[id]?.pauseState = .paused
            transactions[id]?.renewDeadline(context)
            context.schedule(.transactionRetry(id), after: .zero)
        } else if run.stage == .executing {
            executing = id
            context.metrics.longTransactionRuns += 1
            let task = TransactionTask(id, run, on: run.completeValues, isBrief: false, &context)
            context.effects.append(.execute(task))
        }
    }

    /// Handles the result of `NodeEffect.execute`.
    package mutating func finishLongRun(
        _ execution: TransactionExecution, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard executing == id else { return }
        executing = nil
        defer { advanceLongRuns(&context) }
        guard transactions[id]?.stage == .executing else { return }
        transactions[id]?.stage = .reading
        // A conflict may still follow, and the time of the run does not count against its retries.
        if transactions[id]?.transaction.blockTimeout == nil, transactions[id]?.conflicts == 0 {
            transactions[id]?.deadline = context.operationDeadline + execution.meter.time
        }
        handle(execution, of: id, &context, &replica)
    }

    /// Reports the progress of long runs, and stops watching the keys on which no client is blocked
    /// any more. Called every 100 ms.
    package mutating func tick(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        advanceLongRuns(&context)
        if executing != nil, nextProgressReport <= context.now.instant,
            let commit = longRuns.first.flatMap({ transactions[$0]?.commit })
        {
            nextProgressReport = context.now.instant + context.timeouts.retry
            context.reportProgress(of: commit)
        }
        guard !replica.blockedKeys.isEmpty else { return }
        replica.blockedKeys = transactions.values.reduce(into: []) { $0.formUnion($1.blockedKeys) }
    }
}

extension NodeContext {
    /// The CPU time for which a script or a block may run on the node's thread.
    var briefRunTime: Duration { min(timeouts.briefRun, timeouts.script) }

    /// The number of keys that a transaction reads or writes at a time. Other clients wait for a
    /// step, so it grows only with the round trip that it has to fill.
    var stepKeys: Int {
        let most = RunningTransaction.maxStepKeys
        guard !isSoleOwner else { return most }
        return min(max(most / 4, Int(nearestRoundTrip.wholeMilliseconds) * 50), most)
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

extension NodeLimits {
    /// Maximum size in bytes of the reply to a command, a script or EXEC.
    package var maxReplySize: Int { min(CommandReply.maxSize, clientMemory) }

    /// Maximum size in bytes of the values that a transaction reads.
    var maxTransactionReads: Int { max(2 * clientMemory, 4 * maxValueSize) }

    /// Maximum number of keys of a transaction, each of which takes about 512 bytes.
    package var maxTransactionKeys: Int { max(clientMemory, 64 << 20) / 512 }

    /// Maximum number of open promises on a replica.
    var maxPromises: Int { 2 * maxTransactionKeys }
}

extension RunningTransaction {
    var holder: MemoryHolder { MemoryHolder(.transactions, request) }

    /// Whether the transaction waits if it is large and the budget is short.
    var mayWait: Bool { transaction.reservedBytes == 0 && transaction.blockTimeout == nil }

    /// The size in bytes of the values that have been read and are kept.
    var bytesKept: Int { isBlind ? 0 : bytesRead }

    /// The ID of the commit record that must be read before a run, if any; see `verifyIntents`.
    func commitToVerify(_ context: borrowing NodeContext) -> CommitRecord.ID? {
        let isSlow = context.now.instant - lockedAt > context.timeouts.promise * 3 / 4
        return isSlow && ballots.count > 1 && failure == nil && !context.isSoleOwner ? commit : nil
    }

    /// Gives a transaction that has waited for others its whole time.
    mutating func renewDeadline(_ context: borrowing NodeContext) {
        guard transaction.blockTimeout == nil else { return }
        deadline =
            context.now.instant + context.timeouts.operation * (1 + weight / Self.maxStepKeys)
    }

    /// Keeps the result of a complete run.
    mutating func record(_ execution: TransactionExecution, _ context: inout NodeContext) {
        (reply, messages) = (execution.reply, execution.messages)
        bytesRead += execution.chunkBytes
        hold(bytesKept + execution.meter.bytes, &context)
    }

    /// The limit for one run. A long block gets enough time for ordinary commands.
    func timeLimit(_ context: borrowing NodeContext) -> Duration {
        let limit = context.timeouts.script
        guard case .commands(let commands) = transaction.body else { return limit }
        return limit + min(Duration.microseconds(30 * commands.count), limit * 6)
    }

    /// Maximum bytes that the transaction may add and publish. Its arguments exist already.
    func maxGrowth(_ context: borrowing NodeContext) -> Int {
        let limit = max(context.limits.clientMemory / 2, 2 * context.clusterMaxValueSize)
        return min(RecordStore.maxBatchSize, max(limit, size))
    }

    /// The bytes that the transaction may take now without waiting.
    func allowance(_ context: inout NodeContext) -> Int {
        guard mayWait, context.budget.isShort || !context.hasFewPendingReplies else { return .max }
        if context.hasFewPendingReplies, context.budget.hasRoom(for: holder) { return .max }
        return MemoryBudget.largeSize + 2 * size + bytesKept
            + context.budget.bytes(of: MemoryHolder(.reads, request))
    }

    /// Counts the transaction's arguments and `bytes` more in the budget, unless they are small.
    func hold(_ bytes: Int, _ context: inout NodeContext) {
        let total = max(size + bytes, transaction.reservedBytes)
        if total >= MemoryBudget.smallSize { context.budget.hold(total, for: holder) }
    }
}

/// The limits on the time and memory of transactions (docs/design/data-types.md).
extension TransactionCoordinator {
    /// Ends a transaction that has exceeded a limit before it has written anything. If it only
    /// lacks memory, it starts again with a reservation.
    mutating func stop(
        _ id: UInt64, at limit: RunMeter.Limit, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        let text: String
        switch limit {
        case .time: text = "\(run.timeLimit(context).wholeMilliseconds) ms (script-time-limit)"
        case .reads: text = "\(context.limits.maxTransactionReads) bytes of reads (client-memory)"
        case .writes: text = "\(run.maxGrowth(context)) bytes of writes and messages"
        case .allowance:
            // A waiting transaction has no locks, no place in the queue and no other reservation.
            cancel(id, &context, &replica)
            context.budget.release(MemoryHolder(.reads, run.request))
            run.hold(0, &context)
            var transaction = run.transaction
            transaction.reservedBytes = run.size + context.limits.clientMemory / 4
            return context.wait(
                for: transaction.reservedBytes, run.holder,
                then: .transaction(transaction, run.request))
        }
        let cause = "script or transaction exceeded the limit of " + text
        let failure = Failure(.tooLarge, cause: cause, outcome: .notApplied)
        finishTransaction(id, .failure(failure), &context, &replica)
    }

    /// Reads the further keys that a run has asked for, and runs the transaction again.
    private mutating func rerun(
        _ id: UInt64, with keys: [Key], after time: Duration, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        transactions[id]?.discoveryTime += time
        guard !keys.isEmpty, let total = transactions[id]?.discoveryTime,
            let limit = transactions[id]?.timeLimit(context), total < limit * 4
        else { return stop(id, at: .time, &context, &replica) }
        read(more: keys, for: id, &context, &replica)
    }
}

/// The chunk reads of one attempt of a transaction (docs/design/data-types.md). Chunks
/// are immutable, so a transaction locks only their collection. New chunks are stored before the
/// transaction commits, and dropped ones are deleted afterwards.
struct TransactionChunkState {
    /// The keys of the chunks that a quorum does not have, and whether each was evicted.
    var unavailable: [Key: Bool] = [:]
    /// The collections of which a chunk was evicted.
    var evicted: [Key] = []
    /// The total size of the chunks that have been read.
    var bytes = 0
}

extension RunningTransaction {
    /// Prepares to read more keys, and takes the chunks among them from the local replica.
    fileprivate mutating func beginReading(
        _ keys: [Key], _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        // Growing a large dictionary would stall the node.
        let count = values.count + keys.count
        values.reserveCapacity(count)
        versions.reserveCapacity(count)
        if !isProbing { ballots.reserveCapacity(count) }
        unread = keys[...]
        guard keys.last.map({ InternalKey.contains($0.bytes) }) == true else { return }
        unread = []
        for key in keys {
            if InternalKey.contains(key.bytes), let chunk = replica.localValue(of: key, &context) {
                values[key] = chunk
                bytesRead += chunk.sizeBound
                chunks.bytes += chunk.sizeBound
            } else {
                unread.append(key)
            }
        }
    }

    /// Returns the failure of a read, or the reason why the chunks that were read are not usable:
    /// `conflict` if one is missing, because a writer may have replaced it after its collection was
    /// read, or `dataLoss` if an earlier attempt missed a chunk of the same version.
    fileprivate mutating func checkChunks() -> Failure? {
        guard failure == nil, !chunks.unavailable.isEmpty else { return failure }
        let unavailable = chunks.unavailable.sorted { $0.key < $1.key }
        for (chunk, wasEvicted) in unavailable.filter(\.value) + unavailable.filter({ !$0.value }) {
            guard let (key, name) = InternalKey.parseChunk(chunk.bytes),
                !chunks.evicted.contains(key),
                let root = values[key] ?? nil, RootRecord.chunkNames(in: root.bytes).contains(name)
            else { continue }
            if wasEvicted {
                chunks.evicted.append(key)
                continue
            }
            guard versionWithMissingChunks != versions[key] else { return .chunkLost(of: key) }
            versionWithMissingChunks = versions[key]
            return Failure(.conflict, "a chunk was replaced during the read; nothing was written")
        }
        return nil
    }

    /// The values to execute the transaction on: those read, without the evicted collections.
    fileprivate var completeValues: [Key: StoredValue?] {
        chunks.evicted.reduce(into: values) { $0[$1] = .some(nil) }
    }
}

/// The write phase of a transaction: it reserves memory on the owners, stores the commit record and
/// then writes the keys (docs/design/atomic-commands.md).
extension TransactionCoordinator {
    /// Starts the write phase of a transaction that has executed.
    private mutating func beginWriting(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var writes = transactions[id]?.writes else { return }
        guard writes.batchSize <= RecordStore.maxBatchSize else {
            let failure = Self.tooLarge(writes.batchSize, limit: RecordStore.maxBatchSize)
            return conclude(id, failure, &context, &replica)
        }
        // A value that is no longer than a compressed one can still take more memory.
        if replica.store.isOvercommitted, writes.records.contains(where: { $0.kind == .value }) {
            writes.admission = .ordinary
            transactions[id]?.writes.admission = .ordinary
        }
        guard writes.count > 1 else { return commit(id, &context, &replica) }
        guard context.isSoleOwner else { return reserveSpace(for: id, &context, &replica) }
        guard !context.configuration.plantedBugs.contains(.unbatchedTransactions) else {
            transactions[id]?.unwritten = (writes.chunks + writes.records)[...]
            return writeStep(.writing, of: id, &context)
        }
        let failure = replica.writeLocally(
            batch: writes.chunks + writes.records, writes.admission, &context)
        if failure == nil { transactions[id]?.stage = .writing }
        conclude(id, failure, &context, &replica)
    }

    /// Commits a transaction whose memory is reserved and whose new chunks are stored.
    private mutating func commit(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let records = transactions[id]?.writes.records else { return }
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
    private mutating func refreshSpaceReports(_ context: inout NodeContext) {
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
        var writes = run.writes
        writes.countCompression(in: replica.store)
        var claim = SpaceClaim(writes, context)
        replica.compress(toFit: claim.need(on: context.id).memory)
        spaceReservations.record(free: replica.freeSpace, of: context.id, now: now)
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
    private mutating func repeatSpaceQueries(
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
            guard !run.writes.chunks.isEmpty else { return commit(id, &context, &replica) }
            transactions[id]?.unwritten = run.writes.chunks[...]
            return writeStep(.storingChunks, of: id, &context)
        }
        guard run.space.pending.isEmpty else { return }
        if let full = run.space.refused.first {
            context.metrics.overloaded += 1
            return conclude(id, context.outOfSpace(on: full), &context, &replica)
        }
        let cause = "too few owners of the keys replied"
        conclude(id, Failure(.unavailable, cause: cause, outcome: .notApplied), &context, &replica)
    }

    /// Writes the commit record, or its next part if the records are too large for one step. The
    /// commit record then lists the parts in place of the records.
    private mutating func writeCommitRecord(
        of id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id], let commitID = run.commit else { return }
        let step = Array(run.unwritten.takeStep())
        let isPart = !step.isEmpty && step.count < run.writes.records.count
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
    private mutating func writeStep(
        _ stage: RunningTransaction.Stage, of id: UInt64, _ context: inout NodeContext
    ) {
        guard var run = transactions[id] else { return }
        run.stage = stage
        let step = run.unwritten.takeStep(keys: context.stepKeys)
        run.outstanding = step.count
        transactions[id] = run
        reportProgress(of: run, &context)
        // Writes that have the same admission everywhere are sent in batches, and as deltas.
        let isReserved = run.space.isGrantedEverywhere
        for record in step {
            context.write(
                record, for: .transaction(id, isCommitted: run.isCommitted),
                isSingleRecord: stage == .writing && run.writes.records.count == 1,
                admission: isReserved ? .reserved : run.writes.admission,
                level: run.transaction.writeLevel, reservedOn: isReserved ? [] : run.space.granted)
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
        if transactions[id]?.outstanding == 0 { takeNextStep(id, &context, &replica) }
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
            transactions[id]?.unwritten = run.writes.records[...]
            return writeStep(.writing, of: id, &context)
        case _ where !run.unwritten.isEmpty: return writeStep(run.stage, of: id, &context)
        case .storingChunks: return commit(id, &context, &replica)
        case .reading, .waitingForWorker, .executing, .validating, .reserving, .writing: break
        }
        if run.isCommitted, let commit = run.commit { context.deleteCommitRecords([commit.key]) }
        conclude(id, nil, &context, &replica)
    }
}

/// A queued transaction that commits together with a running one, its leader.
struct TransactionFollower {
    let id: UInt64
    var reply = CommandReply.null
}

/// Group commit (docs/design/atomic-commands.md). A transaction that starts an attempt also locks
/// the keys of the transactions that wait only for it, executes them in order and writes the
/// combined result.
///
/// Followers stay in the `TransactionQueue`, behind their leader. A follower that is dropped from
/// its group before anything is written therefore starts later like any other transaction.
extension TransactionCoordinator {
    /// Bounds on a group's weight and on the size of its values, which it must read in one step.
    /// A value counts once for each member that accesses it, because all members execute without
    /// a pause for the node's other work.
    private static let maxGroupWeight = 256
    private static let maxGroupBytes = RunningTransaction.maxStepBytes / 2
    /// No further follower executes once the group's scripts have run for this long.
    private static let maxGroupTime = Duration.milliseconds(25)

    /// Chooses the followers for a transaction's next attempt. Returns the keys of the whole group.
    private mutating func formGroup(
        ledBy id: UInt64, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> [Key] {
        guard let leader = transactions[id] else { return [] }
        guard leader.mayJoinGroup, transactionQueue.hasSuccessors(id) else { return leader.keys }
        var (keys, weight, bytes) = (leader.keys, leader.weight, 0)
        var known = Set(keys)
        for key in keys { bytes += replica.expectedLength(of: key, context) }
        let followers = transactionQueue.followers(of: id, atMost: Self.maxGroupWeight) { next in
            guard let run = transactions[next], run.mayJoinGroup, !run.followsFailure,
                run.isBlind == leader.isBlind,
                run.transaction.writeLevel == leader.transaction.writeLevel,
                weight + run.weight <= Self.maxGroupWeight
            else { return false }
            var size = bytes
            for key in run.keys { size += replica.expectedLength(of: key, context) }
            guard size <= Self.maxGroupBytes else { return false }
            for key in run.keys where known.insert(key).inserted { keys.append(key) }
            (weight, bytes) = (weight + run.weight, size)
            return true
        }
        transactions[id]?.followers = followers.map { TransactionFollower(id: $0) }
        return keys
    }

    /// Executes the followers in order after their leader, and adds their writes to `changes`. Each
    /// gets only its declared keys. The group ends before the first follower that needs more.
    private mutating func executeFollowers(
        of run: inout RunningTransaction, after leader: TransactionExecution,
        _ changes: inout [Key: StoredValue?], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let candidates = run.followers
        run.followers = []
        var (time, replySize) = (leader.meter.time, leader.reply.footprint)
        var valueBytes = leader.valueBytes
        var memory = leader.meter.bytes
        defer { run.hold(run.bytesKept + memory, &context) }
        for (index, follower) in candidates.enumerated() {
            guard time < Self.maxGroupTime, valueBytes < Self.maxGroupBytes,
                replySize < context.limits.maxUnencodedReplyBytes
            else { return }
            // The follower's client may have disconnected.
            guard var next = transactions[follower.id] else { continue }
            next.versions = run.versions
            var values = [Key: StoredValue?](minimumCapacity: next.keys.count)
            for key in next.keys { values[key] = changes[key] ?? run.values[key] }
            let execution = execute(follower.id, next, on: values, &context, &replica)
            guard execution.isFinal else { return excludeFromGroups(candidates[index...]) }
            // A key stays in `changes` even if its value is restored, so that WATCH notices.
            changes.merge(execution.changes) { $1 }
            run.followers.append(TransactionFollower(id: follower.id, reply: execution.reply))
            memory += execution.meter.bytes
            run.bytesRead += execution.chunkBytes
            valueBytes += execution.valueBytes
            time += execution.meter.time
            replySize += execution.reply.footprint
        }
    }

    /// Ends a group that has written nothing. Its transactions then run one at a time.
    private mutating func dissolveGroup(ledBy id: UInt64) {
        guard let followers = transactions[id]?.followers, !followers.isEmpty else { return }
        transactions[id]?.followers = []
        transactions[id]?.runsAlone = true
        excludeFromGroups(followers[...])
    }

    /// Makes transactions run alone, so that their keys are locked in vain at most once.
    private mutating func excludeFromGroups(_ followers: ArraySlice<TransactionFollower>) {
        for follower in followers { transactions[follower.id]?.runsAlone = true }
    }

    /// Removes the followers of a group that has committed, or may have, and replies to them.
    ///
    /// - Parameter response: The leader's response. A failure applies to the followers too.
    /// - Returns: The transactions that waited only for the followers.
    private mutating func finishFollowers(
        _ followers: [TransactionFollower], _ response: Response, _ context: inout NodeContext
    ) -> [UInt64] {
        for follower in followers {
            guard let run = transactions.removeValue(forKey: follower.id) else { continue }
            context.budget.release(run.holder)
            context.metrics.atomicCommands += 1
            context.metrics.transactionsGrouped += 1
            if case .failure = response {
                context.reply(response, to: run.request)
            } else {
                context.reply(.atomic(follower.reply, .zero), to: run.request)
            }
        }
        // In reverse order, no follower becomes ready before it is removed.
        return followers.reversed().flatMap { transactionQueue.remove($0.id) }
    }
}

extension RunningTransaction {
    /// Whether the transaction may lead or follow others. Repeated conflicts can be due to a key of
    /// another member.
    fileprivate var mayJoinGroup: Bool {
        !runsAlone && !isLong && !isProbing && conflicts < 2 && transaction.watched.isEmpty
            && transaction.blockTimeout == nil && transaction.tracking == .none
    }
}

/// Blocking commands such as BLPOP, which are transactions that run again until they find data.
extension TransactionCoordinator {
    /// Pauses a blocking command that found no data. It polls again within 100 ms, or earlier if
    /// one of its keys is written.
    mutating func block(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id], context.now.instant < run.deadline else {
            return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
        }
        if let moved = Self.redirectionAfterLeaving(for: run.keys, context, replica) {
            return finishTransaction(id, .atomic(.error(moved), .zero), &context, &replica)
        }
        transactions[id]?.isProbing = true
        transactions[id]?.conflicts = 0
        transactions[id]?.discoveryTime = .zero
        context.budget.release(run.holder)
        run.hold(0, &context)
        transactionQueue.remove(id)
        let remaining =
            run.deadline == .distantFuture ? .seconds(1) : run.deadline - context.now.instant
        pause(
            id, for: min(remaining, .milliseconds(min(100, 10 + Int64(run.attempts)))), &context,
            &replica)
        guard run.blockedKeys.isEmpty else { return }
        let blockedKeys = Set(
            run.keys.map { key in
                key.bytes.withUnsafeBytes {
                    replica.store.hash(of: $0, partition: Partition(of: key))
                }
            })
        transactions[id]?.blockedKeys = blockedKeys
        replica.blockedKeys.formUnion(blockedKeys)
    }

    /// The MOVED error that sends a blocked Redis Cluster client to its keys' master before this
    /// node shuts down. Nil while the node is a member, which can wait for any key.
    private static func redirectionAfterLeaving(
        for keys: [Key], _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> String? {
        guard context.configuration.respMode == .cluster,
            context.topology?.position(of: context.id) == nil, let key = keys.first
        else { return nil }
        return context.redirection(for: Slot(of: key), replica)
    }

    /// Wakes the client that has been blocked longest on a key that was just written. The client's
    /// command runs after one round trip, by when the other replicas should have the write too.
    package mutating func wakeBlockedClient(at key: KeyHash, _ context: inout NodeContext) {
        let first = transactions.filter { $1.pauseState == .paused && $1.blockedKeys.contains(key) }
            .keys.min()
        guard let first else { return }
        transactions[first]?.pauseState = .woken
        context.schedule(.transactionRetry(first), after: context.nearestRoundTrip)
    }

    package mutating func unblock(
        _ session: UInt64, withError: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let blocked = transactions.first { $1.request.session == session && $1.isBlocked }
        guard let id = blocked?.key else { return false }
        let text = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        finishTransaction(id, .atomic(withError ? .error(text) : .null, .zero), &context, &replica)
        return true
    }
}
