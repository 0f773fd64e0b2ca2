import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Coordinating writes (section 6): one record to every owner, an answer at the level.
struct Writes: ~Copyable {
    /// Writes of clients at QUORUM with their records, as long as all owners can be reached and
    /// agree (docs/decisions/0040).
    var ordinary: WorkRow<OrdinaryWrite>
    /// A buffer that is reused for each batch of replies.
    var spareBatch = FrameBatch()
    /// All other writes.
    var single = PendingWrites()

    /// - Parameter firstID: see `WorkRow`.
    init(firstID: UInt64) { ordinary = WorkRow(first: firstID) }

    var count: Int { single.count + ordinary.count }

    /// Some client still waits.
    var hasUnanswered: Bool { single.hasUnanswered || ordinary.contains { !$0.isAnswered } }

    mutating func giveBackRoom() {
        ordinary.giveBackRoom()
        single.giveBackRoom()
    }

    /// Starts a write of a new version, or answers at once why not.
    mutating func write(
        _ mutation: Mutation, level: Consistency, purpose: PendingWrite.Purpose, deadline: Instant,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: mutation.key)
        let owners = context.topology?.owners(of: partition) ?? []
        let (version, stamp) = place(mutation.place, partition, &context, replica)
        var isNew = true
        if case .changing = mutation.place { isNew = false }
        let record = Record(
            key: mutation.key, version: version, kind: mutation.kind,
            expiry: expiry(mutation.lifetime, of: version, isNew: isNew, context)
                ?? mutation.expiry,
            contentType: mutation.contentType, value: mutation.value
        ).encoded()
        // An earlier version may be here already, and at ONE nobody else may have it in time.
        let isLast = stamp != .again && level != .one && owners.count > 1
        let coordinator = WriteCoordinator(
            owners: owners, level: level, version: version, stamp: stamp,
            last: isLast ? context.id : nil)
        write(
            PendingWrite(
                coordinator: coordinator, record: record, partition: partition,
                lifetime: isNew ? mutation.lifetime : nil, purpose: purpose, deadline: deadline,
                began: context.now.instant, isNew: isNew),
            &context, &replica)
    }

    private mutating func place(
        _ place: Mutation.Place, _ partition: Partition, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> (Version, WriteCoordinator.Stamp) {
        switch place {
        case .now: return (context.clock.next(at: context.now.wall), .clock)
        case .again(let version): return (version, .again)
        case .above(let seen):
            // A clock that is too far ahead to follow leaves this one below (V3).
            let version = context.clock.next(at: context.now.wall)
            return (version, version > seen ? .majority : .clock)
        // Owners refuse what is as old as something that went there for room.
        case .changing(let seen) where context.limits.eviction == .s3fifo:
            return self.place(.above(seen), partition, &context, replica)
        case .changing(let seen):
            let fence = Version.limit(replica.fenceTable.fence(of: partition))
            return (max(seen, fence).changed(salt: salt(&context)), .majority)
        }
    }

    /// A lifetime counts from the stamp, so that whoever writes once more under that version writes
    /// the same record (V2). It counts from the present when the stamp says nothing of it: that of
    /// a changed record is as old as the record, and others may be ahead of the time.
    private func expiry(
        _ lifetime: Duration?, of version: Version, isNew: Bool, _ context: borrowing NodeContext
    ) -> WallTime? {
        let stamp = version.clock.wall
        let isRight = isNew && stamp - context.now.wall <= VersionClock.tolerance
        return lifetime.map { (isRight ? stamp : context.now.wall) + $0 }
    }

    /// Never the same again in the cluster.
    private func salt(_ context: inout NodeContext) -> UInt64 {
        Mix.fold(context.clock.origin, context.nextID() | 1 << 63)
    }

    /// Starts a write of a record that has its version.
    mutating func write(
        _ write: PendingWrite, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let (owners, level) = (write.coordinator.owners, write.coordinator.level)
        if let shortfall = Shortfall.ifAny(
            owners: owners, level: level, isLive: { context.isReachable($0) })
        {
            return finish(write, with: .failed(shortfall), &context)
        }
        guard single.hasRoom(for: write.record.count, context.limits) else {
            context.metrics.overloaded += 1
            return finish(write, with: .failed(context.tooManyPending(owners, level)), &context)
        }
        let id = context.nextID()
        single.insert(write, id)
        context.timers.add(.write(id), due: context.now.instant + context.timeouts.retry)
        send(id, to: owners, isFirst: true, &context, &replica)
    }

    /// Sends the attempt to owners and takes the answers that are there at once: this node's own,
    /// and those of owners that cannot be reached.
    mutating func send(
        _ id: UInt64, to owners: [NodeID], isFirst: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = single[id] else { return }
        let expected = write.isRepair ? write.coordinator.version : nil
        let isForOthers = owners.count > 1 || owners.first != context.id
        let message = WriteMessage(expected: expected, ballot: write.ballot)
        let body = isForOthers ? message.encoded(with: write.record, answers: write.answers) : []
        var answers: [(NodeID, WriteCoordinator.Reply)] = []
        for owner in owners where owner != context.id {
            // Who is dead gets a hint; its outbox would only fill up.
            let isSent =
                !(isFirst && !context.isReachable(owner))
                && context.send(.write, id, body, to: owner, deadline: write.deadline)
            // Of an attempt that was sent before nobody can say that it never arrived.
            if !isSent, isFirst { answers.append((owner, .unreachable)) }
        }
        if owners.contains(context.id), !write.coordinator.isKeptBack {
            let answer = replica.merge(
                write.record, expected: expected, ballot: write.ballot, &context)
            answers.append((context.id, answer))
        }
        for (owner, answer) in answers {
            onWriteReply(answer, of: id, from: owner, &context, &replica)
        }
    }

    /// One owner's answer to one attempt. Unknown attempts are over, and so are those whose
    /// deadline passed while this node was stopped: an owner may have lost what it acknowledged.
    ///
    /// False when no such attempt is known.
    @discardableResult
    mutating func onWriteReply(
        _ reply: WriteCoordinator.Reply, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        if let index = ordinary.index(of: id) { resume(index, &context) }
        if let began = single[id]?.began, reply.isAnswer {
            context.noteAnswer(of: owner, after: context.now.instant - began)
        }
        let step = single.update(id) { write in
            guard context.now.instant < write.deadline else { return write.coordinator.expire() }
            // The owner waits for a later operation, which may wait for the one that reads here.
            let step = write.coordinator.receive(
                reply, from: owner, attempt: write.coordinator.version)
            guard reply == .promised, write.isRepair, write.ballot != nil else { return step }
            return write.coordinator.expire(.conflict)
        }
        guard let step else { return false }
        if reply == .promised, step == .wait { askAgain(id, &context) }
        if step == .wait {
            lookAround(id, &context, &replica)
        } else {
            proceed(id, step, &context, &replica)
        }
        return true
    }

    mutating func askAgain(
        _ id: UInt64, after pause: Duration = .milliseconds(5), _ context: inout NodeContext
    ) {
        guard single[id]?.asksAgain == false else { return }
        _ = single.update(id) { $0.asksAgain = true }
        context.goOn(.askAgain(id), after: pause)
    }

    /// Owners that had promised to wait for an operation may have done so by now, and a majority
    /// may hold what others have written.
    mutating func askAgainDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let owners = single.update(id) { write in
            write.asksAgain = false
            let owners = write.coordinator.promised
            if !owners.isEmpty {
                write.began = nil
                write.coordinator.repeated()
            }
            return owners
        }
        guard let owners else { return }
        send(id, to: owners, isFirst: false, &context, &replica)
        lookAround(id, &context, &replica)
    }

    mutating func proceed(
        _ id: UInt64, _ step: WriteCoordinator.Step, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch step {
        case .wait: break
        case .store:
            guard let write = single[id] else { break }
            let answer =
                write.coordinator.stamp == .clock
                ? replica.mergeOwn(write.record, &context)
                : replica.merge(write.record, expected: nil, ballot: write.ballot, &context)
            onWriteReply(answer, of: id, from: context.id, &context, &replica)
            return
        case .restamp(let above): restamp(id, above: above, &context, &replica)
        case .finish(let outcome):
            guard let write = single[id], !write.isAnswered else { break }
            _ = single.update(id) { $0.isAnswered = true }
            finish(write, with: outcome, &context)
        }
        settle(id, &context, &replica)
    }

    /// A write that is answered waits on for the last owners only while it makes sense: they can be
    /// reached, and there is room for new writes beside those that wait.
    mutating func settle(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        guard let write = single[id], write.isAnswered else { return }
        let missing = write.coordinator.missing
        let full = write.coordinator.full
        if missing.allSatisfy({ !context.isReachable($0) || full.contains($0) })
            || single.isCrowded(context.limits)
        {
            giveUp(id, &context, &replica)
        }
    }

    /// Writes again above what others wrote, as the same operation (W2). The old attempt's id is
    /// forgotten, so its late answers count for nothing.
    private mutating func restamp(
        _ id: UInt64, above obstacle: Version, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        var obstacle = obstacle
        if let write = single[id], write.coordinator.isKeptBack {
            let (stored, reply) = earlier(write, context, replica)
            if let reply, let step = single.update(id, { $0.coordinator.wasStored(reply) }) {
                return proceed(id, step, &context, &replica)
            }
            obstacle = max(obstacle, stored)
        }
        guard var write = single.remove(id) else { return }
        context.metrics.restamps += 1
        let next: Version?
        if write.coordinator.stamp == .majority {
            // Above a fence, and below whatever was written since.
            next = obstacle.changed(salt: salt(&context))
        } else {
            next = context.clock.next(above: obstacle, at: context.now.wall)
        }
        guard let next else {
            // The other clock is further ahead than this node may follow (V3).
            let step = write.coordinator.expire()
            if case .finish(let outcome) = step { finish(write, with: outcome, &context) }
            return
        }
        // What lies directly above something older says nothing of the time.
        let lifetime = write.coordinator.stamp == .majority ? nil : write.lifetime
        let expiry = expiry(lifetime, of: next, isNew: true, context)
        Record.restamp(&write.record, next, expiry: expiry)
        write.coordinator.restarted(version: next)
        write.began = context.now.instant
        write.asksAgain = false
        let attempt = context.nextID()
        single.insert(write, attempt)
        context.timers.add(.write(attempt), due: context.now.instant + context.timeouts.retry)
        send(attempt, to: write.coordinator.owners, isFirst: true, &context, &replica)
    }

    /// The retry interval has passed: owners that have not answered are asked again, which is
    /// idempotent; at the deadline the operation is given up.
    mutating func due(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard let write = single[id] else { return }
        if write.deadline <= context.now.instant {
            if let step = single.update(id, { $0.coordinator.expire() }) {
                proceed(id, step, &context, &replica)
            }
            return giveUp(id, &context, &replica)
        }
        let interval = context.timeouts.retry
        context.timers.add(.write(id), due: min(write.deadline, context.now.instant + interval))
        _ = single.update(id) {
            $0.coordinator.repeated()
            $0.began = nil
        }
        let full = write.coordinator.full
        let missing = write.coordinator.missing.filter { !full.contains($0) }
        for owner in missing where !write.coordinator.hasHeard(of: owner) {
            context.noteSilence(of: owner)
        }
        let waiting = missing.filter { !context.peers.isHeld($0) }
        send(id, to: waiting, isFirst: false, &context, &replica)
    }

    /// The connection to an owner broke: its answers will not come.
    mutating func failAll(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in single.ids where single[id]?.coordinator.owners.contains(owner) == true {
            onWriteReply(.lost, of: id, from: owner, &context, &replica)
        }
    }

    /// Owners that still lack the write get it later (H1). Where nobody is known to hold it, that
    /// would bring back what its writer was told had failed; then their partition is compared.
    private mutating func giveUp(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = single.remove(id) else { return }
        // Nobody would bring it here: this node was stopped while others took it.
        if write.coordinator.isMissingHere,
            replica.merge(write.record, expected: nil, ballot: write.ballot, &context) != .accepted
        {
            replica.noteMissed(write.partition, context)
        }
        let missing = write.coordinator.missing
        guard !write.coordinator.holders.isEmpty else {
            for owner in missing { context.markDirty(write.partition, at: owner) }
            return
        }
        context.events.append(.missed(write, by: missing))
    }

    /// Answers whoever asked for the write.
    private mutating func finish(
        _ write: PendingWrite, with outcome: WriteCoordinator.Outcome, _ context: inout NodeContext
    ) {
        switch write.purpose {
        case .client(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(response(to: outcome, write, existed: existed, context), to: request)
        case .retry(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(retried(outcome, write, existed: existed, context), to: request)
        case .readRepair, .operation, .piece, .program, .decided:
            context.events.append(.hasWritten(write.purpose, write.partition, outcome))
        case .cleanup: break
        }
    }

    /// Whatever came of the retry, the attempt before it may have happened, unless owners know that
    /// they never held it. A newer version tells that it never will any more, if it has not.
    private func retried(
        _ outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        let version = write.coordinator.version
        func rejected(_ code: Failure.Code, _ reason: String) -> Response {
            .failure(
                Failure(
                    code, cause: "retry rejected: \(reason)", outcome: .unknown, version: version))
        }
        switch outcome {
        case .conflict(let newer, isDefinite: true):
            let cause = "version \(version) is older than the stored version \(newer)"
            return .failure(Failure(.conflict, cause: cause, outcome: .notApplied))
        case .conflict(let newer, isDefinite: false):
            return rejected(.conflict, "the key has the newer version \(newer)")
        case .failed(let shortfall) where shortfall.code == .badRequest:
            return rejected(.badRequest, "the value, type or expiry differs from the first attempt")
        case .failed(let shortfall) where shortfall.code == .conflict:
            return rejected(.conflict, "the version is older than the purge horizon")
        case .failed, .written:
            return response(to: outcome, write, existed: existed, context).indefinite
        }
    }

    private func response(
        to outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        switch outcome {
        case .written(let version, let acks):
            .written(
                WriteReceipt(
                    version: version, acks: acks, owners: write.coordinator.owners.count,
                    existed: existed))
        case .conflict(let newer, let isDefinite):
            .failure(
                Failure(
                    .conflict, cause: "\(newer) was written at the same time",
                    outcome: isDefinite ? .notApplied : .unknown))
        case .failed(let shortfall): .failure(shortfall.failure(naming: { context.name(of: $0) }))
        }
    }
}

extension Response {
    /// This response with any failure marked as indefinite: something may have been written.
    var indefinite: Response {
        guard case .failure(let failure) = self else { return self }
        return .failure(failure.indefinite)
    }
}

extension PendingWrite {
    var key: Key {
        record.withUnsafeBytes { Key(Array(RecordView(start: $0.baseAddress!).key)) }
    }
}
