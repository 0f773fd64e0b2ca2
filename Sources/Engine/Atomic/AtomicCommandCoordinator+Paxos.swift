import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The Paxos proposer for atomic commands (design decision 0033).
///
/// In phase 1 (prepare), a majority of the key's replicas return their record and promise to accept
/// no version below the ballot. In phase 2 (accept), the new record is sent to all replicas as an
/// ordinary write whose version is the ballot. No other write can therefore come between a
/// command's read and its write (rules C1, C2).
extension AtomicCommandCoordinator {
    mutating func propose(
        _ queued: QueuedCommand, on key: Key, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.isSoleOwner || context.time.isKnown else {
            return sendReply(
                queued.requester, .failure(NodeContext.timeUnknown), &context, &replica)
        }
        guard count < context.limits.maxPendingOperations else {
            context.metrics.overloaded += 1
            return sendReply(queued.requester, .failure(Self.tooManyCommands), &context, &replica)
        }
        count += 1
        queues[key, default: CommandQueue()].waiting.append(queued)
        ready.append(key)
    }

    /// Routes the outcome of a read to the round, transaction or outcome recovery that requested
    /// it.
    mutating func handleRead(
        _ key: Key, _ purpose: PendingRead.Purpose, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .atomic: continueRound(on: key, reading: outcome, &context, &replica)
        case .transaction(let id, _): run(id, reading: key, outcome, &context, &replica)
        case .commitPart(let transaction):
            handleCommitPart(outcome, of: transaction, &context, &replica)
        case .outcomeRecovery(let requestID):
            handleRecoveryRead(requestID, outcome, &context, &replica)
        case .chunk(let collection, let name):
            handleChunkRead(name, of: collection, outcome, &context, &replica)
        case .get, .delete, .expire, .set, .writeConflict: break
        }
    }

    /// Routes the outcome of a write to the round or transaction that requested it.
    mutating func handleWrite(
        _ purpose: PendingWrite.Purpose, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .atomic(let key): continueRound(on: key, writing: outcome, &context, &replica)
        case .transaction(let id): run(id, writing: outcome, &context, &replica)
        case .transactionRecovery(let transaction):
            handleRecoveryWrite(outcome, of: transaction, &context, &replica)
        case .chunk(let chunk, let ballot):
            handleChunkWrite(ballot, of: chunk, outcome, &context, &replica)
        case .client, .retry, .readRepair, .cleanup: break
        }
    }

    /// Starts the next Paxos round for a key, unless a round is in flight or the queue is backing
    /// off. A round that finishes immediately marks the queue as ready again, so the node drains a
    /// long queue in a loop, without recursion.
    mutating func startRound(
        on key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let queue = queues[key], queue.round == nil, !queue.isBackingOff else { return }
        let next = queue.nextBatch(isShortOfSpace: replica.store.isShortOfSpace)
        queues[key]?.waiting.removeFirst(next.count)
        var batch: [QueuedCommand] = []
        for queued in next {
            if queued.deadline <= context.now.instant {
                sendReply(queued.requester, .failure(Self.queueTimeout), &context, &replica)
            } else if queued.isMisrouted(on: key, context) {
                sendReply(queued.requester, .failure(.misrouted(context.epoch)), &context, &replica)
            } else if !queued.isRevoked(replica) {
                batch.append(queued)
            }
        }
        count -= next.count - batch.count
        guard !batch.isEmpty else {
            if queues[key]?.waiting.isEmpty ?? true { queues[key] = nil } else { ready.append(key) }
            return
        }
        let needsPromise = queue.needsPromise || predictsWrite(key, by: batch, &context, &replica)
        let round = CommandQueue.Round(
            batch: batch,
            ballot: needsPromise ? context.clock.nextBallot(at: context.now.wall) : nil)
        queues[key]?.round = round
        reportLargeRound(on: key, &context)
        context.read(key, under: round.ballot, for: .atomic, until: round.deadline)
    }

    /// Maximum size in bytes of a value on which `predictsWrite` does a dry run. Evaluating
    /// commands twice costs too much for larger values.
    private static let maxDryRunSize = 4 << 10
    /// Maximum size in bytes of a command of which `predictsWrite` does a dry run.
    private static let maxDryRunCommandSize = 64 << 10

    /// Predicts from the local copy whether the batch will change the key, and so needs a promise.
    /// A wrong prediction costs one round trip.
    private mutating func predictsWrite(
        _ key: Key, by batch: [QueuedCommand], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        // A script gets no dry run, so that it runs only once.
        if batch.contains(where: { $0.command.isNoOp || $0.command.isScript }) { return true }
        guard batch.contains(where: \.command.mayWrite) else { return false }
        let partition = Partition(of: key)
        guard replica.state(of: partition, context).countsForQuorum else { return true }
        if replica.valueLength(of: key, partition) > Self.maxDryRunSize { return true }
        if batch.contains(where: { $0.command.size > Self.maxDryRunCommandSize }) { return true }
        let stored = replica.loadRecord(key, partition, &context)
        var value = stored.flatMap { $0.isLive(at: context.now.wall) ? StoredValue($0) : nil }
        let version = stored?.version ?? .zero
        return apply(batch, on: key, to: &value, version, &context, &replica).hasChanged
    }

    private mutating func apply(
        _ batch: [QueuedCommand], on key: Key, to value: inout StoredValue?, _ version: Version,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> (replies: [CommandReply], hasChanged: Bool) {
        var commandContext = AtomicCommand.Context(
            now: context.now.wall, maxValueSize: context.clusterMaxValueSize, version: version
        ).on(key)
        let before = value
        var missingChunks = StoredValue.MissingChunkCollector(value)
        var localChunks: LocalChunkReader?
        value?.prepare(forCommands: batch.count)
        var (replies, replySize): ([CommandReply], Int) = ([], 0)
        // A round writes even if its changes cancel out, because only a write lets the replicas
        // reject a forwarded command that has been retried elsewhere (rule C6).
        let mayCancelOut = batch.count > 1 && batch.contains(where: \.isForwarded)
        let prepared = mayCancelOut ? value : nil
        var hasChanged = false
        for queued in batch {
            // Comparing with `prepared` first is cheap while both have the same representation.
            if mayCancelOut, !hasChanged { hasChanged = value != prepared && value != before }
            // The remaining commands run in a later round, after these replies have been sent.
            replySize += replies.last?.footprint ?? 0
            guard replySize < context.limits.maxUnencodedReplyBytes else { break }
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
            if command.isScript {
                replies.append(
                    command.runScript(on: key, value: &value, commandContext, &context, &replica))
            } else {
                replies.append(
                    command.apply(to: &value, of: key, commandContext, &localChunks, replica.store))
            }
            missingChunks.collect(from: &value)
            // The round's version becomes this command's ETag, so no other change may follow.
            if command.hasPrecondition, replies.last != .null { break }
        }
        if let localChunks { queues[key]?.chunkBytesLoaded = localChunks.bytesRead }
        guard !missingChunks.rollBackIfNeeded(&value) else { return (replies, false) }
        // WATCH pairs this reply with the round's version, so both must describe the final value.
        // The commands of a batch are concurrent, so any of them may be ordered last.
        for index in replies.indices where batch[index].command == .watch {
            replies[index] = .integer(value == nil ? 0 : 1)
        }
        // Encode the value once, for both the comparison and the write.
        value?.cacheEncoding()
        return (replies, hasChanged || value != before)
    }

    /// Applies the queued commands to the value read in Paxos phase 1, and starts phase 2 if the
    /// value changed. Commands that were expected only to read use a plain quorum read instead of a
    /// prepare; if they write after all, the round restarts with a prepare.
    mutating func continueRound(
        on key: Key, reading outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var round = queues[key]?.round else { return }
        var value: StoredValue?
        var version = Version.zero
        switch outcome {
        case .value(let record): (value, version) = (StoredValue(record), record.version)
        case .tombstone(let last), .evicted(let last), .expired(let last): version = last
        case .absent: break
        case .failed(let quorumFailure):
            releasePromise(round.ballot, on: key, &context, &replica)
            if quorumFailure.code == .conflict { return backOff(key, &context) }
            let failure = quorumFailure.failure(naming: { context.name(of: $0) })
            return finishRound(key, .failure(failure), &context, &replica)
        }
        value?.loadedChunks = round.chunks.loaded
        let before = value
        if round.chunks.isEvicted { value = nil }
        let hasChanged: Bool
        (round.replies, hasChanged) = apply(
            round.batch, on: key, to: &value, version, &context, &replica)
        if let missing = value?.missingChunks, !missing.isEmpty {
            return loadChunks(missing, of: key, outcome, &context, &replica)
        }
        queues[key]?.waiting.insert(contentsOf: round.batch[round.replies.count...], at: 0)
        round.batch.removeSubrange(round.replies.count...)
        queues[key]?.round = round
        guard hasChanged || round.chunks.isEvicted || round.batch.contains(where: \.command.isNoOp)
        else {
            releasePromise(round.ballot, on: key, &context, &replica)
            return finishRound(key, .atomic(.ok, version), &context, &replica)
        }
        guard let ballot = round.ballot else {
            queues[key]?.needsPromise = true
            return requeueRound(key)
        }
        // A node that forwarded one of these commands has revoked it and may be retrying it on
        // another replica, so restart the Paxos round without that command.
        guard
            !round.batch.contains(where: {
                $0.isRevoked(replica) || $0.isMisrouted(on: key, context)
            })
        else {
            releasePromise(ballot, on: key, &context, &replica)
            return requeueRound(key)
        }
        if !hasChanged, value != nil {
            context.events.append(.rewritten(.init(version: ballot, original: version)))
        }
        queues[key]?.round?.admission = WriteAdmission(of: round.batch, from: before, to: value)
        write(value, replacing: before, on: key, under: ballot, &context)
    }

    /// Continues a round after phase 2: replies to its commands, or retries them if the round was
    /// preempted.
    mutating func continueRound(
        on key: Key, writing outcome: WriteCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = queues[key]?.round else { return }
        switch outcome {
        case .written(let version, _):
            deleteChunks(round.chunks.dropped, of: key, &context)
            finishRound(key, .atomic(.ok, version), &context, &replica)
        // The round was preempted: no quorum has accepted the record, and none ever will.
        case .conflict(_, isDefinite: true):
            deleteChunks(round.chunks.added, of: key, &context)
            releasePromise(round.ballot, on: key, &context, &replica)
            backOff(key, &context)
        case .failed(let quorumFailure)
        where quorumFailure.isDefinite && quorumFailure.code == .conflict:
            releasePromise(round.ballot, on: key, &context, &replica)
            rejectForwardedCommands(key, &context, &replica)
        case .conflict(let newer, isDefinite: false):
            let text = "conflict with a concurrent write (version \(newer))"
            finishRound(
                key, .failure(Failure(.conflict, cause: text, outcome: .unknown)), &context,
                &replica)
        case .failed(let quorumFailure):
            if quorumFailure.isDefinite {
                deleteChunks(round.chunks.added, of: key, &context)
                releasePromise(round.ballot, on: key, &context, &replica)
            }
            var failure = quorumFailure.failure(naming: { context.name(of: $0) })
            if !quorumFailure.isDefinite {
                // Leave the write's version out of the failure. All commands of the batch share
                // that version, so a client cannot use it to retry its own command.
                failure = Failure(failure.code, cause: failure.cause, outcome: .unknown)
            }
            finishRound(key, .failure(failure), &context, &replica)
        }
    }

    /// Finishes the round and sends each command its own reply, or the shared failure if the round
    /// failed.
    mutating func finishRound(
        _ key: Key, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = queues[key]?.round else { return }
        if queues[key]?.shouldSplitRound(after: response) == true { return requeueRound(key) }
        context.metrics.atomicCommands += UInt64(round.batch.count)
        for (index, queued) in round.batch.enumerated() {
            var response = response
            if case .atomic(_, let version) = response {
                response = .atomic(round.replies[index], version)
            }
            sendReply(queued.requester, response, &context, &replica)
        }
        count -= round.batch.count
        queues[key]?.round = nil
        queues[key]?.needsPromise = false
        queues[key]?.conflicts = 0
        queues[key]?.chunkBytesLoaded = 0
        if queues[key]?.waiting.isEmpty ?? true {
            queues[key] = nil
        } else {
            ready.append(key)
        }
    }

    /// Abandons the round and returns its commands to the front of the queue.
    mutating func requeueRound(_ key: Key) {
        guard let round = queues[key]?.round else { return }
        queues[key]?.round = nil
        if !round.chunks.loaded.isEmpty {
            queues[key]?.chunkBytesLoaded += round.chunks.loaded.values.reduce(0) { $0 + $1.count }
        }
        queues[key]?.waiting.insert(contentsOf: round.batch, at: 0)
        ready.append(key)
    }

    /// Rejects the commands of the Paxos round that other nodes forwarded, and retries this node's
    /// own commands after a backoff.
    ///
    /// Called when replicas reject the round's write because a forwarding node has given up waiting
    /// and revoked one of its commands (rule C6).
    private mutating func rejectForwardedCommands(
        _ key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = queues[key]?.round else { return }
        var local: [QueuedCommand] = []
        for queued in round.batch {
            guard case .peer = queued.requester else {
                local.append(queued)
                continue
            }
            count -= 1
            sendReply(queued.requester, .failure(Self.commandRevoked), &context, &replica)
        }
        queues[key]?.round = CommandQueue.Round(batch: local, ballot: nil)
        backOff(key, &context)
    }

    /// Retries a preempted round after a randomised exponential backoff of 1 to 64 ms.
    mutating func backOff(_ key: Key, _ context: inout NodeContext) {
        guard let conflicts = queues[key]?.conflicts else { return }
        context.metrics.atomicCommandRetries += 1
        requeueRound(key)
        queues[key]?.needsPromise = true
        queues[key]?.conflicts = conflicts + 1
        queues[key]?.isBackingOff = true
        let maxDelay = Int64(1) << Int64(min(conflicts + 1, 6))
        let delay = Int64(FastHash.fold(context.nextID(), context.clock.origin) % UInt64(maxDelay))
        context.schedule(.atomicCommandRetry(key), after: .milliseconds(1 + delay))
    }

    mutating func endBackoff(_ key: Key) {
        guard queues[key]?.isBackingOff == true else { return }
        queues[key]?.isBackingOff = false
        ready.append(key)
    }

    mutating func sendReply(
        _ requester: QueuedCommand.Requester, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch requester {
        case .client(let request): context.reply(response, to: request)
        case .clients(let requests): reply(response, toEachOf: requests, &context)
        case .peer(let peer, let requestID):
            _ = context.send(ForwardCommandReplyMessage(response), requestID, to: peer)
        case .transactionRecovery(let transaction):
            handleCommitRecord(response, of: transaction, &context, &replica)
        case .orphanCheck(let collection):
            deleteOrphanChunks(collection, holding: response, &context)
        case .expiryChange(let expiry):
            let receipt = expiry.response(from: response, context)
            context.reply(receipt, to: expiry.change.request)
        case .systemRecord(let request, let id):
            context.reply(request.response(from: response, context), to: id)
        case .none: break
        }
    }

    /// Distributes the replies of a pipelined batch to its requests. If the batch failed, every
    /// request receives the failure.
    private mutating func reply(
        _ response: Response, toEachOf requests: [RequestID], _ context: inout NodeContext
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

    private static let tooManyCommands = Failure(
        .overloaded, "too many atomic commands are pending on this node; nothing was written")
    /// The failure sent by `rejectForwardedCommands`. A node that is still waiting for the command
    /// forwards it again.
    private static let commandRevoked = Failure(
        .notReady,
        "the command's Paxos round was aborted, because another command in it is being retried on"
            + " a different replica; nothing was written")
    static let queueTimeout = Failure(
        .timedOut,
        "timed out waiting for earlier commands on the same key; nothing was written")
}

extension QueuedCommand {
    fileprivate var isForwarded: Bool { if case .peer = requester { true } else { false } }

    /// Whether the node that forwarded this command has given up on this proposer and revoked the
    /// command, so that it can retry it elsewhere.
    fileprivate func isRevoked(_ replica: borrowing LocalReplica) -> Bool {
        guard case .peer(let node, let requestID) = requester else { return false }
        return replica.replyCache.isRevoked(ForwardedCommandID(node: node, requestID: requestID))
    }
}

extension CommandQueue.Round {
    /// The encoded replies to the commands of this Paxos round that other nodes forwarded. They are
    /// sent with the written record, so that the replicas can supply them if the proposer fails
    /// (rule C6).
    var forwardedReplies: [UInt8] {
        guard let ballot else { return [] }
        var writer = ByteWriter()
        for (queued, reply) in zip(batch, replies) {
            guard case .peer(let node, let requestID) = queued.requester else { continue }
            let id = ForwardedCommandID(node: node, requestID: requestID)
            ForwardedReplyCodec.write(Response.atomic(reply, ballot).encoded(), to: id, in: &writer)
        }
        return writer.bytes
    }
}
