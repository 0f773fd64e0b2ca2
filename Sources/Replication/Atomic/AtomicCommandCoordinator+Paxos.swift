import GrepvineDataTypes
package import GrepvineDistCore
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
        guard !replica.lacksSpace(for: queued.command, on: key, context) else {
            context.metrics.overloaded += 1
            let failure = context.outOfSpace
            return sendReply(queued.requester, .failure(failure), &context, &replica)
        }
        count += 1
        queues.append(queued, on: key, replica.store)
        guard let span = context.currentSpan, let queue = queues[key] else { return }
        if queue.span?.isOpen != true { queue.span = span.successor }
    }

    /// Routes the outcome of a read to the round, transaction or outcome recovery that requested
    /// it.
    package mutating func handleRead(
        _ key: Key, _ purpose: PendingRead.Purpose, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .atomic(let rewrites):
            if rewrites { queues[key]?.round?.rewrites = true }
            continueRound(on: key, reading: outcome, &context, &replica)
        case .transaction(let id, _, _): run(id, reading: key, outcome, &context, &replica)
        case .commitPart(let transaction):
            handleCommitPart(outcome, of: transaction, &context, &replica)
        case .outcomeRecovery(let requestID):
            handleRecoveryRead(requestID, outcome, &context, &replica)
        case .chunk(let collection, let name):
            handleChunkRead(name, of: collection, outcome, &context, &replica)
        case .get, .watch, .trackedGet, .feed, .delete, .expire, .confirmExpiry, .set,
            .writeConflict:
            break
        }
    }

    /// Routes the outcome of a write to the round or transaction that requested it.
    package mutating func handleWrite(
        _ purpose: PendingWrite.Purpose, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch purpose {
        case .atomic(let queue): continueRound(of: queue, writing: outcome, &context, &replica)
        case .transaction(let id): run(id, writing: outcome, &context, &replica)
        case .transactionRecovery(let transaction):
            handleRecoveryWrite(outcome, of: transaction, &context, &replica)
        case .chunk(let chunk, let ballot):
            handleChunkWrite(ballot, of: chunk, outcome, &context, &replica)
        case .client, .retry, .readRepair, .cleanup: break
        }
    }

    /// Starts the next Paxos round of a queue, unless a round is in flight or the queue is backing
    /// off. A round that finishes immediately marks the queue as ready again, so the node drains a
    /// long queue in a loop, without recursion.
    ///
    /// - Returns: The round's read, which must start before the local replica changes.
    package mutating func startRound(
        of queue: CommandQueue, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> QuorumReadRequest? {
        queue.isReady = false
        guard queue.round == nil, !queue.isBackingOff else { return nil }
        if context.slice.isOver {
            for queued in queue.waiting.prefix(CommandQueue.maxBatchSize)
            where replica.mayBeSlow(queued.command, on: queue.key) {
                queue.isReady = true
                context.postpone(.roundDue(queue))
                return nil
            }
        }
        let size = queue.nextBatchSize(isShortOfSpace: replica.store.isShortOfSpace)
        let round = queue.beginRound(of: size)
        dropStaleCommands(of: round, in: queue.hash.partition, &context, &replica)
        guard !round.batch.isEmpty else {
            queue.endRound()
            queues.advance(queue)
            return nil
        }
        round.rewrites = round.batch.contains { $0.command.isNoOp }
        plan(round, of: queue, &context, &replica)
        reportLargeRound(of: queue, &context)
        return QuorumReadRequest(
            key: queue.key, ballot: round.ballot,
            purpose: .atomic(rewrites: round.rewrites), atLeast: .zero,
            deadline: round.deadline, localCopy: round.localCopy.map { ($0.version, queue) })
    }

    /// Removes the commands that have timed out, were misrouted or are revoked from a new round.
    private mutating func dropStaleCommands(
        of round: CommandQueue.Round, in partition: Partition, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        var kept = 0
        for index in round.batch.indices {
            if round.batch[index].deadline <= context.now.instant {
                let requester = round.batch[index].requester
                sendReply(requester, .failure(Self.queueTimeout), &context, &replica)
            } else if round.batch[index].isMisrouted(in: partition, context) {
                let requester = round.batch[index].requester
                sendReply(requester, .failure(.misrouted(context.epoch)), &context, &replica)
            } else if !round.batch[index].isRevoked(replica) {
                round.batch.swapAt(kept, index)
                kept += 1
            }
        }
        count -= round.batch.count - kept
        round.batch.removeLast(round.batch.count - kept)
    }

    /// Continues a round whose phase 1 has found the version of its local copy on a quorum.
    package mutating func confirmLocalCopy(
        of queue: CommandQueue, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = queue.round, let copy = takeLocalCopy(of: round) else { return }
        switch copy.result {
        case .unchanged:
            releasePromise(round.ballot, on: queue.key, &context, &replica)
            finishRound(of: queue, .atomic(.ok, copy.version), &context, &replica)
        case .write(let request):
            guard !restartIfRevoked(round, of: queue, &context, &replica) else { return }
            context.events.append(.accept(request))
        case .open(let outcome, let earlier):
            let result = earlier ?? evaluate(round, on: queue.key, outcome, &context, &replica)
            continueRound(round, of: queue, with: result, outcome, &context, &replica)
        }
    }

    /// Continues a round after phase 1, and applies its commands to the value that was read.
    mutating func continueRound(
        on key: Key, reading outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let queue = queues[key], let round = queue.round else { return }
        if case .failed(let quorumFailure) = outcome {
            _ = takeLocalCopy(of: round)
            releasePromise(round.ballot, on: key, &context, &replica)
            if quorumFailure.code == .conflict { return backOff(key, &context) }
            let failure = quorumFailure.failure(naming: { context.name(of: $0) })
            return finishRound(of: queue, .failure(failure), &context, &replica)
        }
        if !round.rewrites, round.localCopy?.matches(outcome) == true {
            return confirmLocalCopy(of: queue, &context, &replica)
        }
        _ = takeLocalCopy(of: round)
        let result = evaluate(round, on: key, outcome, &context, &replica)
        continueRound(round, of: queue, with: result, outcome, &context, &replica)
    }

    /// Starts phase 2 if the commands have changed the value. Commands that were expected only to
    /// read use a plain quorum read instead of a prepare; if they write after all, the round
    /// restarts with a prepare.
    private mutating func continueRound(
        _ round: CommandQueue.Round, of queue: CommandQueue, with result: CommandQueue.Evaluation,
        _ outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let key = queue.key
        if let missing = result.after?.missingChunks, !missing.isEmpty {
            return loadChunks(missing, of: key, outcome, &context, &replica)
        }
        if round.replies.count < round.batch.count {
            queue.waiting.insert(contentsOf: round.batch[round.replies.count...], at: 0)
            round.batch.removeSubrange(round.replies.count...)
        }
        guard result.hasChanged || round.chunks.isEvicted || round.rewrites else {
            releasePromise(round.ballot, on: key, &context, &replica)
            return finishRound(of: queue, .atomic(.ok, result.version), &context, &replica)
        }
        guard let ballot = round.ballot else {
            queue.needsPromise = true
            return requeueRound(key)
        }
        guard !restartIfRevoked(round, of: queue, &context, &replica) else { return }
        if !result.hasChanged, result.after != nil {
            context.events.append(.rewritten(version: ballot, original: result.version))
        }
        round.admission = WriteAdmission(of: round.batch, from: result.before, to: result.after)
        write(result.after, replacing: result.before, on: key, under: ballot, &context)
    }

    /// Restarts a round that must not write, and returns true if it did. The node that forwarded
    /// one of its commands has revoked it, or may have, and may be retrying it on another replica.
    mutating func restartIfRevoked(
        _ round: CommandQueue.Round, of queue: CommandQueue, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        guard
            round.batch.contains(where: {
                $0.isRevoked(replica) || $0.isMisrouted(in: queue.hash.partition, context)
            })
        else { return false }
        if round.usesChunks { deleteChunks(round.chunks.added, of: queue.key, &context) }
        releasePromise(round.ballot, on: queue.key, &context, &replica)
        requeueRound(queue.key)
        return true
    }

    /// Replies to the commands of a round whose write a quorum has accepted.
    package mutating func finishAcceptedRound(
        of queue: CommandQueue, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = queue.round, let ballot = round.ballot else { return }
        if round.usesChunks { deleteChunks(round.chunks.dropped, of: queue.key, &context) }
        finishRound(of: queue, .atomic(.ok, ballot), &context, &replica)
    }

    /// Continues a round after phase 2: replies to its commands, or retries them if the round was
    /// preempted.
    private mutating func continueRound(
        of queue: CommandQueue, writing outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = queue.round else { return }
        let key = queue.key
        switch outcome {
        case .written: finishAcceptedRound(of: queue, &context, &replica)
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

    mutating func finishRound(
        _ key: Key, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if let queue = queues[key] { finishRound(of: queue, response, &context, &replica) }
    }

    /// Finishes the round and sends each command its own reply, or the shared failure if the round
    /// failed.
    private mutating func finishRound(
        of queue: CommandQueue, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let round = queue.round else { return }
        if queue.shouldSplitRound(after: response) { return requeueRound(queue.key) }
        if !InternalKey.isSystemRecord(queue.key.bytes) {
            context.metrics.atomicCommands += UInt64(round.batch.count)
        }
        for index in round.batch.indices {
            let requester = round.batch[index].requester
            if case .atomic(_, let version) = response {
                sendReply(requester, .atomic(round.replies[index], version), &context, &replica)
            } else {
                sendReply(requester, response, &context, &replica)
            }
        }
        count -= round.batch.count
        queue.endRound()
        (queue.needsPromise, queue.conflicts, queue.chunkBytesLoaded) = (false, 0, 0)
        queues.advance(queue)
    }

    /// Abandons the round and returns its commands to the front of the queue.
    mutating func requeueRound(_ key: Key) {
        guard let queue = queues[key], let round = queue.round else { return }
        if !round.chunks.loaded.isEmpty {
            queue.chunkBytesLoaded += round.chunks.loaded.values.reduce(0) { $0 + $1.count }
        }
        queue.waiting.insert(contentsOf: round.batch, at: 0)
        queue.endRound()
        queues.markReady(queue)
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
        round.batch = local
        backOff(key, &context)
    }

    /// Retries a preempted round after a randomised exponential backoff of 1 to 64 ms.
    mutating func backOff(_ key: Key, _ context: inout NodeContext) {
        guard let queue = queues[key] else { return }
        context.metrics.atomicCommandRetries += 1
        (queue.needsPromise, queue.isBackingOff) = (true, true)
        queue.conflicts += 1
        requeueRound(key)
        let backoff = Backoff(from: .milliseconds(1), to: .milliseconds(64))
        let maxDelay = backoff.delay(doublings: queue.conflicts).wholeMilliseconds
        let delay = Int64(FastHash.fold(context.nextID(), context.clock.origin) % UInt64(maxDelay))
        context.schedule(.atomicCommandRetry(key), after: .milliseconds(1 + delay))
    }

    package mutating func endBackoff(_ key: Key) {
        guard let queue = queues[key], queue.isBackingOff else { return }
        queue.isBackingOff = false
        queues.markReady(queue)
    }

    mutating func sendReply(
        _ requester: QueuedCommand.Requester, _ response: Response, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch requester {
        case .client(let request): context.reply(response, to: request)
        case .clients(let requests): reply(response, toEachOf: requests, &context)
        case .peer(let peer, let requestID): reply(response, to: requestID, of: peer, &context)
        case .transactionRecovery(let transaction):
            handleCommitRecord(response, of: transaction, &context, &replica)
        case .orphanCheck(let collection):
            deleteOrphanChunks(collection, holding: response, &context)
        case .expiryChange(let expiry, let deadline):
            expiry.finish(with: response, until: deadline, &context)
        case .systemRecord(let request, let id):
            context.reply(request.response(from: response, context), to: id)
        case .computeLease(let id):
            guard case .atomic(let reply, _) = response else {
                return context.reply(response, to: id)
            }
            context.reply(.atomic(reply, .zero), to: id)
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
    var isForwarded: Bool { if case .peer = requester { true } else { false } }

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
        guard batch.contains(where: \.isForwarded) else { return [] }
        var writer = ByteWriter(capacity: 64 * batch.count)
        for (queued, reply) in zip(batch, replies) {
            guard case .peer(let node, let requestID) = queued.requester else { continue }
            let id = ForwardedCommandID(node: node, requestID: requestID)
            if queued.isFromBatch, let compact = CompactReply(reply, ballot) {
                ForwardedReplyCodec.write(compact, to: id, in: &writer)
            } else {
                let response = Response.atomic(reply, ballot).encoded()
                ForwardedReplyCodec.write(response, to: id, in: &writer)
            }
        }
        return writer.bytes
    }
}
