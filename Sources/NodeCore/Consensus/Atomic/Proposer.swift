import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// The Paxos proposer for atomic commands (docs/design/atomic-commands.md). It runs one round at a
/// time for each key, and batches the commands that arrive meanwhile.
///
/// In phase 1 (prepare), a majority of the key's replicas return their record and promise to accept
/// no version below the ballot. In phase 2 (accept), the new record is sent to all replicas as an
/// ordinary write whose version is the ballot. No other write can therefore come between a
/// command's read and its write (rules C1, C2). A one-phase round promises only on the local
/// replica, and the others perform both phases when its accept arrives (rule C14).
///
/// The usual round comes first in this file: `propose` queues a command, `startRound` evaluates it
/// on the local copy, `beginAccept` sends the result, and `finishAcceptedRound` replies.
///
/// A `SET` or `DEL` that a later command of its round overwrites gets a version just below the
/// ballot, so that a version never names two values. A command that only reads runs on the nearest
/// owner, and moves to the key's proposer if it meets a write.
package struct Proposer: ~Copyable {
    private let inPlace = InPlace()
    private(set) var queues: CommandQueues
    /// Number of commands that are queued or in a round.
    package private(set) var count = 0
    /// The memory in bytes that rounds hold for the local copies with which they have started.
    private(set) var localCopyBytes = 0
    var conflicts = RecentConflicts()
    /// A buffer that is reused for each item of a batch frame.
    private var scratch = ByteWriter()
    /// The first request ID of each recent frame with forwarded commands, remembered so that a
    /// duplicated frame is executed only once.
    private var received: Set<ForwardedCommandID> = []
    private var receivedBefore: Set<ForwardedCommandID> = []
    private var nextRotation = Instant.start
    /// The forwarded commands of which a replica may have stored an attempt that has lost.
    private var lostAttempts: Set<ForwardedCommandID> = []

    /// Maximum size in bytes of a value, and of a round's commands, that are held through phase 1.
    private static let maxLocalCopySize = ReadPath.maxSmallValueSize
    /// The number of recent conflicts after which even the key's proposer prepares. Each of the
    /// two other owners causes one before it forwards its commands.
    private static let maxOnePhaseConflicts = 3
    /// Local copies may take this fraction of the pending bytes. Further rounds do without one, which
    /// costs them only a round trip.
    private static let localCopyDivisor = 8
    /// The chunks in flight may take this fraction of a peer's output buffer, which drops what does
    /// not fit.
    private static let chunkWindowDivisor = 4
    /// The delays after a conflict. The first is about one round trip on a local network, and the
    /// last leaves time for many attempts within an operation timeout.
    private static let backoff = Backoff(from: .milliseconds(1), to: .milliseconds(64))
    private static let tooManyCommands = GrepvineError.notApplied(
        .overloaded,
        "too many atomic commands are pending on this node; retry later; nothing was written")

    /// - Parameter seed: The seed for hashing keys.
    init(seed: UInt64) { queues = CommandQueues(seed: seed) }

    mutating func tick(_ context: NodeContext) {
        queues.releaseSpareCapacity()
        conflicts.removeExpired(at: context.now.instant)
    }

    /// Whether a queue may start a round.
    package var hasReady: Bool { queues.hasReady }

    /// Returns the next queue that may start a round.
    package mutating func takeReady(_ store: borrowing RecordStore) -> CommandQueue? {
        queues.takeReady(store)
    }

    /// A lower bound on the timestamps that the rounds in flight may write.
    package var lowestBallot: HybridTimestamp? {
        queues.running.compactMap(\.round.ballot).min()?.clock
    }

    func hasRound(on key: GrepvineKey) -> Bool { queues[key]?.state == .running }

    func hasRecentConflict(on key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica)
        -> Bool
    {
        !conflicts.isEmpty
            && conflicts.count(of: replica.store.hash(of: key), now: context.now.instant) > 0
    }

    /// Makes the key's next round use both phases, because an owner has refused a one-phase round.
    ///
    /// On a busy key, the ordinary accept that this owner gets instead could come too late for
    /// ever.
    package func prepareNextRound(on key: GrepvineKey) { queues[key]?.hasStalePeer = true }

    // MARK: A round that succeeds

    /// Queues a command behind the others on its key, or refuses it at once.
    mutating func propose(
        _ queued: QueuedCommand, on key: GrepvineKey, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // A ballot is a timestamp, so it needs the time on which the cluster agrees.
        guard context.isSoleOwner || context.time.isKnown else {
            return sendReply(queued.requester, .failure(NodeContext.timeUnknown), context)
        }
        // The queues are bounded (rule W6).
        guard count < context.limits.maxPendingOperations else {
            context.metrics.overloaded += 1
            return sendReply(queued.requester, .failure(Self.tooManyCommands), context)
        }
        // The write would be refused, and its round would fail the commands batched with it.
        guard !replica.lacksSpace(for: queued.command, on: key, context) else {
            context.metrics.overloaded += 1
            let failure = context.outOfSpace(on: context.id)
            return sendReply(queued.requester, .failure(failure), context)
        }
        count += 1
        replica.countRead(of: key, by: queued, context)
        queues.append(queued, on: key, replica.store)
        guard let span = context.currentSpan, let queue = queues[key] else { return }
        if queue.span?.isOpen != true { queue.span = span.successor }
    }

    /// Starts the next Paxos round of a ready queue. A round that finishes immediately marks the
    /// queue as ready again, so the node drains a long queue in a loop, without recursion.
    ///
    /// - Returns: The round's read, which must start before the local replica changes.
    package mutating func startRound(
        of queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) -> QuorumReadRequest? {
        // A slow command waits for the next time slice, so that other clients are served meanwhile.
        if context.slice.isOver {
            for queued in queue.waiting.prefix(CommandQueue.maxBatchSize)
            where replica.mayBeSlow(queued.command, on: queue.key) {
                context.postpone(.roundDue(queue))
                return nil
            }
        }
        let size = queue.nextBatchSize(isShortOfSpace: replica.store.isShortOfSpace)
        let round = queue.beginRound(of: size)
        context.takeLead(afterConflicts: queue.conflicts)
        dropLateCommands(of: round, context)
        // All commands were late.
        guard !round.batch.isEmpty else {
            queue.endRound()
            queues.advance(queue)
            return nil
        }
        for index in round.batch.indices where round.batch[index].command.operation == .fence {
            let limit = round.batch[index].command.fenceLimit
            round.fenceLimit = max(round.fenceLimit, limit ?? .zero)
            if limit == nil { round.rewrites = true }
        }
        let copy = plan(round, of: queue, context, replica)
        if let ballot = round.ballot {
            costlyInvariant(
                round.batch.allSatisfy { ballot.clock <= $0.maxBallot }, rule: "C6",
                "a forwarded command gets no ballot above the fence that its node would write")
            // The usual case: one phase, on the result of the local copy.
            if let copy, promiseLocally(ballot, for: copy, of: queue, context, replica) {
                continueRound(of: queue, reading: copy.outcome, isEvaluated: true, context, replica)
                return nil
            }
            if passToProposer(queue, context) { return nil }
        }
        localCopyBytes += copy?.size ?? 0
        round.stage = .reading(copy)
        reportLargeRound(of: queue, context)
        var request = QuorumReadRequest(
            queue.key, ballot: round.ballot, for: .atomic(rewrites: round.rewrites),
            until: round.deadline)
        request.localCopy = copy.map { ($0.outcome.storedVersion, queue) }
        return request
    }

    /// Makes a new round a one-phase round, by promising its ballot on the local replica alone.
    /// Returns false if the round must prepare (rule C14).
    private mutating func promiseLocally(
        _ ballot: GrepvineVersion, for copy: CommandQueue.LocalCopy, of queue: CommandQueue,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let round = queue.round
        defer { queue.hasStalePeer = false }
        // One phase suits only a small, ordinary write that is likely to be accepted.
        guard copy.isEvaluated, round.result.hasChanged, !round.result.isBelowFence,
            !round.rewrites, round.result.after?.bytes.count ?? 0 <= Self.maxLocalCopySize,
            !queue.hasStalePeer, !queue.needsPromise, round.level == .quorum,
            ProposerChoice(context, replica).allowsOnePhase(in: queue.hash.partition),
            !replica.isContended(queue.hash, context)
        else { return false }
        let conflicts = conflicts.count(of: queue.hash, now: context.now.instant)
        guard
            conflicts == 0
                || conflicts < Self.maxOnePhaseConflicts
                    && !round.batch.allSatisfy(\.mayRunOnAnyOwner)
        else { return false }
        let promised = queue.key.bytes.withUnsafeBytes {
            replica.promise(
                PaxosPrepareMessage(ballot, for: nil), on: $0, queue.hash, sharing: queue.key,
                context)
        }
        // The local replica has a newer ballot, or is recovering.
        guard promised != nil else { return false }
        // In a full cache, the owners rarely agree on the bound up to which a key may be evicted.
        let needsOnlyAbsence =
            copy.outcome.version == nil
            && !round.batch.contains {
                $0.command.hasVersionCondition || $0.command.operation.isCompute
            }
        round.base = needsOnlyAbsence ? .upperBound(ballot.clock) : copy.outcome.storedVersion
        return true
    }

    /// Continues a round whose phase 1 has found the version of its local copy on a quorum.
    package mutating func confirmLocalCopy(
        of queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let copy = takeLocalCopy(of: queue.round) else {
            invariantFailure(rule: "C1", "the round has the copy that a quorum has confirmed")
        }
        continueRound(
            of: queue, reading: copy.outcome, isEvaluated: copy.isEvaluated, context, replica)
    }

    /// Handles the outcome of phase 1. If `rewrites`, the value is safe only under the ballot.
    package mutating func handleRead(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, rewrites: Bool,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let queue = queues[key] else {
            invariantFailure("a round awaits the read of '\(key)'")
        }
        let round = queue.round
        let copy = takeLocalCopy(of: queue.round)
        if rewrites { round.rewrites = true }
        if case .failed(let quorumFailure) = outcome {
            return abortRound(of: queue, context.failure(for: quorumFailure), context, replica)
        }
        // The quorum has confirmed the local copy, so its evaluation stands.
        if !round.rewrites, let copy, copy.matches(outcome) {
            return continueRound(
                of: queue, reading: copy.outcome, isEvaluated: copy.isEvaluated, context, replica)
        }
        continueRound(of: queue, reading: outcome, context, replica)
    }

    /// Starts phase 2 if the commands have changed the value. Commands that were expected only to
    /// read use a plain quorum read instead of a prepare; if they write after all, the round
    /// restarts with a prepare.
    ///
    /// - Parameter isEvaluated: Whether the commands were already applied to `outcome`.
    private mutating func continueRound(
        of queue: CommandQueue, reading outcome: ReadCoordinator.Outcome,
        isEvaluated: Bool = false, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        if !isEvaluated { evaluate(queue, outcome, context, replica) }
        let result = exchange(&round.result, with: CommandQueue.Evaluation())
        // The commands need chunks that are not loaded yet, and then run again.
        guard result.missingChunks.isEmpty else {
            return loadChunks(result.missingChunks, for: queue, outcome, context, replica)
        }
        // Evaluation has stopped early, and the remaining commands get the next round.
        if round.replies.count < round.batch.count {
            queue.waiting.insert(contentsOf: round.batch[round.replies.count...], at: 0)
            round.batch.removeSubrange(round.replies.count...)
        }
        // Nothing has to be written, so the read is the whole round.
        guard result.hasChanged || round.isEvicted || round.rewrites || result.isBelowFence else {
            return finishUnchangedRound(
                of: queue, at: result.version, hasValue: result.before != nil, context, replica)
        }
        // The round was expected only to read, and so has no promise under which to write.
        guard let ballot = round.ballot else {
            queue.needsPromise = true
            return requeueRound(of: queue, context)
        }
        writeResult(result, of: queue, under: ballot, context, replica)
    }

    /// Writes the round's result. The new chunks of a chunked collection are written before its
    /// main record.
    private mutating func writeResult(
        _ result: CommandQueue.Evaluation, of queue: CommandQueue, under ballot: GrepvineVersion,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        let key = queue.key
        invariant(
            !ballot.isComputeBallot
                || round.batch.allSatisfy { $0.command.operation.isCompute || !$0.command.mayWrite },
            rule: "F6", "no other command writes under a ballot of get-or-compute")
        let admission = WriteAdmission(of: round.batch, from: result.before, to: result.after)
        let size = context.limits.chunkSize
        let split = result.after.flatMap { ChunkedWrite($0, of: key, under: ballot, size: size) }
        let root = Record(key, split?.value ?? result.after, ballot)
        round.droppedChunks = root.chunksDropped(from: result.before)
        let chunks = (split?.chunks ?? []).map {
            (chunk: Record($0, ballot), base: $0.base(in: key, dropping: round.droppedChunks))
        }
        if split != nil, let failure = Record.sizeFailure(of: [root] + chunks.map(\.chunk)) {
            return abortRound(of: queue, failure, context, replica)
        }
        if let events = result.events { context.announce(events, of: [root]) }
        guard !chunks.isEmpty else {
            return beginAccept(root, admission, of: queue, context, replica)
        }
        let writes = RoundChunkWrites(chunks, root: root, admission)
        round.stage = .storingChunks(writes)
        var space = context.limits.maxPeerOutputBytes / Self.chunkWindowDivisor
        while space >= 0, let size = writes.sendNext(context) { space -= size }
    }

    /// Starts phase 2.
    private func beginAccept(
        _ record: Record, _ admission: WriteAdmission, of queue: CommandQueue,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        invariant(record.version == round.ballot, rule: "C2", "a round writes under its ballot")
        costlyInvariant(
            round.base == nil || mayAcceptInOnePhase(queue, context, replica), rule: "C14",
            "the proposer of a conditional accept holds its promise, and needs one more owner")
        round.stage = .accepting
        let request = AcceptRequest(
            record: record, purpose: .atomic(queue), isSingleRecord: true,
            replies: round.forwardedReplies, admission: admission, level: round.level,
            base: round.base)
        context.emit(.accept([request]))
    }

    private func mayAcceptInOnePhase(
        _ queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        ProposerChoice(context, replica).allowsOnePhase(in: queue.hash.partition)
            && (replica.promises.ballot(of: queue.hash) == queue.round.ballot
                || context.configuration.plantedBugs.contains(.forgottenPromises))
    }

    /// Replies to the commands of a round whose write a quorum has accepted.
    private mutating func finishAcceptedRound(
        of queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        guard round.isAccepting, let ballot = round.ballot else {
            invariantFailure(rule: "C2", "only a round in phase 2 is accepted")
        }
        replica.deleteChunks(round.droppedChunks, of: queue.key, context)
        finishRound(of: queue, .atomic(.ok, ballot), context)
    }

    /// Replies to the commands of a round that writes nothing.
    private mutating func finishUnchangedRound(
        of queue: CommandQueue, at version: GrepvineVersion, hasValue: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let round = queue.round
        invariant(
            !round.rewrites && version >= round.fenceLimit, rule: "C2",
            "a round rewrites a key that is provisional or below a fence")
        costlyInvariant(
            hasValue || !version.mayBePlaceholder || round.batch.count > 1
                || round.batch[0].command.mutation != nil
                || !round.batch[0].command.isDelete(replying: round.replies[0]),
            rule: "C7", "a delete replaces the tombstone \(version), which may be a placeholder")
        replica.releaseEverywhere(round.ballot, on: queue.key, context)
        finishRound(of: queue, .atomic(.ok, version), context)
    }

    /// Finishes the round and sends each command its own reply, or the shared failure if the round
    /// failed.
    private mutating func finishRound(
        of queue: CommandQueue, _ response: Response, _ context: NodeContext
    ) {
        let round = queue.round
        // The failure may be due to one command, so the commands run again in smaller rounds.
        if queue.shouldSplitRound(after: response) { return requeueRound(of: queue, context) }
        if case .atomic = response {
            invariant(round.replies.count == round.batch.count, rule: "C1", "each command ran once")
        }
        if !InternalKey.isSystemRecord(queue.key.bytes) {
            context.metrics.atomicCommands += UInt64(round.batch.count)
        }
        for index in round.batch.indices {
            if case .atomic(_, let version) = response {
                let version = round.version(ofCommand: index, below: version)
                sendReply(
                    round.batch[index].requester, .atomic(round.replies[index], version), context)
            } else {
                sendReply(round.batch[index].requester, response, context)
            }
        }
        count -= round.batch.count
        invariant(count >= 0, rule: "C6", "no command is finished twice")
        queue.endRound()
        queue.needsPromise = false
        queue.conflicts = 0
        queue.chunkBytesLoaded = 0
        queues.advance(queue)
    }

    // MARK: Evaluation

    // The proposer applies the commands to its own copy before phase 1, which shows whether the
    // round needs a promise. If phase 1 returns the same version, the commands run only once.

    /// Returns the local copy of a new round, and gives the round a ballot unless the copy shows
    /// that the commands change nothing. A wrong prediction costs one round trip.
    private func plan(
        _ round: CommandQueue.Round, of queue: CommandQueue, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> CommandQueue.LocalCopy? {
        var mayWrite = false
        var isBlind = true
        var size = 0
        for index in round.batch.indices {
            let command = round.batch[index].command
            mayWrite = mayWrite || command.mayWrite
            isBlind = isBlind && command.mutation?.isBlind == true
            size += command.size
        }
        // The orphan collector deletes the chunks of a collection that is replaced unread.
        guard isBlind || mayKeepLocalCopy(for: queue, context, replica),
            let stored = replica.localCopy(of: queue.key, queue.hash, withValue: !isBlind, context)
        else {
            assignBallot(to: round, if: mayWrite || queue.needsPromise, context)
            return nil
        }
        var copy = CommandQueue.LocalCopy(outcome: stored)
        if case .value(let record) = stored { copy.size = record.value.count }
        guard mayWrite, size <= Self.maxLocalCopySize else {
            assignBallot(to: round, if: mayWrite || queue.needsPromise, context)
            return copy
        }
        evaluate(queue, stored, context, replica)
        let needsRewrite =
            round.rewrites || round.result.isBelowFence || !round.result.missingChunks.isEmpty
        assignBallot(
            to: round, if: round.result.hasChanged || needsRewrite || queue.needsPromise, context)
        // A short command such as SETRANGE can have a large result.
        copy.size += (round.result.after?.bytes.count ?? 0) + queue.chunkBytesLoaded
        for reply in round.replies { copy.size += reply.footprint }
        copy.isEvaluated = true
        return copy
    }

    private func assignBallot(
        to round: CommandQueue.Round, if isNeeded: Bool, _ context: NodeContext
    ) {
        guard isNeeded else { return }
        let isCompute =
            round.batch.contains { $0.command.operation.isCompute }
            && round.batch.allSatisfy { $0.command.operation.isCompute || !$0.command.mayWrite }
        round.ballot = context.clock.nextBallot(at: context.now.wall, isCompute: isCompute)
    }

    private func mayKeepLocalCopy(
        for queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard localCopyBytes < context.limits.maxPendingBytes / Self.localCopyDivisor else {
            return false
        }
        return !replica.store.hasLargeRecords
            || queue.key.bytes.withUnsafeBytes {
                replica.store.find($0, queue.hash)?.valueLength ?? 0 <= Self.maxLocalCopySize
            }
    }

    /// Removes the local copy from a round whose phase 1 has ended.
    private mutating func takeLocalCopy(of round: CommandQueue.Round) -> CommandQueue.LocalCopy? {
        guard case .reading(let copy) = round.stage else {
            invariantFailure(rule: "C1", "phase 1 of a round ends once")
        }
        round.stage = .reading(nil)
        localCopyBytes -= copy?.size ?? 0
        return copy
    }

    /// Applies the round's commands to the outcome of a read, and stores their replies and result.
    private func evaluate(
        _ queue: CommandQueue, _ outcome: ReadCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        var value: StoredValue?
        if let record = outcome.liveRecord { value = StoredValue(record) }
        let chunks = value?.contentType.isChunked == true ? ChunkCache(round.loadedChunks) : nil
        value?.chunks = chunks
        let version = outcome.storedVersion
        round.result.before = value
        if round.isEvicted { value = nil }
        round.replies.removeAll(keepingCapacity: true)
        round.result.events = context.keyEventNames.wanted.makeLog()
        var hasChanged = apply(round, on: queue.key, to: &value, version, context, replica)
        // Events reach their subscribers only with a record.
        if let events = round.result.events, events.count > 0 { hasChanged = true }
        round.result.missingChunks = []
        if let chunks {
            queue.chunkBytesLoaded = chunks.bytesRead
            if !chunks.isComplete {
                value = round.result.before
                hasChanged = false
                round.result.missingChunks = chunks.namesToLoad(of: value)
            }
        }
        round.result.version = version
        round.result.after = value
        round.result.hasChanged = hasChanged
        round.result.isBelowFence = version < round.fenceLimit
    }

    /// Returns whether the commands have changed the value.
    private func apply(
        _ round: CommandQueue.Round, on key: GrepvineKey, to value: inout StoredValue?,
        _ version: GrepvineVersion,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let batch = round.batch
        var commandContext = context.commandContext(version: version).on(key)
        commandContext.isShortOfSpace = value?.chunks != nil && replica.store.isShortOfSpace
        commandContext.events = round.result.events
        let before = value
        var replySize = 0
        // A round writes even if its changes cancel out, because only a write tells the replicas
        // that a forwarded command has run (rule C6).
        let mayCancelOut = batch.count > 1 && batch.contains(where: \.isForwarded)
        var hasChanged = false
        var lastMutation: (index: Int, value: StoredValue?)?
        let end = batch.count > 1 ? context.slice.clock() + TimeSlice.length : Int64.max
        for index in batch.indices {
            if mayCancelOut, !hasChanged { hasChanged = value != before }
            // The remaining commands run in a later round, after these replies have been sent.
            replySize += round.replies.last?.footprint ?? 0
            guard replySize < context.limits.maxUnencodedReplyBytes else { break }
            if !round.replies.isEmpty, context.slice.clock() >= end { break }
            let command = batch[index].command
            var isDelete = false
            switch command.operation {
            case .page:
                // This read is concurrent with the other commands of the batch, so it may see the
                // value from before any of them ran.
                let reply = CollectionPageRequest(command).map {
                    replica.reply(to: $0, on: key, from: before, version, context)
                }
                round.replies.append(reply ?? .error("ERR syntax error"))
                continue
            case .set, .delete, .expire:
                guard let mutation = command.mutation else {
                    round.replies.append(.error("ERR syntax error"))
                    continue
                }
                let existed = if case .some = value { true } else { false }
                let effect = mutation.apply(to: &value, now: context.now.wall)
                if effect.contains(.written) {
                    commandContext.events?.add(mutation, of: key, existed: existed, value)
                    hasChanged = true
                    lastMutation = (round.replies.count, value)
                }
                round.replies.append(.integer(effect.rawValue))
                continue
            case .script:
                commandContext.microseconds = context.nextMicroseconds()
                round.replies.append(
                    command.runScript(
                        on: key, value: &value, isDelete: &isDelete, commandContext, context,
                        replica))
                value?.chunks = before?.chunks
            case .retestKey, .retestElements:
                commandContext.tester = { [tester = context.jobTester] in tester.verdict(on: $0) }
                fallthrough
            default:
                commandContext.microseconds = context.nextMicroseconds()
                if command.hasVersionCondition, hasChanged || value != before {
                    commandContext.version = nil
                }
                round.replies.append(
                    command.apply(to: &value, of: key, commandContext, replica.store))
            }
            // A new placeholder changes no value, nor does a delete that replaces one (rule C7).
            if value == nil, let reply = round.replies.last,
                command.isFill(replying: reply)
                    || version.mayBePlaceholder && (isDelete || command.isDelete(replying: reply))
            {
                hasChanged = true
            }
            guard command.hasPrecondition, let reply = round.replies.last, reply != .null else {
                continue
            }
            // An equal value gets a new version too, so that only one writer can use a version.
            if value != nil, case .array(let results) = reply, results.last == .ok {
                hasChanged = true
            }
            // The round's version becomes this command's ETag, so no other change may follow.
            break
        }
        // Encode the value once, for both the comparison and the write.
        value?.cacheEncoding()
        round.overwritten = lastMutation.map { $0.index + ($0.value == value ? 0 : 1) } ?? 0
        return hasChanged || value != before
            || zip(batch, round.replies).contains { $0.command.overwrites(replying: $1) }
    }

    // MARK: Conflicts and failures

    /// Handles the outcome of phase 2.
    package mutating func handleWrite(
        _ outcome: WriteCoordinator.Outcome, of queue: CommandQueue, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        invariant(queue.round.isAccepting, rule: "C2", "only a round in phase 2 has written")
        guard let failure = outcome.failure(context) else {
            return finishAcceptedRound(of: queue, context, replica)
        }
        // A write that certainly had no effect can be repeated, unlike any other (rule C5).
        guard !failure.isDefinite else { return abortRound(of: queue, failure, context, replica) }
        finishRound(of: queue, .failure(failure), context)
    }

    /// Notes that a replica may have stored the result of a round that has lost (rule W4).
    package mutating func recordLostAttempt(of queue: CommandQueue, _ context: NodeContext) {
        for queued in queue.round.batch { recordLostAttempt(of: queued, context) }
    }

    /// Keeps a command that runs again from failing with "nothing was written".
    mutating func recordLostAttempt(of queued: QueuedCommand, _ context: NodeContext) {
        guard queued.command.mayWrite, queued.command.operation != .fence else { return }
        switch queued.requester {
        case .client(let id): context.replies.recordLostAttempt(of: id)
        case .clients(let ids): for id in ids { context.replies.recordLostAttempt(of: id) }
        case .write(let client): context.replies.recordLostAttempt(of: client.request)
        case .peer(let id): lostAttempts.insert(id)
        // No read at ONE and no change feed shows these records.
        case .systemRecord, .lease, .fence, .transactionRecovery, .orphanCheck, .none: break
        }
    }

    /// Ends a round that has had no effect and never will. After a conflict it is tried again.
    private mutating func abortRound(
        of queue: CommandQueue, _ failure: GrepvineError, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let round = queue.round
        invariant(
            failure.isDefinite || !round.isAccepting, rule: "C5",
            "a round that may have been applied is neither released nor repeated")
        let willRetry = failure.code == .conflict
        replica.deleteChunks(round.addedChunks, of: queue.key, context)
        // A one-phase round has promised only here, and runs again at once with both phases.
        if willRetry, round.base != nil, let ballot = round.ballot {
            replica.release(PromiseReleaseMessage(ballot: ballot, key: queue.key), context)
            context.metrics.onePhaseConflicts += 1
            conflicts.record(queue.hash, context)
            queue.needsPromise = true
            return requeueRound(of: queue, context)
        }
        replica.releaseEverywhere(round.ballot, on: queue.key, willRetry: willRetry, context)
        guard !willRetry else { return backOff(queue, context) }
        finishRound(of: queue, .failure(failure), context)
    }

    /// Retries a preempted round after a randomised exponential backoff.
    private mutating func backOff(_ queue: CommandQueue, _ context: NodeContext) {
        context.metrics.atomicCommandRetries += 1
        guard !passToProposer(queue, context) else { return }
        queue.needsPromise = true
        queue.conflicts += 1
        requeueRound(of: queue, isBackingOff: true, context)
        let maxDelay = Self.backoff.delay(doublings: queue.conflicts).wholeMilliseconds
        let delay = Int64(FastHash.fold(context.nextID(), context.clock.origin) % UInt64(maxDelay))
        context.schedule(.atomicCommandRetry(queue.key), after: .milliseconds(1 + delay))
    }

    package mutating func endBackoff(_ key: GrepvineKey) {
        // The queue has gone, or has been started in another way.
        guard let queue = queues[key], queue.state == .backingOff else { return }
        queue.state = .idle
        queues.markReady(queue)
    }

    /// Abandons the round and returns its commands to the front of the queue.
    private mutating func requeueRound(
        of queue: CommandQueue, isBackingOff: Bool = false, _ context: NodeContext
    ) {
        queue.chunkBytesLoaded += queue.round.loadedChunks.values.reduce(0) { $0 + $1.count }
        guard !passToProposer(queue, context) else { return }
        queue.waiting.insert(contentsOf: queue.round.batch, at: 0)
        queue.endRound()
        if isBackingOff { queue.state = .backingOff } else { queues.markReady(queue) }
    }

    /// Gives up a round that needs phase 1, because a prepare here would preempt the key's
    /// proposer. Returns false if the round must run again in this queue.
    private mutating func passToProposer(_ queue: CommandQueue, _ context: NodeContext) -> Bool {
        let round = queue.round
        guard queue.isDetached || round.batch.allSatisfy(\.mayRunOnAnyOwner) else { return false }
        for var queued in round.batch {
            if queued.mayRunOnAnyOwner {
                queued.needsProposer = true
                context.emit(.execute(queued, queue.key))
                count -= 1
            } else {
                queues.append(queued, toKeyOf: queue)
            }
        }
        queue.endRound()
        queue.needsPromise = false
        queue.chunkBytesLoaded = 0
        queues.advance(queue)
        return true
    }

    /// Fences the key of a round whose accept is blocked, after which it is chosen or has lost. The
    /// fence must not wait for that round, nor for another node, which may be the silent one.
    package mutating func fenceBlockedRound(
        of queue: CommandQueue, _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(queue.round.isAccepting, rule: "C2", "only a round in phase 2 is blocked")
        queues.detach(queue)
        let fence = QueuedCommand(
            .fence(below: queue.round.ballot), for: .none, until: context.operationDeadline)
        propose(fence, on: queue.key, context, replica)
    }

    /// Fails the commands of a new round that have timed out, or whose `maxBallot` the round's
    /// ballot could exceed (rule C6).
    private mutating func dropLateCommands(of round: CommandQueue.Round, _ context: NodeContext) {
        round.batch.removeAll { queued in
            let hasTimedOut = queued.deadline <= context.now.instant
            guard hasTimedOut || queued.maxBallot <= context.clockForClients else { return false }
            sendReply(
                queued.requester, .failure(hasTimedOut ? .queueTimeout : .lateCommand), context)
            count -= 1
            return true
        }
    }

    /// Keeps the replicas from taking the promise of a large round for abandoned. They would
    /// otherwise preempt every attempt that takes more than a second.
    private func reportLargeRound(of queue: CommandQueue, _ context: NodeContext) {
        guard let ballot = queue.round.ballot,
            queue.round.batch.reduce(queue.chunkBytesLoaded, { $0 + $1.command.size })
                > CommandQueue.largeRoundSize
        else { return }
        let partition = queue.hash.partition
        let id = CommitRecord.ID(round: ballot, in: partition)
        for owner in context.topology?.owners(of: partition) ?? [] where owner != context.id {
            _ = context.send(TransactionProgressMessage(id), 0, to: owner)
        }
    }

    // MARK: Chunks

    /// Loads the chunks of a large collection that a command needs, locally or with quorum reads,
    /// and then evaluates all commands of the Paxos round again.
    private mutating func loadChunks(
        _ names: [[UInt8]], for queue: CommandQueue, _ outcome: ReadCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let round = queue.round
        var missing: [[UInt8]] = []
        for name in names {
            if let chunk = replica.localChunk(name, of: queue.key, context) {
                round.loadedChunks[name] = chunk
            } else {
                missing.append(name)
            }
        }
        guard !missing.isEmpty else {
            return continueRound(of: queue, reading: outcome, context, replica)
        }
        round.stage = .loadingChunks(RoundChunkReads(missing, root: outcome))
        let deadline = round.deadline
        for name in missing {
            context.read(
                InternalKey.chunk(name, of: queue.key), under: nil, for: .chunk(queue.key, name),
                until: deadline)
        }
    }

    package mutating func handleChunkRead(
        _ name: [UInt8], of collection: GrepvineKey, _ found: ReadCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The read may belong to an earlier round, which has failed.
        guard let queue = queues[collection], queue.state == .running,
            case .loadingChunks(let reads) = queue.round.stage, reads.names.remove(name) != nil
        else { return }
        let round = queue.round
        switch found {
        case .value(let record): round.loadedChunks[name] = record.value
        case .failed(let quorumFailure):
            replica.releaseEverywhere(round.ballot, on: collection, context)
            return finishRound(of: queue, .failure(context.failure(for: quorumFailure)), context)
        case .evicted: round.isEvicted = true
        case .tombstone, .expired, .absent:
            reads.isIncomplete = true
            // Another node deleted the chunk before it received the pin. Removing the pin makes the
            // reader restart. The missing chunk is data loss only if the current root lists it.
            if replica.pinnedChunks.unpin(name, of: collection), case .value(let root) = reads.root,
                !RootRecord.chunkNames(in: root.value).contains(name)
            {
                queue.versionWithMissingChunks = nil
            }
        }
        // Other chunks are still being read.
        guard reads.names.isEmpty else { return }
        guard reads.isIncomplete, !round.isEvicted else {
            return continueRound(of: queue, reading: reads.root, context, replica)
        }
        replica.releaseEverywhere(round.ballot, on: collection, context)
        // Another writer may have replaced the chunk after the main record was read, so restart the
        // round. If the main record is then unchanged, the chunk is lost.
        guard queue.versionWithMissingChunks == reads.root.version else {
            queue.versionWithMissingChunks = reads.root.version
            return requeueRound(of: queue, context)
        }
        finishRound(of: queue, .failure(.chunkLost(of: collection)), context)
    }

    package mutating func handleChunkWrite(
        _ ballot: GrepvineVersion, of chunk: GrepvineKey, _ outcome: WriteCoordinator.Outcome,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (collection, name) = InternalKey.parseChunk(chunk.bytes),
            let queue = queues[collection],
            case .storingChunks(let writes) = queue.round.stage, writes.root.version == ballot
        else { invariantFailure("the round \(ballot) awaits the writes of all of its chunks") }
        if outcome.mayHaveStored { queue.round.addedChunks.append(name) }
        // No record references the chunk yet, so the command has had no effect.
        if let failure = outcome.failure(context)?.with(.notApplied) {
            writes.failure = failure
            writes.unsent = []
        }
        writes.outstanding -= 1
        // The root is written only after all of its chunks.
        guard writes.sendNext(context) == nil, writes.outstanding == 0 else { return }
        if let failure = writes.failure { return abortRound(of: queue, failure, context, replica) }
        guard queue.round.base == nil || mayAcceptInOnePhase(queue, context, replica) else {
            let conflict = GrepvineError.notApplied(.conflict, "the round has lost its promise")
            return abortRound(of: queue, conflict, context, replica)
        }
        beginAccept(writes.root, writes.admission, of: queue, context, replica)
    }

    // MARK: Forwarded commands

    /// Queues the commands that another node has forwarded, even if this node would itself choose
    /// another proposer. Returns false if the body is malformed.
    package mutating func handleForwardBatch(
        _ body: RawSpan, from peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard body.byteCount >= 8 else { return false }
        // A duplicated frame would execute its commands twice.
        guard isNew(frame: body.word(at: 0), from: peer, context) else { return true }
        var rest = body
        while !rest.isEmpty {
            guard let id = try? rest.read(UInt64.self),
                let item = try? ForwardBatchMessage.Item.read(from: &rest)
            else { return false }
            handleForward(item, ForwardedCommandID(node: peer, requestID: id), context, replica)
        }
        return true
    }

    /// Records a frame with forwarded commands. Returns false if it is a duplicate.
    private mutating func isNew(
        frame requestID: UInt64, from peer: NodeID, _ context: NodeContext
    ) -> Bool {
        let now = context.now.instant
        if nextRotation <= now {
            receivedBefore = received
            received = []
            // A duplicate of a frame is not delayed for longer than this.
            nextRotation = now + context.timeouts.operation * 2
        }
        let messageID = ForwardedCommandID(node: peer, requestID: requestID)
        return !receivedBefore.contains(messageID) && received.insert(messageID).inserted
    }

    private mutating func handleForward(
        _ item: ForwardBatchMessage.Item, _ id: ForwardedCommandID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        // A process that resumes after a pause has only the sender's time, which is accurate to the
        // clock skew, to tell that buffered commands are old.
        let age = max(0, context.now.wall.milliseconds - item.sentAt.wall.milliseconds)
        // The sender has given up, and expects no reply.
        guard item.timeout > age else { return }
        let end = Instant(
            nanoseconds: context.now.instant.nanoseconds + (Int64(item.timeout) - age) * 1_000_000)
        var queued = QueuedCommand(
            item.command, for: .peer(id), until: min(end, context.operationDeadline))
        queued.maxBallot = item.maxBallot
        if let span = context.keepServerSpan() {
            span.deadline = queued.deadline + context.timeouts.operation
            context.spans.register(span, as: .served(CallID(.forward, id.requestID), for: id.node))
        }
        // A node that has just lost the partition proposes too, which is faster than a rejection.
        guard context.routes.maxOwnerCount > 0,
            context.clock.observe(item.sentAt, at: context.now.wall)
        else {
            let cause =
                "the command was forwarded to a node that lacks the topology or the cluster time"
            return sendReply(
                .peer(id),
                .failure(GrepvineError(.unavailable, cause: cause, outcome: .notApplied)),
                context)
        }
        propose(queued, on: item.key, context, replica)
    }

    // MARK: Replies

    mutating func sendReply(
        _ requester: QueuedCommand.Requester, _ response: Response, _ context: NodeContext
    ) {
        switch requester {
        case .client(let request): context.reply(response, to: request)
        case .clients(let requests): sendPipelineReplies(response, to: requests, context)
        case .peer(let id):
            let hasLost = !lostAttempts.isEmpty && lostAttempts.remove(id) != nil
            let response = hasLost && response.isRejection ? .failure(.lostCommand) : response
            sendForwardReply(response, to: id.requestID, of: id.node, context)
        case .write(let client): client.finish(with: response, context)
        case .systemRecord(let request, let id):
            context.reply(request.response(from: response, context), to: id)
        case .lease(let id, let needsToken):
            guard case .atomic(var reply, let version) = response else {
                return context.reply(response, to: id)
            }
            if needsToken, reply == .ok { reply = .status(version.description) }
            context.reply(.atomic(reply, .zero), to: id)
        case .transactionRecovery, .orphanCheck, .fence:
            context.emit(.commandFinished(requester, response))
        case .none: break
        }
    }

    /// Distributes the replies of a pipelined batch to its requests. If the batch failed, every
    /// request receives the failure.
    private mutating func sendPipelineReplies(
        _ response: Response, to requests: [RequestID], _ context: NodeContext
    ) {
        guard case .atomic(.array(let replies), let version) = response,
            replies.count == requests.count
        else {
            for request in requests { context.reply(response, to: request) }
            return
        }
        for (reply, request) in zip(replies, requests) {
            context.reply(.atomic(reply, version), to: request)
        }
    }

    /// Sends the response to a command that `node` has forwarded.
    private mutating func sendForwardReply(
        _ response: Response, to requestID: UInt64, of node: NodeID, _ context: NodeContext
    ) {
        guard let span = context.spans.served(CallID(.forward, requestID), for: node) else {
            return queueForwardReply(response, to: requestID, of: node, context)
        }
        // The reply must be the first in its frame, even if the span is the current one.
        let outer = context.switchSpan(to: span)
        queueForwardReply(response, to: requestID, of: node, context)
        _ = context.switchSpan(to: outer)
        if case .failure(let failure) = response { span.end(failure.code) } else { span.end() }
    }

    /// Adds the response to a batch for `node`, or sends it in a frame of its own.
    private mutating func queueForwardReply(
        _ response: Response, to requestID: UInt64, of node: NodeID, _ context: NodeContext
    ) {
        guard case .atomic(let reply, let version) = response,
            let peer = context.paxosBatchPeer(node)
        else {
            _ = context.send(ForwardCommandReplyMessage(response), requestID, to: node)
            return
        }
        scratch.removeAll()
        if let compact = CompactReply(reply, version) {
            scratch.write(UInt32(compact.size))
            compact.write(to: &scratch)
        } else {
            let body = ForwardCommandReplyMessage(response).encoded()
            guard body.count <= ForwardBatchMessage.maxItemSize else {
                _ = context.send(.forwardReply, requestID, body, to: node)
                return
            }
            scratch.write(UInt32(body.count))
            scratch.write(raw: body)
        }
        _ = context.add(scratch.bytes, .forwardBatchReply, requestID, toPeerAt: peer)
    }
}

extension Response {
    /// Whether this response to a command says that the command was not executed.
    fileprivate var isRejection: Bool {
        if case .failure(let failure) = self { failure.isDefinite } else { isDeclined }
    }
}
