import GrepvineDistCore

/// The hints stored for one owner, and the progress of their replay (H1, H2).
struct HintTarget {
    /// A replayed hint that is waiting for the owner's reply.
    struct Sent {
        let hint: Hint
        let deadline: Instant
    }

    /// Cumulative hint counters for the metrics.
    struct Counts {
        var queued: UInt64 = 0
        /// Hints that the owner accepted or no longer needed.
        var replayed: UInt64 = 0
        var expired: UInt64 = 0
        var dropped: UInt64 = 0
    }

    private var queues = [HintQueue](repeating: HintQueue(), count: Partition.count)
    /// Hints awaiting a reply, by the request ID of their write frame.
    private(set) var sent: [UInt64: Sent] = [:]
    private var sentBytes = 0
    private var queuedBytes = 0
    private(set) var waiting = 0
    /// Index of the partition being replayed.
    private var next = 0
    /// Partitions whose hints were dropped at the memory limit. Further hints for them are dropped
    /// too, because anti-entropy compares the entire partition when the owner returns.
    private var full = PartitionSet()
    /// The partitions in which the owner missed writes, and whether it has been notified of all of
    /// them.
    private(set) var missed = PartitionSet()
    var isTold = true
    /// Replay is paused until this time.
    private(set) var resumes = Instant.start
    private var pause = HintSettings.shortestPause
    var counts = Counts()

    var count: Int { waiting + sent.count }
    var bytes: Int { queuedBytes + sentBytes }

    /// Queues a hint. Returns false and drops it if its partition has overflowed.
    mutating func add(_ hint: Hint) -> Bool {
        if !missed.contains(hint.partition) {
            missed.insert(hint.partition)
            isTold = false
        }
        guard !full.contains(hint.partition) else {
            counts.dropped += 1
            return false
        }
        counts.queued += 1
        put(hint)
        return true
    }

    private mutating func put(_ hint: Hint) {
        let index = Int(hint.partition.number)
        let (count, bytes) = (queues[index].count, queues[index].bytes)
        queues[index].add(hint)
        waiting += queues[index].count - count
        queuedBytes += queues[index].bytes - bytes
    }

    /// Clears the backoff and the overflow set when the owner connects. Anti-entropy now repairs
    /// the overflowed partitions.
    mutating func welcome() {
        full = PartitionSet()
        resumes = .start
        pause = HintSettings.shortestPause
    }

    /// The partition whose queued hints use the most memory.
    var largest: (partition: Partition, bytes: Int)? {
        var best: (partition: Partition, bytes: Int)?
        for index in queues.indices where queues[index].bytes > best?.bytes ?? 0 {
            best = (Partition(number: UInt16(index)), queues[index].bytes)
        }
        return best
    }

    /// Drops the queued hints of a partition and marks it as overflowed.
    mutating func drop(_ partition: Partition) {
        counts.dropped += UInt64(forget(partition))
        full.insert(partition)
    }

    private mutating func forget(_ partition: Partition) -> Int {
        let queue = queues[Int(partition.number)]
        queues[Int(partition.number)] = HintQueue()
        waiting -= queue.count
        queuedBytes -= queue.bytes
        return queue.count
    }

    /// Drops the queue of every partition whose oldest hint predates `time`, and returns those
    /// partitions.
    mutating func expire(before time: Instant) -> [Partition] {
        var expired: [Partition] = []
        guard waiting > 0 else { return expired }
        for index in queues.indices {
            guard let oldest = queues[index].oldest, oldest < time else { continue }
            let partition = Partition(number: UInt16(index))
            counts.expired += UInt64(forget(partition))
            expired.append(partition)
        }
        return expired
    }

    /// Dequeues the next hint to send. Returns nil if none is queued, the in-flight window is full,
    /// or replay is backing off.
    mutating func takeNext(now: Instant) -> Hint? {
        guard waiting > 0, resumes <= now, sent.count < HintSettings.replayCount,
            sentBytes < HintSettings.replayBytes
        else { return nil }
        for step in queues.indices {
            let index = (next + step) % queues.count
            guard let hint = queues[index].takeFirst() else { continue }
            waiting -= 1
            queuedBytes -= hint.size
            // Drain this partition before moving on to the next.
            next = index
            return hint
        }
        return nil
    }

    mutating func sending(_ hint: Hint, _ number: UInt64, deadline: Instant) {
        sent[number] = Sent(hint: hint, deadline: deadline)
        sentBytes += hint.size
    }

    /// Completes a hint that the owner accepted or does not need, for example because it has a
    /// newer version or no longer owns the partition.
    mutating func finish(_ number: UInt64) {
        guard let sent = sent.removeValue(forKey: number) else { return }
        sentBytes -= sent.hint.size
        counts.replayed += 1
        pause = HintSettings.shortestPause
        // The owner has replied to every hint, so it has also received the earlier notification.
        if count == 0, isTold { missed = PartitionSet() }
    }

    /// Requeues an in-flight hint that the owner did not accept.
    mutating func putBack(_ number: UInt64) {
        guard let sent = sent.removeValue(forKey: number) else { return }
        sentBytes -= sent.hint.size
        put(sent.hint)
    }

    /// Returns the request IDs of the in-flight hints that have timed out, in ascending order.
    func overdue(at now: Instant) -> [UInt64] {
        sent.filter { $0.value.deadline <= now }.keys.sorted()
    }

    mutating func backOff(now: Instant) {
        guard resumes <= now else { return }
        resumes = now + pause
        pause = min(pause * 2, HintSettings.longestPause)
    }
}
