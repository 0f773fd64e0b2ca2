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

    package var hasRequestsInFlight: Bool { !transactions.isEmpty }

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
        _ transaction: Transaction, _ request: RequestID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // The reservation is counted again below, unless the transaction is refused.
        if transaction.reservedBytes > 0 {
            context.budget.release(MemoryHolder(.transactions, request))
        }
        guard context.requireClusterTime(request) else { return }
        let id = context.nextID()
        let keys = transaction.keys
        var members = [TransactionGroup.Member(transaction, keys: keys, of: id)]
        var weight = members[0].weight
        for next in transaction.pipeline {
            let member = TransactionGroup.Member(next, keys: next.keys, of: id)
            weight += member.weight
            guard weight <= TransactionGroup.maxWeight else { break }
            members.append(member)
        }
        for member in members { for key in member.keys { context.hotKeys.record(key) } }
        transactions[id] = RunningTransaction(
            request: request, members: members, size: transaction.size,
            isBlind: transaction.isBlind, deadline: context.operationDeadline,
            isProbing: startsWithoutLocks(members, context, replica))
        transactions[id]?.hold(0, context)
        if keys.count > RunningTransaction.maxBriefKeys {
            transactions[id]?.isLong = true
            if context.isSoleOwner { context.suspendSoleOwnership(replica) }
        }
        // A single node completes each transaction before it starts the next.
        if transactions[id]?.isProbing == true || context.isSoleOwner {
            beginAttempt(id, context, replica)
        } else {
            enqueue(id, context, replica)
        }
    }

    private func startsWithoutLocks(
        _ members: [TransactionGroup.Member], _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let transaction = members[0].transaction
        if transaction.blockTimeout != nil {
            return transaction.onlyReads
                || !transaction.awaitedKeys.contains {
                    transactionQueue.contains($0)
                        || replica.valueLength(of: $0, Partition(of: $0)) > 0
                }
        }
        // A tracking client and WATCH rely on locks. A single node gains nothing without them.
        return !context.isSoleOwner && transaction.tracking == .none && transaction.watched.isEmpty
            && members.allSatisfy(\.transaction.onlyReads)
    }

    private mutating func enqueue(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let members = transactions[id]?.members else { return }
        var (keys, seen) = (members[0].keys, Set<GrepvineKey>())
        if members.count > 1 { keys = members.flatMap(\.keys).filter { seen.insert($0).inserted } }
        transactionQueue.add(id, keys: keys, weight: members.reduce(0) { $0 + $1.weight })
        joinGroupInProgress(id, context, replica)
    }

    /// Starts a transaction whose turn has come. Waiting does not count towards its timeout, unless
    /// the transactions before it are failing.
    package mutating func startQueued(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        guard !run.followsFailure || context.now.instant < run.deadline else {
            return finishTransaction(id, .failure(.queueTimeout), context, replica)
        }
        transactions[id]?.renewDeadline(context)
        refreshSpaceReports(context)
        beginAttempt(id, context, replica)
    }

    /// Begins an attempt by reading the declared keys of the transaction and of its followers.
    private mutating func beginAttempt(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let keys = formGroup(ledBy: id, context, replica)
        guard let run = transactions[id] else { return }
        if !run.isBlind, run.group.isEmpty, keys.count > 4 || replica.store.hasLargeRecords {
            var bytes = 0
            for key in keys { bytes += replica.valueLength(of: key, Partition(of: key)) }
            let isTooLarge = bytes > context.limits.maxTransactionReads
            guard !isTooLarge, bytes <= run.allowance(context) else {
                return stop(id, at: isTooLarge ? .reads : .allowance, context, replica)
            }
            run.hold(bytes, context)
        }
        transactions[id]?.removalBound = HybridTimestamp(
            context.now.wall + (.zero - ReadPath.maxTimestampLag))
        read(more: keys.sorted(), for: id, context, replica)
    }

    /// Reads distinct keys that the attempt has not read yet.
    private mutating func read(
        more keys: [GrepvineKey], for id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let count = (transactions[id]?.values.count ?? 0) + keys.count
        guard count <= context.limits.maxTransactionKeys else {
            let text =
                "transaction accesses \(count) keys, the limit is"
                + " \(context.limits.maxTransactionKeys) (client-memory); nothing was written"
            return finishTransaction(
                id, .failure(GrepvineFailure(.tooLarge, text)), context, replica)
        }
        transactions[id]?.beginReading(keys, context, replica)
        continueReading(id, context, replica)
    }

    /// Reads the next keys, or executes the transaction if none is left or a read has failed.
    private mutating func continueReading(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard transactions[id]?.bytesKept ?? 0 <= context.limits.maxTransactionReads else {
            return stop(id, at: .reads, context, replica)
        }
        guard var run = transactions.removeValue(forKey: id) else { return }
        guard !run.unread.isEmpty, run.failure == nil else {
            transactions[id] = run
            guard run.stage == .validating else {
                return verifyIntents(of: id, context, replica)
            }
            return conclude(id, run.failure, context, replica)
        }
        // The reads of a single node finish at once, and each further step would nest its calls.
        let isLocal = context.isSoleOwner
        let keys = run.unread.takeStep(keys: context.stepKeys) {
            isLocal ? 0 : replica.expectedLength(of: $0, context)
        }
        run.outstanding += keys.count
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
        reportProgress(of: run, context)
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
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let commit = transactions[id]?.commitToVerify(context) else {
            return evaluate(id, context, replica)
        }
        context.read(
            commit.key, under: nil, for: .transaction(id, commit, removalBound: nil),
            until: context.operationDeadline)
    }

    /// Keeps the replicas from recovering a large transaction while it performs its next step.
    private func reportProgress(of run: RunningTransaction, _ context: NodeContext) {
        if run.isLarge, let commit = run.commit { context.reportProgress(of: commit) }
    }

    /// Handles the outcome of reading one of the transaction's keys.
    package mutating func run(
        _ id: UInt64, reading key: GrepvineKey, _ outcome: ReadCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        if case .failed(let quorumFailure) = outcome {
            transactions[id]?.failure = context.failure(for: quorumFailure)
        }
        if InternalKey.contains(key.bytes), let commit = transactions[id]?.commit, key == commit.key
        {
            guard outcome.version ?? .zero < commit.ballot else {
                return retryAfterConflict(id, context, replica)
            }
            return evaluate(id, context, replica)
        }
        if case .value(let record) = outcome, record.value.count >= context.limits.minDeltaSize,
            !context.isSoleOwner
        {
            transactions[id]?.keepAsBase(record)
        }
        // Mutate in place: copying thousands of values once per key would take seconds.
        guard transactions[id]?.recordRead(key, outcome) == true else { return }
        takeNextStep(id, context, replica)
    }

    /// Continues after the reads or writes of a step. A large transaction lets other work go first.
    package mutating func takeNextStep(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let stage = transactions[id]?.stage else { return }
        if transactions[id]?.isLong == true, context.slice.isOver {
            return context.postpone(.stepDue(id))
        }
        guard stage != .reading, stage != .validating else {
            return continueReading(id, context, replica)
        }
        continueWriting(id, context, replica)
    }

    /// Executes the transaction once all reads have finished.
    mutating func evaluate(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let failure = transactions[id]?.checkChunks() {
            return conclude(id, failure, context, replica)
        }
        guard let execution = executeBriefly(id, context, replica) else { return }
        handle(execution, of: id, context, replica)
    }

    /// Returns the result of a run on the node's thread; nil if the transaction ends or is long.
    private mutating func executeBriefly(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> TransactionExecution? {
        guard let run = transactions[id] else { return nil }
        let isUnchanged = run.transaction.watched.allSatisfy {
            run.versions[$0.key]?.isUnchanged(since: $0.value) == true
        }
        guard isUnchanged else {
            transactions[id]?.replies = [.null]
            finishTransaction(id, .atomic(.ok, .zero), context, replica)
            return nil
        }
        if !run.isLong, run.chunks.bytes <= RunningTransaction.maxBriefBytes,
            run.discoveryTime <= context.briefRunTime
        {
            let execution = TransactionTask(id, run, isBrief: true, context)
                .execute(context.scriptEngine, clock: context.configuration.cpuClock) {
                    replica.localValue(of: $0, context)
                }
            if execution.meter.exceeded != .time { return execution }
        }
        beginLongRun(id, context, replica)
        return nil
    }

    /// Continues after a run. Depending on the result, the transaction reads more keys, replies or
    /// commits.
    private mutating func handle(
        _ execution: TransactionExecution, of id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        transactions[id]?.group.truncate(to: execution.replies.count - 1)
        if let old = transactions[id]?.provisional, transactions[id]?.isLong == true {
            context.perform(.discard(old))
        }
        transactions[id]?.provisional = execution.provisional
        // A script may have looped only because this node has no copy of a key.
        if let limit = execution.meter.exceeded,
            limit != .time || execution.assumedPartitions.allSatisfy({ context.isOwner(of: $0) })
        {
            return stop(id, at: limit, context, replica)
        }
        if let selection = execution.neededListing, let request = transactions[id]?.request {
            cancel(id, context, replica)
            return context.perform(.listKeys(selection, request))
        }
        guard execution.isComplete else {
            return rerun(
                id, with: execution.neededKeys, after: execution.meter.time, context, replica)
        }
        transactions[id]?.record(execution, context)
        if startCountingReceivers(for: id, context) { return }
        guard var run = transactions.removeValue(forKey: id) else { return }
        let changes = execution.changes
        let hasChanges = !changes.isEmpty || execution.writes != nil
        if hasChanges, !run.isProbing {
            run.writes =
                execution.writes
                ?? TransactionWrites(changes, of: run, chunkSize: context.limits.chunkSize)
        }
        transactions[id] = run
        guard hasChanges else {
            // A blocking command that has found nothing is woken by any change after its reads.
            let willBlock = run.transaction.blockTimeout != nil && run.replies[0] == .null
            if run.isProbing, run.readKeys.count > 1, !willBlock {
                transactions[id]?.stage = .validating
                transactions[id]?.unread = run.readKeys[...]
                return continueReading(id, context, replica)
            }
            return conclude(id, nil, context, replica)
        }
        guard !run.isProbing else { return beginLocking(id, context, replica) }
        if run.transaction.tracking != .none {
            context.emit(
                .trackedWritesBegan(run.writes.records.map(\.key), session: run.request.session))
        }
        beginWriting(id, context, replica)
    }

    /// Starts a transaction again with locks, after it has read without them.
    private mutating func beginLocking(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // It may now have to wait for a transaction that waits for the worker.
        longRuns.removeAll { $0 == id }
        transactions[id]?.isProbing = false
        transactions[id]?.reset()
        guard context.isSoleOwner else { return enqueue(id, context, replica) }
        beginAttempt(id, context, replica)
    }

    /// Ends an attempt that wrote all of its records or, with a failure, none of them.
    private mutating func conclude(
        _ id: UInt64, _ failure: GrepvineFailure?, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        deleteObsoleteChunks(of: run, isCommitted: failure == nil, context, replica)
        if let failure {
            if failure.code == .conflict { return retryAfterConflict(id, context, replica) }
            dissolveGroup(ledBy: id)
            // The failure may be due to a follower, so the leader tries again alone.
            return !run.group.isEmpty && context.now.instant < run.deadline
                ? pause(id, for: .zero, context, replica)
                : finishTransaction(id, .failure(failure), context, replica)
        }
        finishTransaction(id, .atomic(.ok, .zero), context, replica)
    }

    /// Releases the transaction's locks (intents) on the keys that it does not write, its commit
    /// ID and its reserved memory. A write releases the lock on its own key.
    private mutating func releaseIntents(
        _ id: UInt64, willRetry: Bool = false, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        releases.begin(run, willRetry: willRetry, &commitIDs, context, replica)
        context.deleteCommitRecords(run.commitParts.map(\.key))
        spaceReservations.release(run.space)
        transactions[id]?.commitParts = []
        transactions[id]?.space = SpaceClaim()
        transactions[id]?.ballots = [:]
        transactions[id]?.commit = nil
    }

    package mutating func continueReleases(
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        releases.advance(&commitIDs, context, replica)
    }

    /// Removes a transaction that has written nothing, without a reply.
    mutating func cancel(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        releaseIntents(id, context, replica)
        if let run = transactions.removeValue(forKey: id) { context.budget.release(run.holder) }
        if executing == id { context.perform(.cancelExecution) }
        transactionQueue.remove(id)
    }

    /// Removes the transaction and replies to its client. After an `.atomic` response, each member
    /// of its group gets its own reply.
    ///
    /// - Parameter isResolved: False if writes of the transaction may still be applied. Its key
    ///   locks (intents) then remain, and the replicas complete or abort it.
    private mutating func finishTransaction(
        _ id: UInt64, _ response: Response, isResolved: Bool = true, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if isResolved { releaseIntents(id, context, replica) }
        guard let run = transactions.removeValue(forKey: id) else { return }
        if run.isLong { context.perform(.discard(run)) }
        spaceReservations.release(run.space)
        var hasSucceeded = false
        if case .atomic = response {
            hasSucceeded = true
            for (channel, payload) in run.messages {
                context.emit(.publish(payload, to: channel))
            }
        }
        // If it is certain that nothing was written, the followers stay queued.
        let followers = hasSucceeded || !isResolved ? run.group.followers[...] : []
        let ids = reply(response, to: run, followedBy: followers, context)
        if run.transaction.tracking != .none {
            let tracked = TrackedTransaction(run, succeeded: hasSucceeded)
            context.emit(.trackedTransactionFinished(tracked))
        }
        // In reverse order, no follower becomes ready before it is removed.
        let successors = ids.reversed().flatMap { transactionQueue.remove($0) }
        if !hasSucceeded {
            for successor in successors { transactions[successor]?.followsFailure = true }
        }
    }

    /// Restarts a transaction that lost a conflict without writing anything, after a randomised
    /// exponential backoff. Gives up at the deadline.
    private mutating func retryAfterConflict(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        context.metrics.atomicCommandRetries += 1
        // Writers could otherwise starve a transaction that only reads.
        if let run = transactions[id], run.isProbing, run.conflicts > 0 || run.isLong {
            transactions[id]?.conflicts = 0
            transactions[id]?.discoveryTime = .zero
            return beginLocking(id, context, replica)
        }
        guard let run = transactions[id], context.now.instant < run.deadline else {
            let text =
                "timed out retrying after conflicts with concurrent writes; nothing was written"
            return finishTransaction(
                id, .failure(GrepvineFailure(.conflict, text)), context, replica)
        }
        releaseIntents(id, willRetry: true, context, replica)
        transactions[id]?.conflicts += 1
        transactions[id]?.discoveryTime = .zero
        // The backoff is measured in round trips, because distant nodes take longer to resolve a
        // conflict.
        let roundTrip = context.quorumRoundTrip
        let limit = max(roundTrip * 2, min(roundTrip * 64, context.timeouts.retry))
        let longest = Backoff(from: roundTrip * 2, to: limit).delay(doublings: run.conflicts)
        let random = FastHash.fold(context.nextID(), context.clock.origin)
        let roundTrips = 1 + random % UInt64((longest / roundTrip).rounded())
        pause(id, for: roundTrip * Int(roundTrips), context, replica)
    }

    private mutating func pause(
        _ id: UInt64, for duration: Duration, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        releaseIntents(id, context, replica)
        transactions[id]?.reset()
        transactions[id]?.isPaused = true
        context.schedule(.transactionRetry(id), after: duration)
    }

    package mutating func resumeTransaction(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if run.stage == .reserving { return repeatSpaceQueries(of: id, context, replica) }
        guard run.isPaused else { return }
        transactions[id]?.isPaused = false
        beginAttempt(id, context, replica)
    }

    /// Cancels the transactions of a disconnected client. Those that have started to write, alone
    /// or in a group, continue but do not retry.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in transactions.filter({ $1.request.session == session }).keys.sorted() {
            transactions[id]?.deadline = context.now.instant
            guard let run = transactions[id], run.canBeCancelled, leaveGroup(id) else { continue }
            cancel(id, context, replica)
            if run.transaction.blockTimeout != nil {
                context.reply(.atomic(EmptyResult().reply, .zero), to: run.request)
            }
        }
    }

    /// Deletes the chunks that an attempt has made obsolete: those it dropped if it committed, and
    /// those it added if it wrote nothing.
    private func deleteObsoleteChunks(
        of run: RunningTransaction, isCommitted: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard isCommitted else {
            for chunk in run.writes.chunks where !run.canBeCancelled {
                guard let (key, name) = InternalKey.parseChunk(chunk.key.bytes) else { continue }
                replica.deleteChunks([name], of: key, context)
            }
            return
        }
        for (key, names) in run.writes.droppedChunks {
            replica.deleteChunks(names, of: key, context)
        }
    }
}

/// Runs that would hold up the node's other clients. They are performed on a worker thread, one at
/// a time, while their keys stay locked.
extension TransactionCoordinator {
    private mutating func beginLongRun(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        transactions[id]?.isLong = true
        dissolveGroup(ledBy: id)
        guard !context.isSoleOwner else {
            // The locks of a sole owner are not logged, so the transaction takes them again.
            releaseIntents(id, context, replica)
            context.suspendSoleOwnership(replica)
            return beginLocking(id, context, replica)
        }
        transactions[id]?.stage = .executing
        if !longRuns.contains(id) { longRuns.append(id) }
        advanceLongRuns(context)
        guard longRuns.first != id else {
            if let run = transactions[id] { reportProgress(of: run, context) }
            return
        }
        releaseIntents(id, context, replica)
        transactions[id]?.reset()
        transactions[id]?.stage = .waitingForWorker
    }

    /// Lets the first transaction that still needs the worker read its keys, or starts its run.
    private mutating func advanceLongRuns(_ context: NodeContext) {
        longRuns.removeAll { transactions[$0].map { !$0.mayRunAgain } ?? true }
        guard executing == nil, let id = longRuns.first, let run = transactions[id] else { return }
        if run.stage == .waitingForWorker {
            transactions[id]?.stage = .reading
            transactions[id]?.isPaused = true
            transactions[id]?.renewDeadline(context)
            context.schedule(.transactionRetry(id), after: .zero)
        } else if run.stage == .executing {
            executing = id
            context.metrics.longTransactionRuns += 1
            let task = TransactionTask(id, run, isBrief: false, context)
            context.perform(.execute(task))
        }
    }

    /// Handles the result of `NodeEffect.execute`.
    package mutating func finishLongRun(
        _ execution: TransactionExecution, of id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard executing == id else { return }
        executing = nil
        defer { advanceLongRuns(context) }
        guard transactions[id]?.stage == .executing else { return }
        transactions[id]?.stage = .reading
        // A conflict may still follow, and the time of the run does not count against its retries.
        if transactions[id]?.conflicts == 0 {
            transactions[id]?.deadline = context.operationDeadline + execution.meter.time
        }
        handle(execution, of: id, context, replica)
    }

    /// Reports the progress of long runs. Called every 100 ms.
    package mutating func tick(_ context: NodeContext) {
        advanceLongRuns(context)
        if executing != nil, nextProgressReport <= context.now.instant,
            let commit = longRuns.first.flatMap({ transactions[$0]?.commit })
        {
            nextProgressReport = context.now.instant + context.timeouts.retry
            context.reportProgress(of: commit)
        }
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
        return min(max(most / 4, Int(quorumRoundTrip.wholeMilliseconds) * 50), most)
    }
}

extension LocalReplica {
    /// Size in bytes assumed for a value that this node does not store.
    private static let remoteValueEstimate = 8 << 10

    /// The expected size in bytes of a value that a transaction is about to read.
    func expectedLength(of key: GrepvineKey, _ context: NodeContext) -> Int {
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
    func commitToVerify(_ context: NodeContext) -> CommitRecord.ID? {
        let isSlow = context.now.instant - lockedAt > context.timeouts.promise * 3 / 4
        return isSlow && ballots.count > 1 && failure == nil && !context.isSoleOwner ? commit : nil
    }

    /// Gives a transaction that has waited for others its whole time.
    mutating func renewDeadline(_ context: NodeContext) {
        deadline =
            context.now.instant + context.timeouts.operation * (1 + weight / Self.maxStepKeys)
    }

    /// Keeps the result of a complete run.
    mutating func record(_ execution: TransactionExecution, _ context: NodeContext) {
        (replies, messages) = (execution.replies, execution.messages)
        rewrittenCommand = execution.rewrittenCommand
        bytesRead += execution.chunkBytes
        hold(bytesKept + execution.meter.bytes, context)
    }

    /// Keeps a record that was read, so that its next version can be sent as a delta.
    mutating func keepAsBase(_ record: Record) {
        guard !isProbing, !isBlind, bases.count < Self.maxDeltas,
            !InternalKey.contains(record.key.bytes)
        else { return }
        bases[record.key] = record
    }

    /// The limit for one run. A long block gets enough time for ordinary commands.
    func timeLimit(_ context: NodeContext) -> Duration {
        let limit = context.timeouts.script
        guard case .commands(let commands) = transaction.body else { return limit }
        return limit + min(Duration.microseconds(30 * commands.count), limit * 6)
    }

    /// Maximum bytes that the transaction may add and publish. Its arguments exist already.
    func maxGrowth(_ context: NodeContext) -> Int {
        let limit = max(context.limits.clientMemory / 2, 2 * context.clusterMaxValueSize)
        return min(RecordStore.maxBatchSize, max(limit, size))
    }

    /// The bytes that the transaction may take now without waiting.
    func allowance(_ context: NodeContext) -> Int {
        guard mayWait, context.budget.isShort || !context.hasFewPendingReplies else { return .max }
        if context.hasFewPendingReplies, context.budget.hasRoom(for: holder) { return .max }
        return MemoryBudget.largeSize + 2 * size + bytesKept
            + context.budget.bytes(of: MemoryHolder(.reads, request))
    }

    /// Counts the transaction's arguments and `bytes` more in the budget, unless they are small.
    func hold(_ bytes: Int, _ context: NodeContext) {
        let total = max(size + bytes, transaction.reservedBytes)
        if total >= MemoryBudget.smallSize { context.budget.hold(total, for: holder) }
    }
}

/// The limits on the time and memory of transactions (docs/design/data-types.md).
extension TransactionCoordinator {
    /// Ends a transaction that has exceeded a limit before it has written anything. If it only
    /// lacks memory, it starts again with a reservation.
    mutating func stop(
        _ id: UInt64, at limit: RunMeter.Limit, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        guard run.group.isEmpty else {
            dissolveGroup(ledBy: id)
            return pause(id, for: .zero, context, replica)
        }
        let text: String
        switch limit {
        case .time: text = "\(run.timeLimit(context).wholeMilliseconds) ms (script-time-limit)"
        case .reads: text = "\(context.limits.maxTransactionReads) bytes of reads (client-memory)"
        case .writes: text = "\(run.maxGrowth(context)) bytes of writes and messages"
        case .allowance:
            // A waiting transaction has no locks, no place in the queue and no other reservation.
            cancel(id, context, replica)
            context.budget.release(MemoryHolder(.reads, run.request))
            run.hold(0, context)
            var transaction = run.transaction
            transaction.reservedBytes = run.size + context.limits.clientMemory / 4
            return context.wait(
                for: transaction.reservedBytes, run.holder,
                then: .transaction(transaction, run.request))
        }
        let cause = "script or transaction exceeded the limit of " + text
        let failure = GrepvineFailure(.tooLarge, cause: cause, outcome: .notApplied)
        finishTransaction(id, .failure(failure), context, replica)
    }

    /// Reads the further keys that a run has asked for, and runs the transaction again.
    private mutating func rerun(
        _ id: UInt64, with keys: [GrepvineKey], after time: Duration, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        transactions[id]?.discoveryTime += time
        guard !keys.isEmpty, let total = transactions[id]?.discoveryTime,
            let limit = transactions[id]?.timeLimit(context), total < limit * 4
        else { return stop(id, at: .time, context, replica) }
        read(more: keys, for: id, context, replica)
    }
}

/// The chunk reads of one attempt of a transaction (docs/design/data-types.md). Chunks
/// are immutable, so a transaction locks only their collection. New chunks are stored before the
/// transaction commits, and dropped ones are deleted afterwards.
struct TransactionChunkState {
    /// The keys of the chunks that a quorum does not have, and whether each was evicted.
    var unavailable: [GrepvineKey: Bool] = [:]
    /// The collections of which a chunk was evicted.
    var evicted: [GrepvineKey] = []
    /// The total size of the chunks that have been read.
    var bytes = 0
}

extension RunningTransaction {
    /// Prepares to read more keys, and takes the chunks among them from the local replica.
    fileprivate mutating func beginReading(
        _ keys: [GrepvineKey], _ context: NodeContext, _ replica: LocalReplica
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
            if InternalKey.contains(key.bytes), let chunk = replica.localValue(of: key, context) {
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
    fileprivate mutating func checkChunks() -> GrepvineFailure? {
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
            return GrepvineFailure(
                .conflict, "a chunk was replaced during the read; nothing was written")
        }
        return nil
    }

    /// The values to execute the transaction on: those read, without the evicted collections.
    var completeValues: [GrepvineKey: StoredValue?] {
        chunks.evicted.reduce(into: values) { $0[$1] = .some(nil) }
    }
}

/// The write phase of a transaction: it reserves memory on the owners, stores the commit record and
/// then writes the keys (docs/design/atomic-commands.md).
extension TransactionCoordinator {
    /// Starts the write phase of a transaction that has executed.
    private mutating func beginWriting(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var writes = transactions[id]?.writes else { return }
        guard writes.batchSize <= RecordStore.maxBatchSize else {
            let failure = Self.tooLarge(writes.batchSize, limit: RecordStore.maxBatchSize)
            return conclude(id, failure, context, replica)
        }
        // A value that is no longer than a compressed one can still take more memory.
        if replica.store.isOvercommitted, writes.records.contains(where: { $0.kind == .value }) {
            writes.admission = .ordinary
            transactions[id]?.writes.admission = .ordinary
        }
        guard writes.count > 1 else { return commit(id, context, replica) }
        guard context.isSoleOwner else { return reserveSpace(for: id, context, replica) }
        guard !context.configuration.plantedBugs.contains(.unbatchedTransactions) else {
            transactions[id]?.unwritten = (writes.chunks + writes.records)[...]
            return writeStep(.writing, of: id, context)
        }
        let failure = replica.writeLocally(
            batch: writes.chunks + writes.records, writes.admission, context)
        if failure == nil { transactions[id]?.stage = .writing }
        conclude(id, failure, context, replica)
    }

    /// Commits a transaction whose memory is reserved and whose new chunks are stored.
    private mutating func commit(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let records = transactions[id]?.writes.records else { return }
        transactions[id]?.unwritten = records[...]
        // A transaction that writes one key is atomic without a commit record.
        guard records.count > 1, !context.configuration.plantedBugs.contains(.partialTransactions)
        else {
            return writeStep(.writing, of: id, context)
        }
        writeCommitRecord(of: id, context, replica)
    }

    private static func tooLarge(_ size: Int, limit: Int) -> GrepvineFailure {
        let cause = "transaction writes \(size) bytes, the limit is \(limit)"
        return GrepvineFailure(.tooLarge, cause: cause, outcome: .notApplied)
    }

    /// Asks the members for their free memory while a transaction reads its keys, so that
    /// `reserveSpace` rarely needs a round trip of its own.
    private mutating func refreshSpaceReports(_ context: NodeContext) {
        for member in context.topology?.members ?? [] where member.id != context.id {
            guard spaceReservations.beginRefresh(of: member.id, now: context.now.instant) else {
                continue
            }
            _ = context.send(SpaceQueryMessage(), 0, to: member.id)
        }
    }

    private mutating func reserveSpace(
        for id: UInt64, _ context: NodeContext, _ replica: LocalReplica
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
            reportProgress(of: run, context)
            context.schedule(.transactionRetry(id), after: context.timeouts.retry)
        }
        continueReserving(id, context, replica)
    }

    /// Asks again the owners that have not reported their free memory, and stops waiting for those
    /// that are unreachable or too late.
    private mutating func repeatSpaceQueries(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        transactions[id]?.space.pending = run.space.pending.filter {
            let query = SpaceQueryMessage(need: run.space.need(on: $0).memory)
            return context.now.instant < run.spaceDeadline && context.send(query, id, to: $0)
        }
        context.schedule(.transactionRetry(id), after: context.timeouts.retry)
        continueReserving(id, context, replica)
    }

    /// Handles a node's report of its free space. The transaction `id` may be waiting for it.
    package mutating func handleFreeSpace(
        _ free: ReplicaSpace, of owner: NodeID, for id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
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
        if transactions[id]?.stage == .reserving { continueReserving(id, context, replica) }
    }

    /// Starts to write once enough owners have the memory, or fails if they cannot.
    private mutating func continueReserving(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if run.space.isGranted(at: run.transaction.writeLevel) {
            guard !run.writes.chunks.isEmpty else { return commit(id, context, replica) }
            transactions[id]?.unwritten = run.writes.chunks[...]
            return writeStep(.storingChunks, of: id, context)
        }
        guard run.space.pending.isEmpty else { return }
        if let full = run.space.refused.first {
            context.metrics.overloaded += 1
            return conclude(id, context.outOfSpace(on: full), context, replica)
        }
        let cause = "too few owners of the keys replied"
        conclude(
            id, GrepvineFailure(.unavailable, cause: cause, outcome: .notApplied), context, replica)
    }

    /// Writes the commit record, or its next part if the records are too large for one step. The
    /// commit record then lists the parts in place of the records.
    private mutating func writeCommitRecord(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var run = transactions[id], let commitID = run.commit else { return }
        let step = Array(run.unwritten.takeStep())
        let isPart = !step.isEmpty && step.count < run.writes.records.count
        var location = commitID
        let commit = CommitRecord(
            id: commitID, records: step.isEmpty ? run.commitParts : step,
            deltas: isPart ? [:] : run.writes.deltas)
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
                id, Self.tooLarge(value.count, limit: CommitRecord.maxSize), context, replica)
        }
        (run.stage, run.outstanding) = (isPart ? .staging : .committing, 1)
        transactions[id] = run
        reportProgress(of: run, context)
        // A replica that recovers the transaction reads the same key under a higher Paxos ballot,
        // so this write is rejected if recovery has got there first.
        context.write(
            Record(key: location.key, version: location.ballot, contentType: .commit, value: value),
            for: .transaction(id, isCommitted: false), admission: .reserved)
    }

    /// Writes the next of the transaction's unwritten records, which are its chunks or its keys.
    private mutating func writeStep(
        _ stage: RunningTransaction.Stage, of id: UInt64, _ context: NodeContext
    ) {
        guard var run = transactions[id] else { return }
        run.stage = stage
        let step = run.unwritten.takeStep(keys: context.stepKeys)
        run.outstanding = step.count
        if stage == .writing, run.waitsForZone { run.unconfirmed += step }
        transactions[id] = run
        reportProgress(of: run, context)
        // Writes that have the same admission everywhere are sent in batches, and as deltas.
        let isReserved = run.space.isGrantedEverywhere
        for record in step {
            context.write(
                record, for: .transaction(id, isCommitted: run.isCommitted),
                isSingleRecord: stage == .writing && run.writes.records.count == 1,
                admission: isReserved ? .reserved : run.writes.admission,
                level: run.transaction.writeLevel, reservedOn: isReserved ? [] : run.space.granted,
                base: run.writes.chunkBases[record.key], delta: run.writes.deltas[record.key])
        }
    }

    /// Handles the outcome of writing the commit record, one of its parts or one of the keys.
    package mutating func run(
        _ id: UInt64, writing outcome: WriteCoordinator.Outcome, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let isChunk = transactions[id]?.stage == .storingChunks
        if let failure = isChunk ? outcome.chunkFailure(context) : outcome.failure(context) {
            transactions[id]?.failure = failure
        }
        finishWrite(of: id, context, replica)
    }

    /// Counts the end of one write, or of the wait for it in this node's zone.
    package mutating func finishWrite(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        transactions[id]?.outstanding -= 1
        if transactions[id]?.outstanding == 0 { takeNextStep(id, context, replica) }
    }

    private mutating func continueWriting(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        if let failure = run.failure {
            guard run.isCommitted || !failure.isDefinite && run.stage != .staging else {
                return conclude(id, failure.with(.notApplied), context, replica)
            }
            let result: GrepvineFailure.Outcome = run.isCommitted ? .committed : .unknown
            return finishTransaction(
                id, .failure(GrepvineFailure(failure.code, cause: failure.cause, outcome: result)),
                isResolved: false, context, replica)
        }
        switch run.stage {
        case .staging: return writeCommitRecord(of: id, context, replica)
        case .committing:
            transactions[id]?.unwritten = run.writes.records[...]
            return writeStep(.writing, of: id, context)
        case _ where !run.unwritten.isEmpty: return writeStep(run.stage, of: id, context)
        case .storingChunks: return commit(id, context, replica)
        case .writing where !run.unconfirmed.isEmpty:
            let step = transactions[id]?.unconfirmed.takeStep(keys: context.stepKeys) ?? []
            transactions[id]?.outstanding = step.count
            for record in step {
                context.confirmInZone(record.key, record.version, for: .transaction(id))
            }
            return
        case .reading, .waitingForWorker, .executing, .validating, .reserving, .writing: break
        }
        if run.isCommitted, let commit = run.commit { context.deleteCommitRecords([commit.key]) }
        conclude(id, nil, context, replica)
    }
}

/// Group commit (docs/design/atomic-commands.md). A transaction that starts an attempt also locks
/// the keys of its pipeline and of the transactions that wait only for it.
///
/// Followers stay in the `TransactionQueue`, behind their leader. A follower that is dropped from
/// its group before anything is written therefore starts later like any other transaction.
extension TransactionCoordinator {
    /// Chooses the followers for a transaction's next attempt. Returns the keys of the whole group.
    private mutating func formGroup(
        ledBy id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> [GrepvineKey] {
        guard let leader = transactions[id] else { return [] }
        let hasSuccessors = !leader.isProbing && transactionQueue.hasSuccessors(id)
        guard leader.members.count > 1 || hasSuccessors, leader.mayJoinGroup else {
            return leader.keys
        }
        var (keys, group) = (leader.keys, TransactionGroup())
        func add(_ members: ArraySlice<TransactionGroup.Member>) -> Bool {
            let added = group.add(members, after: leader.members[0]) {
                replica.expectedLength(of: $0, context)
            }
            keys += added ?? []
            return added != nil
        }
        _ = add(leader.members.dropFirst())
        if hasSuccessors {
            transactionQueue.forEachFollower(of: id, atMost: TransactionGroup.maxWeight) {
                guard let run = transactions[$0], run.mayJoinGroup, !run.followsFailure else {
                    return false
                }
                return add(run.members[...])
            }
        }
        transactions[id]?.group = group
        return keys
    }

    /// Adds a new transaction to the group of a leader that still waits for its own locks. The
    /// clients of one group return together, and the first of them would otherwise run alone.
    private mutating func joinGroupInProgress(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (leaderID, previous) = transactionQueue.blockers(of: id),
            let run = transactions[id], run.mayJoinGroup,
            transactions[leaderID]?.accepts(followerOf: previous) == true,
            let leader = transactions[leaderID]?.members[0]
        else { return }
        let keys = transactions[leaderID]?.group.add(run.members[...], after: leader) {
            replica.expectedLength(of: $0, context)
        }
        guard let keys, !keys.isEmpty else { return }
        read(more: keys.sorted(), for: leaderID, context, replica)
    }

    /// Takes a transaction out of the group that it follows. Returns false if that is too late.
    private mutating func leaveGroup(_ id: UInt64) -> Bool {
        guard let leader = transactions.first(where: { $0 != id && $1.group.contains(id) })?.key
        else { return true }
        guard transactions[leader]?.mayRunAgain == true else { return false }
        transactions[leader]?.group.remove(id)
        transactions[leader]?.provisional = nil
        return true
    }

    /// Ends a group that has written nothing. Its transactions then run one at a time, so that
    /// their keys are locked in vain at most once.
    private mutating func dissolveGroup(ledBy id: UInt64) {
        guard let group = transactions[id]?.group, !group.isEmpty else { return }
        transactions[id]?.group = TransactionGroup()
        transactions[id]?.provisional = nil
        for member in [id] + group.ids { transactions[member]?.runsAlone = true }
    }

    /// Replies to a transaction that has ended and to its followers, which are removed.
    ///
    /// - Parameter response: The leader's response. A failure applies to the followers too.
    /// - Returns: The IDs of all of them, in order.
    private mutating func reply(
        _ response: Response, to leader: RunningTransaction,
        followedBy followers: ArraySlice<TransactionGroup.Member>, _ context: NodeContext
    ) -> [UInt64] {
        let owners = [leader.members[0].id] + followers.map(\.id)
        context.metrics.atomicCommands += UInt64(owners.count)
        context.metrics.transactionsGrouped += UInt64(followers.count)
        var (ids, start): ([UInt64], Int) = ([], 0)
        while start < owners.count {
            let id = owners[start]
            let end = owners[start...].firstIndex { $0 != id } ?? owners.count
            defer { start = end }
            guard let run = start == 0 ? leader : transactions.removeValue(forKey: id) else {
                continue
            }
            ids.append(id)
            context.budget.release(run.holder)
            guard case .atomic = response else {
                context.reply(response, to: run.request)
                continue
            }
            let reply = run.reply(from: leader.replies[start..<end], of: leader)
            context.reply(.atomic(reply, .zero), to: run.request)
        }
        return ids
    }
}

extension RunningTransaction {
    /// Whether the transaction may lead or follow others. Repeated conflicts can be due to a key of
    /// another member.
    fileprivate var mayJoinGroup: Bool {
        !runsAlone && !isLong && conflicts < 2 && transaction.watched.isEmpty
            && transaction.listings.isEmpty && transaction.tracking == .none
            && !(transaction.blockTimeout != nil && transaction.onlyReads)
    }

    /// Whether a transaction that is directly behind these may still join this one's group.
    fileprivate func accepts(followerOf previous: [UInt64]) -> Bool {
        stage == .reading && outstanding > 0 && unread.isEmpty && failure == nil && mayJoinGroup
            && keys.contains { versions[$0] == nil }
            && previous.allSatisfy { $0 == members[0].id || group.contains($0) }
    }

    fileprivate var waitsForZone: Bool {
        transaction.waitsForZone || group.followers.contains(where: \.transaction.waitsForZone)
    }

    /// Combines the replies of the members that have run in the group of `leader`.
    fileprivate func reply(from replies: ArraySlice<CommandReply>, of leader: RunningTransaction)
        -> CommandReply
    {
        guard transaction.pipeline.isEmpty else { return .array(Array(replies)) }
        let reply = replies[replies.startIndex]
        guard transaction.blockTimeout != nil, reply == .null else { return reply }
        var result = EmptyResult(command: transaction.onlyReads ? leader.rewrittenCommand : nil)
        for key in transaction.awaitedKeys {
            let exists = (leader.values[key] ?? nil) != nil
            // Applying the encoding of WATCH again restores the version of a tombstone.
            let version = leader.versions[key]?.watched(hasValue: exists) ?? .zero
            result.keys.append((key, version, exists))
        }
        return result.reply
    }
}
