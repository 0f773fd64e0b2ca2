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
    private func reportProgress(of run: RunningTransaction, _ context: inout NodeContext) {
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
    private mutating func conclude(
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
    private mutating func finishTransaction(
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
    private mutating func retryAfterConflict(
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

    /// Removes the new chunks from the transaction's records and starts writing them. Returns false
    /// if there are none.
    private mutating func writeChunks(of id: UInt64, _ context: inout NodeContext) -> Bool {
        let chunks = transactions[id]?.records.filter(\.contentType.isChunk) ?? []
        guard !chunks.isEmpty else { return false }
        transactions[id]?.records.removeAll(where: \.contentType.isChunk)
        transactions[id]?.chunks.added = chunks.map(\.key)
        transactions[id]?.unwritten = chunks[...]
        writeStep(.storingChunks, of: id, &context)
        return true
    }

    /// Deletes the chunks that an attempt has made obsolete: those it dropped if it committed, and
    /// those it added if it wrote nothing.
    private mutating func deleteObsoleteChunks(
        of id: UInt64, isCommitted: Bool, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let chunks = transactions[id]?.chunks else { return }
        transactions[id]?.chunks = TransactionChunkState()
        guard isCommitted else {
            for (key, name) in chunks.added.compactMap({ InternalKey.parseChunk($0.bytes) }) {
                replica.deleteChunks([name], of: key, &context)
            }
            return
        }
        for (key, names) in chunks.dropped.sorted(by: { $0.key < $1.key }) {
            replica.deleteChunks(names, of: key, &context)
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

extension NodeLimits {
    /// Maximum size in bytes of the reply to a command, a script or EXEC.
    package var maxReplySize: Int { min(CommandReply.maxSize, clientMemory) }

    /// Maximum size in bytes of the values that a transaction reads.
    var maxTransactionReads: Int { max(2 * clientMemory, 4 * maxValueSize) }
}

extension RunningTransaction {
    var holder: MemoryHolder { MemoryHolder(.transactions, request) }

    /// Whether the transaction waits if it is large and the budget is short.
    var mayWait: Bool { transaction.reservedBytes == 0 && transaction.blockTimeout == nil }

    /// The size in bytes of the values that have been read and are kept.
    var bytesKept: Int { isBlind ? 0 : bytesRead }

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
        guard let run = transactions[id] else { return }
        let limit = run.timeLimit(context)
        guard run.discoveryTime < limit * 4 else { return stop(id, at: .time, &context, &replica) }
        guard context.isSoleOwner, run.discoveryTime > limit / 4 else {
            return read(keys, for: id, &context, &replica)
        }
        // The reads of a single node finish at once, so that all runs would be in one turn.
        transactions[id]?.discoveredKeys = keys + Array(run.values.keys)
        pause(id, for: .milliseconds(1), &context, &replica)
    }
}

/// The chunk reads and writes of one attempt of a transaction (docs/design/data-types.md). Chunks
/// are immutable, so a transaction locks only their collection. New chunks are stored before the
/// transaction commits, and dropped ones are deleted afterwards.
struct TransactionChunkState {
    /// The keys of the chunks that a quorum does not have, and whether each was evicted.
    var unavailable: [Key: Bool] = [:]
    /// The names of the chunks that the transaction's writes drop, by collection key.
    var dropped: [Key: [[UInt8]]] = [:]
    /// The keys of the new chunks, once their writes have begun.
    var added: [Key] = []
}

extension RunningTransaction {
    /// Takes the chunks among `keys` from the local replica. Returns the keys that still have to be
    /// read.
    mutating func loadLocalChunks(
        among keys: [Key], _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [Key] {
        var remaining: [Key] = []
        for key in keys {
            if InternalKey.contains(key.bytes), let chunk = replica.localValue(of: key, &context) {
                values[key] = chunk
                bytesRead += chunk.bytes.count
            } else {
                remaining.append(key)
            }
        }
        return remaining
    }

    /// Returns the values to execute the transaction on: those read, without the collections of
    /// which a chunk was evicted.
    ///
    /// - Throws: `conflict` if a chunk is missing, because a writer may have replaced it after its
    ///   collection was read; `dataLoss` if an earlier attempt missed a chunk of the same version.
    mutating func completeValues() throws(Failure) -> [Key: StoredValue?] {
        var complete = values
        let unavailable = chunks.unavailable.sorted { $0.key < $1.key }
        for (chunk, wasEvicted) in unavailable.filter(\.value) + unavailable.filter({ !$0.value }) {
            guard let (key, name) = InternalKey.parseChunk(chunk.bytes),
                let root = complete[key] ?? nil, ChunkedList.names(in: root.bytes).contains(name)
            else { continue }
            if wasEvicted {
                complete[key] = .some(nil)
                continue
            }
            guard versionWithMissingChunks != versions[key] else {
                throw Failure.chunkLost(of: key)
            }
            versionWithMissingChunks = versions[key]
            throw Failure(.conflict, "a chunk was replaced during the read; nothing was written")
        }
        return complete
    }

    /// Notes the chunks that `records` drop from the values that were read.
    mutating func findDroppedChunks() {
        for record in records {
            let names = record.chunksDropped(from: values[record.key] ?? nil)
            if !names.isEmpty { chunks.dropped[record.key] = names }
        }
    }
}

/// The write phase of a transaction: it reserves memory on the owners, stores the commit record and
/// then writes the keys (docs/design/atomic-commands.md).
extension TransactionCoordinator {
    /// Starts the write phase of a transaction that has executed.
    private mutating func beginWriting(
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
        var sizes = run.sizes
        // Overwriting a compressed value frees only its stored size.
        for record in run.records where run.admission != .removal && replica.store.savedBytes > 0 {
            guard let stored = replica.store.find(record.key), stored.isCompressed else { continue }
            sizes[record.key] = min(sizes[record.key] ?? 0, stored.size)
        }
        var claim = SpaceClaim(run.records, replacing: sizes, run.admission, context)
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
            if !writeChunks(of: id, &context) { commit(id, &context, &replica) }
            return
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
    private mutating func writeStep(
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
        var (time, replySize) = (leader.result.meter.time, leader.reply.footprint)
        var valueBytes = leader.size(of: run.keys)
        var memory = leader.result.meter.bytes
        defer { run.hold(run.bytesKept + memory, &context) }
        for (index, follower) in candidates.enumerated() {
            guard time < Self.maxGroupTime, valueBytes < Self.maxGroupBytes,
                replySize < context.limits.maxUnencodedReplyBytes
            else { return }
            // The follower's client may have disconnected.
            guard let next = transactions[follower.id] else { continue }
            var values = [Key: StoredValue?](minimumCapacity: next.keys.count)
            for key in next.keys { values[key] = changes[key] ?? run.values[key] }
            let execution = execute(next, on: values, &context, &replica)
            guard execution.isFinal else { return excludeFromGroups(candidates[index...]) }
            // A key stays in `changes` even if its value is restored, so that WATCH notices.
            changes.merge(execution.changes(from: values, run.versions)) { $1 }
            run.followers.append(TransactionFollower(id: follower.id, reply: execution.reply))
            memory += execution.result.meter.bytes
            run.bytesRead += execution.chunkBytes
            valueBytes += execution.size(of: next.keys)
            time += execution.result.meter.time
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
        !runsAlone && conflicts < 2 && transaction.watched.isEmpty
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

    /// Stops watching the keys on which no client is blocked any more.
    package func updateBlockedKeys(_ replica: inout LocalReplica) {
        guard !replica.blockedKeys.isEmpty else { return }
        replica.blockedKeys = transactions.values.reduce(into: []) { $0.formUnion($1.blockedKeys) }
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
