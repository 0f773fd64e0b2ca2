import GrepvineDistCore
import GrepvineNodeCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// Serves the subscriptions of followed greps: hands the changed documents to the matcher, and
/// buffers the hits until the coordinator gives credit (docs/design/change-feed.md).
///
/// A follower is in one task at a time, and in none while its buffer is full. The *up-to-date*
/// followers, which keep up with the journal, share one task. The others take turns at a second
/// task, and become up to date when that reaches the head.
struct FollowerScheduler {
    private typealias Entry = JournalBatchMessage.Entry

    /// The progress of a follower. It holds no references, because every task visits all followers.
    private struct Follower {
        let id: UInt64
        /// The offset of the first entry that has not been searched.
        var position: UInt64
        /// The `room` of the follower's buffer.
        var room: (entries: Int, bytes: Int)
        /// Whether `position` was the head when the last task began.
        var isAtHead: Bool
        var isUpToDate: Bool
        /// The offset from which the journal's prefilter has covered the follower's query.
        var filteredFrom = UInt64.max
        /// The ID of the running or last task, by which the followers that are behind take turns.
        var task: UInt64 = 0
        var isInTask = false
        /// Whether the first report of the running task has postponed the follower's outcome.
        var isPending = false
        /// Whether a batch may be due.
        var needsService = true
        /// The size of the hit at `position` for which the last task had no room, or 0.
        var deferredBytes = 0
        /// Whether that document is not searched again yet, for lack of credit for its hit.
        var awaitsCredit = false

        var isFull: Bool { room.entries <= 0 || room.bytes <= 0 || awaitsCredit }

        func isReady(at offsets: Range<UInt64>) -> Bool {
            !isInTask && !isFull && offsets.contains(position)
        }
    }

    /// The part of a `ChangeMatchTask` that the node keeps.
    private struct PendingTask {
        let id: UInt64
        var end: UInt64 = 0
        var reachesHead = false
        /// The flushes, and the versions whose values this node lacks, with their content types.
        var notices: [(entry: Entry, type: GrepvineContentType)] = []
    }

    private static let maxTaskEntries: UInt64 = 4096

    /// The followers in the order of their IDs, and the buffer of each.
    private var followers: [Follower] = []
    private var buffers: [FollowerBuffer] = []
    private var tasks: [PendingTask] = []
    /// The tasks without a first report. No task starts meanwhile, so that a busy matcher gets
    /// larger tasks instead of several over the same entries.
    private var unreported: [UInt64] = []
    /// The prefixes of the followers; nil after these have changed.
    private var trie: PrefixTrie?
    /// Storage that every task reuses.
    private var spare: ChangeMatchTask?
    private var selected: [ChangeJournal.Entry] = []
    private var prefetches: [RecordStore.Prefetch] = []

    /// Whether a task of the last pass has ended before the head.
    private(set) var hasBacklog = false

    var count: Int { followers.count }
    var bufferedBytes: Int { buffers.reduce(0) { $0 + $1.bytes } }

    /// Adds a subscription and sends its first batch.
    mutating func add(
        _ subscription: JournalSubscription, _ query: GrepQuery, at offset: UInt64,
        _ source: ActiveJournal, _ context: NodeContext
    ) {
        var query = query
        query.restriction = subscription.filter.scope.map(GrepRestriction.init(onReplicas:))
        let selector = DocumentSelector(query)
        let id = context.nextID()
        let journal = source.entries
        let buffer = FollowerBuffer(subscription, selector)
        let isAtHead = offset == journal.head
        followers.append(
            Follower(
                id: id, position: offset, room: buffer.room,
                isAtHead: isAtHead, isUpToDate: isAtHead))
        buffers.append(buffer)
        trie = nil
        context.perform(.match(.follow(id, query)))
        send(to: followers.count - 1, withEntries: false, source, context)
    }

    mutating func remove(_ subscription: JournalSubscription, _ context: NodeContext) {
        guard let index = buffers.firstIndex(where: { $0.subscription === subscription })
        else { return }
        context.perform(.match(.unfollow(followers.remove(at: index).id)))
        buffers.remove(at: index)
        trie = nil
        if followers.isEmpty { self = FollowerScheduler() }
    }

    private func index(of id: UInt64) -> Int? {
        let index = followers.indices.partitionPoint { followers[$0].id < id }
        return index < followers.count && followers[index].id == id ? index : nil
    }
}

// Tasks.
extension FollowerScheduler {
    /// Whether `startTasks` would start one.
    func hasWork(_ journal: ChangeJournal) -> Bool {
        let offsets = journal.oldest..<journal.head
        return unreported.isEmpty && followers.contains { $0.isReady(at: offsets) }
    }

    /// Starts a task for a follower that is behind, and one for the up-to-date followers.
    mutating func startTasks(
        _ journal: ChangeJournal, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard unreported.isEmpty else { return }
        hasBacklog = false
        let offsets = journal.oldest..<journal.head
        let next = followers.lazy.filter { !$0.isUpToDate && $0.isReady(at: offsets) }
            .min { ($0.task, $0.position) < ($1.task, $1.position) }
        if let next { startTask(at: next.position, forUpToDate: false, journal, context, replica) }
        let first = followers.lazy.filter { $0.isUpToDate && $0.isReady(at: offsets) }
            .min { $0.position < $1.position }
        if let first { startTask(at: first.position, forUpToDate: true, journal, context, replica) }
    }

    /// Starts a task for the followers that are ready and whose position it contains. Up-to-date
    /// followers join the task of one that is behind only if it reaches the head.
    private mutating func startTask(
        at start: UInt64, forUpToDate: Bool, _ journal: ChangeJournal, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var task = PendingTask(id: context.nextID())
        var match = ChangeMatchTask(id: task.id, time: context.now.wall, reusing: spare.take())
        let end = fill(&match, &task, from: start, journal, context, replica)
        task.end = end
        task.reachesHead = end == journal.head
        if !task.reachesHead { hasBacklog = true }
        let share = context.budget.limit / 16 / followers.count
        for index in followers.indices where followers[index].isReady(at: start..<end) {
            let follower = followers[index]
            guard forUpToDate || task.reachesHead || !follower.isUpToDate else { continue }
            followers[index].task = task.id
            followers[index].isInTask = true
            guard !match.isEmpty else {
                finish(task, of: index)
                continue
            }
            let subscription = buffers[index].subscription
            let capacity = subscription.hasCredit ? subscription.creditBytes : share
            match.followers.append(
                .init(
                    id: follower.id, start: follower.position,
                    maxHits: follower.room.entries, maxBytes: follower.room.bytes,
                    capacity: capacity - buffers[index].bytes))
        }
        if !match.holdsSnapshot { spare = match }
        guard !match.isEmpty else { return }
        tasks.append(task)
        unreported.append(task.id)
        context.metrics.journal.matchedDocuments += UInt64(match.count)
        context.perform(.match(.match(match)))
    }

    /// Adds the documents and notices of the entries from `start`. Returns the offset after them.
    private mutating func fill(
        _ match: inout ChangeMatchTask, _ task: inout PendingTask, from start: UInt64,
        _ journal: ChangeJournal, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> UInt64 {
        let end = min(journal.head, start + Self.maxTaskEntries)
        select(start..<end, of: journal, &task)
        return prefetches.withUnsafeBufferPointer { prefetches in
            for (index, entry) in selected.enumerated() {
                if match.isFull { return entry.offset }
                replica.store.prefetch(prefetches, before: index)
                let stored = replica.store.find(entry.key, entry.hash)
                if let stored, stored.version == entry.version {
                    match.add(stored, position: entry.offset, in: replica.store)
                    continue
                }
                // A value that an owner has evicted is gone for every grep.
                guard !context.isOwner(of: entry.hash.partition),
                    journal.isCurrent(entry, stored: stored),
                    entry.expiry.map({ $0 > context.now.wall }) ?? true
                else { continue }
                let notice = Entry(
                    .unsearched(GrepvineKey(Array(entry.key)), entry.version), of: entry)
                task.notices.append((notice, entry.contentType))
            }
            return end
        }
    }

    /// Sets `selected` to the writes that may concern a follower, and notes the flushes.
    private mutating func select(
        _ offsets: Range<UInt64>, of journal: ChangeJournal, _ task: inout PendingTask
    ) {
        let trie = currentTrie()
        var filteredFrom: UInt64 = 0
        for follower in followers where follower.isReady(at: offsets) {
            filteredFrom = max(filteredFrom, follower.filteredFrom)
        }
        selected.removeAll(keepingCapacity: true)
        prefetches.removeAll(keepingCapacity: true)
        for offset in offsets {
            let entry = journal[offset]
            if entry.kind == .flush {
                task.notices.append((Entry(.flush(entry.version), of: entry), .bytes))
            } else if entry.kind == .set, !entry.isRuledOut || offset < filteredFrom,
                trie.containsOwner(ofPrefixOf: entry.key, where: { _ in true })
            {
                selected.append(entry)
                prefetches.append(RecordStore.Prefetch(entry.hash, for: .value))
            }
        }
    }

    private mutating func currentTrie() -> PrefixTrie {
        let trie = trie ?? PrefixTrie(buffers.map(\.subscription.filter.keyPrefixes))
        self.trie = trie
        return trie
    }

    /// Replaces the journal's prefilter. Each one covers all followers that earlier ones covered.
    private mutating func install(
        _ update: ChangeMatchReport.PrefilterUpdate, in journal: ChangeJournal
    ) {
        journal.prefilter = nil
        guard let prefilter = update.prefilter else { return }
        let trie = currentTrie()
        journal.prefilter = { key, value in
            trie.containsOwner(ofPrefixOf: key, where: { _ in true })
                && (prefilter.mayMatch(value) || TagHeader.isPresent(in: value))
        }
        for index in followers.indices where followers[index].id <= update.lastFollower {
            followers[index].filteredFrom = min(followers[index].filteredFrom, journal.head)
        }
    }

    /// Buffers the hits of a report. Returns the subscriptions whose queries have failed.
    mutating func record(_ report: ChangeMatchReport, _ journal: ChangeJournal)
        -> [JournalSubscription]
    {
        guard let task = tasks.first(where: { $0.id == report.task }) else { return [] }
        if let update = report.update { install(update, in: journal) }
        var failed: [JournalSubscription] = []
        for outcome in report.outcomes {
            guard let index = index(of: outcome.follower) else { continue }
            if outcome.failure != nil { failed.append(buffers[index].subscription) }
            let found = entries(of: outcome)
            finish(task, of: index, found: found, resumingAt: outcome.resumePosition)
            followers[index].deferredBytes = outcome.deferredBytes
            followers[index].awaitsCredit = outcome.deferredBytes > 0
        }
        for id in report.pending ?? [] {
            if let index = index(of: id) { followers[index].isPending = true }
        }
        var isFinished = true
        for index in followers.indices
        where followers[index].isInTask && followers[index].task == task.id {
            if followers[index].isPending { isFinished = false } else { finish(task, of: index) }
        }
        unreported.removeAll { $0 == task.id }
        if isFinished { tasks.removeAll { $0.id == task.id } }
        return failed
    }

    private func entries(of outcome: ChangeMatchOutcome) -> [Entry] {
        let hits = outcome.positions.enumerated().map { number, offset in
            Entry(next: offset + 1, content: .hit(PackedHit(number, of: outcome.hits)))
        }
        let notices = outcome.unsearched.map {
            Entry(next: $0.position + 1, content: .unsearched($0.key, $0.version))
        }
        return hits + notices
    }

    /// Buffers a follower's hits and the notices that concern it, and advances it past them.
    @inline(__always)
    private mutating func finish(
        _ task: PendingTask, of index: Int, found: [Entry] = [], resumingAt resume: UInt64? = nil
    ) {
        let end = resume ?? task.end
        if !found.isEmpty || !task.notices.isEmpty {
            buffer(found, task, upTo: end, for: index)
        }
        var follower = followers[index]
        follower.deferredBytes = 0
        follower.awaitsCredit = false
        let keepsUp = resume == nil && !follower.isFull
        follower.isAtHead = keepsUp && task.reachesHead
        follower.isUpToDate =
            keepsUp && !follower.isPending && (follower.isUpToDate || task.reachesHead)
        follower.position = end
        follower.isInTask = false
        follower.isPending = false
        if !follower.isAtHead { follower.needsService = true }
        followers[index] = follower
    }

    private mutating func buffer(
        _ found: [Entry], _ task: PendingTask, upTo end: UInt64, for index: Int
    ) {
        let buffer = buffers[index]
        let start = followers[index].position
        var found = found
        for (notice, type) in task.notices
        where notice.next > start && notice.next <= end && buffer.selects(notice, of: type) {
            found.append(notice)
        }
        buffer.append(found)
        followers[index].room = buffer.room
        followers[index].needsService = true
    }
}

// Batches.
extension FollowerScheduler {
    /// Makes the next `serve` consider all followers, for the batches that only report progress.
    mutating func requestProgress() {
        for index in followers.indices { followers[index].needsService = true }
    }

    /// Sends the batches that are due.
    mutating func serve(_ source: ActiveJournal, _ context: NodeContext) {
        let oldest = source.entries.oldest
        for index in followers.indices
        where followers[index].needsService || followers[index].position < oldest {
            serve(index, source, context)
            followers[index].needsService =
                !buffers[index].isEmpty || !followers[index].isAtHead
                || !buffers[index].subscription.hasReportedHead
        }
    }

    private mutating func serve(_ index: Int, _ source: ActiveJournal, _ context: NodeContext) {
        let journal = source.entries
        let buffer = buffers[index]
        let subscription = buffer.subscription
        let offset = followers[index].position
        if offset == journal.head { followers[index].isAtHead = true }
        subscription.awaitsStep =
            !buffer.isEmpty || offset < journal.oldest || followers[index].awaitsCredit
            || followers[index].isAtHead && !subscription.hasReportedHead
        guard subscription.hasCredit else { return }
        // The hits from before a hole are sent first.
        if offset < journal.oldest, !followers[index].isInTask, buffer.isEmpty {
            followers[index].position = journal.oldest
            followers[index].deferredBytes = 0
            followers[index].isAtHead = false
            followers[index].isUpToDate = false
            subscription.followsHole = true
        }
        let hasEntries = !buffer.isEmpty && subscription.canSend(context)
        let isAtHead = followers[index].isAtHead && buffer.isEmpty
        let isTooLarge =
            buffer.nextBytes ?? followers[index].deferredBytes > subscription.creditBytes
        if buffer.isEmpty, !isTooLarge { followers[index].awaitsCredit = false }
        if hasEntries || isTooLarge
            || subscription.needsProgress(isAtHead: isAtHead, now: context.now.instant)
        {
            send(to: index, withEntries: hasEntries, source, context)
        }
    }

    private mutating func send(
        to index: Int, withEntries: Bool, _ source: ActiveJournal, _ context: NodeContext
    ) {
        buffers[index].send(
            withEntries: withEntries, searchedUpTo: followers[index].position,
            deferredBytes: followers[index].deferredBytes, isAtHead: followers[index].isAtHead,
            source, context)
        followers[index].room = buffers[index].room
    }
}
