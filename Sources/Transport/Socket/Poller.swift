import CPOSIX
import GrepvineDistCore

/// The readiness events that a `Poller` reports for a descriptor.
package struct PollInterest: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    package static let read = PollInterest(rawValue: grepvine_readable)
    package static let write = PollInterest(rawValue: grepvine_writable)
    /// Report only changes in readiness, which halves the cost in the kernel. A caller that leaves
    /// data unread must re-arm the descriptor with `Poller.modify`. Only Linux supports it, so
    /// the client must not use it.
    package static let edgeTriggered = PollInterest(rawValue: grepvine_edges)
}

/// A readiness event for one descriptor.
package struct PollEvent: Sendable {
    package let token: UInt64
    let ready: UInt32

    package var isReadable: Bool { ready & grepvine_readable != 0 }
    package var isWritable: Bool { ready & grepvine_writable != 0 }
    /// Whether the peer has finished sending; unread data may remain. Reported with
    /// `PollInterest.edgeTriggered`.
    package var isReadClosed: Bool { ready & grepvine_peer_closed != 0 }
    /// Whether the connection is closed in both directions or has failed. A read reveals which.
    package var isHungUp: Bool { ready & grepvine_hung_up != 0 }
}

/// Waits for readiness events on file descriptors, each identified by a caller-chosen token. Events
/// are level-triggered unless `.edgeTriggered` is set, so register `.write` only while output is
/// pending. Only one thread at a time may use a poller.
package struct Poller: ~Copyable, @unchecked Sendable {
    // Sendable: the handle and the event array are reachable only through this noncopyable
    // value.
    private let handle: OpaquePointer?
    private let events: UnsafeMutableBufferPointer<grepvine_event>

    /// Creates a poller that returns at most `capacity` events per wait.
    package init(capacity: Int = 256) throws(SocketError) {
        precondition(capacity > 0, "poller capacity must be positive, got \(capacity)")
        var handle: OpaquePointer?
        _ = try checked(grepvine_poll_create(&handle), .poll)
        self.handle = handle
        events = .allocate(capacity: capacity)
        events.initialize(repeating: grepvine_event(token: 0, ready: 0))
    }

    deinit {
        events.deallocate()
        grepvine_poll_destroy(handle)
    }

    package func add(
        _ descriptor: Int32, token: UInt64, interest: PollInterest
    ) throws(SocketError) {
        _ = try checked(grepvine_poll_add(handle, descriptor, token, interest.rawValue), .poll)
    }

    package func modify(
        _ descriptor: Int32, token: UInt64, interest: PollInterest
    ) throws(SocketError) {
        _ = try checked(grepvine_poll_modify(handle, descriptor, token, interest.rawValue), .poll)
    }

    /// Unregisters `descriptor`. Call before closing it.
    package func remove(_ descriptor: Int32) throws(SocketError) {
        _ = try checked(grepvine_poll_remove(handle, descriptor), .poll)
    }

    /// Blocks until an event occurs or `timeout` elapses (nil waits indefinitely), and returns the
    /// number of events. Read them through the subscript before the next wait. The timeout is
    /// rounded up to a millisecond, which coalesces timers with nearby deadlines.
    package func wait(timeout: Duration?) throws(SocketError) -> Int {
        let nanoseconds = timeout.map { Self.nanoseconds($0) } ?? -1
        let count = grepvine_poll_wait(handle, events.baseAddress, Int32(events.count), nanoseconds)
        return Int(try checked(count, .poll))
    }

    package subscript(_ index: Int) -> PollEvent {
        PollEvent(token: events[index].token, ready: events[index].ready)
    }

    private static func nanoseconds(_ timeout: Duration) -> Int64 {
        let nanoseconds = min(max(timeout.wholeNanoseconds, 0), 1_000_000_000_000_000)
        return (nanoseconds + 999_999) / 1_000_000 * 1_000_000
    }
}
