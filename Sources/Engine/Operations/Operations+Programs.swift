import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A program under way (C5): its keys are read under promises that nobody takes over meanwhile, and
/// what it changed is written: all of it or nothing (docs/decisions/0037).
struct RunningProgram {
    enum Stage {
        /// The program's keys are being read, and nothing has changed yet.
        case reading
        /// The program's commit record is being written.
        case deciding
        /// What it has decided is written, or its only key.
        case writing
    }

    let request: RequestID
    var program: Program
    /// When whoever waits is told that it has not succeeded.
    let deadline: Instant
    var stage = Stage.reading
    /// Reads or writes that have not ended.
    var open = 0
    /// What was read so far; nil for a key without a value.
    var values: [Key: StoredValue?] = [:]
    var versions: [Key: Version] = [:]
    var ballots: [Key: Version] = [:]
    /// What its commit record is known by, once it has ballots.
    var commit: CommitRecord.ID?
    /// What it writes.
    var records: [Record] = []
    /// Why a read or a write failed.
    var failure: Failure?
    var reply = OperationReply.null
    var messages: [(channel: [UInt8], payload: [UInt8])] = []
    /// Whether it writes is not known: it looks first, without promises.
    var onlyLooks: Bool
    /// How often it has begun anew.
    var attempts = 0
    /// Whether the program is pausing, or was woken before its pause ended.
    var rest = Rest.none
    /// The keys that its client waits for.
    var awaited: Set<KeyHash> = []

    enum Rest { case none, pausing, called }

    /// True once all keys that it has asked for are read.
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

    /// The program has read its keys, and what its client waits for was not there.
    var isWaiting: Bool {
        program.patience != nil && onlyLooks && attempts > 0 && stage == .reading
    }
}

extension Operations {
    /// So many keys may one program touch.
    private static let mostKeys = 10_000

    /// Does what a client wants done to several keys in one step. The reply comes as `.operated`,
    /// or the names of keys are asked for by `Effect.names`.
    mutating func run(
        _ program: Program, _ request: RequestID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.knowsTime(request) else { return }
        guard programs.count < context.limits.pendingOperations / 16 else {
            context.metrics.overloaded += 1
            let text = "too many scripts and transactions are under way; nothing was written"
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
            let text = "a program may touch \(Self.mostKeys) keys; nothing was written"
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

    /// The read of one of its keys has ended.
    mutating func run(
        _ id: UInt64, reading key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if case .failed(let shortfall) = outcome {
            programs[id]?.failure = shortfall.failure(naming: { context.name(of: $0) })
        }
        // Changed where it is: a copy of thousands of values for each of them takes seconds.
        if programs[id]?.hasRead(key, outcome) == true { goOn(id, &context, &replica) }
    }

    /// All that it has asked for is there.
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
        // Alone, a node has nobody who could finish anything.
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
                "the values that it writes have \(value.count) bytes together, the limit is"
                + " \(CommitRecord.longest); nothing was written"
            return end(id, .failure(Failure(.tooLarge, text)), &context, &replica)
        }
        programs[id]?.stage = .deciding
        programs[id]?.open = 1
        // Whoever looks for the record later does so with a higher ballot, and keeps it out.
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

    /// The write of its commit record or of one of its keys has ended.
    mutating func run(
        _ id: UInt64, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var run = programs[id] else { return }
        run.open -= 1
        switch outcome {
        case .written: break
        // Only what deletes everything overtakes what was decided.
        case .conflict where run.stage == .writing && run.records.count > 1: break
        case .conflict(_, let isDefinite):
            let text = "others wrote one of its keys at the same time"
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
            // It has noted that its client asks, and what that waits for was not there.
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

    /// Ends the promises for keys that are not written. Writes end those for others.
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

    /// - Parameter isOver: nothing of it may still take effect. Otherwise its promises stay, and
    ///   owners find out what has become of it.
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

    /// Others were ahead of it, and nothing was written: once more, a little later.
    private mutating func beginAnew(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        context.metrics.operationDefeats += 1
        guard let run = programs[id], context.now.instant < run.deadline else {
            // Its client would have waited no longer, and nothing was taken.
            if programs[id]?.program.patience != nil {
                return end(id, .operated(.null, .zero), &context, &replica)
            }
            let text = "others write the same keys all the time; nothing was written"
            return end(id, .failure(Failure(.conflict, text)), &context, &replica)
        }
        // Far from one another they need longer to see who is ahead.
        let longest = UInt64(1) << UInt64(min(run.attempts + 1, 6))
        pause(id, for: context.roundTrip * Int(1 + context.nextID() % longest), &context, &replica)
    }

    /// What a client waits for is not there. It looks again soon.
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

    /// Something has come that clients wait for. Who has waited longest looks at once, when the
    /// other owners have it as well.
    mutating func onArrival(at key: KeyHash, _ context: inout NodeContext) {
        let first = programs.filter { $1.rest == .pausing && $1.awaited.contains(key) }.keys.min()
        guard let first else { return }
        programs[first]?.rest = .called
        context.goOn(.program(first), after: context.roundTrip)
    }

    /// Nobody waits for the others any more.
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

    /// Ends the programs of a client that has gone. Those that are already writing go on.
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
