import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The coordinator's state for a transaction in progress (decision 0037). The transaction reads its
/// keys under intents, which are Paxos promises that cannot be preempted, and then writes all of
/// its changes or none.
struct RunningProgram {
    enum Stage {
        /// The keys are being read, and nothing has been written yet.
        case reading
        /// The commit record is being written.
        case deciding
        /// The keys are being written, after the commit record if one is needed.
        case writing
    }

    let request: RequestID
    var program: Program
    /// When the transaction stops retrying or blocking and replies to the client.
    let deadline: Instant
    var stage = Stage.reading
    /// Number of reads or writes in flight.
    var open = 0
    /// The values read so far; nil for a key that has no value.
    var values: [Key: StoredValue?] = [:]
    var versions: [Key: Version] = [:]
    var ballots: [Key: Version] = [:]
    /// The ID of the commit record, assigned together with the first ballots.
    var commit: CommitRecord.ID?
    /// The records that the transaction writes.
    var records: [Record] = []
    /// The failure of a read or write in the current attempt, if any.
    var failure: Failure?
    var reply = OperationReply.null
    var messages: [(channel: [UInt8], payload: [UInt8])] = []
    /// Whether the keys are read without intents. A blocking command first checks in this way
    /// whether it has anything to write.
    var onlyLooks: Bool
    /// Number of restarts, after conflicts or while blocked.
    var attempts = 0
    /// Whether the transaction is paused, or has been woken early by a write to one of its keys.
    var rest = Rest.none
    /// The keys on which a blocking command is waiting.
    var awaited: Set<KeyHash> = []

    enum Rest { case none, pausing, called }

    /// Records the outcome of reading one key. Returns true once no read is outstanding.
    fileprivate mutating func hasRead(_ key: Key, _ outcome: ReadCoordinator.Outcome) -> Bool {
        var (value, version): (StoredValue?, Version) = (nil, .zero)
        switch outcome {
        case .value(let record): (value, version) = (StoredValue(record), record.version)
        case .tombstone(let deleted), .evicted(let deleted): version = deleted
        case .expired(let expired): version = expired.whenExpired
        case .absent, .failed: break
        }
        values[key] = .some(value)
        versions[key] = version
        open -= 1
        return open == 0
    }

    /// Whether this is a blocking command, such as BLPOP, that has found no data and is waiting.
    var isWaiting: Bool {
        program.patience != nil && onlyLooks && attempts > 0 && stage == .reading
    }
}

extension Operations {
    /// Maximum number of keys that one transaction may access.
    private static let mostKeys = 10_000

    /// Starts a transaction. It ends with an `.atomic` response or a failure, or with an effect
    /// that requests the keys matching a pattern.
    mutating func run(
        _ program: Program, _ request: RequestID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.knowsTime(request) else { return }
        guard programs.count < context.limits.pendingOperations / 16 else {
            context.metrics.overloaded += 1
            let text = "too many scripts and transactions are in progress; nothing was written"
            return context.reply(.failure(Failure(.overloaded, text)), to: request)
        }
        let span = program.patience ?? context.timeouts.operation
        let id = context.nextID()
        programs[id] = RunningProgram(
            request: request, program: program,
            deadline: span == .seconds(Int64.max) ? .distantFuture : context.now.instant + span,
            onlyLooks: program.patience != nil)
        read(program.keys, for: id, &context, &replica)
    }

    private mutating func read(
        _ keys: [Key], for id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = programs[id] else { return }
        let missing = Set(keys).filter { run.values[$0] == nil }.sorted()
        guard run.values.count + missing.count <= Self.mostKeys else {
            let text = "transaction accesses \(run.values.count + missing.count) keys, the limit"
                + " is \(Self.mostKeys); nothing was written"
            return end(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        guard !missing.isEmpty else { return goOn(id, &context, &replica) }
        run.open = missing.count
        if !run.onlyLooks {
            for key in missing { run.ballots[key] = context.clock.nextBallot(at: context.now.wall) }
            if run.commit == nil, let first = missing.first, let ballot = run.ballots[first] {
                run.commit = CommitRecord.ID(
                    partition: Partition(of: first), place: places.take(), ballot: ballot)
            }
        }
        programs[id] = run
        for key in missing {
            context.read(
                key, under: run.ballots[key], for: .program(id, run.commit),
                until: context.now.instant + context.timeouts.operation)
        }
    }

    /// Handles the outcome of reading one of the transaction's keys.
    mutating func run(
        _ id: UInt64, reading key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if case .failed(let shortfall) = outcome {
            programs[id]?.failure = shortfall.failure(naming: { context.name(of: $0) })
        }
        // Mutate in place: copying thousands of values once per key would take seconds.
        if programs[id]?.hasRead(key, outcome) == true { goOn(id, &context, &replica) }
    }

    /// Executes the transaction once all reads have finished. Depending on the result, it then
    /// reads more keys, blocks, replies or commits.
    private mutating func goOn(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var run = programs[id] else { return }
        if let failure = run.failure {
            return failure.code == .conflict
                ? beginAnew(id, &context, &replica) : end(id, .failure(failure), &context, &replica)
        }
        guard run.program.watched.allSatisfy({ run.versions[$0.key] == $0.value }) else {
            return end(id, .operated(.null, .zero), &context, &replica)
        }
        var space = Workspace(
            run.values, names: run.program.names, database: run.program.database,
            isReadOnly: run.program.isReadOnly,
            Operation.Context(
                now: context.now.wall, microseconds: microseconds(at: context.now.wall),
                longestValue: context.limits.value))
        var assumed: [Key] = []
        let engine = context.configuration.scriptEngine?.interpreter
        run.reply = run.program.run(in: &space, engine: engine) { keys in
            assumed += keys
            return keys.map { replica.ownValue(of: $0, &context) }
        }
        if !assumed.isEmpty, space.need == nil { return read(assumed, for: id, &context, &replica) }
        run.messages = space.messages
        programs[id]?.messages = space.messages
        switch space.need {
        case .keys(let keys): return read(keys + assumed, for: id, &context, &replica)
        case .names(let pattern):
            let request = run.request
            release(id, &context, &replica)
            programs[id] = nil
            return context.effects.append(.names(pattern, request))
        case nil: break
        }
        let changed = space.values.filter { run.values[$0.key] != .some($0.value) }
        guard !changed.isEmpty else {
            if run.program.patience != nil, run.reply == .null {
                programs[id]?.program.rephrase(space.rephrased)
                return wait(id, &context, &replica)
            }
            return end(id, .operated(run.reply, .zero), &context, &replica)
        }
        guard !run.onlyLooks else {
            run.onlyLooks = false
            (run.values, run.versions) = ([:], [:])
            programs[id] = run
            return read(run.program.keys, for: id, &context, &replica)
        }
        run.records = changed.sorted { $0.key < $1.key }.flatMap { key, value in
            run.ballots[key].map { context.records(of: key, value, under: $0) } ?? []
        }
        programs[id] = run
        // A single record needs no commit record. Neither does a single node, because no peer could
        // complete the transaction.
        guard run.records.count > 1, !context.isSoleOwner, let commit = run.commit,
            context.configuration.plantedBug != .halfPrograms
        else { return writeRecords(of: id, &context) }
        decide(CommitRecord(id: commit, records: run.records), of: id, &context, &replica)
    }

    private mutating func decide(
        _ commit: CommitRecord, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let value = commit.encoded()
        guard value.count <= CommitRecord.longest else {
            let text =
                "transaction writes \(value.count) bytes, the limit is"
                    + " \(CommitRecord.longest); nothing was written"
            return end(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        programs[id]?.stage = .deciding
        programs[id]?.open = 1
        // Recovery reads this key under a higher ballot, so replicas reject this write if recovery
        // has got there first.
        context.write(
            Record(
                key: commit.id.key, version: commit.id.ballot, kind: .value,
                expiry: context.now.wall + CommitRecord.lifetime, contentType: .commit, value: value
            ),
            for: .program(id))
    }

    private mutating func writeRecords(of id: UInt64, _ context: inout NodeContext) {
        guard let records = programs[id]?.records else { return }
        programs[id]?.stage = .writing
        programs[id]?.open = records.count
        for record in records {
            context.write(record, for: .program(id), isAlone: records.count == 1)
        }
    }

    /// Handles the outcome of writing the commit record or one of the transaction's keys.
    mutating func run(
        _ id: UInt64, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var run = programs[id] else { return }
        run.open -= 1
        switch outcome {
        case .written: break
        // Only a flush can supersede a committed write, so this is not a failure.
        case .conflict where run.stage == .writing && run.records.count > 1: break
        case .conflict(_, let isDefinite):
            let text = "conflict with a concurrent write to one of the transaction's keys"
            run.failure = Failure(
                .conflict, cause: text, outcome: isDefinite ? .notApplied : .unknown)
        case .failed(let shortfall):
            run.failure = shortfall.failure(naming: { context.name(of: $0) })
        }
        programs[id] = run
        guard run.open == 0 else { return }
        guard let failure = run.failure else {
            guard run.stage == .writing else { return writeRecords(of: id, &context) }
            if run.records.count > 1, let commit = run.commit { forget(commit, &context) }
            // The blocking command wrote only bookkeeping, such as a new consumer, and found no
            // data.
            if run.program.patience != nil, run.reply == .null {
                return wait(id, &context, &replica)
            }
            return end(id, .operated(run.reply, .zero), &context, &replica)
        }
        let isDecided = run.stage == .writing && run.records.count > 1
        guard isDecided || !failure.isDefinite else {
            return failure.code == .conflict
                ? beginAnew(id, &context, &replica) : end(id, .failure(failure), &context, &replica)
        }
        // A single node writes no commit record, so nothing completes the writes that failed.
        let result: Failure.Outcome =
            !isDecided ? .unknown : context.isSoleOwner ? .partial : .committed
        end(
            id, .failure(Failure(failure.code, cause: failure.cause, outcome: result)),
            isOver: false, &context, &replica)
    }

    /// Releases the intents on the keys that the transaction does not write, and its commit ID. A
    /// write releases the intent on its own key.
    private mutating func release(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = programs[id] else { return }
        let written = run.stage == .writing ? Set(run.records.map(\.key)) : []
        for key in run.ballots.keys.sorted() where !written.contains(key) {
            endPromise(run.ballots[key], on: key, &context, &replica)
        }
        if let commit = run.commit { places.giveBack(commit.place) }
        programs[id]?.ballots = [:]
        programs[id]?.commit = nil
    }

    /// Removes the transaction and replies to its client.
    ///
    /// - Parameter isResolved: False if writes of the transaction may still be applied. Its intents
    ///   then remain, and the replicas resolve it.
    private mutating func end(
        _ id: UInt64, _ response: Response, isOver: Bool = true, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if isOver { release(id, &context, &replica) }
        guard let run = programs.removeValue(forKey: id) else { return }
        context.metrics.operations += 1
        if case .operated = response {
            for (channel, payload) in run.messages {
                context.events.append(.publish(payload, to: channel))
            }
        }
        context.reply(response, to: run.request)
    }

    /// Restarts a transaction that lost a conflict without writing anything, after a randomised
    /// exponential backoff. Gives up at the deadline.
    private mutating func beginAnew(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        context.metrics.operationDefeats += 1
        guard let run = programs[id], context.now.instant < run.deadline else {
            // A blocking command has consumed nothing, so it ends like an ordinary timeout.
            if programs[id]?.program.patience != nil {
                return end(id, .operated(.null, .zero), &context, &replica)
            }
            let text = "timed out retrying after conflicts with concurrent writes; nothing was written"
            return end(id, .failure(Failure(.conflict, text)), &context, &replica)
        }
        // The backoff is measured in round trips, because distant nodes take longer to resolve a
        // conflict.
        let longest = UInt64(1) << UInt64(min(run.attempts + 1, 6))
        pause(id, for: context.roundTrip * Int(1 + context.nextID() % longest), &context, &replica)
    }

    /// Pauses a blocking command that found no data. It polls again within 100 ms, or earlier if
    /// one of its keys is written.
    private mutating func wait(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = programs[id], context.now.instant < run.deadline else {
            return end(id, .operated(.null, .zero), &context, &replica)
        }
        programs[id]?.onlyLooks = true
        let rest = run.deadline == .distantFuture ? .seconds(1) : run.deadline - context.now.instant
        pause(
            id, for: min(rest, .milliseconds(min(100, 10 + Int64(run.attempts)))), &context,
            &replica)
        guard run.awaited.isEmpty else { return }
        let awaited = Set(
            run.program.keys.map { key in
                key.bytes.withUnsafeBytes {
                    replica.store.hash(of: $0, partition: Partition(of: key))
                }
            })
        programs[id]?.awaited = awaited
        replica.watch(also: awaited)
    }

    /// Wakes the client that has been blocked longest on a key that was just written. The client's
    /// command runs after one round trip, by when the other replicas should have the write too.
    mutating func onArrival(at key: KeyHash, _ context: inout NodeContext) {
        let first = programs.filter { $1.rest == .pausing && $1.awaited.contains(key) }.keys.min()
        guard let first else { return }
        programs[first]?.rest = .called
        context.goOn(.program(first), after: context.roundTrip)
    }

    /// Stops watching the keys on which no client is blocked any more.
    func noteAwaited(_ replica: inout LocalReplica) {
        guard !replica.awaited.isEmpty else { return }
        replica.watch(programs.values.reduce(into: []) { $0.formUnion($1.awaited) })
    }

    mutating func unblock(
        _ session: UInt64, withError: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let waiting = programs.first { $1.request.session == session && $1.isWaiting }
        guard let id = waiting?.key else { return false }
        let text = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        end(id, .operated(withError ? .error(text) : .null, .zero), &context, &replica)
        return true
    }

    private mutating func pause(
        _ id: UInt64, for span: Duration, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        release(id, &context, &replica)
        programs[id]?.attempts += 1
        programs[id]?.stage = .reading
        programs[id]?.failure = nil
        programs[id]?.values = [:]
        programs[id]?.versions = [:]
        programs[id]?.rest = .pausing
        context.goOn(.program(id), after: span)
    }

    mutating func programDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = programs[id], run.rest != .none else { return }
        programs[id]?.rest = .none
        read(run.program.keys, for: id, &context, &replica)
    }

    /// Cancels the transactions of a disconnected client. Transactions that have started to write
    /// continue.
    mutating func endAll(
        of session: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in programs.keys.sorted() {
            guard let run = programs[id], run.request.session == session,
                run.stage == .reading
            else { continue }
            release(id, &context, &replica)
            programs[id] = nil
        }
    }
}
