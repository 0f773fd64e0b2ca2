import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The coordinator's state for a transaction in progress. The transaction reads its keys under
/// intents, which are Paxos promises that cannot be preempted, and then writes all of its changes
/// or none. The object is reused for later transactions, so events name it by its `id`.
final class RunningTransaction {
    /// The stage of a transaction. Each case names the event for which it waits.
    enum Stage {
        /// Its turn in the `TransactionQueue`, or the end of the group that it follows.
        case queued(followsFailure: Bool)
        /// The timer that starts its next attempt.
        case paused
        /// The runs of earlier long transactions. It has no locks meanwhile.
        case waitingForWorker
        case reading(Progress<GrepvineKey>)
        /// The read of its commit record's key, which shows whether an intent has ended.
        case verifyingIntents(CommitRecord.ID)
        /// Its run on the worker thread.
        case executing
        /// The numbers of subscribers to the channels of its messages.
        case countingReceivers
        /// The second reads of an attempt without locks, which show that no key has changed.
        case validating(Progress<GrepvineKey>)
        /// The owners' reports of their free space.
        case reserving(Changes, until: Instant)
        case writing(WriteTarget, Changes, Progress<Record>)
    }

    /// The kinds of record that a transaction writes, in order. Any of them may be absent.
    enum WriteTarget {
        /// The new chunks of large collections.
        case chunks
        /// The parts of a large commit record.
        case commitParts
        case commitRecord
        case keys
        /// The keys' replicas in this node's zone, which reads at LOCAL_QUORUM bring up to date.
        case zone
    }

    /// The reads or writes of a stage, which a large transaction performs in several steps.
    struct Progress<Item> {
        /// The items of later steps.
        var remaining: ArraySlice<Item>
        /// The number of reads or writes in flight.
        var outstanding = 0
        var failure: GrepvineError?

        mutating func finishOne(with failure: GrepvineError?) {
            invariant(outstanding > 0, "each read or write of a transaction finishes once")
            outstanding -= 1
            if let failure { self.failure = failure }
        }
    }

    /// The records of an attempt that has had its last run. A class, so that no stage copies them.
    final class Changes {
        var writes: TransactionWrites
        var space = SpaceClaim()
        /// References to the parts of the commit record, if it has any.
        var commitParts: [Record] = []
        /// Whether a quorum has accepted the commit record.
        var hasCommitRecord = false

        init(_ writes: TransactionWrites) { self.writes = writes }
    }

    /// State that is kept across attempts.
    struct History {
        /// Number of restarts after conflicts.
        var conflicts = 0
        /// The most bytes that an earlier attempt has read.
        var bytesRead = 0
        /// The time of the runs that have asked for more keys.
        var discoveryTime = Duration.zero
        /// The version of the collection of which an attempt found a chunk missing.
        var versionWithMissingChunks: GrepvineVersion?
        /// Whether the transaction was in a group that could not commit, and joins no other.
        var runsAlone = false
        var receivers = ReceiverCounts()
    }

    private(set) var request = RequestID.none
    /// The transaction itself, followed by those of its pipeline that may fit into a group.
    private(set) var members: [TransactionGroup.Member] = []
    /// Whether the transaction replaces its keys without looking at their values, as MSET does.
    private(set) var isBlind = false
    /// When the transaction stops retrying and replies to the client.
    var deadline = Instant.start
    /// Whether attempts lock their keys; once true, it stays so. A blocking command that expects no
    /// data begins without locks, and so does a block that only reads.
    var takesLocks = false
    /// Whether runs are performed on the worker thread; once true, it stays so.
    var isLong = false
    var stage = Stage.paused
    var attempt = TransactionAttempt()
    var history = History()

    /// Assigns a new or cleared object to a transaction.
    func assign(_ members: [TransactionGroup.Member], _ request: RequestID, until end: Instant) {
        self.members = members
        self.request = request
        deadline = end
        isBlind = transaction.isBlind
        isLong = keys.count > Self.maxBriefKeys
    }

    /// Forgets the attempt, which must have no intents.
    func endAttempt() {
        invariant(attempt.intents == nil, rule: "C4", "an attempt releases its intents")
        history.bytesRead = max(history.bytesRead, attempt.bytesRead)
        attempt.removeAll()
        stage = .paused
    }

    /// Forgets a transaction that has ended.
    func clear() {
        attempt.removeAll()
        members = []
        stage = .paused
        history = History()
    }

    var id: TransactionID { members[0].id }
    var transaction: Transaction { members[0].transaction }
    /// The transaction's declared keys.
    var keys: [GrepvineKey] { members[0].keys }
    var size: Int { members[0].size }
    var weight: Int { members[0].weight }

    var changes: Changes? {
        switch stage {
        case .reserving(let changes, _), .writing(_, let changes, _): changes
        default: nil
        }
    }

    /// Whether the transaction may hold its intents for longer than replicas normally allow.
    var isLarge: Bool {
        let load = attempt.slots.count + max(attempt.bytesRead, history.bytesRead) >> 10
        return isLong || max(weight, load, (changes?.writes.chunks.count ?? 0) * 16) > 256
    }

    /// Whether a commit record is stored, so that all records will be written whatever happens.
    var isCommitted: Bool {
        guard case .writing(let target, let changes, _) = stage else { return false }
        return (target == .keys || target == .zone) && changes.writes.records.count > 1
    }

    /// Whether the transaction has sent no write yet.
    var canBeCancelled: Bool { if case .writing = stage { false } else { true } }

    /// Whether the attempt has not had its last run.
    var mayRunAgain: Bool {
        switch stage {
        case .validating, .reserving, .writing: false
        case .queued, .paused, .waitingForWorker, .reading, .verifyingIntents, .executing,
            .countingReceivers:
            true
        }
    }

    /// Whether the attempt has read each watched key, and found the version that WATCH saw.
    var hasWatchedVersions: Bool {
        transaction.watched.allSatisfy {
            attempt[$0.key]?.version?.isUnchanged(since: $0.value) == true
        }
    }

    /// Stops the process, because an event has arrived that the stage cannot have caused.
    func unexpected(
        _ event: String, rule: StaticString? = nil, file: StaticString = #fileID, line: UInt = #line
    ) -> Never {
        // The name of the case, without the clients' data that it carries.
        let name = Mirror(reflecting: stage).children.first?.label ?? "\(stage)"
        invariantFailure(
            rule: rule, "a transaction that is \(name) expects no \(event)", file: file, line: line)
    }
}

/// The limits on the time and memory of a transaction (docs/design/data-types.md).
extension RunningTransaction {
    /// Maximum number of keys that a transaction reads or writes at a time, and their maximum total
    /// size. Larger transactions proceed in several steps.
    static let maxStepKeys = 2048
    static let maxStepBytes = 8 << 20
    /// The limits above which a transaction is long without a trial on the node's thread: its keys,
    /// and the bytes of chunks and undeclared keys.
    static let maxBriefKeys = 8 * maxStepKeys
    static let maxBriefBytes = 1 << 20

    var holder: MemoryHolder { MemoryHolder(.transactions, request) }

    /// The size in bytes of the values that have been read and are kept.
    var bytesKept: Int { isBlind ? 0 : attempt.bytesRead }

    /// Gives a transaction that has waited for others its whole time.
    func renewDeadline(_ context: NodeContext) {
        deadline =
            context.now.instant + context.timeouts.operation * (1 + weight / Self.maxStepKeys)
    }

    /// The limit for one run. A long block gets enough time for ordinary commands.
    func timeLimit(_ context: NodeContext) -> Duration {
        let limit = context.timeouts.script
        guard case .commands(let commands) = transaction.body else { return limit }
        return limit + min(Duration.microseconds(30 * commands.count), limit * 6)
    }

    /// Maximum bytes that the transaction may add and publish. Its arguments exist already.
    func maxGrowth(_ context: NodeContext) -> Int {
        let limit = max(context.limits.clientMemory / 2, 2 * context.clusterMaxValueSize)
        return min(RecordStore.maxBatchSize, max(limit, size))
    }

    /// The bytes that the transaction may take now without waiting.
    func allowance(_ context: NodeContext) -> Int {
        let mayWait = transaction.reservedBytes == 0 && transaction.blockTimeout == nil
        guard mayWait, context.budget.isShort || !context.hasFewPendingReplies else { return .max }
        if context.hasFewPendingReplies, context.budget.hasRoom(for: holder) { return .max }
        return MemoryBudget.largeSize + 2 * size + bytesKept
            + context.budget.bytes(of: MemoryHolder(.reads, request))
    }

    /// Counts the transaction's arguments and `bytes` more in the budget, unless they are small.
    func hold(_ bytes: Int, _ context: NodeContext) {
        let total = max(size + bytes, transaction.reservedBytes)
        if total >= MemoryBudget.smallSize { context.budget.hold(total, for: holder) }
    }
}

extension RunningTransaction.Progress<GrepvineKey> {
    /// Returns the keys of the next step, which count as in flight.
    mutating func takeStep(_ context: NodeContext, _ replica: LocalReplica)
        -> ArraySlice<GrepvineKey>
    {
        // The reads of a single node finish at once, and each further step would nest its calls.
        let keys = remaining.takeStep(keys: context.stepKeys) {
            context.isSoleOwner ? 0 : replica.expectedLength(of: $0, context)
        }
        outstanding += keys.count
        return keys
    }
}

extension ArraySlice {
    /// Removes and returns the elements of a transaction's next step: at least one, if any is left.
    mutating func takeStep(keys: Int, size: (Element) -> Int) -> ArraySlice {
        var length = 0
        var bytes = 0
        for element in prefix(keys) {
            bytes += size(element)
            if length > 0, bytes > RunningTransaction.maxStepBytes { break }
            length += 1
        }
        defer { removeFirst(length) }
        return prefix(length)
    }
}

extension ArraySlice<Record> {
    mutating func takeStep(keys: Int = RunningTransaction.maxStepKeys) -> ArraySlice {
        takeStep(keys: keys) { $0.key.bytes.count + $0.value.count }
    }
}
