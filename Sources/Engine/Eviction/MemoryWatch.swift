import GrepvineDistCore
import GrepvineStorage

/// Whether the memory limit keeps this node from taking writes, for people to know (E1).
struct MemoryWatch {
    /// Records for which the store had no room, as of the last look.
    private var refused: UInt64 = 0
    /// The memory counts as full until so long after the last refusal.
    private var fullUntil = Instant.start
    private(set) var isFull = false
    /// When the log says it again, and how many refusals it has told of.
    private var again = Instant.start
    private var told: UInt64 = 0

    /// One line a minute while writes are refused for want of memory.
    mutating func watch(_ ground: inout Ground) {
        let refused = ground.store.refusals
        let hasNoRoom = ground.store.isFull && ground.limits.eviction == .noeviction
        if refused > self.refused || hasNoRoom {
            fullUntil = ground.now.instant + .seconds(10)
        }
        self.refused = refused
        isFull = ground.now.instant < fullUntil
        guard isFull, again <= ground.now.instant else { return }
        ground.log(
            .warning, "memory-full",
            [
                "used": .count(ground.store.usedBytes), "room": .count(ground.store.room ?? 0),
                "limit": .count(ground.limits.memory ?? 0),
                "eviction": .text(ground.limits.eviction.rawValue),
                "refused": .count(refused - told), "hint": .text(Self.hint),
            ])
        again = ground.now.instant + .seconds(60)
        told = refused
    }

    static let hint =
        "raise --max-memory, delete or expire keys, or let --eviction s3fifo make room"
}

extension Node {
    /// What is wrong with a node that serves all the same.
    package var complaint: String? {
        if let refusal = ground.metrics.disk?.refusal {
            return "the disk takes no more, writes are refused and reads go on: \(refusal)"
        }
        if let disk = ground.metrics.disk, disk.free < disk.largest {
            return
                "the disk is nearly full: \(disk.free) bytes are left, and then writes are refused"
        }
        guard memory.isFull else { return nil }
        return "memory is full, writes are refused and reads go on:"
            + " \(store.usedBytes) of \(store.room ?? 0) bytes for records are in use;"
            + " \(MemoryWatch.hint)"
    }
}
