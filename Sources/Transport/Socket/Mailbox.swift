import CPOSIX

/// A bounded multi-producer, single-consumer message queue between threads. Wakeups are coalesced,
/// and the consumer takes all pending messages with one lock acquisition by swapping arrays.
package final class Mailbox<Message: Sendable>: @unchecked Sendable {
    // Sendable: the mutable properties are accessed only under the lock.
    @usableFromInline let lock = Lock()
    @usableFromInline var messages: [Message] = []
    @usableFromInline var isClosed = false
    /// The number of `deferWakeups` calls that `endDeferral` has not matched yet.
    @usableFromInline var deferrals = 0
    package let capacity: Int
    /// The number of pending messages at which the consumer is woken even during a deferral.
    package let maxDeferred: Int
    /// Wakes the consumer thread. Several mailboxes with the same consumer may share one wakeup.
    package let wakeup: Wakeup

    @inlinable
    package init(capacity: Int, maxDeferred: Int = 1, wakeup: Wakeup) {
        precondition(capacity > 0, "mailbox capacity must be positive, got \(capacity)")
        self.capacity = capacity
        self.maxDeferred = maxDeferred
        self.wakeup = wakeup
    }

    /// Enqueues `message` and wakes the consumer. Returns false and enqueues nothing if the mailbox
    /// is full or closed.
    @inlinable @inline(__always)
    package func post(_ message: Message) -> Bool {
        lock.lock()
        let fits = !isClosed && messages.count < capacity
        if fits { messages.append(message) }
        let wakes = fits && (deferrals == 0 || messages.count >= maxDeferred)
        lock.unlock()
        if wakes { wakeup.signal() }
        return fits
    }

    /// Lets messages accumulate without waking the consumer, until `maxDeferred` are pending or a
    /// deferral ends. Deferrals may overlap, and each must be ended exactly once.
    @inlinable
    package func deferWakeups() { lock.withLock { deferrals += 1 } }

    /// Ends one deferral, and wakes the consumer if messages are pending. It does so even if other
    /// deferrals continue, so that a series of overlapping ones cannot delay a message for ever.
    @inlinable
    package func endDeferral() {
        lock.lock()
        deferrals -= 1
        let wakes = !messages.isEmpty
        lock.unlock()
        if wakes { wakeup.signal() }
    }

    /// Moves all pending messages into `batch`, which must be empty; the mailbox reuses its
    /// storage. Clear the wakeup before draining, or a wakeup can be lost.
    @inlinable
    package func drain(into batch: inout [Message]) {
        precondition(batch.isEmpty, "batch must be empty, but holds \(batch.count) messages")
        lock.lock()
        swap(&messages, &batch)
        lock.unlock()
    }

    /// Removes and returns the pending messages.
    @inlinable
    package func takeAll() -> [Message] { lock.withLock { exchange(&messages, with: []) } }

    package var hasClosed: Bool { lock.withLock { isClosed } }

    /// Closes the mailbox. Further posts fail, but pending messages can still be drained.
    @inlinable
    package func close() {
        lock.withLock { isClosed = true }
        wakeup.signal()
    }
}

extension Mailbox {
    /// Runs the consumer loop on the calling thread: passes batches of messages to `body` until the
    /// mailbox is closed and drained.
    ///
    /// - Parameter idle: Called after each second without messages.
    package func serve(idle: () -> Void = {}, _ body: ([Message]) -> Void) {
        var batch: [Message] = []
        var isLast = false
        while !isLast {
            if grepvine_wakeup_wait(wakeup.descriptor, 1000) == 0 { idle() }
            wakeup.clear()
            isLast = hasClosed
            drain(into: &batch)
            if !batch.isEmpty { body(batch) }
            batch.removeAll(keepingCapacity: true)
        }
    }
}
