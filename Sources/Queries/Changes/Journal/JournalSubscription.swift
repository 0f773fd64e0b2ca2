import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage

/// An owner's state of one subscription: its filter, its credit and the state of its next batch.
///
/// `ChangeRouter` and `FollowerScheduler` add the position, and fill the batches.
package final class JournalSubscription {
    /// The coordinator, and the request ID that it gave to the subscription.
    package struct ID: Hashable {
        let peer: NodeID
        let request: UInt64

        package init(_ envelope: MessageEnvelope) {
            peer = envelope.sender
            request = envelope.request
        }
    }

    let id: ID
    let filter: ChangeFilter
    let charge: QueryCharge
    let maxEntries: Int
    let maxBytes: Int
    /// The time of the latest batch or credit.
    private(set) var lastActivity: Instant
    private(set) var hasCredit = true
    /// The size of the entries that the latest credit allows.
    private(set) var creditBytes = Int.max
    /// Whether entries were lost since the last batch.
    var followsHole = false
    /// Whether another batch is due as soon as there is credit.
    var awaitsStep = false
    /// Whether the last batch had `isAtHead`.
    private(set) var hasReportedHead = false
    private var nextBatch: UInt64 = 0
    private var sentCoverage: (version: Instant, at: Instant)?

    /// The age at which credit is used for a batch without entries. It is checked every 100 ms.
    private static let progressDelay = JournalBatchMessage.progressInterval - .milliseconds(100)

    init(_ id: ID, _ message: JournalSubscribeMessage, now: Instant) {
        charge = message.charge
        self.id = id
        filter = message.filter
        lastActivity = now
        maxEntries = min(max(1, message.maxEntries), 10_000)
        maxBytes = min(max(1, message.maxBytes), 1 << 20)
    }

    func grant(_ credit: JournalCreditMessage, now: Instant) {
        guard !hasCredit, credit.batch == nextBatch else { return }
        hasCredit = true
        creditBytes = credit.maxBytes ?? .max
        lastActivity = now
    }

    /// Whether a batch may be sent. Batches must not take the space that replication needs.
    func canSend(_ context: NodeContext) -> Bool {
        hasCredit && context.hasCapacity(toSendTo: id.peer)
    }

    /// Whether a batch without entries is worth sending.
    func needsProgress(isAtHead: Bool, now: Instant) -> Bool {
        followsHole || isAtHead && !hasReportedHead || now >= lastActivity + Self.progressDelay
    }

    /// Completes a batch with the state of the journal, and sends it. If it is lost, the
    /// subscription times out.
    func send(_ batch: JournalBatchMessage, from source: ActiveJournal, _ context: NodeContext) {
        var batch = batch
        let now = context.now.instant
        batch.number = nextBatch
        batch.followsHole = followsHole
        batch.reached.journal = source.id
        batch.oldest = source.entries.oldest
        batch.sentAt = now
        if creditBytes == .max { batch.nextBytes = 0 }
        let isCoverageDue = sentCoverage.map {
            $0.version != source.coverage.version && now >= $0.at + Self.progressDelay
        }
        if isCoverageDue ?? true {
            batch.coverage = source.coverage
            sentCoverage = (source.coverage.version, now)
        }
        context.metrics.journal.sentEntries += UInt64(batch.entries.count)
        hasCredit = false
        followsHole = false
        hasReportedHead = batch.isAtHead
        nextBatch += 1
        lastActivity = now
        _ = context.send(batch, id.request, to: id.peer)
    }
}

extension ChangeFilter {
    func admits(_ entry: ChangeJournal.Entry) -> Bool {
        if entry.kind == .flush { return true }
        guard selectsMoves == (entry.kind == .move) else { return false }
        return (includesExpiries || entry.kind != .expire) && entry.key.starts(with: prefix)
            && scope?.contains(entry.key.bytes) != false
    }

    /// The prefixes of the selected keys. Every such key begins with one of them.
    var keyPrefixes: [[UInt8]] {
        guard prefix.isEmpty, let scope else { return [prefix] }
        let prefixes = scope.entries.flatMap { entry in
            let literal = entry.pattern.glob.prefix { !"*?[\\".utf8.contains($0) }
            return entry.databases.numbers.map { DatabaseKeyPrefix.prefix($0) + literal }
        }
        return prefixes.count <= 64 ? prefixes : [[]]
    }
}

extension JournalBatchMessage.Entry {
    init(_ content: Content, of entry: ChangeJournal.Entry) {
        self.init(next: entry.offset + 1, content: content)
    }

    /// The approximate size in a batch, in bytes.
    var encodedSize: Int {
        switch content {
        case .change(let key, _), .unsearched(let key, _): 37 + key.bytes.count
        case .flush: 25
        case .move(let move): move.size
        case .hit(let hit): hit.size
        }
    }
}
