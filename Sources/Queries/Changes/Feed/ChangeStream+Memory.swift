import GrepvineDistCore
import GrepvineReplication

/// The stream's part of the `MemoryBudget` (docs/design/node.md).
///
/// A stream waits for memory only for its next event, and only while its reader waits too. What it
/// is granted therefore reaches the reader without a further reservation.
extension ChangeStream {
    var holder: MemoryHolder { MemoryHolder(.feeds, session: session, number: id) }

    /// The part of the output that is not shared, or that the front end will copy.
    var unsharedOutputBytes: Int {
        isStreamed ? payloads.reduce(outputBytes) { $0 - $1.bytes.count } : outputBytes
    }

    private var usedBytes: Int {
        sources.reduce(queue.bytes + reads.reservedBytes + unsharedOutputBytes + sent.bytes) {
            $0 + $1.reservedBytes
        }
    }

    /// Whether the stream may fetch data. It prefetches only below an eighth of the budget.
    func mayFetch(_ context: borrowing NodeContext) -> Bool {
        isPolled || context.budget.bytes < context.budget.limit / 8
    }

    /// Reserves further bytes, which the caller must add to what the stream uses.
    ///
    /// - Parameter mayWait: Whether to wait for the memory, and be scheduled when it is granted.
    func reserve(_ bytes: Int, mayWait: Bool, _ context: inout NodeContext) -> Bool {
        let free = context.budget.isShort ? MemoryBudget.smallSize : MemoryBudget.largeSize
        if bytes == 0 || bytes + reads.reservedBytes + outputBytes < free { return true }
        guard mayFetch(context) else { return false }
        guard mayWait, isPolled, output.isEmpty else {
            return context.budget.reserveIfPossible(usedBytes + bytes, for: holder)
        }
        return context.reserve(usedBytes + bytes, for: holder, then: .event(.feedMemoryGranted(id)))
    }

    /// Tells the budget what the stream uses, which also returns a grant that was not needed.
    func countMemory(_ context: inout NodeContext) {
        let used = usedBytes
        // Only holders are evicted, so a stream that refers to shared values must be one.
        let isSharing = !payloads.isEmpty || !sent.payloads.isEmpty
        let bytes = used >= MemoryBudget.smallSize ? used : isSharing ? 1 << 10 : 0
        if bytes != context.budget.bytes(of: holder) { context.budget.hold(bytes, for: holder) }
        context.budget.countSharedPayloads()
    }

    /// Stops counting the last batch, which the runtime now counts with the connection's replies.
    func releaseSentBatch(_ context: inout NodeContext) {
        if sent.bytes >= MemoryBudget.smallSize {
            let rest = context.budget.bytes(of: holder) - sent.bytes
            context.budget.hold(max(0, rest), for: holder)
        }
        sent.bytes = 0
        if isPolled || !isStreamed { sent.payloads = [] }
        context.budget.countSharedPayloads()
    }

    /// Whether the stream is not read, and its memory keeps others waiting.
    func starvesOthers(_ context: borrowing NodeContext) -> Bool {
        guard context.budget.hasWaiters else { return false }
        let (now, timeout) = (context.now.instant, ClientEviction.stallTimeout)
        return !isStreamed && idleTime(at: now) >= timeout && context.budget.bytes(of: holder) > 0
            && context.budget.starvation(causedBy: session, at: now) >= timeout
    }
}
