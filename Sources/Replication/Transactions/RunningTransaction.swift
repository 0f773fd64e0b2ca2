import GrepvineDataTypes
import GrepvineDistCore

/// The coordinator's state for a transaction in progress. The transaction
/// reads its keys under intents, which are Paxos promises that cannot be preempted, and then writes
/// all of its changes or none.
package struct RunningTransaction {
    enum Stage {
        /// The keys are being read, and nothing has been written yet.
        case reading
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
        /// The transaction writes nothing, and its many intents are being released in steps.
        case releasing
    }

    package let request: RequestID
    var transaction: Transaction
    /// The transaction's declared keys, which are expensive to derive from its commands.
    let keys: [Key]
    /// The size of the arguments in bytes.
    let size: Int
    /// Whether the transaction replaces its keys without looking at their values, as MSET does.
    let isBlind: Bool
    /// When the transaction stops retrying or blocking and replies to the client.
    var deadline: Instant
    var stage = Stage.reading
    /// Number of reads or writes in flight.
    var outstanding = 0
    /// The values read so far; nil for a key that has no value.
    var values: [Key: StoredValue?] = [:]
    /// The versions read so far, in the form that WATCH compares.
    var versions: [Key: Version] = [:]
    var ballots: [Key: Version] = [:]
    /// The memory that each value takes, including its chunks.
    var sizes: [Key: Int] = [:]
    var bytesRead = 0
    /// The most bytes that an earlier attempt has read.
    var earlierBytesRead = 0
    /// The keys that later steps will read or release, and the records that they will write.
    var unread: ArraySlice<Key> = []
    var unwritten: ArraySlice<Record> = []
    /// References to the parts of the commit record, if it has any.
    var commitParts: [Record] = []
    var admission = WriteAdmission.ordinary
    var space = SpaceClaim()
    /// When the owners must have reported their free memory.
    var spaceDeadline = Instant.distantFuture
    /// Whether the transaction that was ahead of this one in the `TransactionQueue` has failed.
    var followsFailure = false
    /// The queued transactions that commit together with the current attempt.
    var followers: [TransactionFollower] = []
    /// Whether the transaction was in a group that could not commit, and joins no other.
    var runsAlone = false
    /// The ID of the transaction's commit record, assigned when the transaction first takes Paxos
    /// ballots to lock its keys.
    var commit: CommitRecord.ID?
    /// When the attempt asked for its first intent.
    var lockedAt = Instant.start
    /// The records that the transaction writes.
    var records: [Record] = []
    var chunks = TransactionChunkState()
    /// The version of the collection of which an earlier attempt found a chunk missing.
    var versionWithMissingChunks: Version?
    /// The failure of a read or write in the current attempt, if any.
    var failure: Failure?
    var reply = CommandReply.null
    var messages: [(channel: [UInt8], payload: [UInt8])] = []
    var receivers = ReceiverCounts()
    /// Whether the keys are read without locking them (without intents). A blocking command such as
    /// BLPOP first checks in this way whether it has anything to write.
    var isProbing: Bool
    /// Number of restarts, after conflicts or while blocked.
    var attempts = 0
    /// Number of restarts after conflicts since the transaction started or last blocked.
    var conflicts = 0
    /// Whether the transaction is paused, or has been woken early by a write to one of its keys.
    var pauseState = PauseState.none
    /// The keys on which a blocking command is waiting.
    var blockedKeys: Set<KeyHash> = []

    /// The time of the runs that have asked for more keys.
    var discoveryTime = Duration.zero
    /// The keys that those runs have asked for, if the transaction has paused between them.
    var discoveredKeys: [Key] = []

    /// The number of declared keys plus the size of the arguments in KiB.
    var weight: Int { keys.count + size >> 10 }

    enum PauseState { case none, paused, woken }

    /// Records the outcome of reading one key. Returns true once no read is outstanding.
    mutating func recordRead(_ key: Key, _ outcome: ReadCoordinator.Outcome) -> Bool {
        var (value, version): (StoredValue?, Version) = (nil, .zero)
        switch outcome {
        case .value(let record):
            let isNeeded = !isBlind || record.contentType.isChunked
            (value, version) = (isNeeded ? StoredValue(record) : StoredValue([]), record.version)
            sizes[key] = SpaceClaim.size(of: record)
            bytesRead += record.value.count
        case .tombstone(let last), .evicted(let last), .expired(let last): version = last
        case .absent, .failed: break
        }
        if value == nil, InternalKey.contains(key.bytes) {
            chunks.unavailable[key] = if case .evicted = outcome { true } else { false }
        }
        values[key] = .some(value)
        versions[key] = version.watched(hasValue: value != nil)
        outstanding -= 1
        return outstanding == 0
    }

    /// Forgets what an attempt has read, before the next one starts.
    mutating func reset() {
        earlierBytesRead = max(earlierBytesRead, bytesRead)
        (stage, failure, bytesRead) = (.reading, nil, 0)
        (values, versions, sizes) = ([:], [:], [:])
        (unread, unwritten, records, followers) = ([], [], [], [])
        chunks = TransactionChunkState()
        // The next attempt may abort because of WATCH, and must then publish nothing.
        messages = []
    }

    /// Whether the transaction may hold its intents for longer than replicas normally allow.
    var isLarge: Bool {
        let bytes = max(bytesRead, earlierBytesRead)
        return max(weight, ballots.count + bytes >> 10, chunks.added.count * 16) > 256
    }

    /// Whether a commit record is stored, so that all records will be written whatever happens.
    var isCommitted: Bool { stage == .writing && records.count > 1 }

    /// Whether the transaction has sent no write yet.
    var canBeCancelled: Bool { stage == .reading || stage == .reserving }

    /// Whether this is a blocking command, such as BLPOP, that has found no data and is waiting.
    package var isBlocked: Bool {
        transaction.blockTimeout != nil && isProbing && attempts > 0 && stage == .reading
    }
}

extension RunningTransaction {
    /// Maximum number of keys that a transaction reads or writes at a time, and their maximum total
    /// size. Larger transactions proceed in several steps.
    static let maxStepKeys = 2048
    static let maxStepBytes = 8 << 20
}

extension ArraySlice {
    /// Removes and returns the elements of a transaction's next step: at least one, if any is left.
    mutating func takeStep(size: (Element) -> Int) -> ArraySlice {
        var (length, bytes) = (0, 0)
        for element in prefix(RunningTransaction.maxStepKeys) {
            bytes += size(element)
            if length > 0, bytes > RunningTransaction.maxStepBytes { break }
            length += 1
        }
        defer { removeFirst(length) }
        return prefix(length)
    }
}

extension ArraySlice<Record> {
    mutating func takeStep() -> ArraySlice { takeStep { $0.key.bytes.count + $0.value.count } }
}
