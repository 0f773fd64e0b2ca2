package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineScan
import GrepvineStorage

/// The owner's side of the change feed: activates the journal, and serves subscriptions to it and
/// inspections. A write only appends to the journal; all other work happens in `wake`.
package struct JournalService {
    /// The limits on all subscriptions, and on those of followed greps.
    static let maxSubscriptions = 4096
    static let maxFollowers = 1024
    /// The number of entries that one lookup may have to index. A journal of the default size has
    /// fewer, and is indexed only on demand.
    private static let maxUnindexed: UInt64 = 1 << 20

    package private(set) var journal: ActiveJournal?
    package private(set) var subscriptions: [JournalSubscription.ID: JournalSubscription] = [:]
    private var router = ChangeRouter()
    private var followers = FollowerScheduler()
    private var pacing = PassPacing()
    private var pacer = BatchPacer()

    private var activeUntil = Instant.start
    private var nextAnnouncement = Instant.start
    /// When a probe last caused a comparison with the other owners.
    private var comparedAt = Instant.start
    /// The head of the journal at the last pass, and the earliest time of the next pass.
    private var passedHead: UInt64 = 0
    private var nextPass = Instant.start
    /// When a step is due for other reasons than new entries.
    private var due = Instant.distantFuture

    package init() {}

    /// When `wake` must next be called.
    package mutating func nextWake(_ context: NodeContext) -> Instant {
        guard !subscriptions.isEmpty else { return .distantFuture }
        let next = journal?.entries.head == passedHead ? due : min(due, nextPass)
        return max(next, context.now.instant)
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        if nextWake(context) <= context.now.instant { pass(context, replica) }
    }

    /// Passes new entries to the subscriptions, and sends the batches that are due.
    private mutating func pass(_ context: NodeContext, _ replica: LocalReplica) {
        guard let journal, !subscriptions.isEmpty else { return }
        let entries = journal.entries
        let now = context.now.instant
        let hasWork = entries.head != passedHead || hasPendingPass(entries)
        if hasWork && now >= nextPass || router.hasLostEntries(entries) {
            router.route(entries)
            followers.startTasks(entries, context, replica)
            pacing.update(head: entries.head, now: now)
            let isUrgent = followers.count == 0 || followers.hasBacklog || router.isBehind
            passedHead = entries.head
            nextPass = now + (isUrgent ? PassPacing.minInterval : pacing.interval)
        }
        due = .distantFuture
        serve(includingRouter: true, journal, context, replica)
    }

    /// Sends the batches that are due, unless the pacer postpones them, and schedules further work.
    private mutating func serve(
        includingRouter: Bool, _ journal: ActiveJournal, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let now = context.now.instant
        let sent = context.metrics.journal.sentEntries
        if pacer.allowsBatches(at: now) {
            if includingRouter, router.serve(journal, context, replica) {
                due = min(due, now + .milliseconds(1))
            }
            followers.serve(journal, context)
            pacer.record(entries: Int(context.metrics.journal.sentEntries - sent))
        } else {
            due = min(due, pacer.resumeAt)
        }
        if hasPendingPass(journal.entries) { due = min(due, nextPass) }
    }

    /// Whether another pass is needed even if no entry is appended.
    private func hasPendingPass(_ entries: ChangeJournal) -> Bool {
        router.isBehind || followers.hasWork(entries)
    }

    /// Closes idle subscriptions, sends progress, and renews or ends the activation. Must be called
    /// every 100 ms.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        startIfRequested(context, replica)
        guard let entries = journal?.entries else { return }
        entries.limitEntries(to: context.memoryShare)
        entries.updateIndex(leaving: Self.maxUnindexed)
        journal?.updateCoverage(context, replica)
        let limit = context.now.instant - context.timeouts.idleStream
        close(where: { !$0.hasCredit && $0.lastActivity <= limit }, context)
        context.budget.hold(followers.bufferedBytes, for: MemoryHolder(.feeds, session: 0))
        guard !subscriptions.isEmpty else {
            guard context.now.instant >= activeUntil else { return }
            journal = nil
            replica.keyChanges.journal = nil
            return context.log(.info, "journal-stopped")
        }
        renewActivation(context, replica)
        followers.requestProgress()
        pass(context, replica)
    }

    package mutating func raiseFloor(of partition: Partition, _ context: NodeContext) {
        journal?.raiseFloor(of: partition, context)
    }

    package mutating func switchTopology(
        after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        journal?.adoptTopology(after: old, context, replica)
    }
}

// Activation and retention.
extension JournalService {
    /// Keeps the journal active for at least this long, and starts it as soon as possible.
    package mutating func activate(
        for time: Duration, _ context: NodeContext, _ replica: LocalReplica
    ) {
        activeUntil = max(activeUntil, context.now.instant + time)
        startIfRequested(context, replica)
    }

    private mutating func startIfRequested(_ context: NodeContext, _ replica: LocalReplica) {
        // Until it knows the time, a restarted node covers no partition and could not be complete.
        guard journal == nil, context.now.instant < activeUntil,
            context.time.isKnown || context.isSoleOwner
        else { return }
        journal = ActiveJournal(context)
        replica.keyChanges.journal = journal?.entries
        router = ChangeRouter()
        pacing = PassPacing()
        passedHead = 0
        context.log(.info, "journal-started")
    }

    /// Sends the remaining time of the activation to a peer, if there is any.
    package func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        guard activeUntil > context.now.instant else { return }
        let message = JournalActivationMessage(remaining: activeUntil - context.now.instant)
        _ = context.send(message, 0, to: peer)
    }

    private mutating func renewActivation(_ context: NodeContext, _ replica: LocalReplica) {
        let retention = context.timeouts.journalRetention
        activate(for: retention, context, replica)
        guard context.now.instant >= nextAnnouncement else { return }
        nextAnnouncement = context.now.instant + min(retention / 4, .seconds(10))
        for peer in context.peers.all.map(\.id) { linkUp(peer, context, replica) }
    }
}

// Subscriptions.
extension JournalService {
    package mutating func subscribe(
        _ message: JournalSubscribeMessage, as id: JournalSubscription.ID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard subscriptions[id] == nil else { return }
        guard subscriptions.count < Self.maxSubscriptions,
            message.filter.grep == nil || followers.count < Self.maxFollowers
        else {
            return reply(.overloaded, to: id, context)
        }
        renewActivation(context, replica)
        journal?.updateCoverage(context, replica)
        // The coordinator subscribes again, and the cluster time takes only a round trip to learn.
        guard let journal else { return reply(.closed, to: id, context) }
        if let query = message.filter.grep,
            !context.compiledQueries.admit(query, message.charge, &context.budget)
        {
            return reply(.overloaded, to: id, context)
        }
        let subscription = JournalSubscription(id, message, now: context.now.instant)
        var offset = message.start == .head ? journal.entries.head : journal.entries.oldest
        if case .position(let position) = message.start {
            subscription.followsHole = journal.offset(of: position) == nil
            offset = journal.offset(of: position) ?? offset
        }
        if let query = message.filter.grep {
            followers.add(subscription, query, at: offset, journal, context)
        } else {
            router.add(subscription, at: offset, journal, context)
        }
        subscriptions[id] = subscription
        due = min(due, nextPass)
    }

    /// Records credit. The batch follows in a step, so that a local coordinator cannot recurse.
    package mutating func grant(
        _ credit: JournalCreditMessage, to id: JournalSubscription.ID, _ context: NodeContext
    ) {
        guard let subscription = subscriptions[id] else { return reply(.closed, to: id, context) }
        subscription.grant(credit, now: context.now.instant)
        if subscription.awaitsStep { due = context.now.instant }
    }

    package mutating func record(
        _ reports: [ChangeMatchReport], _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let journal else { return }
        for report in reports {
            for failed in followers.record(report, journal.entries) {
                reply(.invalid, to: failed.id, context)
                cancel(failed.id, context)
            }
        }
        serve(includingRouter: false, journal, context, replica)
    }

    package mutating func cancel(_ id: JournalSubscription.ID, _ context: NodeContext) {
        guard let subscription = subscriptions.removeValue(forKey: id) else { return }
        guard let query = subscription.filter.grep else { return router.remove(subscription) }
        context.compiledQueries.release(query, subscription.charge, &context.budget)
        followers.remove(subscription, context)
        if followers.count == 0 { journal?.entries.prefilter = nil }
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        close(where: { $0.id.peer == peer }, context)
    }

    mutating func close(where isClosed: (JournalSubscription) -> Bool, _ context: NodeContext) {
        let ids = subscriptions.values.filter(isClosed).map(\.id)
        for id in ids.sorted(by: { ($0.peer, $0.request) < ($1.peer, $1.request) }) {
            cancel(id, context)
        }
    }

    private func reply(
        _ status: JournalBatchMessage.Status, to id: JournalSubscription.ID, _ context: NodeContext
    ) {
        _ = context.send(JournalBatchMessage(status: status), id.request, to: id.peer)
    }
}

// Inspection.
extension JournalService {
    package func inspect(
        _ message: JournalInspectMessage, _ context: NodeContext, _ replica: LocalReplica
    ) -> JournalInspectReply {
        let offset = message.position.flatMap { journal?.offset(of: $0) }
        let hashes = message.keys.map { replica.store.hash(of: $0) }
        var unread: UnreadEntries?
        if let offset, let entries = journal?.entries {
            unread = UnreadEntries(of: hashes, from: offset, in: entries)
        }
        var items: [JournalInspectReply.Item] = []
        for (key, hash) in zip(message.keys, hashes) {
            var item = key.bytes.withUnsafeBytes {
                inspect($0, hash, for: message, from: offset, unread: unread?[key], replica)
            }
            if offset != nil { item.floor = journal?.floor(of: hash.partition)?.time }
            items.append(item)
        }
        return JournalInspectReply(items: items)
    }

    private func inspect(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, for message: JournalInspectMessage,
        from offset: UInt64?, unread: UnreadEntries.Kinds?, _ replica: LocalReplica
    ) -> JournalInspectReply.Item {
        let stored = replica.store.find(key, hash)
        let placeholder = stored?.isPlaceholder == true ? stored : nil
        var item = JournalInspectReply.Item(
            state: placeholder == nil ? stored.map(ChangedState.init(stored:)) : nil,
            stablePoint: replica.horizons[hash.partition].stable)
        if item.state == nil, replica.store.evictionLimit(of: key, hash.partition) != nil {
            item.stablePoint = HybridTimestamp(rawValue: 0)
        }
        guard let entries = journal?.entries else { return item }
        // A version above all that were copied in bulk or precede the reader needs no lookup.
        if let floor = journal?.floor(of: hash.partition), let clock = item.state?.version.clock {
            item.wasJournaled = clock > max(floor.priorClock, message.priorClock)
        }
        if item.wasJournaled, let unread {
            item.isUnread = unread.hasWrite
            item.isExpiryUnread = unread.hasExpiry
            return item
        }
        let (write, expiry) = entries.latestEntries(of: key, hash)
        item.isUnread = write.map { $0.offset >= offset ?? 0 } ?? false
        item.isExpiryUnread = expiry.map { $0.offset >= offset ?? 0 } ?? false
        if item.state == nil, let latest = expiry ?? write, latest.version > entries.flushedUpTo {
            item.state = ChangedState(latest)
        }
        // The placeholder supersedes older values, but the reader has not been told so (rule F6).
        if item.state == nil, let placeholder {
            item.state = ChangedState(stored: placeholder)
            item.isUnread = true
        }
        let version = item.state?.version
        if let write, write.offset >= message.firstOffset, write.version == version {
            item.wasJournaled = true
        }
        if let expiry, expiry.offset >= message.firstOffset, expiry.version == version {
            item.wasExpiryJournaled = true
        }
        return item
    }
}

// Probes.
extension JournalService {
    /// Returns the reply to a probe, or nil if the journal is off.
    ///
    /// - Parameter verified: For each peer and partition, when anti-entropy last found the records
    ///   of both nodes to be equal.
    package mutating func probe(
        _ message: JournalProbeMessage, _ verified: [NodeID: [Instant?]],
        _ context: NodeContext, _ replica: LocalReplica
    ) -> JournalProbeReply? {
        journal?.updateCoverage(context, replica)
        guard let journal else { return nil }
        var reply = JournalProbeReply(
            head: JournalPosition(journal: journal.id, offset: journal.entries.head),
            coverageVersion: journal.coverage.version)
        let settledBefore = context.now.instant - context.timeouts.operation
        for partition in message.partitions.elements {
            guard let floor = journal.coverage[partition]?.floor else { continue }
            let start = max(floor, message.enteredAt)
            if start < settledBefore { reply.settled.insert(partition) }
            for (peer, times) in verified where times[Int(partition.number)] ?? .start > start {
                reply.matches[peer, default: PartitionSet()].insert(partition)
            }
        }
        return reply
    }

    /// Returns true if this node should compare its records with the other owners, so that a later
    /// probe finds matches. The pauses grow with the time for which the reader has been waiting.
    package mutating func takeDueComparison(
        for message: JournalProbeMessage, _ context: NodeContext
    ) -> Bool {
        let now = context.now.instant
        let coverage = journal?.coverage
        // During a rebalance the former owners hand over, and comparisons would slow the moves.
        guard context.topology?.plan == nil,
            let floor = message.partitions.elements.compactMap({ coverage?[$0]?.floor }).max()
        else { return false }
        let age = now - max(floor, message.enteredAt)
        let pause = min(max(.milliseconds(200), age / 4), .seconds(10))
        guard now - comparedAt >= pause else { return false }
        comparedAt = now
        return true
    }
}
