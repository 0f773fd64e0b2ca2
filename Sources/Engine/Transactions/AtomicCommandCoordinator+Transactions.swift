import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The coordinator's state for a transaction in progress (design decision 0037). The transaction
/// reads its keys under intents, which are Paxos promises that cannot be preempted, and then writes
/// all of its changes or none.
struct RunningTransaction {
    enum Stage {
        /// The keys are being read, and nothing has been written yet.
        case reading
        /// The new chunks of large collections are being written.
        case storingChunks
        /// The commit record is being written.
        case committing
        /// The keys are being written, after the commit record if one is needed.
        case writing
    }

    let request: RequestID
    var transaction: Transaction
    /// When the transaction stops retrying or blocking and replies to the client.
    var deadline: Instant
    var stage = Stage.reading
    /// Number of reads or writes in flight.
    var outstanding = 0
    /// The values read so far; nil for a key that has no value.
    var values: [Key: StoredValue?] = [:]
    /// The versions read so far, in the form that WATCH compares.
    var versions: [Key: Version] = [:]
    var ballots: [Key: Version] = [:]
    /// The ID of the transaction's commit record, assigned when the transaction first takes Paxos
    /// ballots to lock its keys.
    var commit: CommitRecord.ID?
    /// The records that the transaction writes.
    var records: [Record] = []
    var admission = WriteAdmission.ordinary
    var chunks = TransactionChunkState()
    /// The version of the collection of which an earlier attempt found a chunk missing.
    var versionWithMissingChunks: Version?
    /// The failure of a read or write in the current attempt, if any.
    var failure: Failure?
    var reply = CommandReply.null
    var messages: [(channel: [UInt8], payload: [UInt8])] = []
    var receivers = ReceiverCounts()
    /// Whether the keys are read without locking them (without intents). A blocking command such as
    /// BLPOP first checks in this way whether it has anything to write.
    var isProbing: Bool
    /// Number of restarts, after conflicts or while blocked.
    var attempts = 0
    /// Whether the transaction is paused, or has been woken early by a write to one of its keys.
    var pauseState = PauseState.none
    /// The keys on which a blocking command is waiting.
    var blockedKeys: Set<KeyHash> = []

    enum PauseState { case none, paused, woken }

    /// Records the outcome of reading one key. Returns true once no read is outstanding.
    fileprivate mutating func recordRead(_ key: Key, _ outcome: ReadCoordinator.Outcome) -> Bool {
        var (value, version): (StoredValue?, Version) = (nil, .zero)
        switch outcome {
        case .value(let record): (value, version) = (StoredValue(record), record.version)
        case .tombstone(let last), .evicted(let last), .expired(let last): version = last
        case .absent, .failed: break
        }
        if value == nil, InternalKey.contains(key.bytes) {
            chunks.unavailable[key] = if case .evicted = outcome { true } else { false }
        }
        values[key] = .some(value)
        versions[key] = version.watched(hasValue: value != nil)
        outstanding -= 1
        return outstanding == 0
    }

    /// Whether this is a blocking command, such as BLPOP, that has found no data and is waiting.
    var isBlocked: Bool {
        transaction.blockTimeout != nil && isProbing && attempts > 0 && stage == .reading
    }
}

extension AtomicCommandCoordinator {
    /// Maximum number of keys that one transaction may access.
    private static let maxKeys = 10_000

    /// Starts a transaction. It ends with an `.atomic` response or a failure or, if it needs the
    /// keys that match a pattern, with an effect that asks the runtime to list them.
    mutating func run(
        _ transaction: Transaction, _ request: RequestID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.requireClusterTime(request) else { return }
        guard transactions.count < context.limits.maxPendingOperations / 16 else {
            context.metrics.overloaded += 1
            let text = "too many scripts and transactions are in progress; nothing was written"
            return context.reply(.failure(Failure(.overloaded, text)), to: request)
        }
        let duration = transaction.blockTimeout ?? context.timeouts.operation
        let id = context.nextID()
        transactions[id] = RunningTransaction(
            request: request, transaction: transaction,
            deadline: duration == .seconds(Int64.max)
                ? .distantFuture : context.now.instant + duration,
            isProbing: transaction.blockTimeout != nil)
        read(transaction.keys, for: id, &context, &replica)
    }

    private mutating func read(
        _ keys: [Key], for id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        var missing = Set(keys).filter { run.values[$0] == nil }.sorted()
        guard run.values.count + missing.count <= Self.maxKeys else {
            let text =
                "transaction accesses \(run.values.count + missing.count) keys, the limit"
                + " is \(Self.maxKeys); nothing was written"
            return finishTransaction(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        missing = run.loadLocalChunks(among: missing, &context, &replica)
        run.outstanding = missing.count
        if !run.isProbing {
            for key in missing where !InternalKey.contains(key.bytes) {
                run.ballots[key] = context.clock.nextBallot(at: context.now.wall)
            }
            if run.commit == nil, let first = missing.first, let ballot = run.ballots[first] {
                run.commit = CommitRecord.ID(
                    partition: Partition(of: first), index: commitIDs.allocate(), ballot: ballot)
            }
        }
        transactions[id] = run
        guard !missing.isEmpty else { return evaluate(id, &context, &replica) }
        for key in missing {
            context.read(
                key, under: run.ballots[key], for: .transaction(id, run.commit),
                until: context.now.instant + context.timeouts.operation)
        }
    }

    /// Handles the outcome of reading one of the transaction's keys.
    mutating func run(
        _ id: UInt64, reading key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if case .failed(let quorumFailure) = outcome {
            transactions[id]?.failure = quorumFailure.failure(naming: { context.name(of: $0) })
        }
        // Mutate in place: copying thousands of values once per key would take seconds.
        if transactions[id]?.recordRead(key, outcome) == true { evaluate(id, &context, &replica) }
    }

    /// Executes the transaction once all reads have finished. Depending on the result, it then
    /// reads more keys, blocks, replies or commits.
    mutating func evaluate(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        if let failure = run.failure { return conclude(id, failure, &context, &replica) }
        guard run.transaction.watched.allSatisfy({ run.versions[$0.key] == $0.value }) else {
            return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
        }
        let values: [Key: StoredValue?]
        do throws(Failure) {
            values = try run.completeValues()
        } catch {
            transactions[id] = run
            return conclude(id, error, &context, &replica)
        }
        var transactionContext = TransactionContext(
            values, keysByPattern: run.transaction.keysByPattern,
            database: run.transaction.database,
            isReadOnly: run.transaction.isReadOnly,
            AtomicCommand.Context(
                now: context.now.wall, microseconds: microseconds(at: context.now.wall),
                maxValueSize: context.clusterMaxValueSize))
        transactionContext.receivers = run.receivers.byChannel
        var assumed: [Key] = []
        let engine = context.configuration.scriptEngine?.interpreter
        run.reply = run.transaction.run(in: &transactionContext, engine: engine) { keys in
            assumed += keys
            return keys.map { replica.localValue(of: $0, &context) }
        }
        if !assumed.isEmpty, transactionContext.missingInput == nil {
            return read(assumed, for: id, &context, &replica)
        }
        run.messages = transactionContext.messages
        transactions[id]?.messages = transactionContext.messages
        switch transactionContext.missingInput {
        case .keys(let keys): return read(keys + assumed, for: id, &context, &replica)
        case .keysMatching(let pattern):
            let request = run.request
            releaseIntents(id, &context, &replica)
            transactions[id] = nil
            return context.effects.append(.listKeys(pattern, request))
        case nil: if startCountingReceivers(for: id, &context) { return }
        }
        let changed = transactionContext.values.filter { run.values[$0.key] != .some($0.value) }
        guard !changed.isEmpty else {
            if run.transaction.blockTimeout != nil, run.reply == .null {
                transactions[id]?.transaction.rewrite(transactionContext.rewrittenCommand)
                return block(id, &context, &replica)
            }
            return finishTransaction(id, .atomic(run.reply, .zero), &context, &replica)
        }
        guard !run.isProbing else {
            run.isProbing = false
            (run.values, run.versions, run.chunks) = ([:], [:], TransactionChunkState())
            transactions[id] = run
            return read(run.transaction.keys, for: id, &context, &replica)
        }
        run.admission = WriteAdmission(changing: run.values, to: changed)
        run.records = changed.sorted { $0.key < $1.key }.flatMap { key, value in
            run.ballots[key].map { context.records(of: key, value, under: $0) } ?? []
        }
        run.findDroppedChunks()
        transactions[id] = run
        if run.records.count > 1, context.isSoleOwner {
            guard context.configuration.plantedBug != .unbatchedTransactions else {
                return writeRecords(of: id, &context)
            }
            let failure = replica.writeLocally(batch: run.records, run.admission, &context)
            if failure == nil { transactions[id]?.stage = .writing }
            return conclude(id, failure, &context, &replica)
        }
        if !writeChunks(of: id, &context) { commit(id, &context, &replica) }
    }

    private mutating func commit(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        // A transaction that writes one key is atomic without a commit record.
        guard run.records.count > 1, let commit = run.commit,
            context.configuration.plantedBug != .partialTransactions
        else { return writeRecords(of: id, &context) }
        writeCommitRecord(
            CommitRecord(id: commit, records: run.records), of: id, &context, &replica)
    }

    private mutating func writeCommitRecord(
        _ commit: CommitRecord, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let value = commit.encoded()
        guard value.count <= CommitRecord.maxSize else {
            let text =
                "transaction writes \(value.count) bytes, the limit is"
                + " \(CommitRecord.maxSize); nothing was written"
            return conclude(id, Failure(.tooLarge, text), &context, &replica)
        }
        transactions[id]?.stage = .committing
        transactions[id]?.outstanding = 1
        // Write the commit record. A replica that recovers the transaction reads the same key under
        // a higher Paxos ballot, so this write is rejected if recovery has got there first.
        context.write(
            Record(
                key: commit.id.key, version: commit.id.ballot, kind: .value,
                expiry: context.now.wall + CommitRecord.ttl, contentType: .commit, value: value
            ),
            for: .transaction(id), admission: transactions[id]?.admission ?? .ordinary)
    }

    private mutating func writeRecords(of id: UInt64, _ context: inout NodeContext) {
        guard let run = transactions[id] else { return }
        // The commit record was admitted, and is deleted once the same bytes are under their keys.
        let isCommitted = run.stage == .committing
        let admission = isCommitted && run.admission == .ordinary ? .repair : run.admission
        let records = run.records
        transactions[id]?.stage = .writing
        transactions[id]?.outstanding = records.count
        for record in records {
            context.write(
                record, for: .transaction(id), isSingleRecord: records.count == 1,
                admission: admission)
        }
    }

    /// Handles the outcome of writing the commit record or one of the transaction's keys.
    mutating func run(
        _ id: UInt64, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var run = transactions[id] else { return }
        run.outstanding -= 1
        switch outcome {
        case .written: break
        case _ where run.stage == .storingChunks: run.failure = outcome.chunkFailure(context)
        // Once the transaction has committed, only FLUSHALL can supersede its writes, so this
        // conflict is not a failure.
        case .conflict where run.stage == .writing && run.records.count > 1: break
        case .conflict(_, let isDefinite):
            let text = "conflict with a concurrent write to one of the transaction's keys"
            run.failure = Failure(
                .conflict, cause: text, outcome: isDefinite ? .notApplied : .unknown)
        case .failed(let quorumFailure):
            run.failure = quorumFailure.failure(naming: { context.name(of: $0) })
        }
        transactions[id] = run
        guard run.outstanding == 0 else { return }
        guard let failure = run.failure else {
            guard run.stage != .storingChunks else { return commit(id, &context, &replica) }
            guard run.stage == .writing else { return writeRecords(of: id, &context) }
            if run.records.count > 1, let commit = run.commit {
                deleteCommitRecord(commit, &context)
            }
            return conclude(id, nil, &context, &replica)
        }
        let isCommitted = run.stage == .writing && run.records.count > 1
        guard isCommitted || !failure.isDefinite else {
            return conclude(id, failure, &context, &replica)
        }
        let result: Failure.Outcome = isCommitted ? .committed : .unknown
        finishTransaction(
            id, .failure(Failure(failure.code, cause: failure.cause, outcome: result)),
            isResolved: false, &context, &replica)
    }

    /// Ends an attempt that wrote all of its records or, with a failure, none of them.
    private mutating func conclude(
        _ id: UInt64, _ failure: Failure?, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        deleteObsoleteChunks(of: id, isCommitted: failure == nil, &context)
        if let failure {
            return failure.code == .conflict
                ? retryAfterConflict(id, &context, &replica)
                : finishTransaction(id, .failure(failure), &context, &replica)
        }
        // The blocking command wrote only bookkeeping, such as a new consumer, and found no data.
        if run.transaction.blockTimeout != nil, run.reply == .null {
            return block(id, &context, &replica)
        }
        finishTransaction(id, .atomic(run.reply, .zero), &context, &replica)
    }

    /// Releases the transaction's locks (intents) on the keys that it does not write, and its
    /// commit ID. A write releases the lock on its own key.
    private mutating func releaseIntents(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        let written = run.stage == .writing ? Set(run.records.map(\.key)) : []
        for key in run.ballots.keys.sorted() where !written.contains(key) {
            releasePromise(run.ballots[key], on: key, &context, &replica)
        }
        if let commit = run.commit { commitIDs.release(commit.index) }
        transactions[id]?.ballots = [:]
        transactions[id]?.commit = nil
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
        context.metrics.atomicCommands += 1
        if case .atomic = response {
            for (channel, payload) in run.messages {
                context.events.append(.publish(payload, to: channel))
            }
        }
        context.reply(response, to: run.request)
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
        // The backoff is measured in round trips, because distant nodes take longer to resolve a
        // conflict.
        let maxRoundTrips = UInt64(1) << UInt64(min(run.attempts + 1, 6))
        pause(
            id, for: context.nearestRoundTrip * Int(1 + context.nextID() % maxRoundTrips), &context,
            &replica)
    }

    /// Pauses a blocking command that found no data. It polls again within 100 ms, or earlier if
    /// one of its keys is written.
    private mutating func block(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id], context.now.instant < run.deadline else {
            return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
        }
        transactions[id]?.isProbing = true
        let remaining =
            run.deadline == .distantFuture ? .seconds(1) : run.deadline - context.now.instant
        pause(
            id, for: min(remaining, .milliseconds(min(100, 10 + Int64(run.attempts)))), &context,
            &replica)
        guard run.blockedKeys.isEmpty else { return }
        let blockedKeys = Set(
            run.transaction.keys.map { key in
                key.bytes.withUnsafeBytes {
                    replica.store.hash(of: $0, partition: Partition(of: key))
                }
            })
        transactions[id]?.blockedKeys = blockedKeys
        replica.watchBlockedKeys(also: blockedKeys)
    }

    /// Wakes the client that has been blocked longest on a key that was just written. The client's
    /// command runs after one round trip, by when the other replicas should have the write too.
    mutating func wakeBlockedClient(at key: KeyHash, _ context: inout NodeContext) {
        let first = transactions.filter { $1.pauseState == .paused && $1.blockedKeys.contains(key) }
            .keys.min()
        guard let first else { return }
        transactions[first]?.pauseState = .woken
        context.schedule(.transactionRetry(first), after: context.nearestRoundTrip)
    }

    /// Stops watching the keys on which no client is blocked any more.
    func updateBlockedKeys(_ replica: inout LocalReplica) {
        guard !replica.blockedKeys.isEmpty else { return }
        replica.watchBlockedKeys(
            transactions.values.reduce(into: []) { $0.formUnion($1.blockedKeys) })
    }

    mutating func unblock(
        _ session: UInt64, withError: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let blocked = transactions.first { $1.request.session == session && $1.isBlocked }
        guard let id = blocked?.key else { return false }
        let text = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        finishTransaction(id, .atomic(withError ? .error(text) : .null, .zero), &context, &replica)
        return true
    }

    private mutating func pause(
        _ id: UInt64, for duration: Duration, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        releaseIntents(id, &context, &replica)
        transactions[id]?.attempts += 1
        transactions[id]?.stage = .reading
        transactions[id]?.failure = nil
        transactions[id]?.values = [:]
        transactions[id]?.versions = [:]
        transactions[id]?.chunks = TransactionChunkState()
        transactions[id]?.pauseState = .paused
        context.schedule(.transactionRetry(id), after: duration)
    }

    mutating func resumeTransaction(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id], run.pauseState != .none else { return }
        transactions[id]?.pauseState = .none
        read(run.transaction.keys, for: id, &context, &replica)
    }

    /// Cancels the transactions of a disconnected client. Transactions that have started to write
    /// continue, but neither retry nor block again.
    mutating func cancelTransactions(
        of session: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in transactions.keys.sorted() {
            guard let run = transactions[id], run.request.session == session else { continue }
            transactions[id]?.deadline = context.now.instant
            guard run.stage == .reading else { continue }
            releaseIntents(id, &context, &replica)
            transactions[id] = nil
        }
    }
}
