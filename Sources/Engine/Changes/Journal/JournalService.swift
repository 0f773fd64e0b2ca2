import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import GrepvineTransport

/// The owner's side of the change feed: activates the journal, and serves subscriptions to it and
/// inspections. A write only appends to the journal; all other work happens in `step`.
struct JournalService {
    /// The limits on all subscriptions, and on those of followed greps.
    static let maxSubscriptions = 4096
    static let maxFollowers = 1024
    /// The shortest time between two passes over new entries, which keeps batches large under load.
    private static let passInterval = ChangeMatchTask.minInterval

    private(set) var journal: ActiveJournal?
    private(set) var subscriptions: [JournalSubscription.ID: JournalSubscription] = [:]
    private var router = ChangeRouter()
    private var followers = FollowerScheduler()

    private var activeUntil = Instant.start
    private var nextAnnouncement = Instant.start
    /// The clocks at an activation that preceded the knowledge of the cluster time.
    private var unverifiedStart: MonotonicAndWallTime?
    /// The head of the journal at the last pass, and the earliest time of the next pass.
    private var passedHead: UInt64 = 0
    private var nextPass = Instant.start
    /// When a step is due for other reasons than new entries.
    private var due = Instant.distantFuture

    /// When `step` must next be called.
    func nextStep(now: Instant) -> Instant {
        guard !subscriptions.isEmpty else { return .distantFuture }
        let next = journal?.entries.head == passedHead ? due : min(due, nextPass)
        return max(next, now)
    }

    /// Passes new entries to the subscriptions, and sends the batches that are due.
    mutating func step(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        guard let journal, !subscriptions.isEmpty else { return }
        let (entries, now) = (journal.entries, context.now.instant)
        let hasWork = entries.head != passedHead || followers.hasWork(entries)
        if hasWork && now >= nextPass || router.hasLostEntries(entries) {
            (passedHead, nextPass) = (entries.head, now + Self.passInterval)
            router.route(entries)
            followers.startTasks(entries, &context, replica)
        }
        let isScanning = router.serve(journal, &context, replica)
        followers.serve(journal, &context)
        let nextTask = followers.hasWork(entries) ? nextPass : .distantFuture
        due = isScanning ? min(nextTask, now + .milliseconds(1)) : nextTask
    }

    /// Closes idle subscriptions, sends progress, and renews or ends the activation. Must be called
    /// every 100 ms.
    mutating func tick(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard journal != nil else { return }
        restartIfTimeWasWrong(&context, &replica)
        let limit = context.now.instant - context.timeouts.idleStream
        close(where: { !$0.hasCredit && $0.lastActivity <= limit }, &context)
        guard !subscriptions.isEmpty else {
            if context.now.instant >= activeUntil { deactivate(&context, &replica) }
            return
        }
        renewActivation(&context, &replica)
        journal?.updateCoverage(context, replica)
        followers.requestProgress()
        step(&context, replica)
    }

    mutating func raiseFloor(of partition: Partition, _ context: borrowing NodeContext) {
        journal?.raiseFloor(of: partition, context)
    }

    mutating func adoptTopology(
        after old: Topology?, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) {
        journal?.adoptTopology(after: old, context, replica)
    }
}

// Activation and retention.
extension JournalService {
    /// Activates the journal if it is off, and keeps it active for at least this long.
    mutating func activate(
        for time: Duration, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        activeUntil = max(activeUntil, context.now.instant + time)
        guard journal == nil else { return }
        journal = ActiveJournal(&context)
        replica.keyChanges.journal = journal?.entries
        unverifiedStart = context.time.isKnown ? nil : context.now
        passedHead = 0
        context.log(.info, "journal-started")
    }

    /// Sends the remaining time of the activation to a peer, if the journal is active.
    func announce(to peer: NodeID, _ context: inout NodeContext) {
        guard journal != nil, activeUntil > context.now.instant,
            context.peers[peer]?.protocolVersion ?? 0 >= ProtocolVersion.rebalancing
        else { return }
        let message = JournalActivationMessage(remaining: activeUntil - context.now.instant)
        _ = context.send(message, 0, to: peer)
    }

    private mutating func renewActivation(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let retention = context.timeouts.journalRetention
        activate(for: retention, &context, &replica)
        guard context.now.instant >= nextAnnouncement else { return }
        nextAnnouncement = context.now.instant + min(retention / 4, .seconds(10))
        for peer in context.peers.all.map(\.id) { announce(to: peer, &context) }
    }

    private mutating func deactivate(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        close(where: { _ in true }, &context)
        context.metrics.journal.earlierEntries += journal?.entries.head ?? 0
        (journal, replica.keyChanges.journal) = (nil, nil)
        context.log(.info, "journal-stopped")
    }

    /// Replaces a journal that has taken its times from a wrong local clock. Readers see a hole.
    private mutating func restartIfTimeWasWrong(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard context.time.isKnown, let start = unverifiedStart.take() else { return }
        let error = (context.now.wall - start.wall) - (context.now.instant - start.instant)
        guard max(error, .zero - error) > VersionClock.tolerance / 2 else { return }
        deactivate(&context, &replica)
        activate(for: .zero, &context, &replica)
    }
}

// Subscriptions.
extension JournalService {
    mutating func subscribe(
        _ message: JournalSubscribeMessage, as id: JournalSubscription.ID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard subscriptions[id] == nil else { return }
        guard subscriptions.count < Self.maxSubscriptions,
            message.filter.grep == nil || followers.count < Self.maxFollowers
        else {
            context.metrics.journal.rejectedSubscriptions += 1
            return reply(.overloaded, to: id, &context)
        }
        renewActivation(&context, &replica)
        journal?.updateCoverage(context, replica)
        guard let journal else { return }
        let subscription = JournalSubscription(id, message, now: context.now.instant)
        var offset = message.start == .head ? journal.entries.head : journal.entries.oldest
        if case .position(let position) = message.start {
            subscription.followsHole = journal.offset(of: position) == nil
            offset = journal.offset(of: position) ?? offset
        }
        if let query = message.filter.grep {
            guard followers.add(subscription, query, at: offset, journal, &context) else {
                return reply(.invalid, to: id, &context)
            }
        } else {
            router.add(subscription, at: offset, journal, &context)
        }
        (subscriptions[id], due) = (subscription, min(due, nextPass))
    }

    /// Records credit. The batch follows in a step, so that a local coordinator cannot recurse.
    mutating func grant(
        _ credit: JournalCreditMessage, to id: JournalSubscription.ID, _ context: inout NodeContext
    ) {
        guard let subscription = subscriptions[id] else { return reply(.closed, to: id, &context) }
        subscription.grant(credit, now: context.now.instant)
        if subscription.awaitsStep { due = context.now.instant }
    }

    mutating func record(_ reports: [ChangeMatchReport], _ context: inout NodeContext) {
        guard let journal else { return }
        for report in reports {
            for failed in followers.record(report, journal.entries) {
                reply(.invalid, to: failed.id, &context)
                cancel(failed.id, &context)
            }
        }
        followers.serve(journal, &context)
        if followers.hasWork(journal.entries) { due = min(due, nextPass) }
    }

    mutating func cancel(_ id: JournalSubscription.ID, _ context: inout NodeContext) {
        guard let subscription = subscriptions.removeValue(forKey: id) else { return }
        if subscription.filter.grep == nil {
            router.remove(subscription)
        } else {
            followers.remove(subscription, &context)
        }
    }

    mutating func close(
        where isClosed: (JournalSubscription) -> Bool, _ context: inout NodeContext
    ) {
        let ids = subscriptions.values.filter(isClosed).map(\.id)
        for id in ids.sorted(by: { ($0.peer, $0.request) < ($1.peer, $1.request) }) {
            cancel(id, &context)
        }
    }

    private func reply(
        _ status: JournalBatchMessage.Status, to id: JournalSubscription.ID,
        _ context: inout NodeContext
    ) {
        _ = context.send(JournalBatchMessage(status: status), id.request, to: id.peer)
    }
}

// Inspection.
extension JournalService {
    func inspect(
        _ message: JournalInspectMessage, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> JournalInspectReply {
        context.metrics.journal.inspectedKeys += UInt64(message.keys.count)
        let offset = message.position.flatMap { journal?.offset(of: $0) }
        var items: [JournalInspectReply.Item] = []
        for key in message.keys {
            let partition = Partition(of: key)
            var item = key.bytes.withUnsafeBytes {
                inspect($0, partition, from: offset ?? 0, replica)
            }
            if offset != nil {
                item.floor = journal?.interval(of: partition, context, replica)?.floor
            }
            items.append(item)
        }
        return JournalInspectReply(items: items)
    }

    private func inspect(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, from offset: UInt64,
        _ replica: borrowing LocalReplica
    ) -> JournalInspectReply.Item {
        let hash = replica.store.hash(of: key, partition: partition)
        var item = JournalInspectReply.Item(
            state: replica.store.find(key, hash).map(ChangedState.init(stored:)),
            stablePoint: replica.horizons[partition].stable)
        guard let entries = journal?.entries else { return item }
        let (write, expiry) = entries.latestEntries(of: key, hash)
        item.isUnread = write.map { $0.offset >= offset } ?? false
        item.isExpiryUnread = expiry.map { $0.offset >= offset } ?? false
        if item.state == nil, let latest = expiry ?? write, latest.version > entries.flushedUpTo {
            item.state = ChangedState(latest)
        }
        return item
    }
}
