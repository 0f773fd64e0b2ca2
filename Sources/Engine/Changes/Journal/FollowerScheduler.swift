import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// Serves the subscriptions of followed greps: hands the changed documents to the matcher, and
/// buffers the hits until the coordinator gives credit.
///
/// The followers at the head share one task. A follower is in one task at a time, and in none while
/// its buffer is full; it then falls behind, and catches up in tasks of its own.
struct FollowerScheduler {
    private typealias Entry = JournalBatchMessage.Entry

    private final class Follower {
        /// The follower's ID in the matcher.
        let id: UInt64
        let subscription: JournalSubscription
        let selector: DocumentSelector
        /// The offset of the first entry that has not been searched, and its time.
        var position: (offset: UInt64, time: WallTime)
        /// Whether `position` was the head when the last task began.
        var isAtHead: Bool
        var task: Task?
        /// The ID of the last task, by which followers that are behind take turns.
        var lastTask: UInt64 = 0
        var buffer: [Entry] = []
        var bufferBytes = 0

        init(
            _ id: UInt64, _ subscription: JournalSubscription, _ selector: DocumentSelector,
            at offset: UInt64, _ journal: ChangeJournal
        ) {
            (self.id, self.subscription, self.selector) = (id, subscription, selector)
            (position, isAtHead) = ((offset, journal.time(at: offset)), offset == journal.head)
        }

        var isFull: Bool { buffer.count >= maxBufferedHits || bufferBytes >= maxBufferedBytes }

        func isReady(_ journal: ChangeJournal) -> Bool {
            task == nil && !isFull && position.offset >= journal.oldest
                && position.offset < journal.head
        }
    }

    /// The part of a `ChangeMatchTask` that the node keeps.
    private final class Task {
        let id: UInt64
        let startedAt: Instant
        var end = (offset: UInt64(0), time: WallTime(milliseconds: 0))
        var reachesHead = false
        /// The flushes, and the versions that this node no longer stores, with their content types.
        var notices: [(entry: Entry, type: ContentType)] = []

        init(id: UInt64, startedAt: Instant) { (self.id, self.startedAt) = (id, startedAt) }
    }

    private static let maxBufferedHits = 2048
    private static let maxBufferedBytes = 256 << 10
    private static let maxTaskEntries: UInt64 = 4096
    /// The number of recent tasks at which followers that are behind must wait. Older tasks do not
    /// count, so that expensive patterns cannot hold up the others.
    private static let maxRecentTasks = 4
    private static let recentTaskAge = Duration.milliseconds(50)

    private var followers: [Follower] = []
    private var followersByID: [UInt64: Follower] = [:]
    /// The prefixes of the followers; nil after these have changed.
    private var trie: PrefixTrie?

    var count: Int { followers.count }

    /// Adds a subscription and sends its first batch. Returns false if its globs are invalid.
    mutating func add(
        _ subscription: JournalSubscription, _ query: GrepQuery, at offset: UInt64,
        _ source: ActiveJournal, _ context: inout NodeContext
    ) -> Bool {
        var query = query
        query.restriction = subscription.filter.scope.map(GrepRestriction.init(onReplicas:))
        guard let selector = try? DocumentSelector(query) else { return false }
        let follower = Follower(
            context.nextID(), subscription, selector, at: offset, source.entries)
        followers.append(follower)
        (followersByID[follower.id], trie) = (follower, nil)
        context.effects.append(.match(.follow(follower.id, query)))
        send(to: follower, withEntries: false, source, &context)
        return true
    }

    mutating func remove(_ subscription: JournalSubscription, _ context: inout NodeContext) {
        guard let index = followers.firstIndex(where: { $0.subscription === subscription })
        else { return }
        let id = followers.remove(at: index).id
        (followersByID[id], trie) = (nil, nil)
        context.effects.append(.match(.unfollow(id)))
    }

    /// Whether any follower can search entries that it has not seen.
    func hasWork(_ journal: ChangeJournal) -> Bool { followers.contains { $0.isReady(journal) } }

    /// Starts a task for the followers at the head, and one for a follower that is behind.
    mutating func startTasks(
        _ journal: ChangeJournal, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let atHead = followers.lazy.filter { $0.isAtHead && $0.isReady(journal) }
        if let start = atHead.map(\.position.offset).min() {
            startTask(at: start, journal, &context, replica)
        }
        let behind = followers.lazy.filter { !$0.isAtHead && $0.isReady(journal) }
        guard let next = behind.min(by: { $0.lastTask < $1.lastTask }) else { return }
        let since = context.now.instant - Self.recentTaskAge
        let recent = Set(followers.compactMap(\.task).filter { $0.startedAt > since }.map(\.id))
        guard recent.count < Self.maxRecentTasks else { return }
        startTask(at: next.position.offset, journal, &context, replica)
    }

    /// Starts a task for all followers that are ready and whose position it contains.
    private mutating func startTask(
        at start: UInt64, _ journal: ChangeJournal, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let task = Task(id: context.nextID(), startedAt: context.now.instant)
        var match = ChangeMatchTask(id: task.id, time: context.now.wall)
        let trie = trie ?? PrefixTrie(followers.map(\.subscription.filter.keyPrefixes))
        self.trie = trie
        var offset = start
        while offset < min(journal.head, start + Self.maxTaskEntries), !match.isFull {
            let entry = journal[offset]
            offset += 1
            if entry.kind == .flush {
                task.notices.append((Entry(.flush(entry.version), of: entry), .bytes))
            } else if entry.kind == .set,
                trie.containsOwner(ofPrefixOf: entry.key, where: { _ in true })
            {
                add(entry, of: journal, to: &match, task, context, replica)
            }
        }
        (task.end, task.reachesHead) = ((offset, journal.time(at: offset)), offset == journal.head)
        for follower in followers
        where follower.isReady(journal) && (start..<offset).contains(follower.position.offset) {
            (follower.task, follower.lastTask) = (task, task.id)
            guard !match.isEmpty else {
                finishTask(of: follower, found: [], resumingAt: nil, journal)
                continue
            }
            match.followers.append(
                .init(
                    id: follower.id, start: follower.position.offset,
                    maxHits: Self.maxBufferedHits - follower.buffer.count,
                    maxBytes: Self.maxBufferedBytes - follower.bufferBytes))
        }
        guard !match.isEmpty else { return }
        context.metrics.journal.matchedDocuments += UInt64(match.count)
        context.effects.append(.match(.match(match)))
    }

    private func add(
        _ entry: ChangeJournal.Entry, of journal: ChangeJournal, to match: inout ChangeMatchTask,
        _ task: Task, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) {
        let stored = replica.store.find(entry.key, entry.hash)
        if let stored, stored.version == entry.version {
            return match.add(stored, position: entry.offset, in: replica.store)
        }
        // A value that an owner has evicted is gone for every grep.
        guard !context.isOwner(of: entry.hash.partition), journal.isCurrent(entry, stored: stored),
            entry.expiry.map({ $0 > context.now.wall }) ?? true
        else { return }
        let notice = Entry(.unsearched(Key(Array(entry.key)), entry.version), of: entry)
        task.notices.append((notice, entry.contentType))
    }

    /// Buffers an outcome of the matcher. Returns the subscription if its query has failed.
    func record(_ outcome: ChangeMatchOutcome, _ journal: ChangeJournal) -> JournalSubscription? {
        guard let follower = followersByID[outcome.follower], follower.task?.id == outcome.task
        else { return nil }
        guard outcome.failure == nil else { return follower.subscription }
        func entry(_ content: Entry.Content, at offset: UInt64) -> Entry {
            Entry(
                next: offset + 1, time: time(at: offset, for: follower, journal), content: content)
        }
        var found = zip(outcome.hits, outcome.positions).map { entry(.hit($0), at: $1) }
        found += outcome.unsearched.map { entry(.unsearched($0.key, $0.version), at: $0.position) }
        finishTask(of: follower, found: found, resumingAt: outcome.resumePosition, journal)
        return nil
    }

    /// The time of an entry in a follower's task, or an earlier one if it has been trimmed since.
    private func time(at offset: UInt64, for follower: Follower, _ journal: ChangeJournal)
        -> WallTime
    {
        offset >= journal.oldest ? journal.time(at: offset) : follower.position.time
    }

    private func finishTask(
        of follower: Follower, found: [Entry], resumingAt resume: UInt64?, _ journal: ChangeJournal
    ) {
        guard let task = follower.task.take() else { return }
        let end =
            resume.map { (offset: $0, time: time(at: $0, for: follower, journal)) } ?? task.end
        var found = found
        for (notice, type) in task.notices
        where notice.next > follower.position.offset && notice.next <= end.offset {
            if case .unsearched(let key, let version) = notice.content {
                let isSelected = key.bytes.withUnsafeBytes {
                    follower.selector.admits(
                        key: $0, contentType: type, written: version.clock.wall)
                }
                guard isSelected else { continue }
            }
            found.append(notice)
        }
        (follower.position, follower.isAtHead) = (end, resume == nil && task.reachesHead)
        guard !found.isEmpty else { return }
        follower.buffer += found.sorted { $0.next < $1.next }
        follower.bufferBytes += found.reduce(0) { $0 + $1.encodedSize }
        if follower.isFull { follower.isAtHead = false }
    }

    /// Sends the batches that are due.
    func serve(_ source: ActiveJournal, _ context: inout NodeContext) {
        let journal = source.entries
        for follower in followers {
            let subscription = follower.subscription
            if follower.position.offset == journal.head { follower.isAtHead = true }
            subscription.awaitsStep =
                !follower.buffer.isEmpty || follower.position.offset < journal.oldest
                || follower.isAtHead && !subscription.hasReportedHead
            guard subscription.hasCredit else { continue }
            // The hits from before a hole are sent first.
            if follower.position.offset < journal.oldest, follower.task == nil,
                follower.buffer.isEmpty
            {
                follower.position = (journal.oldest, journal.time(at: journal.oldest))
                (follower.isAtHead, subscription.followsHole) = (false, true)
            }
            let hasEntries = !follower.buffer.isEmpty && subscription.canSend(context)
            let isAtHead = follower.isAtHead && follower.buffer.isEmpty
            if hasEntries
                || subscription.needsProgress(isAtHead: isAtHead, now: context.now.instant)
            {
                send(to: follower, withEntries: hasEntries, source, &context)
            }
        }
    }

    private func send(
        to follower: Follower, withEntries: Bool, _ source: ActiveJournal,
        _ context: inout NodeContext
    ) {
        let subscription = follower.subscription
        var (batch, bytes) = (JournalBatchMessage(), 0)
        for entry in follower.buffer.prefix(withEntries ? subscription.maxEntries : 0)
        where bytes < subscription.maxBytes {
            batch.entries.append(entry)
            bytes += entry.encodedSize
        }
        follower.buffer.removeFirst(batch.entries.count)
        follower.bufferBytes -= bytes
        if follower.position.offset == source.entries.head {
            follower.position.time = source.entries.now
        }
        (batch.reached.offset, batch.reachedTime) =
            follower.buffer.first.map { ($0.next - 1, $0.time) } ?? follower.position
        batch.isAtHead = follower.isAtHead && follower.buffer.isEmpty
        subscription.awaitsStep = !follower.buffer.isEmpty
        subscription.send(batch, from: source, &context)
    }
}
