package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that runs this node's MULTI blocks, scripts and commands on several keys. It locks
/// their keys with intents, and commits them with a commit record (docs/design/atomic-commands.md).
///
/// A transaction can be cancelled until it writes, so only the outcome of a write is sure to find
/// it. A transaction leaves a stage only when none of the stage's reads or writes is in flight.
package struct TransactionCoordinator: ~Copyable {
    private let inPlace = InPlace()
    private(set) var transactions: [TransactionID: RunningTransaction] = [:]
    /// The objects of finished transactions, for the next ones.
    private var spare: [RunningTransaction] = []
    private var transactionQueue = TransactionQueue()
    private var spaceReservations = SpaceReservations()
    private var commitIDs = CommitIDPool()
    private var releases = IntentReleases()
    /// The transactions that need the worker thread. Only the first may hold locks.
    private var longRuns: [TransactionID] = []
    /// The transaction whose run is on the worker thread, even if it was cancelled.
    private var executing: TransactionID?
    private var nextProgressReport = Instant.start

    private static let maxSpare = 64

    package init() {}

    package var hasRequestsInFlight: Bool { !transactions.isEmpty }

    /// A lower bound on the timestamps that the transactions may still write.
    package var lowestBallot: HybridTimestamp? {
        transactions.values.compactMap(\.attempt.intents?.commit.ballot).min()?.clock
    }

    package var hasReady: Bool { transactionQueue.hasReady }

    /// Returns a transaction whose turn has come, for `startQueued`.
    package mutating func takeReady() -> (id: TransactionID, request: RequestID)? {
        transactionQueue.takeReady().map { ($0, existing($0).request) }
    }

    /// Returns a transaction that is in the queue or in a group, or has a write in flight.
    private func existing(_ id: TransactionID) -> RunningTransaction {
        guard let run = transactions[id] else { invariantFailure("\(id) has not ended") }
        return run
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
        let id = TransactionID(rawValue: context.nextID())
        var members = [TransactionGroup.Member(transaction, of: id)]
        var weight = members[0].weight
        for next in transaction.pipeline {
            let member = TransactionGroup.Member(next, of: id)
            weight += member.weight
            guard weight <= TransactionGroup.maxWeight else { break }
            members.append(member)
        }
        if let refusal = Self.refusal(ofKeys: members[0].keys.count, context) {
            return context.reply(.failure(refusal), to: request)
        }
        for member in members { for key in member.keys { context.hotKeys.record(key) } }
        let run = spare.popLast() ?? RunningTransaction()
        run.assign(members, request, until: context.operationDeadline)
        run.takesLocks = !startsWithoutLocks(members, context, replica)
        transactions[id] = run
        run.hold(0, context)
        if run.isLong, context.isSoleOwner { context.suspendSoleOwnership(replica) }
        start(run, context, replica)
    }

    private func startsWithoutLocks(
        _ members: [TransactionGroup.Member], _ context: NodeContext, _ replica: LocalReplica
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

    /// Begins the first attempt, or queues a transaction that takes locks.
    private mutating func start(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // A single node completes each transaction before it starts the next.
        guard run.takesLocks, !context.isSoleOwner else {
            return beginAttempt(run, context, replica)
        }
        let members = run.members
        let keys = members.count > 1 ? OrderedKeySet(members.flatMap(\.keys)).elements : run.keys
        run.stage = .queued(followsFailure: false)
        transactionQueue.add(run.id, keys: keys, weight: members.reduce(0) { $0 + $1.weight })
        joinGroupInProgress(run, context, replica)
    }

    /// Starts a transaction whose turn has come. Waiting does not count towards its timeout, unless
    /// the transactions before it are failing.
    package mutating func startQueued(
        _ id: TransactionID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let run = existing(id)
        guard case .queued(let followsFailure) = run.stage else { run.unexpected("turn") }
        guard !followsFailure || context.now.instant < run.deadline else {
            return finish(run, .failure(.queueTimeout), context, replica)
        }
        run.renewDeadline(context)
        refreshSpaceReports(context)
        beginAttempt(run, context, replica)
    }

    /// Begins an attempt by reading the declared keys of the transaction and of its followers.
    private mutating func beginAttempt(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(run.attempt.inputCount == 0, rule: "C1", "an attempt uses no earlier reads")
        let keys = formGroup(ledBy: run, context, replica)
        if !run.isBlind, run.attempt.group.isEmpty, keys.count > 4 || replica.store.hasLargeRecords
        {
            var bytes = 0
            for key in keys { bytes += replica.valueLength(of: key, Partition(of: key)) }
            let isTooLarge = bytes > context.limits.maxTransactionReads
            guard !isTooLarge, bytes <= run.allowance(context) else {
                return stop(run, at: isTooLarge ? .reads : .allowance, context, replica)
            }
            run.hold(bytes, context)
        }
        run.attempt.removalBound = HybridTimestamp(
            context.now.wall + (.zero - ReadPath.maxTimestampLag))
        // Transactions that lock in the same order rarely conflict, and a single node's never do.
        read(more: context.isSoleOwner ? keys : keys.sorted(), for: run, context, replica)
    }

    /// Reads distinct keys that the attempt has not read yet, beside `outstanding` earlier reads.
    private mutating func read(
        more keys: [GrepvineKey], for run: RunningTransaction, outstanding: Int = 0,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let refusal = Self.refusal(ofKeys: run.attempt.inputCount + keys.count, context) {
            return finish(run, .failure(refusal), context, replica)
        }
        let unread = run.attempt.prepareToRead(keys, context, replica)
        run.stage = .reading(.init(remaining: unread[...], outstanding: outstanding))
        advance(run, context, replica)
    }

    /// Returns the error for a transaction that accesses so many keys; nil if it may.
    private static func refusal(ofKeys count: Int, _ context: NodeContext) -> GrepvineError? {
        guard count > context.limits.maxTransactionKeys else { return nil }
        let text =
            "transaction accesses \(count) keys, the limit is"
            + " \(context.limits.maxTransactionKeys) (client-memory); nothing was written"
        return .notApplied(.tooLarge, text)
    }

    /// Performs the next step of a stage that reads or writes, or leaves the stage after its last.
    private mutating func advance(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch run.stage {
        case .reading where run.bytesKept > context.limits.maxTransactionReads,
            .validating where run.bytesKept > context.limits.maxTransactionReads:
            stop(run, at: .reads, context, replica)
        case .reading(var progress):
            if let failure = progress.failure { return conclude(run, failure, context, replica) }
            guard !progress.remaining.isEmpty else {
                return verifyIntents(of: run, context, replica)
            }
            let keys = progress.takeStep(context, replica)
            run.stage = .reading(progress)
            read(addSlots(for: keys, to: run, context), for: run, context)
        case .validating(var progress):
            invariant(run.attempt.intents == nil, rule: "C10", "a validated block has no locks")
            guard progress.failure == nil, !progress.remaining.isEmpty else {
                return conclude(run, progress.failure, context, replica)
            }
            let keys = progress.takeStep(context, replica)
            run.stage = .validating(progress)
            let items = keys.map { key in
                let bound = run.attempt[key]?.version == .zero ? run.attempt.removalBound : nil
                return TransactionReads.Item(key: key, ballot: nil, removalBound: bound)
            }
            read(items, for: run, context)
        case .writing(let target, let changes, let progress):
            continueWriting(target, changes, progress, of: run, context, replica)
        default: run.unexpected("step")
        }
    }

    /// Gives the keys of a step their slots and, if the transaction takes locks, their ballots.
    /// Returns their reads. A chunk is immutable, and gets neither.
    private mutating func addSlots(
        for keys: ArraySlice<GrepvineKey>, to run: RunningTransaction, _ context: NodeContext
    ) -> [TransactionReads.Item] {
        let takesLocks = run.takesLocks
        if takesLocks { context.takeLead(afterConflicts: run.history.conflicts) }
        let watched = run.transaction.watched
        let items = keys.map { key in
            guard !InternalKey.contains(key.bytes) else {
                return TransactionReads.Item(key: key, ballot: nil, removalBound: nil)
            }
            let ballot = takesLocks ? context.clock.nextBallot(at: context.now.wall) : nil
            run.attempt.add(key, under: ballot)
            return TransactionReads.Item(
                key: key, ballot: ballot, removalBound: watched[key]?.removalBound)
        }
        if run.attempt.intents == nil, let first = items.first(where: { $0.ballot != nil }),
            let ballot = first.ballot
        {
            let commit = CommitRecord.ID(
                partition: Partition(of: first.key), index: commitIDs.allocate(), ballot: ballot)
            run.attempt.intents = (commit, context.now.instant)
        }
        reportProgress(of: run, context)
        return items
    }

    /// Starts the reads of a step.
    private func read(
        _ items: [TransactionReads.Item], for run: RunningTransaction, _ context: NodeContext
    ) {
        let reads = TransactionReads(
            id: run.id, commit: run.attempt.intents?.commit,
            projection: run.readsOnlyHeaders(context) ? .header : nil,
            deadline: context.operationDeadline, items: items)
        context.emit(.readKeys(reads))
    }

    /// Executes a transaction that has read its keys. If that took long, a replica may have ended
    /// the first intent before the last was granted, and will then have rewritten the key of the
    /// commit record. That key is read first, because not every transaction writes it.
    private mutating func verifyIntents(
        of run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (commit, since) = run.attempt.intents, run.attempt.slots.count > 1,
            !context.isSoleOwner, context.now.instant - since > context.timeouts.promise * 3 / 4
        else { return evaluate(run, context, replica) }
        run.stage = .verifyingIntents(commit)
        context.read(
            commit.key, under: nil, for: .transaction(run.id, commit, removalBound: nil),
            until: context.operationDeadline)
    }

    /// Keeps the replicas from recovering a large transaction while it performs its next step.
    private func reportProgress(of run: RunningTransaction, _ context: NodeContext) {
        if let commit = run.attempt.intents?.commit, run.isLarge {
            context.reportProgress(of: commit)
        }
    }

    package mutating func handleRead(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, for id: TransactionID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        handle(CollectionOfOne((key: key, outcome: outcome)), for: id, context, replica)
    }

    package mutating func handleReads(
        _ results: [TransactionReads.Result], for id: TransactionID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        handle(results, for: id, context, replica)
    }

    private mutating func handle(
        _ results: some Collection<TransactionReads.Result>, for id: TransactionID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        func failure(of outcome: ReadCoordinator.Outcome) -> GrepvineError? {
            if case .failed(let cause) = outcome { context.failure(for: cause) } else { nil }
        }
        switch run.stage {
        case .reading(var progress):
            for (key, outcome) in results {
                run.attempt.record(outcome, of: key, isBlind: run.isBlind, context)
                progress.finishOne(with: failure(of: outcome))
            }
            run.stage = .reading(progress)
            if progress.outstanding == 0 { finishStep(of: run, context, replica) }
        case .validating(var progress):
            for (key, outcome) in results {
                progress.finishOne(with: failure(of: outcome))
                if progress.failure == nil, run.attempt[key]?.version != outcome.comparedVersion {
                    progress.failure = GrepvineError.notApplied(
                        .conflict, "a key has changed during the read")
                }
            }
            run.stage = .validating(progress)
            if progress.outstanding == 0 { finishStep(of: run, context, replica) }
        case .verifyingIntents(let commit):
            guard results.count == 1, let (key, outcome) = results.first, key == commit.key else {
                invariantFailure("only the commit record's key is being read")
            }
            if let error = failure(of: outcome) { return conclude(run, error, context, replica) }
            guard outcome.version ?? .zero < commit.ballot else {
                return retryAfterConflict(run, context, replica)
            }
            evaluate(run, context, replica)
        default: run.unexpected("read")
        }
    }

    /// Continues after the reads or writes of a step. A long transaction lets other work go first.
    private mutating func finishStep(
        of run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if run.isLong, context.slice.isOver { return context.postpone(.stepDue(run.id)) }
        advance(run, context, replica)
    }

    /// Handles `ComponentEvent.stepDue`.
    package mutating func takeNextStep(
        _ id: TransactionID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let run = transactions[id] { finishStep(of: run, context, replica) }
    }

    /// Executes the transaction once all reads have finished.
    private mutating func evaluate(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        costlyInvariant(
            run.attempt.slots.allSatisfy {
                $0.version != nil && ($0.ballot != nil) == run.takesLocks
            },
            rule: "C1", "a run has read each key, and under an intent if it takes locks")
        // A writer may have replaced a chunk after its collection was read. If the next attempt
        // finds the same version, the chunk is lost.
        if let slot = run.attempt.findIncompleteCollection() {
            let text = "a chunk was replaced during the read; nothing was written"
            let isLost = run.history.versionWithMissingChunks == slot.version
            run.history.versionWithMissingChunks = slot.version
            return conclude(
                run, isLost ? .chunkLost(of: slot.key) : GrepvineError.notApplied(.conflict, text),
                context,
                replica)
        }
        guard run.hasWatchedVersions else {
            run.attempt.replies = [.null]
            return finish(run, .atomic(.ok, .zero), context, replica)
        }
        guard !run.isLong, run.attempt.chunkBytes <= RunningTransaction.maxBriefBytes,
            run.history.discoveryTime <= context.briefRunTime
        else { return beginLongRun(run, context, replica) }
        let execution = TransactionTask(run, isBrief: true, context, replica)
            .execute(context.scriptEngine, clock: context.configuration.cpuClock) {
                replica.localValue(of: $0, context)
            }
        guard execution.meter.exceeded != .time else { return beginLongRun(run, context, replica) }
        handle(execution, of: run, context, replica)
    }

    /// Continues after a run. Depending on the result, the transaction reads more keys, replies or
    /// commits.
    private mutating func handle(
        _ execution: TransactionExecution, of run: RunningTransaction, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        run.attempt.group.truncate(to: execution.replies.count - 1)
        if let old = run.attempt.provisional, run.isLong { context.perform(.discard(old)) }
        run.attempt.provisional = execution.provisional
        // A script may have looped only because this node has no copy of a key.
        if let limit = execution.meter.exceeded,
            limit != .time || execution.assumedPartitions.allSatisfy({ context.isOwner(of: $0) })
        {
            return stop(run, at: limit, context, replica)
        }
        if let selection = execution.neededListing {
            cancel(run, context, replica)
            return context.emit(.listingNeeded(selection, run.transaction, run.request))
        }
        guard execution.isComplete else {
            run.history.discoveryTime += execution.meter.time
            guard !execution.neededKeys.isEmpty,
                run.history.discoveryTime < run.timeLimit(context) * 4
            else { return stop(run, at: .time, context, replica) }
            return read(more: execution.neededKeys, for: run, context, replica)
        }
        run.attempt.record(execution)
        for key in execution.touchedKeys { replica.countRead(of: key, context) }
        run.hold(run.bytesKept + execution.meter.bytes, context)
        let queries = run.history.receivers.beginRound(for: execution.messages.map(\.channel))
        guard queries.isEmpty else {
            run.stage = .countingReceivers
            for query in queries { context.emit(.pollSubscribers(query, transaction: run.id)) }
            return
        }
        if !execution.changes.isEmpty || execution.writes != nil {
            guard run.takesLocks else { return beginLocking(run, context, replica) }
            let writes =
                execution.writes
                ?? TransactionWrites(
                    execution.changes, of: run.attempt, chunkSize: context.limits.chunkSize)
            run.attempt.announce(execution.moves, context, replica)
            return beginWriting(.init(writes), of: run, context, replica)
        }
        // A blocking command that has found nothing is woken by any change after its reads.
        let willBlock = run.transaction.blockTimeout != nil && execution.replies[0] == .null
        guard !run.takesLocks, run.attempt.slots.count > 1, !willBlock else {
            return conclude(run, nil, context, replica)
        }
        run.stage = .validating(.init(remaining: run.attempt.slots.map(\.key)[...]))
        advance(run, context, replica)
    }

    /// Runs the transaction again once all subscribers of its messages have been counted.
    package mutating func handleSubscriberCounts(
        _ counts: [[UInt8]: Int], _ query: SubscribersQuery, for id: TransactionID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        guard case .countingReceivers = run.stage else { run.unexpected("count of subscribers") }
        if run.history.receivers.add(counts, for: query) { evaluate(run, context, replica) }
    }

    /// Starts a transaction again with locks, after it has read without them.
    private mutating func beginLocking(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // It may now have to wait for a transaction that waits for the worker.
        longRuns.removeAll { $0 == run.id }
        run.takesLocks = true
        run.endAttempt()
        start(run, context, replica)
    }

    /// Ends an attempt that wrote all of its records or, with a failure, none of them. It deletes
    /// the chunks that the records have dropped, or else those that they would have added.
    private mutating func conclude(
        _ run: RunningTransaction, _ failure: GrepvineError?, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let failure else {
            for (key, names) in run.changes?.writes.droppedChunks ?? [] {
                replica.deleteChunks(names, of: key, context)
            }
            return finish(run, .atomic(.ok, .zero), context, replica)
        }
        if case .writing(_, let changes, _) = run.stage {
            invariant(!changes.hasCommitRecord, rule: "C13", "a committed transaction never aborts")
            for (key, name) in changes.writes.chunks.compactMap({
                InternalKey.parseChunk($0.key.bytes)
            }) {
                replica.deleteChunks([name], of: key, context)
            }
        }
        if failure.code == .conflict { return retryAfterConflict(run, context, replica) }
        // The failure may be due to a follower, so the leader tries again alone.
        guard dissolveGroup(ledBy: run), context.now.instant < run.deadline else {
            return finish(run, .failure(failure), context, replica)
        }
        restartAlone(run, context, replica)
    }

    /// Releases the attempt's locks (intents), its commit ID and its reserved space.
    ///
    /// - Parameter hasWritten: Whether its writes have succeeded, which ends their own intents.
    private mutating func releaseIntents(
        of run: RunningTransaction, hasWritten: Bool = false, willRetry: Bool = false,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let commit = run.attempt.intents.take()?.commit {
            let attempt = IntentReleases.Attempt(
                slots: run.attempt.slots[...],
                writtenSlots: hasWritten ? run.changes?.writes.writtenSlots ?? [] : [],
                commit: commit, willRetry: willRetry)
            releases.begin(attempt, &commitIDs, context, replica)
        }
        guard let changes = run.changes else { return }
        context.deleteCommitRecords(changes.commitParts.map(\.key))
        spaceReservations.release(changes.space)
    }

    package mutating func continueReleases(_ context: NodeContext, _ replica: LocalReplica) {
        releases.advance(&commitIDs, context, replica)
    }

    /// Removes a transaction that has written nothing, without a reply.
    private mutating func cancel(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(run.canBeCancelled, rule: "C13", "a transaction that writes is not cancelled")
        releaseIntents(of: run, context, replica)
        transactions[run.id] = nil
        context.budget.release(run.holder)
        if executing == run.id { context.perform(.cancelExecution) }
        transactionQueue.remove(run.id)
    }

    /// Removes the transaction and replies to its client. After an `.atomic` response, each member
    /// of its group gets its own reply. The caller must not use `run` afterwards.
    ///
    /// - Parameter isResolved: False if writes of the transaction may still be applied. Its key
    ///   locks (intents) then remain, and the replicas complete or abort it.
    private mutating func finish(
        _ run: RunningTransaction, _ response: Response, isResolved: Bool = true,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let hasSucceeded = if case .atomic = response { true } else { false }
        if isResolved {
            releaseIntents(of: run, hasWritten: hasSucceeded, context, replica)
        } else if let changes = run.changes {
            spaceReservations.release(changes.space)
        }
        if run.isLong { context.perform(.discard((run.members, run.attempt, run.changes?.writes))) }
        if hasSucceeded {
            let isValidated = if case .validating = run.stage { true } else { false }
            invariant(
                run.takesLocks || isValidated || run.attempt.slots.count <= 1
                    || run.transaction.blockTimeout != nil,
                rule: "C10", "a block without locks has read its keys twice")
            for (channel, payload) in run.attempt.messages {
                context.emit(.publish(payload, to: channel))
            }
        }
        // If it is certain that nothing was written, the followers stay queued.
        let followers = hasSucceeded || !isResolved ? run.attempt.group.followers : []
        let ended = reply(response, to: run, followedBy: followers, context)
        if run.transaction.tracking != .none {
            context.emit(
                .trackedTransactionFinished(TrackedTransaction(run, succeeded: hasSucceeded)))
        }
        // In reverse order, no follower becomes ready before it is removed.
        let successors = ended.reversed().flatMap { transactionQueue.remove($0.id) }
        for id in successors where !hasSucceeded {
            let successor = existing(id)
            guard case .queued = successor.stage else { successor.unexpected("turn") }
            successor.stage = .queued(followsFailure: true)
        }
        for member in ended {
            transactions[member.id] = nil
            member.clear()
            if spare.count < Self.maxSpare { spare.append(member) }
        }
    }

    /// Restarts a transaction that lost a conflict without writing anything, after a randomised
    /// exponential backoff. Gives up at the deadline.
    private mutating func retryAfterConflict(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        context.metrics.atomicCommandRetries += 1
        let conflicts = run.history.conflicts
        run.history.discoveryTime = .zero
        // Writers could otherwise starve a transaction that only reads.
        if !run.takesLocks, conflicts > 0 || run.isLong {
            run.history.conflicts = 0
            return beginLocking(run, context, replica)
        }
        guard context.now.instant < run.deadline else {
            let text =
                "timed out retrying after conflicts with concurrent writes; nothing was written"
            return finish(
                run, .failure(GrepvineError.notApplied(.conflict, text)), context, replica)
        }
        releaseIntents(of: run, willRetry: true, context, replica)
        run.endAttempt()
        run.history.conflicts += 1
        // The backoff is measured in round trips, because distant nodes take longer to resolve a
        // conflict.
        let roundTrip = context.quorumRoundTrip
        let limit = max(roundTrip * 2, min(roundTrip * 64, context.timeouts.retry))
        let longest = Backoff(from: roundTrip * 2, to: limit).delay(doublings: conflicts)
        let random = FastHash.fold(context.nextID(), context.clock.origin)
        let roundTrips = 1 + random % UInt64((longest / roundTrip).rounded())
        context.schedule(.transactionRetry(run.id), after: roundTrip * Int(roundTrips))
    }

    /// Restarts the leader of a group that was dissolved.
    private mutating func restartAlone(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        releaseIntents(of: run, context, replica)
        run.endAttempt()
        context.schedule(.transactionRetry(run.id), after: .zero)
    }

    /// Handles `TimerEvent.transactionRetry`.
    package mutating func resumeTransaction(
        _ id: TransactionID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        switch run.stage {
        case .paused: beginAttempt(run, context, replica)
        // Owners that are unreachable or too late are no longer awaited.
        case .reserving(let changes, let deadline):
            changes.space.pending = changes.space.pending.filter {
                let query = SpaceQueryMessage(need: changes.space.need(on: $0).memory)
                return context.now.instant < deadline && context.send(query, id.rawValue, to: $0)
            }
            context.schedule(.transactionRetry(id), after: context.timeouts.retry)
            continueReserving(changes, of: run, context, replica)
        // The timer is that of a reservation which has ended.
        default: break
        }
    }

    /// Cancels the transactions of a disconnected client. Those that have started to write, alone
    /// or in a group, continue but do not retry.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let runs = transactions.values.filter { $0.request.session == session }
        for run in runs.sorted(by: { $0.id < $1.id }) {
            run.deadline = context.now.instant
            guard run.canBeCancelled, leaveGroup(run.id) else { continue }
            cancel(run, context, replica)
            if run.transaction.blockTimeout != nil {
                context.reply(.atomic(EmptyResult().reply, .zero), to: run.request)
            }
        }
    }

    /// Ends a transaction that has exceeded a limit on its time or memory before it has written
    /// anything. If it only lacks memory, it starts again with a reservation.
    private mutating func stop(
        _ run: RunningTransaction, at limit: RunMeter.Limit, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if dissolveGroup(ledBy: run) { return restartAlone(run, context, replica) }
        let text: String
        switch limit {
        case .time: text = "\(run.timeLimit(context).wholeMilliseconds) ms (script-time-limit)"
        case .reads: text = "\(context.limits.maxTransactionReads) bytes of reads (client-memory)"
        case .writes: text = "\(run.maxGrowth(context)) bytes of writes and messages"
        case .allowance:
            // A waiting transaction has no locks, no place in the queue and no other reservation.
            cancel(run, context, replica)
            context.budget.release(MemoryHolder(.reads, run.request))
            run.hold(0, context)
            var transaction = run.transaction
            transaction.reservedBytes = run.size + context.limits.clientMemory / 4
            return context.wait(
                for: transaction.reservedBytes, run.holder,
                then: .transaction(transaction, run.request))
        }
        let cause = "script or transaction exceeded the limit of " + text
        let failure = GrepvineError(.tooLarge, cause: cause, outcome: .notApplied)
        finish(run, .failure(failure), context, replica)
    }
}

/// Runs that would hold up the node's other clients. They are performed on a worker thread, one at
/// a time, while their keys stay locked (rule C12).
extension TransactionCoordinator {
    private mutating func beginLongRun(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        run.isLong = true
        dissolveGroup(ledBy: run)
        guard !context.isSoleOwner else {
            // The locks of a sole owner are not logged, so the transaction takes them again.
            releaseIntents(of: run, context, replica)
            context.suspendSoleOwnership(replica)
            return beginLocking(run, context, replica)
        }
        run.stage = .executing
        if !longRuns.contains(run.id) { longRuns.append(run.id) }
        advanceLongRuns(context, replica)
        guard longRuns.first != run.id else { return reportProgress(of: run, context) }
        releaseIntents(of: run, context, replica)
        run.endAttempt()
        run.stage = .waitingForWorker
    }

    /// Lets the first transaction that still needs the worker read its keys, or starts its run.
    private mutating func advanceLongRuns(_ context: NodeContext, _ replica: LocalReplica) {
        longRuns.removeAll { transactions[$0]?.mayRunAgain != true }
        guard executing == nil, let run = longRuns.first.map({ existing($0) }) else { return }
        switch run.stage {
        case .waitingForWorker:
            invariant(
                run.attempt.intents == nil, rule: "C12", "waiting for the worker takes no lock")
            run.stage = .paused
            run.renewDeadline(context)
            context.schedule(.transactionRetry(run.id), after: .zero)
        case .executing:
            executing = run.id
            context.metrics.longTransactionRuns += 1
            context.perform(.execute(TransactionTask(run, isBrief: false, context, replica)))
        // The transaction keeps its place until its next run.
        default: break
        }
    }

    /// Handles the result of `NodeEffect.execute`.
    package mutating func finishLongRun(
        _ execution: TransactionExecution, of id: TransactionID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // The run may have begun before this node restarted under another ID.
        guard executing == id else { return }
        executing = nil
        defer { advanceLongRuns(context, replica) }
        guard let run = transactions[id] else { return }
        guard case .executing = run.stage else { run.unexpected("result of a run", rule: "C12") }
        invariant(
            run.attempt.intents != nil || !run.takesLocks || run.attempt.slots.isEmpty,
            rule: "C12", "a long run keeps its keys locked")
        // A conflict may still follow, and the time of the run does not count against its retries.
        if run.history.conflicts == 0 {
            run.deadline = context.operationDeadline + execution.meter.time
        }
        handle(execution, of: run, context, replica)
    }

    /// Reports the progress of long runs. Called every 100 ms.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        advanceLongRuns(context, replica)
        if executing != nil, nextProgressReport <= context.now.instant,
            let commit = longRuns.first.map({ existing($0) })?.attempt.intents?.commit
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

/// The write phase of a transaction: it reserves memory on the owners, stores the commit record and
/// then writes the keys (docs/design/atomic-commands.md).
extension TransactionCoordinator {
    private mutating func beginWriting(
        _ changes: RunningTransaction.Changes, of run: RunningTransaction, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(run.attempt.intents != nil, rule: "C1", "a transaction writes under intents")
        costlyInvariant(run.hasWatchedVersions, rule: "C9", "no watched key has changed")
        run.stage = .reserving(changes, until: context.operationDeadline)
        let records = changes.writes.records
        if run.transaction.tracking != .none {
            context.emit(.trackedWritesBegan(records.map(\.key), session: run.request.session))
        }
        guard changes.writes.batchSize <= RecordStore.maxBatchSize else {
            let failure = Self.tooLarge(changes.writes.batchSize, limit: RecordStore.maxBatchSize)
            return conclude(run, failure, context, replica)
        }
        if let failure = Record.sizeFailure(of: [records, changes.writes.chunks].joined()) {
            return conclude(run, failure, context, replica)
        }
        if let events = run.attempt.events { context.announce(events, of: records) }
        // A value that is no longer than a compressed one can still take more memory.
        if replica.store.isOvercommitted, records.contains(where: { $0.kind == .value }) {
            changes.writes.admission = .ordinary
        }
        guard changes.writes.count > 1 else { return commit(changes, of: run, context, replica) }
        guard context.isSoleOwner else { return reserveSpace(changes, of: run, context, replica) }
        let batch = changes.writes.chunks + records
        guard !context.configuration.plantedBugs.contains(.unbatchedTransactions) else {
            return writeStep(.keys, batch[...], changes, of: run, context)
        }
        let failure = replica.writeLocally(batch: batch, changes.writes.admission, context)
        conclude(run, failure, context, replica)
    }

    /// Commits a transaction whose memory is reserved and whose new chunks are stored.
    private mutating func commit(
        _ changes: RunningTransaction.Changes, of run: RunningTransaction, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let records = changes.writes.records[...]
        // A transaction that writes one key is atomic without a commit record.
        guard records.count > 1, !context.configuration.plantedBugs.contains(.partialTransactions)
        else { return writeStep(.keys, records, changes, of: run, context) }
        writeCommitRecord(records, changes, of: run, context, replica)
    }

    static func tooLarge(_ size: Int, limit: Int) -> GrepvineError {
        let cause = "transaction writes \(size) bytes, the limit is \(limit)"
        return GrepvineError(.tooLarge, cause: cause, outcome: .notApplied)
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
        _ changes: RunningTransaction.Changes, of run: RunningTransaction, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let now = context.now.instant
        changes.writes.countCompression(in: replica.store)
        var claim = SpaceClaim(changes.writes, context)
        replica.compress(toFit: claim.need(on: context.id).memory)
        spaceReservations.record(free: replica.freeSpace, of: context.id, now: now)
        for owner in claim.growth.keys.sorted() where context.isReachable(owner) {
            let isLocal = owner == context.id
            let need = claim.need(on: owner)
            if spaceReservations.reserve(need, on: owner, isCurrent: isLocal, now: now) {
                claim.granted.append(owner)
            } else if isLocal {
                claim.refused.append(owner)
            } else if context.send(SpaceQueryMessage(need: need.memory), run.id.rawValue, to: owner)
            {
                claim.pending.append(owner)
            }
        }
        changes.space = claim
        if !claim.pending.isEmpty {
            reportProgress(of: run, context)
            context.schedule(.transactionRetry(run.id), after: context.timeouts.retry)
        }
        continueReserving(changes, of: run, context, replica)
    }

    /// Handles a node's report of its free space. The transaction `id` may be waiting for it, or
    /// may have begun to write without it.
    package mutating func handleFreeSpace(
        _ free: ReplicaSpace, of owner: NodeID, for id: TransactionID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let now = context.now.instant
        spaceReservations.record(free: free, of: owner, now: now)
        guard let run = transactions[id], let changes = run.changes,
            let position = changes.space.pending.firstIndex(of: owner)
        else { return }
        changes.space.pending.remove(at: position)
        let need = changes.space.need(on: owner)
        if spaceReservations.reserve(need, on: owner, isCurrent: true, now: now) {
            changes.space.granted.append(owner)
        } else {
            changes.space.refused.append(owner)
        }
        if case .reserving = run.stage { continueReserving(changes, of: run, context, replica) }
    }

    /// Starts to write once enough owners have the memory, or fails if they cannot.
    private mutating func continueReserving(
        _ changes: RunningTransaction.Changes, of run: RunningTransaction, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if changes.space.isGranted(at: run.transaction.writeLevel) {
            return changes.writes.chunks.isEmpty
                ? commit(changes, of: run, context, replica)
                : writeStep(.chunks, changes.writes.chunks[...], changes, of: run, context)
        }
        guard changes.space.pending.isEmpty else { return }
        if let full = changes.space.refused.first {
            context.metrics.overloaded += 1
            return conclude(run, context.outOfSpace(on: full), context, replica)
        }
        let cause = "too few owners of the keys replied"
        conclude(
            run, GrepvineError(.unavailable, cause: cause, outcome: .notApplied), context, replica
        )
    }

    /// Writes the commit record, or its next part if the records are too large for one step. The
    /// commit record then lists the parts in place of the records.
    ///
    /// - Parameter records: The records that are in no part yet.
    private mutating func writeCommitRecord(
        _ records: ArraySlice<Record>, _ changes: RunningTransaction.Changes,
        of run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let id = run.attempt.intents?.commit else {
            run.unexpected("commit without intents", rule: "C1")
        }
        var remaining = records
        let step = Array(remaining.takeStep())
        let isPart = !step.isEmpty && step.count < changes.writes.records.count
        let value = CommitRecord(
            id: id, records: step.isEmpty ? changes.commitParts : step,
            deltas: isPart ? [:] : changes.writes.deltas
        ).encoded()
        guard value.count <= CommitRecord.maxSize else {
            return conclude(
                run, Self.tooLarge(value.count, limit: CommitRecord.maxSize), context, replica)
        }
        var location = id
        if isPart {
            // The index of a part is never reused, so any node may delete a part at any time.
            location = CommitRecord.ID(
                partition: id.partition, index: commitIDs.allocate(),
                ballot: context.clock.nextBallot(at: context.now.wall))
            changes.commitParts.append(
                Record(key: location.key, version: location.ballot, contentType: .commit))
        }
        run.stage = .writing(
            isPart ? .commitParts : .commitRecord, changes,
            .init(remaining: remaining, outstanding: 1))
        reportProgress(of: run, context)
        // A replica that recovers the transaction reads the same key under a higher Paxos ballot,
        // so this write is rejected if recovery has got there first.
        context.write(
            Record(key: location.key, version: location.ballot, contentType: .commit, value: value),
            for: .transaction(run.id, isCommitted: false), admission: .reserved)
    }

    /// Writes the first of `records`, which are chunks or keys, or brings them to this node's zone.
    private func writeStep(
        _ target: RunningTransaction.WriteTarget, _ records: ArraySlice<Record>,
        _ changes: RunningTransaction.Changes, of run: RunningTransaction, _ context: NodeContext
    ) {
        let keyCount = changes.writes.records.count
        invariant(
            target == .chunks || keyCount == 1 || changes.hasCommitRecord, rule: "C13",
            "a commit record is stored before any of \(keyCount) keys is written")
        var remaining = records
        let step = remaining.takeStep(keys: context.stepKeys)
        run.stage = .writing(target, changes, .init(remaining: remaining, outstanding: step.count))
        guard target != .zone else {
            for record in step {
                context.confirmInZone(record.key, record.version, for: .transaction(run.id))
            }
            return
        }
        reportProgress(of: run, context)
        // Writes that have the same admission everywhere are sent in batches, and as deltas.
        let isReserved = changes.space.isGrantedEverywhere
        let purpose = PendingWrite.Purpose.transaction(run.id, isCommitted: run.isCommitted)
        let level = run.transaction.writeLevel
        let requests = step.map { record in
            costlyInvariant(
                target == .chunks || run.attempt[record.key]?.ballot == record.version, rule: "C2",
                "'\(record.key)' is written under the ballot of its intent")
            return AcceptRequest(
                record: record, purpose: purpose, isSingleRecord: target == .keys && keyCount == 1,
                admission: isReserved ? .reserved : changes.writes.admission, level: level,
                reservedOn: isReserved ? [] : changes.space.granted,
                deltaBase: changes.writes.chunkBases[record.key],
                delta: changes.writes.deltas[record.key])
        }
        context.emit(.accept(requests))
    }

    /// Handles the end of one write.
    ///
    /// - Parameter outcome: Nil at the end of the wait for a write in this node's zone.
    package mutating func handleWrite(
        _ outcome: WriteCoordinator.Outcome?, for id: TransactionID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let run = existing(id)
        let hasOutcome = if case .some = outcome { true } else { false }
        guard case .writing(let target, let changes, var progress) = run.stage,
            (target != .zone) == hasOutcome
        else { run.unexpected("write") }
        progress.finishOne(with: outcome?.failure(context))
        if target == .commitRecord, case .written? = outcome { changes.hasCommitRecord = true }
        run.stage = .writing(target, changes, progress)
        if progress.outstanding == 0 { finishStep(of: run, context, replica) }
    }

    /// Notes that a replica may have stored a write that has lost (rule W4). Clients can see only
    /// the write of a key.
    package func recordLostAttempt(of id: TransactionID, _ context: NodeContext) {
        let run = existing(id)
        guard case .writing(.keys, _, _) = run.stage else { return }
        context.replies.recordLostAttempt(of: run.request)
        for member in run.attempt.group.followers {
            let request = existing(member.id).request
            let number = member.transaction.requestNumber ?? request.number
            context.replies.recordLostAttempt(
                of: RequestID(session: request.session, number: number))
        }
    }

    private mutating func continueWriting(
        _ target: RunningTransaction.WriteTarget, _ changes: RunningTransaction.Changes,
        _ progress: RunningTransaction.Progress<Record>, of run: RunningTransaction,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(progress.outstanding == 0, rule: "C5", "no write of the step is in flight")
        if let failure = progress.failure {
            // Nothing refers to chunks and parts yet, so storing them has had no effect.
            guard
                run.isCommitted
                    || !failure.isDefinite && target != .chunks && target != .commitParts
            else { return conclude(run, failure.with(.notApplied), context, replica) }
            let result: GrepvineError.Outcome = run.isCommitted ? .committed : .unknown
            return finish(
                run, .failure(GrepvineError(failure.code, cause: failure.cause, outcome: result)),
                isResolved: false, context, replica)
        }
        let records = changes.writes.records[...]
        switch target {
        case .commitParts: writeCommitRecord(progress.remaining, changes, of: run, context, replica)
        case .commitRecord: writeStep(.keys, records, changes, of: run, context)
        case _ where !progress.remaining.isEmpty:
            writeStep(target, progress.remaining, changes, of: run, context)
        case .chunks: commit(changes, of: run, context, replica)
        case .keys where run.waitsForZone: writeStep(.zone, records, changes, of: run, context)
        case .keys, .zone:
            if run.isCommitted, let id = run.attempt.intents?.commit {
                context.deleteCommitRecords([id.key])
            }
            conclude(run, nil, context, replica)
        }
    }
}

/// Group commit (docs/design/atomic-commands.md). A transaction that starts an attempt also locks
/// the keys of its pipeline and of the transactions that wait only for it.
///
/// Followers stay in the `TransactionQueue`, behind their leader. A follower that is dropped from
/// its group before anything is written therefore starts later like any other transaction.
extension TransactionCoordinator {
    /// Chooses the followers for a transaction's next attempt. Returns the keys of the whole group.
    private func formGroup(
        ledBy leader: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) -> [GrepvineKey] {
        let hasSuccessors = leader.takesLocks && transactionQueue.hasSuccessors(leader.id)
        var keys = leader.keys
        guard leader.members.count > 1 || hasSuccessors, leader.mayJoinGroup else { return keys }
        keys += leader.addFollowers(leader.members.dropFirst(), context, replica) ?? []
        guard hasSuccessors else { return keys }
        transactionQueue.forEachFollower(of: leader.id, atMost: TransactionGroup.maxWeight) {
            let run = existing($0)
            guard case .queued(followsFailure: false) = run.stage, run.mayJoinGroup,
                let added = leader.addFollowers(run.members[...], context, replica)
            else { return false }
            keys += added
            return true
        }
        return keys
    }

    /// Adds a new transaction to the group of a leader that still waits for its own locks. The
    /// clients of one group return together, and the first of them would otherwise run alone.
    private mutating func joinGroupInProgress(
        _ run: RunningTransaction, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (leaderID, previous) = transactionQueue.blockers(of: run.id) else { return }
        let leader = existing(leaderID)
        guard case .reading(let progress) = leader.stage, progress.outstanding > 0,
            progress.remaining.isEmpty, progress.failure == nil,
            leader.bytesKept <= context.limits.maxTransactionReads, leader.mayJoinGroup,
            run.mayJoinGroup,
            leader.keys.contains(where: { leader.attempt[$0]?.version == nil }),
            previous.allSatisfy({ $0 == leaderID || leader.attempt.group.contains($0) }),
            let added = leader.addFollowers(run.members[...], context, replica)
        else { return }
        // The keys of a follower that has left the group are still locked.
        let keys = added.filter { leader.attempt[$0] == nil }.sorted()
        guard !keys.isEmpty else { return }
        read(more: keys, for: leader, outstanding: progress.outstanding, context, replica)
    }

    /// Takes a transaction out of the group that it follows. Returns false if that is too late.
    private func leaveGroup(_ id: TransactionID) -> Bool {
        let leaders = transactions.values.filter { $0.id != id && $0.attempt.group.contains(id) }
        invariant(leaders.count <= 1, "a transaction follows one leader, not \(leaders.count)")
        guard let leader = leaders.first else { return true }
        guard leader.mayRunAgain else { return false }
        leader.attempt.group.remove(id)
        leader.attempt.provisional = nil
        return true
    }

    /// Ends a group that has written nothing. Its transactions then run one at a time, so that
    /// their keys are locked in vain at most once. Returns false if there is no group.
    @discardableResult
    private func dissolveGroup(ledBy leader: RunningTransaction) -> Bool {
        guard !leader.attempt.group.isEmpty else { return false }
        leader.history.runsAlone = true
        for member in leader.attempt.group.followers {
            existing(member.id).history.runsAlone = true
        }
        leader.attempt.group = TransactionGroup()
        leader.attempt.provisional = nil
        return true
    }

    /// Replies to a transaction that has ended and to its followers, and returns them in order.
    ///
    /// - Parameter response: The leader's response. A failure applies to the followers too.
    private func reply(
        _ response: Response, to leader: RunningTransaction,
        followedBy followers: [TransactionGroup.Member], _ context: NodeContext
    ) -> [RunningTransaction] {
        let owners = [leader.id] + followers.map(\.id)
        context.metrics.atomicCommands += UInt64(owners.count)
        context.metrics.transactionsGrouped += UInt64(followers.count)
        var ended: [RunningTransaction] = []
        var start: Int = 0
        while start < owners.count {
            let run = start == 0 ? leader : existing(owners[start])
            let end = owners[start...].firstIndex { $0 != run.id } ?? owners.count
            var response = response
            if case .atomic = response {
                let reply = run.reply(from: leader.attempt.replies[start..<end], of: leader.attempt)
                response = .atomic(reply, .zero)
            }
            context.budget.release(run.holder)
            context.reply(response, to: run.request)
            ended.append(run)
            start = end
        }
        return ended
    }
}

extension RunningTransaction {
    /// Whether the transaction may lead or follow others. Repeated conflicts can be due to a key of
    /// another member.
    fileprivate var mayJoinGroup: Bool {
        !history.runsAlone && !isLong && history.conflicts < 2 && transaction.watched.isEmpty
            && transaction.listings.isEmpty && transaction.tracking == .none
            && !(transaction.blockTimeout != nil && transaction.onlyReads)
    }

    /// Whether the headers of strings are enough for the transaction and for all that may join its group.
    fileprivate func readsOnlyHeaders(_ context: NodeContext) -> Bool {
        (!takesLocks || context.isSoleOwner) && transaction.tracking == .none
            && members.allSatisfy(\.transaction.readsOnlyHeaders)
    }

    /// See `TransactionGroup.add`.
    fileprivate func addFollowers(
        _ followers: ArraySlice<TransactionGroup.Member>, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> [GrepvineKey]? {
        attempt.group.add(followers, after: members[0]) { replica.expectedLength(of: $0, context) }
    }

    fileprivate var waitsForZone: Bool {
        transaction.waitsForZone
            || attempt.group.followers.contains(where: \.transaction.waitsForZone)
    }

    /// Combines the replies of the members that have run in the attempt of their leader.
    fileprivate func reply(from replies: ArraySlice<CommandReply>, of attempt: TransactionAttempt)
        -> CommandReply
    {
        guard transaction.pipeline.isEmpty else { return .array(Array(replies)) }
        let reply = replies[replies.startIndex]
        guard transaction.blockTimeout != nil, reply == .null else { return reply }
        var result = EmptyResult(command: transaction.onlyReads ? attempt.rewrittenCommand : nil)
        for key in transaction.awaitedKeys {
            guard let slot = attempt[key], slot.version != nil else {
                invariantFailure(rule: "C11", "a client blocks only after a read of '\(key)'")
            }
            result.keys.append((key, slot.storedVersion, slot.value != nil))
        }
        return result.reply
    }
}
