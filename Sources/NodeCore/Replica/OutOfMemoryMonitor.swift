import GrepvineDistCore
import GrepvineStorage

/// Tracks whether the memory limit is causing writes to be rejected, and reports it to operators in
/// the log and the node's health (rule E1).
package struct OutOfMemoryMonitor {
    /// The store's count of records rejected for lack of memory, as of the last check.
    private var lastRejectionCount: UInt64 = 0
    /// Memory is reported as full until this time, ten seconds after the last rejection.
    private var fullUntil = Instant.start
    package private(set) var isFull = false
    /// The store's shortage is reported until this time, ten seconds after the last refused request.
    private var shortUntil = Instant.start
    private var lastOverloadedCount: UInt64 = 0
    /// The earliest time for the next warning, and the rejection count at the previous warning.
    private var nextLogTime = Instant.start
    private var loggedRejectionCount: UInt64 = 0

    package init() {}

    /// Updates `isFull`, and logs a warning once a minute while memory is full.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        // The store learns that a shortage has ended only from its next new segment.
        if context.metrics.overloaded > lastOverloadedCount {
            shortUntil = context.now.instant + .seconds(10)
        }
        lastOverloadedCount = context.metrics.overloaded
        context.storeShortage = context.now.instant < shortUntil ? replica.store.shortage : nil
        let rejections = replica.store.rejectedMerges
        if rejections > self.lastRejectionCount || replica.store.isOutOfRoom {
            fullUntil = context.now.instant + .seconds(10)
        }
        self.lastRejectionCount = rejections
        isFull = context.now.instant < fullUntil
        guard isFull, nextLogTime <= context.now.instant else { return }
        context.log(
            .warning, "memory-full",
            [
                "used": .count(replica.store.usedBytes),
                "capacity": .count(replica.store.maxUsedBytes ?? 0),
                "limit": .count(context.limits.maxMemory ?? 0),
                "eviction": .text(context.limits.eviction.rawValue),
                "rejected": .count(rejections - loggedRejectionCount),
                "hint": .text(context.spaceRemedy(for: context.id)),
            ])
        nextLogTime = context.now.instant + .seconds(60)
        loggedRejectionCount = rejections
    }

    /// Describes a disk or memory problem of a node that is still serving; nil if there is none.
    /// Anonymous users can read the text, so it has no size that depends on compression.
    package func problem(_ context: NodeContext, _ replica: LocalReplica) -> String? {
        if let age = context.metrics.disk?.syncAge, age >= .seconds(5) {
            return "the disk does not respond: a sync has been running for"
                + " \(age.components.seconds) s"
        }
        if let shortage = context.shortage(on: context.id), shortage != .diskSpace {
            return "writes are rejected: \(NodeContext.remedy(for: shortage))"
        }
        if let diskError = context.metrics.disk?.fullReason {
            return "cannot write to disk, so writes are rejected and only reads and removals are"
                + " served: \(diskError)"
        }
        if let disk = context.metrics.disk, disk.free < disk.largestFile {
            return "the disk is nearly full; writes will be rejected when it is full"
        }
        guard isFull else { return nil }
        return "memory is full (\(replica.store.maxUsedBytes ?? 0) bytes for records), so writes"
            + " are rejected and only reads and removals are served; "
            + context.spaceRemedy(for: context.id)
    }
}
