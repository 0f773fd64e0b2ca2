/// One end of a bounded, two-way byte stream between two threads of a process. A `Connection` uses
/// it in place of a socket.
///
/// The descriptor carries no data. It becomes readable when bytes have arrived, when the other end
/// has closed, and when there is space again after a write that was cut short.
package struct MemoryPipe: Sendable {
    /// The maximum number of unread bytes in each direction.
    package static let capacity = 1 << 20

    /// The bytes that travel in one direction.
    private final class Channel: @unchecked Sendable {
        // Sendable: the mutable properties are accessed only under the lock.
        let lock = Lock()
        var bytes = IOBuffer()
        var hasWriterClosed = false
        var hasReaderClosed = false
        var isWriterWaiting = false
        var isReaderFull = false
    }

    private let incoming: Channel
    private let outgoing: Channel
    private let wakeup: Wakeup
    private let peerWakeup: Wakeup

    package static func pair() throws(SocketError) -> (MemoryPipe, MemoryPipe) {
        let forward = Channel()
        let back = Channel()
        let first = try Wakeup()
        let second = try Wakeup()
        return (
            MemoryPipe(incoming: back, outgoing: forward, wakeup: first, peerWakeup: second),
            MemoryPipe(incoming: forward, outgoing: back, wakeup: second, peerWakeup: first)
        )
    }

    /// The descriptor to poll for `.read`. It is open for as long as either end exists.
    var descriptor: Int32 { wakeup.descriptor }

    /// Moves at most `limit` bytes to `input`. After `.full`, call `resumeReading` once there is
    /// space.
    func read(into input: inout IOBuffer, atMost limit: Int) -> Connection.FillResult {
        wakeup.clear()
        incoming.lock.lock()
        let available = incoming.bytes.count
        let count = max(0, min(available, limit))
        input.append(UnsafeRawBufferPointer(rebasing: incoming.bytes.readable[..<count]))
        incoming.bytes.consume(count)
        incoming.isReaderFull = count == 0 && available > 0
        let isClosed = incoming.hasWriterClosed
        let wakesWriter = incoming.isWriterWaiting && count > 0
        if wakesWriter { incoming.isWriterWaiting = false }
        incoming.lock.unlock()
        if wakesWriter { peerWakeup.signal() }
        guard count > 0 else { return available > 0 ? .full : isClosed ? .closed : .wouldBlock }
        if count < available || isClosed { wakeup.signal() }
        return .read(count)
    }

    /// Makes the descriptor readable again if the last read found no space for the waiting bytes.
    func resumeReading() {
        if incoming.lock.withLock({ incoming.isReaderFull }) { wakeup.signal() }
    }

    /// Appends as many of the bytes as fit and returns their number; nil if the other end has
    /// closed.
    func write(_ bytes: UnsafeRawBufferPointer) -> Int? {
        let count = outgoing.lock.withLock { () -> Int? in
            guard !outgoing.hasReaderClosed, !outgoing.hasWriterClosed else { return nil }
            let count = min(bytes.count, Self.capacity - outgoing.bytes.count)
            outgoing.bytes.append(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
            outgoing.isWriterWaiting = count < bytes.count
            return count
        }
        if let count, count > 0 { peerWakeup.signal() }
        return count
    }

    /// Ends the outgoing direction. The other end can still read what was written.
    func finishSending() {
        outgoing.lock.withLock { outgoing.hasWriterClosed = true }
        peerWakeup.signal()
    }

    /// Ends both directions.
    package func close() {
        incoming.lock.withLock { incoming.hasReaderClosed = true }
        finishSending()
    }
}
