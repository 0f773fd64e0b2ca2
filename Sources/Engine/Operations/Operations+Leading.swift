import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The Paxos proposer for atomic commands (decision 0033).
///
/// In phase 1 (prepare), a majority of the key's replicas return their record and promise to accept
/// no version below the ballot. In phase 2 (accept), the new record is sent to all replicas as an
/// ordinary write whose version is the ballot. No other write can therefore come between a
/// command's read and its write (C1, C2).
extension Operations {
    mutating func lead(
        _ waiting: WaitingOperation, on key: Key, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.isSoleOwner || context.time.isKnown else {
            return answer(waiting.asker, .failure(NodeContext.timeUnknown), &context, &replica)
        }
        guard count < context.limits.pendingOperations else {
            context.metrics.overloaded += 1
            return answer(waiting.asker, .failure(Self.tooManyOperations), &context, &replica)
        }
        count += 1
        lines[key, default: OperationLine()].waiting.append(waiting)
        ready.append(key)
    }

    /// Routes the outcome of a read to the round, transaction or outcome recovery that requested
    /// it.
    mutating func hasRead(
        _ key: Key, _ purpose: PendingRead.Purpose, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .operation: operate(on: key, reading: outcome, &context, &replica)
        case .program(let id, _): run(id, reading: key, outcome, &context, &replica)
        case .reclaimed(let number): hasReadReclaimed(number, outcome, &context, &replica)
        case .piece(let list, let name): hasRead(name, of: list, outcome, &context, &replica)
        case .get, .delete, .expire, .set, .opposed: break
        }
    }

    /// Routes the outcome of a write to the round or transaction that requested it.
    mutating func hasWritten(
        _ purpose: PendingWrite.Purpose, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .operation(let key): operate(on: key, writing: outcome, &context, &replica)
        case .program(let id): run(id, writing: outcome, &context, &replica)
        case .decided(let program): wrote(outcome, of: program, &context, &replica)
        case .piece(let list, let ballot): hasWritten(ballot, of: list, outcome, &context, &replica)
        case .client, .retry, .readRepair, .cleanup: break
        }
    }

    /// Starts the next Paxos round for a key, unless a round is in flight or the queue is backing
    /// off. A round that finishes immediately marks the queue as ready again, so the node drains a
    /// long queue in a loop, without recursion.
    mutating func startRound(
        on key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let line = lines[key], line.round == nil, !line.isResting else { return }
        let next = line.waiting.prefix(OperationLine.mostTogether)
        lines[key]?.waiting.removeFirst(next.count)
        var batch: [WaitingOperation] = []
        for waiting in next {
            if waiting.deadline <= context.now.instant {
                answer(waiting.asker, .failure(Self.operationTooLate), &context, &replica)
            } else if !waiting.isRevoked(replica) {
                batch.append(waiting)
            }
        }
        count -= next.count - batch.count
        guard !batch.isEmpty else {
            if lines[key]?.waiting.isEmpty ?? true { lines[key] = nil }
            return
        }
        let isNeeded = line.mustPromise || seemsToChange(key, by: batch, &context, &replica)
        let round = OperationLine.Round(
            batch: batch, ballot: isNeeded ? context.clock.nextBallot(at: context.now.wall) : nil)
        lines[key]?.round = round
        context.read(key, under: round.ballot, for: .operation, until: round.deadline)
    }

    /// Maximum size in bytes of a value on which `predictsWrite` does a dry run. Evaluating
    /// commands twice costs too much for larger values.
    private static let longestTrial = 4 << 10

    /// Predicts from the local copy whether the batch will change the key, and so needs a promise.
    /// A wrong prediction costs one round trip.
    private mutating func seemsToChange(
        _ key: Key, by batch: [WaitingOperation], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard !batch.contains(where: \.operation.isSettling) else { return true }
        guard batch.contains(where: \.operation.mayWrite) else { return false }
        let partition = Partition(of: key)
        guard replica.state(of: partition, context).countsForQuorum else { return true }
        if replica.valueLength(of: key, partition) > Self.longestTrial { return true }
        let stored = replica.stored(key, partition, &context)
        var value = stored.flatMap { $0.isLive(at: context.now.wall) ? StoredValue($0) : nil }
        var version = stored?.version ?? .zero
        if stored?.kind == .value, value == nil { version = version.whenExpired }
        return apply(batch, on: key, to: &value, version, &context).hasChanged
    }

    private mutating func apply(
        _ batch: [WaitingOperation], on key: Key, to value: inout StoredValue?, _ version: Version,
        _ context: inout NodeContext
    ) -> (replies: [OperationReply], hasChanged: Bool) {
        var command = Operation.Context(
            now: context.now.wall, longestValue: context.limits.value, version: version)
        let before = value
        var wants = StoredValue.Wants(value)
        value?.prepare(forOperations: batch.count)
        var answers: [OperationReply] = []
        for waiting in batch {
            let operation = waiting.operation
            if let read = CollectionRead(operation) {
                // The read is concurrent with the rest of the batch, so it may be ordered first.
                var source = before
                answers.append(read.reply(from: &source, version: version))
                wants.take(from: &source)
                continue
            }
            command.microseconds = microseconds(at: context.now.wall)
            if operation.asksForVersion, value != before { command.version = nil }
            if operation.isScript {
                // A proposer without an interpreter leaves the script to the coordinator.
                let engine = context.configuration.scriptEngine?.interpreter
                answers.append(
                    engine?.run(operation, on: key, value: &value, command)
                        ?? .error(ScriptError.needsTransaction))
            } else {
                answers.append(operation.apply(amongOthersTo: &value, command))
            }
            wants.take(from: &value)
        }
        guard !wants.undo(&value) else { return (answers, false) }
        // Encode the value once, for both the comparison and the write.
        value?.settle()
        return (answers, value != before)
    }

    /// Continues a round after phase 1: applies the batch to the value that a quorum returned, and
    /// starts phase 2 if the value changed. A round without a ballot holds no promises, so it
    /// restarts with a ballot if it has to write.
    mutating func operate(
        on key: Key, reading outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var round = lines[key]?.round else { return }
        var value: StoredValue?
        var version = Version.zero
        switch outcome {
        case .value(let record): (value, version) = (StoredValue(record), record.version)
        case .tombstone(let deleted), .evicted(let deleted): version = deleted
        case .expired(let expired): version = expired.whenExpired
        case .absent: break
        case .failed(let shortfall):
            endPromise(round.ballot, on: key, &context, &replica)
            if shortfall.code == .conflict { return rest(key, &context) }
            let failure = shortfall.failure(naming: { context.name(of: $0) })
            return end(key, .failure(failure), &context, &replica)
        }
        value?.texts = round.pieces.texts
        let before = value
        let hasChanged: Bool
        (round.answers, hasChanged) = apply(round.batch, on: key, to: &value, version, &context)
        if let wanted = value?.wanted, !wanted.isEmpty {
            return read(wanted, of: key, outcome, &context, &replica)
        }
        lines[key]?.round = round
        guard hasChanged || round.batch.contains(where: \.operation.isSettling) else {
            endPromise(round.ballot, on: key, &context, &replica)
            return end(key, .operated(.ok, version), &context, &replica)
        }
        guard let ballot = round.ballot else {
            lines[key]?.mustPromise = true
            return putBack(key)
        }
        // The forwarding node may be retrying a revoked command on another replica, so restart the
        // round without that command.
        guard !round.batch.contains(where: { $0.isRevoked(replica) }) else {
            endPromise(ballot, on: key, &context, &replica)
            return putBack(key)
        }
        write(value, instead: before, on: key, under: ballot, &context)
    }

    /// Continues a round after phase 2: replies to its commands, or retries them if the round was
    /// preempted.
    mutating func operate(
        on key: Key, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = lines[key]?.round else { return }
        switch outcome {
        case .written(let version, _):
            context.deletePieces(round.pieces.dropped, of: key)
            end(key, .operated(.ok, version), &context, &replica)
        // The round was preempted: no quorum has accepted the record, and none ever will.
        case .conflict(_, isDefinite: true):
            endPromise(round.ballot, on: key, &context, &replica)
            rest(key, &context)
        case .failed(let shortfall) where shortfall.isDefinite && shortfall.code == .conflict:
            endPromise(round.ballot, on: key, &context, &replica)
            handBack(key, &context, &replica)
        case .conflict(let newer, isDefinite: false):
            let text = "conflict with a concurrent write (version \(newer))"
            end(
                key, .failure(Failure(.conflict, cause: text, outcome: .unknown)), &context,
                &replica)
        case .failed(let shortfall):
            if shortfall.isDefinite { endPromise(round.ballot, on: key, &context, &replica) }
            var failure = shortfall.failure(naming: { context.name(of: $0) })
            if !shortfall.isDefinite {
                // Omit the version: it covers the entire batch, so a client cannot use it to retry
                // one command.
                failure = Failure(failure.code, cause: failure.cause, outcome: .unknown)
            }
            end(key, .failure(failure), &context, &replica)
        }
    }

    /// Finishes the round and sends each command its own reply, or the shared failure if the round
    /// failed.
    mutating func end(
        _ key: Key, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = lines[key]?.round else { return }
        context.metrics.operations += UInt64(round.batch.count)
        for (index, waiting) in round.batch.enumerated() {
            var response = response
            if case .operated(_, let version) = response {
                response = .operated(round.answers[index], version)
            }
            answer(waiting.asker, response, &context, &replica)
        }
        count -= round.batch.count
        lines[key]?.round = nil
        lines[key]?.mustPromise = false
        lines[key]?.defeats = 0
        if lines[key]?.waiting.isEmpty ?? true {
            lines[key] = nil
        } else {
            ready.append(key)
        }
    }

    /// Abandons the round and returns its commands to the front of the queue.
    mutating func putBack(_ key: Key) {
        guard let round = lines[key]?.round else { return }
        lines[key]?.round = nil
        lines[key]?.waiting.insert(contentsOf: round.batch, at: 0)
        ready.append(key)
    }

    /// Rejects all forwarded commands of the round, and retries the local ones after a backoff.
    ///
    /// Called when replicas reject the record because a forwarding node has revoked one of its
    /// commands during outcome recovery (C6).
    private mutating func handBack(
        _ key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = lines[key]?.round else { return }
        var own: [WaitingOperation] = []
        for waiting in round.batch {
            guard case .peer = waiting.asker else {
                own.append(waiting)
                continue
            }
            count -= 1
            answer(waiting.asker, .failure(Self.handedBack), &context, &replica)
        }
        lines[key]?.round = OperationLine.Round(batch: own, ballot: nil)
        rest(key, &context)
    }

    /// Retries a preempted round after a randomised exponential backoff of 1 to 64 ms.
    private mutating func rest(_ key: Key, _ context: inout NodeContext) {
        guard let defeats = lines[key]?.defeats else { return }
        context.metrics.operationDefeats += 1
        putBack(key)
        lines[key]?.mustPromise = true
        lines[key]?.defeats = defeats + 1
        lines[key]?.isResting = true
        let longest = Int64(1) << Int64(min(defeats + 1, 6))
        let pause = Int64(Mix.fold(context.nextID(), context.clock.origin) % UInt64(longest))
        context.goOn(.operation(key), after: .milliseconds(1 + pause))
    }

    mutating func operationDue(_ key: Key) {
        guard lines[key]?.isResting == true else { return }
        lines[key]?.isResting = false
        ready.append(key)
    }

    mutating func answer(
        _ asker: WaitingOperation.Asker, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch asker {
        case .client(let request): context.reply(response, to: request)
        case .clients(let requests): reply(response, toEachOf: requests, &context)
        case .peer(let peer, let number):
            _ = context.send(OperateReplyMessage(response), number, to: peer)
        case .decision(let program): learned(response, of: program, &context, &replica)
        case .piecesOf(let list): clear(list, holding: response, &context)
        case .none: break
        }
    }

    /// Distributes the replies of a pipelined batch to its requests. If the batch failed, every
    /// request receives the failure.
    private mutating func reply(
        _ response: Response, toEachOf requests: [RequestID], _ context: inout NodeContext
    ) {
        guard case .operated(.array(let replies), let version) = response,
            replies.count == requests.count
        else {
            for request in requests { context.reply(response, to: request) }
            return
        }
        for (reply, request) in zip(replies, requests) {
            context.reply(.operated(reply, version), to: request)
        }
    }

    private static let tooManyOperations = Failure(
        .overloaded, "too many atomic commands are pending on this node; nothing was written")
    /// The failure sent by `rejectForwardedCommands`. A node that is still waiting for the command
    /// forwards it again.
    private static let handedBack = Failure(
        .notReady, "a command in the same batch is being retried on another replica; nothing was"
            + " written here")
    static let operationTooLate = Failure(
        .timedOut,
        "timed out waiting for earlier commands on the same key; nothing was written")
}

extension WaitingOperation {
    /// Whether the node that forwarded this command has revoked it during outcome recovery.
    fileprivate func isRevoked(_ replica: borrowing LocalReplica) -> Bool {
        guard case .peer(let node, let number) = asker else { return false }
        return replica.keptAnswers.isRevoked(HandedID(node: node, number: number))
    }
}

extension OperationLine.Round {
    /// The encoded replies to the round's forwarded commands. They are sent with the record, and
    /// replicas cache them for outcome recovery (C6).
    var answersForOwners: [UInt8] {
        guard let ballot else { return [] }
        var list = ByteWriter()
        for (waiting, answer) in zip(batch, answers) {
            guard case .peer(let node, let number) = waiting.asker else { continue }
            let id = HandedID(node: node, number: number)
            HandedAnswers.write(Response.operated(answer, ballot).encoded(), to: id, in: &list)
        }
        return list.bytes
    }
}

extension Version {
    /// The version reported for this record once it has expired. It differs from the live version,
    /// so that WATCH detects expiry as a change.
    var whenExpired: Version { Version(clock: clock, origin: ~origin) }
}

extension StoredValue {
    init(_ record: Record) {
        self.init(record.value, record.contentType, expiry: record.expiry)
    }
}

extension Record {
    /// Creates the record for a command's result, with the ballot as its version. A nil value gives
    /// a tombstone.
    init(_ key: Key, _ value: StoredValue?, _ ballot: Version) {
        self.init(
            key: key, version: ballot, kind: value == nil ? .tombstone : .value,
            expiry: value?.expiry, contentType: value?.contentType ?? .bytes,
            value: value?.bytes ?? [])
    }
}
