import GrepvineDataTypes
import GrepvineDistCore

/// The coordinator's state for a transaction in progress. The transaction
/// reads its keys under intents, which are Paxos promises that cannot be preempted, and then writes
/// all of its changes or none.
package struct RunningTransaction: Sendable {
    enum Stage {
        /// The keys are being read, and nothing has been written yet.
        case reading
        /// A long transaction waits, without locks, for those before it to finish their runs.
        case waitingForWorker
        /// A long run is being performed on the worker thread.
        case executing
        /// A transaction without locks reads its keys again, to see that none has changed.
        case validating
        /// The new chunks of large collections are being written.
        case storingChunks
        /// The owners are being asked for their free memory.
        case reserving
        /// The parts of a large commit record are being written.
        case staging
        /// The commit record is being written.
        case committing
        /// The keys are being written, after the commit record if one is needed.
        case writing
    }

    package let request: RequestID
    /// The transaction itself, followed by those of its pipeline that may fit into a group.
    let members: [TransactionGroup.Member]
    /// The size of the arguments in bytes.
    let size: Int
    /// Whether the transaction replaces its keys without looking at their values, as MSET does.
    let isBlind: Bool
    /// When the transaction stops retrying and replies to the client.
    var deadline: Instant
    var stage = Stage.reading
    /// Number of reads or writes in flight.
    var outstanding = 0
    /// The values read so far; nil for a key that has no value.
    var values: [GrepvineKey: StoredValue?] = [:]
    /// The versions read so far, in the form that WATCH compares.
    var versions: [GrepvineKey: GrepvineVersion] = [:]
    var ballots: [GrepvineKey: GrepvineVersion] = [:]
    /// The keys of `versions`, in the order in which their reads began. Chunks are left out.
    var readKeys: [GrepvineKey] = []
    /// The sizes of the values that a blind transaction has not kept.
    var skippedSizes: [GrepvineKey: Int] = [:]
    /// The records from which the deltas of the writes are computed.
    var bases: [GrepvineKey: Record] = [:]
    var bytesRead = 0
    /// The most bytes that an earlier attempt has read.
    var earlierBytesRead = 0
    /// The keys that later steps will read, and the records that they will write.
    var unread: ArraySlice<GrepvineKey> = []
    var unwritten: ArraySlice<Record> = []
    /// The records that have been written, and have yet to reach this node's zone.
    var unconfirmed: ArraySlice<Record> = []
    /// References to the parts of the commit record, if it has any.
    var commitParts: [Record] = []
    var space = SpaceClaim()
    /// When the owners must have reported their free memory.
    var spaceDeadline = Instant.distantFuture
    /// Whether the transaction that was ahead of this one in the `TransactionQueue` has failed.
    var followsFailure = false
    /// The transactions that commit together with the current attempt.
    var group = TransactionGroup()
    /// Whether the transaction was in a group that could not commit, and joins no other.
    var runsAlone = false
    /// The ID of the transaction's commit record, assigned when the transaction first takes Paxos
    /// ballots to lock its keys.
    var commit: CommitRecord.ID?
    /// The bound for the keys that a transaction without locks has found absent (rule C9).
    var removalBound = HybridTimestamp(rawValue: 0)
    /// When the attempt asked for its first intent.
    var lockedAt = Instant.start
    /// The result of the latest run, which stands if the keys that it assumed prove to be current.
    var provisional: TransactionRunResult?
    var writes = TransactionWrites()
    var chunks = TransactionChunkState()
    /// The version of the collection of which an earlier attempt found a chunk missing.
    var versionWithMissingChunks: GrepvineVersion?
    /// The failure of a read or write in the current attempt, if any.
    var failure: GrepvineFailure?
    /// The replies of this transaction and of the followers in its group.
    var replies: [CommandReply] = []
    var rewrittenCommand: [[UInt8]]?
    var messages: [(channel: [UInt8], payload: [UInt8])] = []
    var receivers = ReceiverCounts()
    /// Whether the keys are read without locking them (without intents). A blocking command that
    /// expects no data checks in this way whether it has anything to write, and a transaction that
    /// only reads needs no locks unless its keys keep changing.
    var isProbing: Bool
    /// Whether the transaction runs on the worker thread.
    var isLong = false
    /// Number of restarts after conflicts.
    var conflicts = 0
    /// Whether the transaction waits for a timer to start its next attempt.
    var isPaused = false

    /// The time of the runs that have asked for more keys.
    var discoveryTime = Duration.zero

    var transaction: Transaction { members[0].transaction }
    /// The transaction's declared keys.
    var keys: [GrepvineKey] { members[0].keys }
    var weight: Int { members[0].weight }

    /// Records the outcome of reading one key. Returns true once no read is outstanding.
    mutating func recordRead(_ key: GrepvineKey, _ outcome: ReadCoordinator.Outcome) -> Bool {
        var (value, version): (StoredValue?, GrepvineVersion) = (nil, .zero)
        switch outcome {
        case .value(let record):
            let isNeeded = !isBlind || record.contentType.isChunked
            if !isNeeded { skippedSizes[key] = record.value.count }
            (value, version) = (isNeeded ? StoredValue(record) : StoredValue([]), record.version)
            if stage == .reading { bytesRead += record.value.count }
        case .tombstone(let last), .evicted(let last), .expired(let last): version = last
        case .absent, .failed: break
        }
        defer { outstanding -= 1 }
        guard stage == .reading else {
            if versions[key] != version.watched(hasValue: value != nil) {
                failure = failure ?? GrepvineFailure(.conflict, "a key has changed during the read")
            }
            return outstanding == 1
        }
        if InternalKey.contains(key.bytes) {
            chunks.bytes += value?.sizeBound ?? 0
            let wasEvicted = if case .evicted = outcome { true } else { false }
            if value == nil { chunks.unavailable[key] = wasEvicted }
        }
        values[key] = .some(value)
        versions[key] = version.watched(hasValue: value != nil)
        return outstanding == 1
    }

    /// Forgets what an attempt has read, before the next one starts.
    mutating func reset() {
        earlierBytesRead = max(earlierBytesRead, bytesRead)
        (stage, failure, bytesRead) = (.reading, nil, 0)
        (values, versions, skippedSizes, readKeys) = ([:], [:], [:], [])
        (unread, unwritten, writes, group) = ([], [], TransactionWrites(), TransactionGroup())
        (chunks, provisional, bases) = (TransactionChunkState(), nil, [:])
        // The next attempt may abort because of WATCH, and must then publish nothing.
        messages = []
    }

    /// Whether the transaction may hold its intents for longer than replicas normally allow.
    var isLarge: Bool {
        let bytes = max(bytesRead, earlierBytesRead)
        return isLong || max(weight, ballots.count + bytes >> 10, writes.chunks.count * 16) > 256
    }

    /// Whether a commit record is stored, so that all records will be written whatever happens.
    var isCommitted: Bool { stage == .writing && writes.records.count > 1 }

    /// Whether the transaction has sent no write yet.
    var canBeCancelled: Bool { mayRunAgain || stage == .validating || stage == .reserving }

    /// Whether the attempt has not had its last run.
    var mayRunAgain: Bool { stage == .reading || stage == .waitingForWorker || stage == .executing }
}

extension RunningTransaction {
    /// Maximum number of keys that a transaction reads or writes at a time, and their maximum total
    /// size. Larger transactions proceed in several steps.
    static let maxStepKeys = 2048
    static let maxStepBytes = 8 << 20
    /// The limits above which a transaction is long without a trial on the node's thread: its keys,
    /// and the bytes of chunks and undeclared keys.
    static let maxBriefKeys = 8 * maxStepKeys
    static let maxBriefBytes = 1 << 20
    /// The most deltas in a commit record. Its recovery reads all of their bases at once.
    static let maxDeltas = 128
}

extension ArraySlice {
    /// Removes and returns the elements of a transaction's next step: at least one, if any is left.
    mutating func takeStep(keys: Int, size: (Element) -> Int) -> ArraySlice {
        var (length, bytes) = (0, 0)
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
