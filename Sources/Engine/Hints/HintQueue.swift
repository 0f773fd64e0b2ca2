import GrepvineDistCore

/// A write that an owner missed, stored by the coordinator for later replay.
struct Hint {
    let key: Key
    let version: Version
    let partition: Partition
    /// The record in its storage encoding.
    let record: [UInt8]
    /// When the owner first missed a write of this key.
    var missedAt: Instant

    /// Estimated memory use in bytes, including bookkeeping overhead.
    var size: Int { record.count + key.bytes.count + 160 }
}

/// FIFO queue of the hints for one owner and one partition. It keeps only the newest version of
/// each key, at the position of the key's first missed write.
struct HintQueue {
    private var hints: [Key: Hint] = [:]
    /// The keys of `hints` in queue order. Entries before `start` have been dequeued.
    private var order: [Key] = []
    private var start = 0
    private(set) var bytes = 0

    var count: Int { hints.count }

    /// The `missedAt` time of the hint at the head of the queue.
    var oldest: Instant? { start < order.count ? hints[order[start]]?.missedAt : nil }

    /// Adds a hint. If the key is already queued, the newer version is kept.
    mutating func add(_ hint: Hint) {
        guard let existing = hints[hint.key] else {
            order.append(hint.key)
            hints[hint.key] = hint
            bytes += hint.size
            return
        }
        guard existing.version < hint.version else { return }
        var hint = hint
        hint.missedAt = min(hint.missedAt, existing.missedAt)
        hints[hint.key] = hint
        bytes += hint.size - existing.size
    }

    mutating func popFirst() -> Hint? {
        guard start < order.count, let hint = hints.removeValue(forKey: order[start]) else {
            return nil
        }
        start += 1
        bytes -= hint.size
        if hints.isEmpty {
            // Release the capacity that the queue grew to at its peak.
            self = HintQueue()
        } else if start > 64, start * 2 > order.count {
            order.removeFirst(start)
            start = 0
        }
        return hint
    }
}
