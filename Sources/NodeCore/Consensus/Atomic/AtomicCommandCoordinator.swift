import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that takes each atomic command to the proposer of its key, which may be this
/// node's, and determines the outcome if that proposer fails (rule C6).
///
/// An owner tries its own clients' commands in one phase. For any other round all nodes choose the
/// same proposer, so that their commands do not preempt each other. Any node can propose at any
/// time; ballots keep concurrent proposers safe.
///
/// The outcome query relies on a proposer that stores last. Suppose that A stored a result first,
/// and was cut off before any accept left. The command would run again, although a read may have
/// copied A's record to a quorum and returned it.
package struct AtomicCommandCoordinator: ~Copyable {
    private let inPlace = InPlace()
    /// The replicas' answers to the question whether a fenced command was applied.
    private struct OutcomeQuery {
        let requestID: UInt64
        /// The record that the command produced and its response, if an earlier query has found
        /// them.
        var found: (version: GrepvineVersion, response: [UInt8])?
        var replies: [NodeID: OutcomeReply] = [:]
    }

    package var proposer: Proposer
    private var forwarded = ForwardedCommands()
    private var queries: [UInt64: OutcomeQuery] = [:]
    /// When commands may next be taken from a silent proposer early. A slow command silences each
    /// of its proposers, and would otherwise move between them until its deadline.
    private var nextEarlyRecovery = Instant.start
    /// A buffer that is reused for each item of a batch frame.
    private var scratch = ByteWriter()

    /// Delay before a rejected command or a failed fence is tried again.
    private static let retryDelay = Duration.milliseconds(50)

    /// - Parameter seed: The seed for hashing keys.
    package init(seed: UInt64) { proposer = Proposer(seed: seed) }

    /// Number of commands that this node proposes or has forwarded.
    package var count: Int { proposer.count + forwarded.count }
    package var hasForwarded: Bool { forwarded.count > 0 }
    var forwardedBytes: Int { forwarded.bytes }
    package mutating func nextWake(_ context: NodeContext) -> Instant { forwarded.nextCheck }

    // MARK: Forwarding

    /// Proposes or forwards a command.
    ///
    /// - Parameter minWindow: The least time in milliseconds that a proposer gets to take a ballot.
    package mutating func execute(
        _ queued: QueuedCommand, on key: GrepvineKey, minWindow: Int64 = 0, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let partition = Partition(of: key)
        let level = queued.command.level
        let now = context.now.instant
        let choice = ProposerChoice(context, replica)
        var target = level == .all ? nil : choice.healthyFirstOwner(of: partition)
        var queued = queued
        var ownerCount = context.routes.ownerCount(of: partition)
        if target == nil {
            if let quorumFailure = context.unavailability(of: partition, at: level) {
                let failure = context.failure(for: quorumFailure)
                return proposer.sendReply(queued.requester, .failure(failure), context)
            }
            target = choice.proposer(of: partition)
            ownerCount = context.topology?.owners(of: partition).count ?? 0
        }
        if target == context.id || !queued.mayRunOnAnyOwner {
            queued.needsProposer = true
        } else if !queued.command.mayWrite {
            target = choice.nearestOwner(of: partition) ?? target
        } else if level == .quorum, choice.allowsOnePhase(in: partition),
            !proposer.hasRecentConflict(on: key, context, replica)
        {
            target = context.id
        } else {
            queued.needsProposer = true
        }
        guard let target, let peer = context.peers.position(of: target) else {
            return proposer.propose(queued, on: key, context, replica)
        }
        // The proposer is silent while it applies a command, which takes longer for a large one.
        let wait =
            context.retryNanoseconds * Int64(1 + queued.command.size / CommandQueue.largeRoundSize)
        let roundTrip = context.peers.all[peer].health.latency?.wholeNanoseconds ?? 0
        let pending = ForwardedCommand(
            requestID: context.nextID(), queued: queued, key: key, proposer: target,
            sentAt: (now, context.clockForClients, context.epoch),
            window: max(minWindow, max(wait / 2, min(3 * roundTrip, 2 * wait)) / 1_000_000),
            hadSingleOwner: ownerCount == 1)
        let item = ForwardBatchMessage.Item(
            sentAt: pending.sentAt.timestamp, maxBallot: pending.maxBallot,
            timeout: UInt32(
                clamping: max(1, (queued.deadline.nanoseconds - now.nanoseconds) / 1_000_000)),
            key: key, command: queued.command)
        guard item.fitsInFrame else { return proposer.propose(queued, on: key, context, replica) }
        guard forwarded.count < context.limits.maxPendingOperations,
            send(item, pending.requestID, to: target, context)
        else {
            context.metrics.overloaded += 1
            let cause =
                "too many commands are being forwarded to \(context.name(of: target)); retry later"
            let failure = GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
            return proposer.sendReply(queued.requester, .failure(failure), context)
        }
        forwarded.insert(
            pending, checkAt: min(queued.deadline, Instant(nanoseconds: now.nanoseconds + wait)))
    }

    /// Sends a command to its proposer. Returns false if it definitely will not be sent.
    private mutating func send(
        _ item: ForwardBatchMessage.Item, _ requestID: UInt64, to target: NodeID,
        _ context: NodeContext
    ) -> Bool {
        guard item.size <= ForwardBatchMessage.maxItemSize,
            let peer = context.paxosBatchPeer(target)
        else {
            var body = ByteWriter(capacity: 8 + item.size)
            body.write(requestID)
            item.write(to: &body)
            return context.send(.forwardBatch, requestID, body.bytes, to: target)
        }
        scratch.removeAll()
        item.write(to: &scratch)
        return context.add(scratch.bytes, .forwardBatch, requestID, toPeerAt: peer)
    }

    /// Returns false if the body is malformed.
    package mutating func handleForwardBatchReply(
        _ body: RawSpan, from sender: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        var rest = body
        while !rest.isEmpty {
            guard let id = try? rest.read(UInt64.self), let length = try? rest.read(UInt32.self),
                let response = try? rest.read(count: Int(length), CompactReply.response(decoding:))
            else { return false }
            // The frame's header has the proposer's clock from before the later rounds.
            _ = context.clock.observe(response.version.clock, at: context.now.wall)
            handleForwardReply(response, of: id, from: sender, context, replica)
        }
        return true
    }

    package mutating func handleForwardReply(
        _ response: Response, of requestID: UInt64, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard forwarded.proposer(of: requestID) == peer else { return }
        guard case .failure(let failure) = response, let pending = forwarded[requestID] else {
            return finish(requestID, response, context)
        }
        let next = context.now.instant + Self.retryDelay
        switch failure.code {
        case GrepvineError.lostCommand.code where !failure.isDefinite:
            proposer.recordLostAttempt(of: pending.queued, context)
            enter(.rejected, requestID)
            retry(requestID, minWindow: pending.window, context, replica)
        case GrepvineError.lateCommand.code:
            context.metrics.lateCommands += 1
            let elapsed = context.now.instant - pending.sentAt.instant
            // The windows of later commands follow the peer's latency.
            context.recordReply(from: peer, after: elapsed)
            enter(.rejected, requestID)
            retry(
                requestID, minWindow: 2 * max(pending.window, elapsed.wholeMilliseconds), context,
                replica)
        // The proposer has just started or resumed and will be ready soon, or another replica will
        // have taken over. A proposer that cannot reach a quorum is avoided.
        case .notReady, .unavailable, .notOwner:
            guard failure.isDefinite, next < pending.queued.deadline else {
                return finish(requestID, response, context)
            }
            if failure.code == .unavailable { context.recordTimeout(of: peer) }
            enter(.rejected, requestID)
            forwarded.check(requestID, at: next)
        // The reply does not fit into a frame.
        case .tooLarge where pending.queued.isRepeatable:
            _ = remove(requestID)
            proposer.propose(pending.queued, on: pending.key, context, replica)
        default: finish(requestID, response, context)
        }
    }

    /// Attends to the forwarded commands whose timers are due.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        let now = context.now.instant
        for requestID in forwarded.takeDue(at: now) {
            let pending = existing(requestID)
            forwarded.check(
                requestID, at: min(pending.queued.deadline, now + context.timeouts.retry))
            switch pending.state {
            case .rejected: retry(requestID, context, replica)
            case _ where pending.queued.deadline <= now:
                context.recordTimeout(of: pending.proposer)
                let cause =
                    "timed out waiting for a reply from \(context.name(of: pending.proposer))"
                finish(
                    requestID,
                    .failure(GrepvineError(.timedOut, cause: cause, outcome: .unknown)),
                    context)
            case .sent:
                context.recordTimeout(of: pending.proposer)
                // Members exchange clock requests every second, so a proposer that sends nothing at
                // all is paused or unreachable. One that is only busy or blocked is given more
                // time.
                if context.timeSinceLastFrame(from: pending.proposer) >= context.timeouts.retry * 3
                {
                    abandon(requestID, context, replica)
                }
            case .abandoned: fence(pending, context)
            case .fencing: break
            case .querying(let id): sendQuery(id, context, replica)
            }
        }
    }

    /// Executes a command again that was not applied and never will be, or that is repeatable.
    private mutating func retry(
        _ requestID: UInt64, minWindow: Int64 = 0, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let pending = remove(requestID)
        let wasQueried = if case .querying = pending.state { true } else { false }
        invariant(
            pending.queued.isRepeatable || pending.state == .rejected || wasQueried, rule: "C6",
            "a command that is \(pending.state) may have been applied, and does not run again")
        // A repeatable command may have been applied. For any other, the outcome query has covered
        // only the last attempt of the failed proposer.
        if pending.state != .rejected { proposer.recordLostAttempt(of: pending.queued, context) }
        guard context.now.instant < pending.queued.deadline else {
            return proposer.sendReply(pending.queued.requester, .failure(.queueTimeout), context)
        }
        execute(pending.queued, on: pending.key, minWindow: minWindow, context, replica)
    }

    private mutating func finish(
        _ requestID: UInt64, _ response: Response, _ context: NodeContext
    ) {
        let pending = remove(requestID)
        proposer.sendReply(pending.queued.requester, response, context)
    }

    /// Returns a command that is due, or that a query is about.
    private func existing(_ requestID: UInt64) -> ForwardedCommand {
        guard let pending = forwarded[requestID] else {
            invariantFailure(rule: "C6", "the command \(requestID) has had no reply yet")
        }
        return pending
    }

    private mutating func enter(_ state: ForwardedCommand.State, _ requestID: UInt64) {
        if case .querying(let id) = forwarded[requestID]?.state { queries[id] = nil }
        forwarded[requestID]?.state = state
    }

    private mutating func remove(_ requestID: UInt64) -> ForwardedCommand {
        guard let pending = forwarded.remove(requestID) else {
            invariantFailure(rule: "C6", "the command \(requestID) ends once")
        }
        if case .querying(let id) = pending.state { queries[id] = nil }
        return pending
    }

    // MARK: Failed proposers

    package mutating func linkDown(
        _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in queries.keys.sorted() where queries[id]?.replies[peer] == nil {
            handleOutcomeReply(.unknown, of: id, from: peer, context, replica)
        }
        for requestID in forwarded.ids(at: peer) { abandon(requestID, context, replica) }
    }

    /// Gives up on a silent proposer as soon as new commands avoid it, because those wait behind
    /// their connection's earlier commands on the same key.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        proposer.tick(context)
        let now = context.now.instant
        guard hasForwarded, nextEarlyRecovery <= now else { return }
        let silent = context.peers.all.filter(\.health.isSilent).map(\.id)
        for requestID in silent.flatMap(forwarded.ids(at:)) {
            let pending = existing(requestID)
            guard pending.state == .sent, !pending.hadSingleOwner,
                pending.queued.command.size < CommandQueue.largeRoundSize
            else { continue }
            nextEarlyRecovery = now + context.timeouts.operation
            forwarded[requestID]?.awaitsProposerUntil = now + context.timeouts.retry * 2
            abandon(requestID, context, replica)
        }
    }

    /// Gives up on a command's proposer. A reply from it is still accepted.
    private mutating func abandon(
        _ requestID: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let pending = existing(requestID)
        guard pending.state == .sent else { return }
        guard !pending.queued.isRepeatable,
            !context.configuration.plantedBugs.contains(.repeatedCommands)
        else { return retry(requestID, context, replica) }
        enter(.abandoned, requestID)
        fence(pending, context)
    }

    /// Rewrites the key above the command's `maxBallot`, after which the command can no longer take
    /// effect. It waits for the window to pass, so that timestamps do not run ahead of the time.
    private mutating func fence(_ pending: ForwardedCommand, _ context: NodeContext) {
        invariant(!pending.queued.isRepeatable, rule: "C6", "a fenced command has a `maxBallot`")
        let end = pending.sentAt.instant + .milliseconds(pending.window)
        guard end <= context.now.instant else { return forwarded.check(pending.requestID, at: end) }
        // Timestamps that are ahead already stand still, and peers follow only a small jump.
        guard pending.maxBallot.wall - context.clockForClients.wall <= VersionClock.tolerance / 2
        else {
            return finishAsUnknown(pending, context)
        }
        context.clock.advance(pending.maxBallot)
        enter(.fencing, pending.requestID)
        context.execute(.fence(), on: pending.key, for: .fence(pending.requestID))
    }

    package mutating func handleFence(
        _ response: Response, of requestID: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // The proposer may have replied meanwhile.
        guard let pending = forwarded[requestID], pending.state == .fencing else { return }
        guard case .failure(let failure) = response else {
            return startQuery(OutcomeQuery(requestID: requestID), context, replica)
        }
        enter(.abandoned, requestID)
        forwarded.check(requestID, at: context.now.instant + Self.retryDelay)
        if failure.code == .unavailable, failure.isDefinite { finishAsUnknown(pending, context) }
    }

    /// Starts a query under a new ID, so that replies to the command's earlier ones are ignored.
    private mutating func startQuery(
        _ query: OutcomeQuery, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch existing(query.requestID).state {
        case .fencing, .querying: break
        case let state: invariantFailure(rule: "C6", "a command that is \(state) was not fenced")
        }
        let id = context.nextID()
        enter(.querying(id), query.requestID)
        queries[id] = OutcomeQuery(requestID: query.requestID, found: query.found)
        sendQuery(id, context, replica)
    }

    /// Asks the new owners of these partitions about the commands whose outcome is open.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for (_, query) in queries.sorted(by: { $0.key < $1.key })
        where changed.contains(Partition(of: existing(query.requestID).key)) {
            startQuery(query, context, replica)
        }
    }

    /// Asks the owners that have not replied yet.
    private mutating func sendQuery(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        guard let query = queries[id] else { invariantFailure("a command's query ends with it") }
        let pending = existing(query.requestID)
        let message = ForwardedCommandOutcomeQuery(
            requestID: query.requestID, forwardedAt: pending.sentAt.timestamp,
            version: query.found?.version, key: pending.key)
        for owner in context.topology?.owners(of: Partition(of: pending.key)) ?? []
        where query.replies[owner] == nil {
            if !context.send(message, id, to: owner)
                || owner == pending.proposer && context.isUnresponsive(owner)
            {
                queries[id]?.replies[owner] = .unknown
            }
        }
        evaluate(id, context, replica)
    }

    package mutating func handleOutcomeReply(
        _ reply: OutcomeReply, of id: UInt64, from owner: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        queries[id]?.replies[owner] = reply
        evaluate(id, context, replica)
    }

    private mutating func evaluate(_ id: UInt64, _ context: NodeContext, _ replica: LocalReplica) {
        // A reply can arrive after its query has ended.
        guard var query = queries[id], let topology = context.topology else { return }
        let pending = existing(query.requestID)
        invariant(pending.state == .querying(id), rule: "C6", "only the latest query decides")
        let partition = Partition(of: pending.key)
        let owners = topology.owners(of: partition)
        var holders = 0
        for case .accepted(let version, let response)? in owners.map({ query.replies[$0] }) {
            // Only the latest write of a preempted proposer counts. The query must name it, because
            // a replica that got the record by a repair has not cached the reply.
            guard version == query.found?.version else {
                query.found = (version, response)
                return startQuery(query, context, replica)
            }
            holders += 1
        }
        if holders >= topology.repliesNeeded(at: pending.queued.command.level, for: partition),
            let response = query.found?.response.withRawSpan(CompactReply.response(decoding:))
        {
            return finish(query.requestID, response, context)
        }
        // A proposer stores the record only after another owner has, unless it is the only one.
        let others = owners.filter { $0 != pending.proposer }
        let mayHaveBeenAlone =
            pending.hadSingleOwner
            || others.count < 2 && topology.changedAt(partition) > pending.sentAt.epoch
        if !mayHaveBeenAlone, query.found == nil,
            others.allSatisfy({ query.replies[$0] == .rejected })
        {
            return retry(query.requestID, context, replica)
        }
        if owners.allSatisfy({ query.replies[$0] != nil }) { finishAsUnknown(pending, context) }
    }

    private mutating func finishAsUnknown(_ pending: ForwardedCommand, _ context: NodeContext) {
        guard pending.awaitsProposerUntil <= context.now.instant else { return }
        let cause =
            "\(context.name(of: pending.proposer)), to which the command was forwarded, is not"
            + " responding"
        finish(
            pending.requestID,
            .failure(GrepvineError(.unavailable, cause: cause, outcome: .unknown)),
            context)
    }
}

/// Requests for system records, which run as atomic commands (docs/design/jobs.md).
extension AtomicCommandCoordinator {
    /// The bytes of the memory limit for each record that a node may hold; none can be evicted.
    private static let memoryPerSystemRecord = 2048

    /// The limit on expiring system records. They are spread evenly, so this node's count stands
    /// for that of the owners.
    private func systemRecordLimit(_ context: NodeContext) -> Int {
        (context.limits.maxMemory ?? .max) / Self.memoryPerSystemRecord
    }

    /// Starts a step of get-or-compute, on the key or on its lease record (docs/design/client.md).
    /// "Not found" results leave room for idempotency keys, and those leave room for leases.
    package mutating func start(
        compute command: AtomicCommand, on key: GrepvineKey, _ id: RequestID, until end: Instant,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        var command = command
        var needsToken = false
        let count = replica.store.expiringInternalKeys
        let limit = systemRecordLimit(context)
        let step = LockStep(command)
        let isLease = command.operation == .lease
        switch (isLease ? ComputeCommand(command) : nil, step) {
        case (.acquire?, _), (_, .acquire?):
            guard count < 2 * limit else {
                let cause = "this node holds its limit of \(2 * limit) system records (max-memory)"
                let failure = GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
                return context.reply(.failure(failure), to: id)
            }
            needsToken = step != nil
            if let step { command = AtomicCommand(lock: step, name: key) }
        case (.release(let holder, _?)?, _) where count >= limit / 2:
            command = AtomicCommand(.release(holder: holder, nil))
        case (_, .release(let holder, _)?) where count >= 2 * limit:
            command = AtomicCommand(lock: .release(holder: holder))
        case (_, let step?): command = AtomicCommand(lock: step, name: key)
        default: break
        }
        let requester =
            isLease ? QueuedCommand.Requester.lease(id, needsToken: needsToken) : .client(id)
        execute(
            QueuedCommand(command, for: requester, until: end),
            on: isLease ? InternalKey.lease(of: key, isLock: command.isLock) : key,
            context, replica)
    }

    package mutating func start(
        _ request: SystemRecordRequest, _ id: RequestID, deadline: Duration?,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        func reject(_ code: GrepvineError.Code, _ cause: String) {
            context.reply(.failure(GrepvineError(code, cause: cause, outcome: .notApplied)), to: id)
        }
        let limit = systemRecordLimit(context)
        if case .write(_, _?, nil, _, false) = request, replica.store.expiringInternalKeys >= limit
        {
            let cause = "this node holds its limit of \(limit) idempotency keys (ingest-key-window)"
            return reject(.overloaded, cause)
        }
        guard request.key.bytes.count <= GrepvineKey.maxLength else {
            return reject(.tooLarge, "the record's name is too long")
        }
        guard context.requireClusterTime(id) else { return }
        let timeout = min(deadline ?? context.timeouts.operation, context.timeouts.operation)
        let queued = QueuedCommand(
            AtomicCommand(request), for: .systemRecord(request, id),
            until: context.now.instant + timeout)
        execute(queued, on: request.key, context, replica)
    }
}

extension SystemRecordRequest {
    /// Converts the response to the atomic command into the response to the request.
    func response(from response: Response, _ context: NodeContext) -> Response {
        guard case .atomic(let reply, let version) = response else { return response }
        switch (self, reply) {
        case (.read, .null): return .entry(nil)
        case (.read, .array(let parts)) where parts.count == 2:
            guard case .bytes(let value) = parts[0], case .integer(let expiry) = parts[1] else {
                break
            }
            return .entry(
                StoredEntry(
                    value: value, contentType: .system, version: version,
                    expiry: expiry == 0 ? nil : GrepvineTime(milliseconds: expiry),
                    mayBeStale: false))
        case (.write, .null):
            let cause = "the record \(name) was changed concurrently"
            return .failure(GrepvineError(.conflict, cause: cause, outcome: .notApplied))
        case (.write, .ok):
            let owners = context.topology?.establishedOwners(of: Partition(of: key)).count ?? 1
            return .written(
                GrepvineWriteReceipt(
                    version: version, acks: GrepvineConsistency.quorum.required(of: owners),
                    owners: owners)
            )
        case (.write, .error(let text, _)):
            return .failure(GrepvineError(.tooLarge, cause: text, outcome: .notApplied))
        default: break
        }
        return .failure(
            GrepvineError.notApplied(.badRequest, "unexpected reply for the record \(name)"))
    }
}
