/// Messages from any thread to one: bounded, and one wake for as many as pile up. The receiver
/// takes all of them under one lock by swapping arrays.
package final class Mailbox<Message: Sendable>: @unchecked Sendable {
    // Sendable: `messages` and `isClosed` are touched under the lock only.
    @usableFromInline let lock = Lock()
    @usableFromInline var messages: [Message] = []
    @usableFromInline var isClosed = false
    package let capacity: Int
    /// Several mailboxes of one thread may share it.
    package let wakeup: Wakeup

    @inlinable
    package init(capacity: Int, wakeup: Wakeup) {
        precondition(capacity > 0, "room for \(capacity) messages")
        self.capacity = capacity
        self.wakeup = wakeup
    }

    /// False when the mailbox is full or closed, and then nothing was posted.
    @inlinable
    package func post(_ message: Message) -> Bool {
        lock.lock()
        let fits = !isClosed && messages.count < capacity
        if fits { messages.append(message) }
        lock.unlock()
        if fits { wakeup.signal() }
        return fits
    }

    /// Swaps everything posted so far into `batch`, which must be empty and whose memory is used
    /// for what comes next. Clear the wakeup before, not after.
    @inlinable
    package func drain(into batch: inout [Message]) {
        precondition(batch.isEmpty, "\(batch.count) messages would be lost")
        lock.lock()
        swap(&messages, &batch)
        lock.unlock()
    }

    /// The mailbox was closed.
    package var isOver: Bool {
        lock.lock()
        defer { lock.unlock() }
        return isClosed
    }

    /// From now on nothing can be posted; what was posted can still be drained.
    @inlinable
    package func close() {
        lock.lock()
        isClosed = true
        lock.unlock()
        wakeup.signal()
    }
}

extension Mailbox {
    /// Hands over what is posted, on the thread that calls, until the mailbox is closed; what was
    /// posted before that comes last.
    ///
    /// - Parameter idle: called after each second in which nothing came.
    package func serve(idle: () -> Void = {}, _ body: ([Message]) -> Void) {
        guard let poller = try? Poller(capacity: 1),
            (try? poller.add(wakeup.descriptor, token: 0, interest: .read)) != nil
        else { return }
        var batch: [Message] = []
        var isLast = false
        while !isLast {
            if (try? poller.wait(timeout: .seconds(1))) == 0 { idle() }
            wakeup.clear()
            isLast = isOver
            drain(into: &batch)
            if !batch.isEmpty { body(batch) }
            batch.removeAll(keepingCapacity: true)
        }
    }
}
