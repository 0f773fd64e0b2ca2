import GrepvineDistCore
import GrepvineStorage

/// Tracks whether the memory limit is causing writes to be rejected, and reports it to operators in
/// the log and the node's health (E1).
struct MemoryWatch {
    /// The store's count of records rejected for lack of memory, as of the last check.
    private var refused: UInt64 = 0
    /// Memory is reported as full until this time, ten seconds after the last rejection.
    private var fullUntil = Instant.start
    private(set) var isFull = false
    /// The earliest time for the next warning, and the rejection count at the previous warning.
    private var again = Instant.start
    private var told: UInt64 = 0

    /// Updates `isFull`, and logs a warning once a minute while memory is full.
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
                "used": .count(replica.store.usedBytes), "capacity": .count(replica.store.room ?? 0),
                "limit": .count(context.limits.memory ?? 0),
                "eviction": .text(context.limits.eviction.rawValue),
                "rejected": .count(refused - told), "hint": .text(Self.hint),
            ])
        again = context.now.instant + .seconds(60)
        told = refused
    }

    static let hint =
        "raise --max-memory, delete or expire keys, or enable eviction with --eviction s3fifo"
}

extension Node {
    /// Describes a disk or memory problem of a node that is still serving; nil if there is none.
    package var complaint: String? {
        if let refusal = context.metrics.disk?.refusal {
            return "cannot write to disk, so writes are rejected and only reads are served:"
                + " \(refusal)"
        }
        if let disk = context.metrics.disk, disk.free < disk.largest {
            return
                "the disk is nearly full (\(disk.free) bytes free); writes will be"
                    + " rejected when it is full"
        }
        guard memory.isFull else { return nil }
        return "memory is full (\(store.usedBytes) of \(store.room ?? 0) bytes for records"
            + " in use), so writes are rejected and only reads are served;"
            + " \(MemoryWatch.hint)"
    }
}
