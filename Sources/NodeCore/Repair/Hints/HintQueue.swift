import GrepvineDistCore
import GrepvineStorage

/// A write that an owner missed, taken from its queue for replay.
struct Hint {
    /// The record in its storage encoding.
    let record: [UInt8]
    /// The `oldest` time of the queue that held the hint.
    let missedAt: Instant

    var partition: Partition { withRecord { $0.partition } }

    func withRecord<Result>(_ body: (RecordView) -> Result) -> Result {
        record.withUnsafeBytes { body(RecordView(start: $0.baseAddress!)) }
    }
}

/// FIFO queue of the hints for one owner and one partition, with only the newest version of each
/// key. The records are stored contiguously, so that adding a hint rarely allocates.
struct HintQueue {
    /// An entry of the hash table from keys to their latest records in `log`.
    private struct Slot {
        var hash: UInt64 = 0
        /// The offset of the record; negative if the slot is empty.
        var offset = -1
    }

    private let seed: UInt64
    /// The records in `start..<end` are queued, except those to which no slot points any more.
    private var log: [UInt8] = []
    private var start = 0
    private var end = 0
    /// Open addressing with linear probing. A dequeued key keeps its slot until the next `rebuild`.
    private var slots: [Slot] = []
    private var usedSlots = 0
    /// The total size of the queued records.
    private var liveBytes = 0
    private(set) var count = 0
    /// The earliest time at which the owner missed a write, since the queue was last empty.
    private(set) var oldest: Instant?

    init(seed: UInt64) { self.seed = seed }

    /// The memory that the queue has allocated, in bytes.
    var bytes: Int { log.count + slots.count * MemoryLayout<Slot>.stride }

    /// Adds a hint. If the key is already queued, the newer version is kept. A record of another
    /// size moves the key to the end of the queue.
    mutating func add(_ record: RecordView, missedAt: Instant) {
        oldest = min(oldest ?? missedAt, missedAt)
        let hash = FastHash.hash(record.key.bytes, secret: seed)
        let size = record.size
        defer {
            costlyInvariant(
                queuedOffset(of: record.key, hash).map { withRecord(at: $0) { $0.version } }
                    ?? .zero >= record.version, rule: "H1",
                "the hint of \(record.version) has given way to an older one")
        }
        if let offset = queuedOffset(of: record.key, hash) {
            let queued = withRecord(at: offset) { (version: $0.version, size: $0.size) }
            guard queued.version < record.version else { return }
            guard queued.size != size else { return copy(record, to: offset) }
        }
        if end + size > log.count || usedSlots * 4 >= slots.count * 3 { rebuild(reserving: size) }
        append(record, hash)
    }

    /// The two dependent memory accesses of `add`.
    enum Access: CaseIterable { case slot, record }

    /// Prefetches one access of `add`, assuming that the key is in the first slot that it probes.
    func prefetch(_ access: Access, for record: RecordView) {
        guard count > 0 else { return }
        let hash = FastHash.hash(record.key.bytes, secret: seed)
        let home = Int(truncatingIfNeeded: hash) & (slots.count - 1)
        switch access {
        case .slot: slots.withUnsafeBytes { $0.prefetch(at: home * MemoryLayout<Slot>.stride) }
        case .record:
            let slot = slots[home]
            let offset = slot.hash == hash ? slot.offset : end
            log.withUnsafeBytes { log in
                log.prefetch(at: offset)
                log.prefetch(at: min(offset + record.size, log.count) - 1)
            }
        }
    }

    mutating func popFirst() -> Hint? {
        guard let oldest else { return nil }
        while true {
            invariant(start < end, rule: "H1", "\(count) hints are missing from their queue")
            let offset = start
            let (size, isQueued) = withRecord(at: offset) { ($0.size, isLatest($0, at: offset)) }
            start += size
            guard isQueued else { continue }
            let hint = Hint(record: Array(log[offset..<start]), missedAt: oldest)
            count -= 1
            liveBytes -= size
            if count == 0 { self = HintQueue(seed: seed) }
            return hint
        }
    }

    /// Appends a record for which there is room, and supersedes the queued record of its key.
    private mutating func append(_ record: RecordView, _ hash: UInt64) {
        let slot = slot(of: record.key, hash)
        let previous = slots[slot].offset
        if previous < 0 { usedSlots += 1 }
        if previous < start {
            count += 1
        } else {
            liveBytes -= withRecord(at: previous) { $0.size }
        }
        slots[slot] = Slot(hash: hash, offset: end)
        copy(record, to: end)
        end += record.size
        liveBytes += record.size
    }

    /// Moves the queued records to new storage, with room for half as many again and `size` bytes.
    private mutating func rebuild(reserving size: Int) {
        var next = HintQueue(seed: seed)
        next.oldest = oldest
        next.log = Array(repeating: 0, count: liveBytes + liveBytes / 2 + size)
        let slotCount = 1 << (Int.bitWidth - (2 * count + 3).leadingZeroBitCount)
        next.slots = Array(repeating: Slot(), count: slotCount)
        var offset = start
        while offset < end {
            let current = offset
            offset += withRecord(at: current) { record in
                if isLatest(record, at: current) {
                    next.append(record, FastHash.hash(record.key.bytes, secret: seed))
                }
                return record.size
            }
        }
        self = next
    }

    private func isLatest(_ record: RecordView, at offset: Int) -> Bool {
        queuedOffset(of: record.key, FastHash.hash(record.key.bytes, secret: seed)) == offset
    }

    private func queuedOffset(of key: UnsafeRawBufferPointer, _ hash: UInt64) -> Int? {
        guard count > 0 else { return nil }
        let offset = slots[slot(of: key, hash)].offset
        return offset >= start ? offset : nil
    }

    /// Returns the slot of a key, or the empty slot in which the key belongs.
    private func slot(of key: UnsafeRawBufferPointer, _ hash: UInt64) -> Int {
        let mask = slots.count - 1
        var index = Int(truncatingIfNeeded: hash) & mask
        while slots[index].offset >= 0 {
            if slots[index].hash == hash, withRecord(at: slots[index].offset, { $0.hasKey(key) }) {
                break
            }
            index = (index + 1) & mask
        }
        return index
    }

    private func withRecord<Result>(at offset: Int, _ body: (RecordView) -> Result) -> Result {
        log.withUnsafeBytes { body(RecordView(start: $0.baseAddress.unsafelyUnwrapped + offset)) }
    }

    private mutating func copy(_ record: RecordView, to offset: Int) {
        log.withUnsafeMutableBytes {
            UnsafeMutableRawBufferPointer(rebasing: $0[offset...]).copyMemory(from: record.encoded)
        }
    }
}
