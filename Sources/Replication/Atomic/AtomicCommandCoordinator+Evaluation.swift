import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Applies the commands of a Paxos round (design decision 0090).
///
/// The proposer applies them to its own copy before phase 1, which shows whether the round needs a
/// promise. If phase 1 returns the same version, that result stands and the commands run only once.
extension AtomicCommandCoordinator {
    /// Sets the local copy of a new round, and gives the round a ballot unless the copy shows that
    /// the commands change nothing. A wrong prediction costs one round trip.
    mutating func plan(
        _ round: CommandQueue.Round, of queue: CommandQueue, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let mayWrite = round.batch.contains(where: \.command.mayWrite)
        guard mayKeepLocalCopy(for: queue, context, replica),
            let stored = replica.localCopy(of: queue.key, queue.hash, &context)
        else { return assignBallot(to: round, if: mayWrite || queue.needsPromise, &context) }
        var copy = CommandQueue.LocalCopy(stored)
        if case .value(let record) = stored { copy.size = record.value.count }
        if mayWrite, round.batch.reduce(0, { $0 + $1.command.size }) <= Self.maxLocalCopySize {
            let result = evaluate(round, on: queue.key, stored, &context, &replica)
            let needsRewrite = round.rewrites || result.after?.missingChunks.isEmpty == false
            assignBallot(
                to: round, if: result.hasChanged || needsRewrite || queue.needsPromise, &context)
            // A short command such as SETRANGE can have a large result.
            copy.size += (result.after?.bytes.count ?? 0) + queue.chunkBytesLoaded
            for reply in round.replies { copy.size += reply.footprint }
            if needsRewrite || round.replies.count < round.batch.count {
                copy.result = .open(stored, result)
            } else if result.hasChanged {
                let write = singleWrite(of: result, in: round, of: queue, context)
                copy.result = write.map { .write($0) } ?? .open(stored, result)
            }
        } else {
            assignBallot(to: round, if: mayWrite || queue.needsPromise, &context)
            copy.result = .open(stored, nil)
        }
        localCopyBytes += copy.size
        round.localCopy = copy
    }

    private func assignBallot(
        to round: CommandQueue.Round, if isNeeded: Bool, _ context: inout NodeContext
    ) {
        if isNeeded { round.ballot = context.clock.nextBallot(at: context.now.wall) }
    }

    /// Returns phase 2 of a round that neither drops nor adds chunks; nil for any other round.
    private func singleWrite(
        of result: CommandQueue.Evaluation, in round: CommandQueue.Round, of queue: CommandQueue,
        _ context: borrowing NodeContext
    ) -> AcceptRequest? {
        guard let ballot = round.ballot, result.before?.contentType.isChunked != true,
            context.split(result.after, of: queue.key, under: ballot) == nil
        else { return nil }
        return AcceptRequest(
            Record(queue.key, result.after, ballot), for: .atomic(queue), isSingleRecord: true,
            replies: round.forwardedReplies,
            admission: WriteAdmission(of: round.batch, from: result.before, to: result.after))
    }

    /// Maximum size in bytes of a value, and of a round's commands, that are held through phase 1.
    private static let maxLocalCopySize = ReadPath.maxFastPathValueSize

    private func mayKeepLocalCopy(
        for queue: CommandQueue, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        guard localCopyBytes < context.limits.maxPendingBytes / 8 else { return false }
        return !replica.store.hasLargeRecords
            || queue.key.bytes.withUnsafeBytes {
                replica.store.find($0, queue.hash)?.valueLength ?? 0 <= Self.maxLocalCopySize
            }
    }

    /// Removes the local copy from a round whose phase 1 has ended.
    mutating func takeLocalCopy(of round: CommandQueue.Round) -> CommandQueue.LocalCopy? {
        localCopyBytes -= round.localCopy?.size ?? 0
        return round.localCopy.take()
    }

    /// Applies the round's commands to the outcome of a read, and stores their replies.
    mutating func evaluate(
        _ round: CommandQueue.Round, on key: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> CommandQueue.Evaluation {
        var value: StoredValue?
        if case .value(let record) = outcome { value = StoredValue(record) }
        if round.usesChunks { value?.loadedChunks = round.chunks.loaded }
        var result = CommandQueue.Evaluation(
            version: outcome.storedVersion, before: value,
            after: round.usesChunks && round.chunks.isEvicted ? nil : value)
        round.replies.removeAll(keepingCapacity: true)
        result.hasChanged = apply(
            round.batch, on: key, to: &result.after, result.version, replies: &round.replies,
            &context, &replica)
        return result
    }

    /// Returns whether the commands have changed the value.
    private mutating func apply(
        _ batch: [QueuedCommand], on key: Key, to value: inout StoredValue?, _ version: Version,
        replies: inout [CommandReply], _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        var commandContext = AtomicCommand.Context(
            now: context.now.wall, maxValueSize: context.clusterMaxValueSize, version: version,
            maxReplySize: context.limits.maxReplySize
        ).on(key)
        let before = value
        var missingChunks = StoredValue.MissingChunkCollector(value)
        var localChunks: LocalChunkReader?
        value?.prepare(forCommands: batch.count)
        var replySize = 0
        // A round writes even if its changes cancel out, because only a write lets the replicas
        // reject a forwarded command that has been retried elsewhere (rule C6).
        let mayCancelOut = batch.count > 1 && batch.contains(where: \.isForwarded)
        let prepared = mayCancelOut ? value : nil
        var hasChanged = false
        let end = batch.count > 1 ? context.slice.clock() + TimeSlice.length : Int64.max
        for queued in batch {
            // Comparing with `prepared` first is cheap while both have the same representation.
            if mayCancelOut, !hasChanged { hasChanged = value != prepared && value != before }
            // The remaining commands run in a later round, after these replies have been sent.
            replySize += replies.last?.footprint ?? 0
            guard replySize < context.limits.maxUnencodedReplyBytes else { break }
            if !replies.isEmpty, context.slice.clock() >= end { break }
            let command = queued.command
            if let read = CollectionPageRequest(command) {
                // This collection read is concurrent with the other commands of the batch, so it
                // may see the value from before any of them ran.
                var source = before
                replies.append(reply(to: read, on: key, from: &source, version, &context))
                missingChunks.collect(from: &source)
                continue
            }
            commandContext.microseconds = microseconds(at: context.now.wall)
            if command.hasVersionCondition, value != before { commandContext.version = nil }
            var isDelete = false
            if command.isScript {
                replies.append(
                    command.runScript(
                        on: key, value: &value, isDelete: &isDelete, commandContext, &context,
                        &replica))
            } else {
                replies.append(
                    command.apply(to: &value, of: key, commandContext, &localChunks, replica.store))
            }
            missingChunks.collect(from: &value)
            // A new fence changes no value, and neither does a delete that replaces one (rule C7).
            if value == nil, let reply = replies.last,
                command.isFill(replying: reply)
                    || version.mayBeFence && (isDelete || command.isDelete(replying: reply))
            {
                hasChanged = true
            }
            guard command.hasPrecondition, let reply = replies.last, reply != .null else {
                continue
            }
            // An equal value gets a new version too, so that only one writer can use a version.
            if value != nil, case .array(let results) = reply, results.last == .ok {
                hasChanged = true
            }
            // The round's version becomes this command's ETag, so no other change may follow.
            break
        }
        if let localChunks { queues[key]?.chunkBytesLoaded = localChunks.bytesRead }
        guard !missingChunks.rollBackIfNeeded(&value) else { return false }
        // Encode the value once, for both the comparison and the write.
        value?.cacheEncoding()
        return hasChanged || value != before
    }
}
