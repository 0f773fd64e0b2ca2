package import GrepvineDistCore
import GrepvineStorage

/// The hints stored for one owner, and the progress of their replay (rules H1, H2).
package struct PeerHints {
    /// A replayed hint that is waiting for the owner's reply.
    struct InFlightHint {
        let hint: Hint
        let deadline: Instant
    }

    /// Cumulative hint counters for the metrics.
    package struct Counts {
        package var queued: UInt64 = 0
        /// Hints that the owner accepted or no longer needed.
        package var replayed: UInt64 = 0
        package var expired: UInt64 = 0
        package var dropped: UInt64 = 0
    }

    private let seed: UInt64
    private var queues: [HintQueue]
    /// Hints awaiting a reply, by the request ID of their write frame.
    private(set) var inFlight: [UInt64: InFlightHint] = [:]
    private var inFlightBytes = 0
    private var queuedBytes = 0
    private(set) var queuedCount = 0
    /// Index of the partition being replayed.
    private var replayIndex = 0
    /// Partitions whose hints were dropped at the memory limit. Further hints for them are dropped
    /// too, because anti-entropy compares the entire partition when the owner returns.
    private var overflowed = PartitionSet()
    /// The overflowed partitions for which hints were dropped since the last `takeDropped`.
    private var dropped = PartitionSet()
    /// The partitions in which the owner missed writes, and whether it has been notified of all of
    /// them.
    private(set) var missed = PartitionSet()
    var isNotified = true
    /// Replay is paused until this time.
    private(set) var resumeAt = Instant.start
    private var backoff = Backoff(from: .seconds(1), to: .seconds(30))
    package var counts = Counts()

    /// - Parameter seed: The seed for hashing keys.
    init(seed: UInt64) {
        self.seed = seed
        queues = Array(repeating: HintQueue(seed: seed), count: Partition.count)
    }

    var count: Int { queuedCount + inFlight.count }
    var bytes: Int { queuedBytes + inFlightBytes }

    /// When the owner missed the oldest write that is queued or in flight; nil if there is none.
    package var oldest: Instant? {
        guard count > 0 else { return nil }
        var oldest = inFlight.values.reduce(Instant.distantFuture) { min($0, $1.hint.missedAt) }
        for index in queues.indices { oldest = min(oldest, queues[index].oldest ?? oldest) }
        return oldest
    }

    /// Queues a hint, or drops it if earlier hints for its partition were dropped at the memory
    /// limit.
    mutating func add(_ record: RecordView, missedAt: Instant) {
        let partition = record.partition
        if !missed.contains(partition) {
            missed.insert(partition)
            isNotified = false
        }
        guard !overflowed.contains(partition) else {
            counts.dropped += 1
            return dropped.insert(partition)
        }
        counts.queued += 1
        enqueue(record, missedAt: missedAt)
    }

    func prefetch(_ access: HintQueue.Access, for record: RecordView) {
        queues[Int(record.partition.number)].prefetch(access, for: record)
    }

    /// Returns the partitions for which `add` has dropped hints since the last call.
    mutating func takeDropped() -> [Partition] {
        guard !dropped.isEmpty else { return [] }
        defer { dropped = PartitionSet() }
        return dropped.elements
    }

    private mutating func enqueue(_ record: RecordView, missedAt: Instant) {
        let index = Int(record.partition.number)
        let count = queues[index].count
        let bytes = queues[index].bytes
        queues[index].add(record, missedAt: missedAt)
        queuedCount += queues[index].count - count
        queuedBytes += queues[index].bytes - bytes
    }

    /// Called when the owner connects. Resets the replay backoff, and accepts hints again for
    /// partitions whose hints were dropped at the memory limit; anti-entropy now repairs those.
    mutating func resetAfterConnect() {
        overflowed = PartitionSet()
        resumeAt = .start
        backoff.reset()
    }

    /// The partition whose queued hints use the most memory.
    var largest: (partition: Partition, bytes: Int)? {
        var best: (partition: Partition, bytes: Int)?
        for index in queues.indices where queues[index].bytes > best?.bytes ?? 0 {
            best = (Partition(number: UInt16(index)), queues[index].bytes)
        }
        return best
    }

    /// Drops the queued hints of a partition to free memory, and marks the partition so that
    /// further hints for it are dropped too.
    mutating func drop(_ partition: Partition) {
        counts.dropped += UInt64(removeHints(partition))
        overflowed.insert(partition)
    }

    /// Drops the hints of a partition that the node no longer owns. Returns whether there were any.
    mutating func forget(_ partition: Partition) -> Bool {
        let count = removeHints(partition)
        counts.dropped += UInt64(count)
        overflowed.remove(partition)
        missed.remove(partition)
        return count > 0
    }

    private mutating func removeHints(_ partition: Partition) -> Int {
        let queue = queues[Int(partition.number)]
        queues[Int(partition.number)] = HintQueue(seed: seed)
        queuedCount -= queue.count
        queuedBytes -= queue.bytes
        invariant(
            queuedCount > 0 ? queuedBytes > 0 : queuedCount == 0 && queuedBytes == 0, rule: "H1",
            "\(queuedCount) hints take \(queuedBytes) bytes")
        return queue.count
    }

    /// Drops the queue of every partition whose oldest hint predates `time`, and returns those
    /// partitions.
    mutating func expire(before time: Instant) -> [Partition] {
        var expired: [Partition] = []
        guard queuedCount > 0 else { return expired }
        for index in queues.indices {
            guard let oldest = queues[index].oldest, oldest < time else { continue }
            let partition = Partition(number: UInt16(index))
            counts.expired += UInt64(removeHints(partition))
            expired.append(partition)
        }
        return expired
    }

    /// Dequeues the next hint to send. Returns nil if none is queued, the in-flight window is full,
    /// or replay is backing off.
    mutating func nextToReplay(now: Instant) -> Hint? {
        guard queuedCount > 0, resumeAt <= now, inFlight.count < NodeHintSettings.maxInFlight,
            inFlightBytes < NodeHintSettings.maxInFlightBytes
        else { return nil }
        for step in queues.indices {
            let index = (replayIndex + step) % queues.count
            let bytes = queues[index].bytes
            guard let hint = queues[index].popFirst() else { continue }
            queuedCount -= 1
            queuedBytes -= bytes - queues[index].bytes
            // Drain this partition before moving on to the next.
            replayIndex = index
            return hint
        }
        return nil
    }

    mutating func markInFlight(_ hint: Hint, _ requestID: UInt64, deadline: Instant) {
        inFlight[requestID] = InFlightHint(hint: hint, deadline: deadline)
        inFlightBytes += hint.record.count
        invariant(
            inFlight.count <= NodeHintSettings.maxInFlight, rule: "H2",
            "\(inFlight.count) hints wait for an acknowledgement")
    }

    /// Completes a hint that the owner accepted or does not need, for example because it has a
    /// newer version or no longer owns the partition.
    mutating func markDelivered(_ requestID: UInt64) {
        _ = takeInFlight(requestID)
        counts.replayed += 1
        backoff.reset()
        // The owner has replied to every hint, so it has also received the earlier message that
        // listed the partitions in which it missed writes.
        if count == 0, isNotified { missed = PartitionSet() }
    }

    /// Requeues an in-flight hint that the owner did not accept.
    mutating func requeue(_ requestID: UInt64) {
        let hint = takeInFlight(requestID)
        hint.withRecord { enqueue($0, missedAt: hint.missedAt) }
    }

    private mutating func takeInFlight(_ requestID: UInt64) -> Hint {
        guard let hint = inFlight.removeValue(forKey: requestID)?.hint else {
            invariantFailure(rule: "H2", "hint \(requestID) is not in flight")
        }
        inFlightBytes -= hint.record.count
        return hint
    }

    /// Returns the request IDs of the in-flight hints that have timed out, in ascending order.
    func overdue(at now: Instant) -> [UInt64] {
        inFlight.filter { $0.value.deadline <= now }.keys.sorted()
    }

    mutating func backOff(now: Instant) {
        guard resumeAt <= now else { return }
        resumeAt = now + backoff.next()
    }
}
