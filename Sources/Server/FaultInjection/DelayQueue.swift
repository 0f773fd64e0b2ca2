package import GrepvineDistCore
import GrepvineTransport

/// A size-limited queue (rule W6) of datagrams and frames delayed by fault injection, ordered by
/// delivery time. Items with the same delivery time leave in FIFO order.
package struct DelayQueue: Sendable {
    /// The socket or connection that a delayed message is sent on or was received from.
    package enum Destination: Hashable, Sendable {
        case outgoingDatagram(to: SocketAddress)
        case incomingDatagram(from: GrepvineAddress)
        /// A frame to be sent on the connection `session`; `incomingFrame` is one received on it.
        case outgoingFrame(session: UInt64)
        case incomingFrame(session: UInt64)
    }

    /// A delayed datagram or frame with its delivery time.
    package struct Item: Sendable {
        package let destination: Destination
        package let bytes: [UInt8]
        fileprivate let due: Instant
        fileprivate let sequence: UInt64

        fileprivate func isBefore(_ other: Item) -> Bool {
            (due, sequence) < (other.due, other.sequence)
        }
    }

    /// The maximum total size of the queued messages, in bytes.
    private let limit: Int
    package private(set) var bytes = 0
    /// A binary min-heap ordered by delivery time.
    private var items: [Item] = []
    private var sequence: UInt64 = 0

    package init(limit: Int) { self.limit = limit }

    /// The earliest delivery time, or `.distantFuture` if the queue is empty.
    package var nextDue: Instant { items.first?.due ?? .distantFuture }

    /// Queues a message until `due`. Returns false and queues nothing if that would exceed the size
    /// limit.
    package mutating func enqueue(_ bytes: [UInt8], on destination: Destination, until due: Instant)
        -> Bool
    {
        guard self.bytes + bytes.count <= limit else { return false }
        self.bytes += bytes.count
        sequence += 1
        items.append(Item(destination: destination, bytes: bytes, due: due, sequence: sequence))
        var child = items.count - 1
        while child > 0, items[child].isBefore(items[(child - 1) / 2]) {
            items.swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
        return true
    }

    /// Removes and returns the earliest item, or returns nil if no item is due at `now`.
    package mutating func popDue(_ now: Instant) -> Item? {
        guard nextDue <= now else { return nil }
        items.swapAt(0, items.count - 1)
        let item = items.removeLast()
        siftDown()
        bytes -= item.bytes.count
        return item
    }

    private mutating func siftDown() {
        var parent = 0
        while 2 * parent + 1 < items.count {
            var child = 2 * parent + 1
            if child + 1 < items.count, items[child + 1].isBefore(items[child]) { child += 1 }
            guard items[child].isBefore(items[parent]) else { return }
            items.swapAt(parent, child)
            parent = child
        }
    }
}
