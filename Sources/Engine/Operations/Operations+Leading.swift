import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Leading the operations on a key: a majority of its owners promises to take nothing older than
/// what the operation will write, and shows what there is; then the new record goes to all owners
/// like any write (C1, C2).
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

    /// A read that was asked for has ended.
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

    /// A write that was asked for has ended.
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

    /// Begins the next round on a key if it may. One that ends at once makes its line ready again,
    /// so that a long line is a loop of the node.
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

    /// A longer value is not worked on twice.
    private static let longestTrial = 4 << 10

    /// Whether the operations would change what this node holds. A wrong guess costs a round trip.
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
    ) -> (answers: [OperationReply], hasChanged: Bool) {
        var command = Operation.Context(
            now: context.now.wall, longestValue: context.limits.value, version: version)
        let before = value
        var wants = StoredValue.Wants(value)
        value?.prepare(forOperations: batch.count)
        var answers: [OperationReply] = []
        for waiting in batch {
            let operation = waiting.operation
            if let read = CollectionRead(operation) {
                // It is concurrent with the other commands, so it may take effect before them.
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
        // Its text is written once, to compare it and to store it.
        value?.settle()
        return (answers, value != before)
    }

    /// The read of a round has ended: a majority has shown what there is, and has promised when
    /// that was asked.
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
        // Their nodes have them done by another owner meanwhile.
        guard !round.batch.contains(where: { $0.isRevoked(replica) }) else {
            endPromise(ballot, on: key, &context, &replica)
            return putBack(key)
        }
        write(value, instead: before, on: key, under: ballot, &context)
    }

    /// The write of a round has ended.
    mutating func operate(
        on key: Key, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = lines[key]?.round else { return }
        switch outcome {
        case .written(let version, _):
            context.deletePieces(round.pieces.dropped, of: key)
            end(key, .operated(.ok, version), &context, &replica)
        // No quorum has taken it and none ever will: somebody else was there first.
        case .conflict(_, isDefinite: true):
            endPromise(round.ballot, on: key, &context, &replica)
            rest(key, &context)
        case .failed(let shortfall) where shortfall.isDefinite && shortfall.code == .conflict:
            endPromise(round.ballot, on: key, &context, &replica)
            handBack(key, &context, &replica)
        case .conflict(let newer, isDefinite: false):
            let text = "\(newer) was written at the same time"
            end(
                key, .failure(Failure(.conflict, cause: text, outcome: .unknown)), &context,
                &replica)
        case .failed(let shortfall):
            if shortfall.isDefinite { endPromise(round.ballot, on: key, &context, &replica) }
            var failure = shortfall.failure(naming: { context.name(of: $0) })
            if !shortfall.isDefinite {
                // A version names what all operations of the round made: no retry of one of them.
                failure = Failure(failure.code, cause: failure.cause, outcome: .unknown)
            }
            end(key, .failure(failure), &context, &replica)
        }
    }

    /// Answers all operations of the round, each with its own answer unless the round failed.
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

    /// The operations of the round are done before those that came after them.
    mutating func putBack(_ key: Key) {
        guard let round = lines[key]?.round else { return }
        lines[key]?.round = nil
        lines[key]?.waiting.insert(contentsOf: round.batch, at: 0)
        ready.append(key)
    }

    /// Other owners refuse the record, because nodes that have lost this one have some of the
    /// operations done anew (C6). All that came from other nodes goes back there, and the rest is
    /// written without it.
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

    /// Somebody else writes the key with higher versions: once more, a little later.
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

    /// The answers of operations that were done in one step; a failure is that of all.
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
        .overloaded, "too many operations wait on this node; nothing was written")
    /// Whoever still waits hands it on again.
    private static let handedBack = Failure(
        .notReady, "other owners do it anew; nothing was written here")
    static let operationTooLate = Failure(
        .timedOut,
        "the time was over before the operations ahead of this one were done; nothing was written")
}

extension WaitingOperation {
    /// Another node has handed it to this one, and does not wait for it any more.
    fileprivate func isRevoked(_ replica: borrowing LocalReplica) -> Bool {
        guard case .peer(let node, let number) = asker else { return false }
        return replica.keptAnswers.isRevoked(HandedID(node: node, number: number))
    }
}

extension OperationLine.Round {
    /// What other nodes will hear, for the owners to keep with the record (C6).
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
    /// What whoever watches the key compares: it has changed when its value has expired.
    var whenExpired: Version { Version(clock: clock, origin: ~origin) }
}

extension StoredValue {
    init(_ record: Record) {
        self.init(record.value, record.contentType, expiry: record.expiry)
    }
}

extension Record {
    /// What an operation has made of a key; nil deletes it.
    init(_ key: Key, _ value: StoredValue?, _ ballot: Version) {
        self.init(
            key: key, version: ballot, kind: value == nil ? .tombstone : .value,
            expiry: value?.expiry, contentType: value?.contentType ?? .bytes,
            value: value?.bytes ?? [])
    }
}
