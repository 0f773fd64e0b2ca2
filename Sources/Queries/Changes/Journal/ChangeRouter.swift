import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage

/// Serves the subscriptions that are not followed greps.
///
/// Each new entry is routed once, to the queues of the readers that select it. A reader whose queue
/// is full, or that starts in the past, scans the journal by itself until it reaches the head.
struct ChangeRouter {
    private final class Reader {
        let subscription: JournalSubscription
        /// The offsets of the selected entries that have not been read, ascending.
        var queue: ArraySlice<UInt64> = []
        /// The offset at which the reader's own scan continues after the queue; nil at the head.
        var scan: UInt64?
        /// The offset at which the last scan ended. Earlier entries are not queued.
        var joinedAt: UInt64 = 0
        /// The size of the entry that did not fit into the batch that is being sent, or 0.
        var nextBytes = 0

        init(_ subscription: JournalSubscription) { self.subscription = subscription }

        var hasBacklog: Bool { scan != nil || !queue.isEmpty }

        func offer(_ entry: ChangeJournal.Entry) {
            guard scan == nil, entry.offset >= joinedAt, queue.last != entry.offset,
                subscription.filter.admits(entry)
            else { return }
            if queue.count < maxQueued { queue.append(entry.offset) } else { scan = entry.offset }
        }
    }

    private static let maxQueued = 4096
    /// The number of entries that all readers together examine in one step, and the number of
    /// further entries that each one that is sent counts as.
    private static let readBudget = 8192
    private static let sendCost = 3
    /// The number of entries, plus their offers to readers, at which routing yields to clients.
    private static let routeBudget = 65_536

    private var readers: [Reader] = []
    /// The prefixes of the readers; nil after these have changed.
    private var trie: PrefixTrie?
    /// The offset of the first entry that has not been routed.
    private var routed: UInt64 = 0
    /// The head of the journal when `route` last ran.
    private var target: UInt64 = 0
    /// The index of the reader that is served first, so that all get a part of the budget.
    private var turn = 0

    /// Whether `route` has left entries for lack of budget.
    var isBehind: Bool { routed < target }

    /// Adds a subscription and sends its first batch.
    mutating func add(
        _ subscription: JournalSubscription, at offset: UInt64, _ source: ActiveJournal,
        _ context: NodeContext
    ) {
        let reader = Reader(subscription)
        if readers.isEmpty { routed = source.entries.head }
        if offset == source.entries.head { reader.joinedAt = offset } else { reader.scan = offset }
        readers.append(reader)
        trie = nil
        send([], to: reader, source, context)
    }

    mutating func remove(_ subscription: JournalSubscription) {
        readers.removeAll { $0.subscription === subscription }
        trie = nil
    }

    /// Queues new entries for the readers that select them.
    mutating func route(_ journal: ChangeJournal) {
        target = journal.head
        guard !readers.isEmpty, !hasLostEntries(journal) else {
            for reader in readers { reader.scan = reader.scan ?? max(routed, reader.joinedAt) }
            routed = target
            return
        }
        let readers = readers
        let trie = trie ?? PrefixTrie(readers.map(\.subscription.filter.keyPrefixes))
        self.trie = trie
        var budget = Self.routeBudget
        while isBehind, budget > 0 {
            let entry = journal[routed]
            routed += 1
            budget -= 1
            guard entry.kind != .flush else {
                for reader in readers { reader.offer(entry) }
                continue
            }
            trie.containsOwner(ofPrefixOf: entry.key) {
                readers[$0].offer(entry)
                budget -= 1
                return false
            }
        }
    }

    /// Sends the batches that are due. Returns whether a reader has to wait for lack of budget.
    mutating func serve(
        _ source: ActiveJournal, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        var budget = Self.readBudget
        var nextTurn: Int?
        for count in readers.indices {
            let index = (turn + count) % readers.count
            let reader = readers[index]
            let subscription = readers[index].subscription
            subscription.awaitsStep =
                reader.hasBacklog || isAtHead(reader) && !subscription.hasReportedHead
            guard subscription.hasCredit else { continue }
            var entries: [JournalBatchMessage.Entry] = []
            if reader.hasBacklog, subscription.canSend(context) {
                entries = read(for: reader, source.entries, &budget, replica)
                if budget <= 0, nextTurn == nil { nextTurn = index + 1 }
            }
            if !entries.isEmpty || reader.nextBytes > 0
                || subscription.needsProgress(isAtHead: isAtHead(reader), now: context.now.instant)
            {
                send(entries, to: reader, source, context)
            }
        }
        turn = nextTurn ?? turn
        return nextTurn != nil
    }

    private func isAtHead(_ reader: Reader) -> Bool {
        !reader.hasBacklog && max(routed, reader.joinedAt) >= target
    }

    /// Returns the entries of the reader's next batch, and advances it past them.
    private func read(
        for reader: Reader, _ journal: ChangeJournal, _ budget: inout Int, _ replica: LocalReplica
    ) -> [JournalBatchMessage.Entry] {
        skipTrimmedEntries(of: reader, journal)
        let subscription = reader.subscription
        var entries: [JournalBatchMessage.Entry] = []
        var bytes: Int = 0
        while entries.count < subscription.maxEntries, bytes < subscription.maxBytes, budget > 0 {
            let entry: ChangeJournal.Entry
            if let offset = reader.queue.popFirst() {
                entry = journal[offset]
                budget -= 1
            } else if let offset = reader.scan, offset < journal.head {
                entry = journal[offset]
                reader.scan = offset + 1
                budget -= 1
                guard subscription.filter.admits(entry) else { continue }
            } else {
                break
            }
            if entry.kind == .flush {
                entries.append(.init(.flush(entry.version), of: entry))
            } else if entry.kind == .move
                || journal.isCurrent(entry, stored: replica.store.find(entry.key, entry.hash))
            {
                let change = JournalBatchMessage.Entry(
                    entry.kind == .move
                        ? .move(entry.move)
                        : .change(GrepvineKey(Array(entry.key)), ChangedState(entry)), of: entry)
                guard bytes + change.encodedSize <= subscription.creditBytes else {
                    reader.queue.insert(entry.offset, at: reader.queue.startIndex)
                    reader.nextBytes = change.encodedSize
                    break
                }
                entries.append(change)
                bytes += change.encodedSize
                budget -= Self.sendCost
            }
        }
        if reader.queue.isEmpty { reader.queue = [] }
        if reader.scan == journal.head {
            reader.scan = nil
            reader.joinedAt = journal.head
        }
        return entries
    }

    private func skipTrimmedEntries(of reader: Reader, _ journal: ChangeJournal) {
        guard let next = reader.queue.first ?? reader.scan, next < journal.oldest else { return }
        reader.queue = []
        reader.scan = journal.oldest
        reader.subscription.followsHole = true
    }

    private func send(
        _ entries: [JournalBatchMessage.Entry], to reader: Reader, _ source: ActiveJournal,
        _ context: NodeContext
    ) {
        let journal = source.entries
        skipTrimmedEntries(of: reader, journal)
        let offset = reader.queue.first ?? reader.scan ?? max(routed, reader.joinedAt)
        var batch = JournalBatchMessage(entries: entries, isAtHead: isAtHead(reader))
        batch.reached.offset = offset
        batch.nextBytes = reader.nextBytes
        reader.nextBytes = 0
        reader.subscription.awaitsStep = reader.hasBacklog
        reader.subscription.send(batch, from: source, context)
    }

    /// Whether entries were trimmed before they could be routed. `route` must then precede `serve`.
    func hasLostEntries(_ journal: ChangeJournal) -> Bool { routed < journal.oldest }
}
