package import GrepvineDistCore
import GrepvineNodeCore

/// One stream's subscription to the journal of one node, and the reader's progress in it.
package struct FeedSource {
    enum Availability: Equatable {
        /// The node is reachable, and its first batch is expected.
        case pending
        case readable
        /// The node is unreachable, is late, has refused the subscription or was rewound.
        case unavailable
    }

    /// The time without a batch after which a source is late, and the subscription is replaced.
    static let batchTimeout = JournalBatchMessage.progressInterval * 4

    package let node: NodeID

    // The reader's progress, which changes only as items leave the stream's queue.
    /// The node's part of the cursor; nil until the reader has a position in its journal.
    package private(set) var progress: FeedCursor.Source?
    /// The journal's coverage; nil until the node has answered this stream.
    private(set) var coverage: JournalCoverage?
    private var hasAnswered = false
    private(set) var hasReachedHead = false

    // The probes, which a hole makes void.
    /// The ID of the probe that has not been answered.
    private(set) var awaitedProbe: UInt64?
    /// The reply in the current round, and the latest reply in an earlier one.
    var report: JournalProbeReply?
    var evidence: JournalProbeReply?

    // The subscription.
    private(set) var subscription: UInt64?
    private var nextBatch: UInt64 = 0
    /// When the outstanding credit was sent; nil if there is none.
    private var awaitedSince: Instant?
    private var retryAt = Instant.start
    /// The size of the next entry, if the last batch has announced it, and when that batch came.
    private(set) var next = (bytes: 0, since: Instant.start)
    /// The memory that the stream has reserved for that entry.
    var reservedBytes = 0
    /// Whether a subscription has timed out, was refused or was rewound since the last batch.
    private var hasFailed = false
    /// Whether an inspection has timed out since the last batch.
    var hasMissedInspection = false

    init(_ node: NodeID, progress: FeedCursor.Source? = nil) {
        self.node = node
        self.progress = progress
    }

    func availability(_ context: NodeContext) -> Availability {
        guard !hasFailed, context.isReachable(node) else { return .unavailable }
        return subscription != nil && hasAnswered ? .readable : .pending
    }

    /// Subscribes or sends credit, unless a batch is outstanding. The stream's queue must be empty.
    ///
    /// - Parameters:
    ///   - message: The subscription to send if the reader has no position yet.
    ///   - freeBytes: The credit that needs no reservation.
    mutating func requestBatch(
        _ message: @autoclosure () -> JournalSubscribeMessage, slot: FeedSlot, freeBytes: Int,
        _ context: NodeContext
    ) {
        guard awaitedSince == nil, retryAt <= context.now.instant, context.isReachable(node) else {
            return
        }
        let bytes = max(freeBytes, reservedBytes)
        guard next.bytes <= bytes else { return }
        awaitedSince = context.now.instant
        if let subscription {
            let credit = JournalCreditMessage(batch: nextBatch, maxBytes: bytes)
            _ = context.send(credit, subscription, to: node)
            return
        }
        var message = message()
        if let progress { message.start = .position(progress.position) }
        let id = slot.nextID(context)
        subscription = id
        nextBatch = 0
        hasAnswered = false
        hasReachedHead = false
        _ = context.send(message, id, to: node)
    }

    /// Returns true if the batch is the one that was awaited.
    mutating func accept(_ batch: JournalBatchMessage, at now: Instant) -> Bool {
        guard awaitedSince != nil, batch.number == nextBatch else { return false }
        awaitedSince = nil
        hasFailed = false
        hasMissedInspection = false
        nextBatch += 1
        // The reservation stays while the owner is still searching the document.
        if !batch.entries.isEmpty || batch.nextBytes != next.bytes { reservedBytes = 0 }
        next = (batch.nextBytes, now)
        return true
    }

    /// Replaces a subscription whose request or batch seems to be lost.
    mutating func checkTimeout(_ context: NodeContext) {
        guard let awaitedSince,
            awaitedSince + Self.batchTimeout <= context.linkTime(of: node)
        else { return }
        fail(retryingAfter: .zero, context)
    }

    /// Ends the subscription, and makes the source unavailable until its next batch.
    mutating func fail(retryingAfter delay: Duration, _ context: NodeContext) {
        unsubscribe(context)
        hasFailed = true
        retryAt = context.now.instant + delay
    }

    /// Ends the subscription. The next one begins after the items that the reader has passed.
    mutating func unsubscribe(_ context: NodeContext) {
        if let subscription { _ = context.send(.journalCancel, subscription, to: node) }
        subscription = nil
        awaitedSince = nil
        retryAt = .start
        next.bytes = 0
        reservedBytes = 0
    }

    /// Forgets the subscription, which the node closes when the link breaks.
    mutating func handleDisconnect() {
        subscription = nil
        awaitedSince = nil
        hasFailed = false
        next.bytes = 0
        reservedBytes = 0
    }
}

/// The reader's progress.
extension FeedSource {
    /// Applies the start of a batch. A source without a position, or with a hole before the batch,
    /// starts at the batch's first entry.
    ///
    /// - Parameters:
    ///   - clock: The node's hybrid clock when it sent the batch.
    ///   - isStart: Whether the batch is at the head, and fixes the reader's start.
    ///   - hasLapsed: Whether the reader was away for longer than an unread journal is kept.
    mutating func begin(
        _ batch: JournalBatchMessage, clock: HybridTimestamp, isStart: Bool, hasLapsed: Bool
    ) {
        let isSameJournal = progress?.position.journal == batch.reached.journal
        let coverage = batch.coverage ?? (isSameJournal ? coverage : nil) ?? JournalCoverage()
        if isStart {
            progress = FeedCursor.Source(
                node: node, position: batch.reached, firstOffset: batch.reached.offset,
                enteredAt: coverage.version, priorClock: clock, coverageVersion: coverage.version,
                isFromStart: true)
        } else if progress == nil || batch.followsHole {
            progress = FeedCursor.Source(
                node: node,
                position: JournalPosition(journal: batch.reached.journal, offset: batch.oldest),
                firstOffset: batch.oldest,
                enteredAt: batch.oldest == 0 ? .start : max(batch.sentAt, coverage.version),
                priorClock: clock,
                wasTrimmed: isSameJournal || batch.oldest > 0 || progress != nil && hasLapsed)
            awaitedProbe = nil
            report = nil
            evidence = nil
        }
        guard let known = progress else { return }
        let unproven = Partition.all.filter { partition in
            guard let floor = coverage[partition]?.floor else { return false }
            return floor > known.coverageVersion || known.unproven.contains(partition)
        }
        progress?.unproven = PartitionSet(unproven)
        progress?.coverageVersion = coverage.version
        self.coverage = coverage
        hasAnswered = true
    }

    /// Moves the position past an entry.
    mutating func pass(to offset: UInt64) { progress?.position.offset = offset }

    /// Records that the reader may need states that the node had before the reader's start.
    mutating func forgetStart() { progress?.isFromStart = false }

    mutating func end(_ batch: JournalBatchMessage) {
        pass(to: batch.reached.offset)
        hasReachedHead = batch.isAtHead
    }
}

/// The journal's completeness (rule F4).
extension FeedSource {
    /// The covered partitions for which the journal is not complete.
    var unproven: [Partition] { coverage == nil ? [] : progress?.unproven.elements ?? [] }

    /// Returns the interval of a partition, if the journal is complete for it.
    func completeInterval(of partition: Partition) -> JournalCoverage.Interval? {
        progress?.unproven.contains(partition) == false ? coverage?[partition] : nil
    }

    /// Whether the reader has read everything that the journal had in the current round of probes.
    var hasPassedProbe: Bool {
        guard let report, let progress else { return false }
        return progress.position.journal == report.head.journal
            && progress.position.offset >= report.head.offset
            && progress.coverageVersion >= report.coverageVersion
    }

    func hasPassed(_ end: JournalCoverage.Interval.End) -> Bool {
        progress.map { $0.position.offset >= end.offset } ?? false
    }

    mutating func becomeComplete(for partitions: PartitionSet) {
        progress?.unproven.subtract(partitions)
        if progress?.unproven.isEmpty == true { progress?.wasTrimmed = false }
    }

    /// Begins a round of probes.
    mutating func probe(as id: UInt64, _ context: NodeContext) {
        evidence = report ?? evidence
        report = nil
        awaitedProbe = nil
        guard let progress, availability(context) == .readable else { return }
        let message = JournalProbeMessage(
            partitions: progress.unproven, enteredAt: progress.enteredAt)
        if context.send(message, id, to: node) { awaitedProbe = id }
    }

    mutating func receive(_ reply: JournalProbeReply, to request: UInt64) {
        if request == awaitedProbe {
            report = reply
            awaitedProbe = nil
        }
    }
}
