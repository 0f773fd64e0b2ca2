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
    mutating func watch(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        let refused = replica.store.refusals
        let hasNoRoom = replica.store.isFull && context.limits.eviction == .noeviction
        if refused > self.refused || hasNoRoom {
            fullUntil = context.now.instant + .seconds(10)
        }
        self.refused = refused
        isFull = context.now.instant < fullUntil
        guard isFull, again <= context.now.instant else { return }
        context.log(
            .warning, "memory-full",
            [
                "used": .count(replica.store.usedBytes), "room": .count(replica.store.room ?? 0),
                "limit": .count(context.limits.memory ?? 0),
                "eviction": .text(context.limits.eviction.rawValue),
                "refused": .count(refused - told), "hint": .text(Self.hint),
            ])
        again = context.now.instant + .seconds(60)
        told = refused
    }

    static let hint =
        "raise --max-memory, delete or expire keys, or let --eviction s3fifo make room"
}

extension Node {
    /// What is wrong with a node that serves all the same.
    package var complaint: String? {
        if let refusal = context.metrics.disk?.refusal {
            return "the disk takes no more, writes are refused and reads go on: \(refusal)"
        }
        if let disk = context.metrics.disk, disk.free < disk.largest {
            return
                "the disk is nearly full: \(disk.free) bytes are left, and then writes are refused"
        }
        guard memory.isFull else { return nil }
        return "memory is full, writes are refused and reads go on:"
            + " \(store.usedBytes) of \(store.room ?? 0) bytes for records are in use;"
            + " \(MemoryWatch.hint)"
    }
}
