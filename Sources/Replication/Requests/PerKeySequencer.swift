import GrepvineDataTypes
package import GrepvineDistCore

/// Executes a connection's requests for the same key in order (docs/design/replication.md).
///
/// Each pair of connection and key has a queue, and a request starts only when the previous one in
/// its queue has its reply. Requests for other keys do not wait.
package struct PerKeySequencer {
    /// A request that is waiting for earlier requests on the same connection and key.
    package struct QueuedRequest {
        package let request: Request
        package let id: RequestID
        package var deadline: Instant
        /// Whether the client set the deadline, and relies on the request not starting after it.
        let hasClientDeadline: Bool
    }

    /// The requests that wait behind the one in flight for a connection and key.
    private struct RequestQueue {
        var waiting: [QueuedRequest] = []
        /// The index of the first request in `waiting` that has not been started.
        var next = 0
        /// The newest version that the connection has written to the key since this queue was
        /// created.
        var lastWritten = Version.zero

        var first: QueuedRequest? { next < waiting.count ? waiting[next] : nil }

        mutating func removeFirst() {
            next += 1
            if next == waiting.count { (waiting, next) = ([], 0) }
        }
    }

    /// The IDs of the queues that have a request in flight. An ID is a hash of connection and key;
    /// a collision only makes unrelated requests wait for each other.
    private var busy = QueueIDSet()
    /// The busy queues in which a request has had to wait, by ID.
    private var queues: [UInt64: RequestQueue] = [:]
    /// The IDs of the queues whose next request may start.
    private var ready: [UInt64] = []
    /// Total size in bytes of the values and commands that are queued.
    package private(set) var bytes = 0

    /// Returns the queue ID for a connection and key. It is never 0.
    package static func queueID(of session: UInt64, _ key: Key) -> UInt64 {
        queueID(of: session, key.bytes.span.bytes)
    }

    package static func queueID(of session: UInt64, _ key: RawSpan) -> UInt64 {
        FastHash.hash(key, seed: session) | 1
    }

    /// Whether the queue has no request in flight.
    package func isIdle(_ queueID: UInt64) -> Bool { !busy.contains(queueID) }

    /// Marks an idle queue as having a request in flight.
    mutating func markBusy(_ queueID: UInt64) { busy.insert(queueID) }

    /// Returns true if the request may start now. Otherwise queues the request and returns false.
    ///
    /// - Parameter isHeld: Queues the request even if it could start, so that it forms one batch
    ///   with the commands that follow it.
    package mutating func admit(
        _ queueID: UInt64, _ request: Request, _ id: RequestID, deadline: Instant,
        hasClientDeadline: Bool = false, isHeld: Bool = false
    ) -> Bool {
        if isIdle(queueID) {
            markBusy(queueID)
            guard isHeld else { return true }
            ready.append(queueID)
        }
        queues[queueID, default: RequestQueue()].waiting.append(
            QueuedRequest(
                request: request, id: id, deadline: deadline, hasClientDeadline: hasClientDeadline))
        bytes += request.valueBytes
        return false
    }

    /// Records that the queue's request in flight has its reply, which lets the next request start.
    ///
    /// - Parameter version: The version that the request wrote, or `.zero`.
    package mutating func complete(_ queueID: UInt64, wrote version: Version) {
        guard !queues.isEmpty, let index = queues.index(forKey: queueID) else {
            return busy.remove(queueID)
        }
        guard queues.values[index].first != nil else {
            queues.remove(at: index)
            return busy.remove(queueID)
        }
        queues.values[index].lastWritten = max(queues.values[index].lastWritten, version)
        ready.append(queueID)
    }

    /// Gives the requests that are waiting in a queue more time, because the request ahead of them
    /// was delayed.
    package mutating func extendDeadlines(in queueID: UInt64, by delay: Duration) {
        guard let index = queues.index(forKey: queueID) else { return }
        for position in queues.values[index].waiting.indices {
            let waiting = queues.values[index].waiting[position]
            guard !waiting.hasClientDeadline else { continue }
            queues.values[index].waiting[position].deadline = waiting.deadline + delay
        }
    }

    /// Restarts the timeouts of the requests that wait behind a slow command. Those that are half
    /// over keep running, because the queue is not advancing.
    mutating func restartTimeouts(in queueID: UInt64, _ timeout: Duration, at now: Instant) {
        guard let index = queues.index(forKey: queueID) else { return }
        let running = (now + timeout / 2)..<(now + timeout)
        for position in queues.values[index].waiting.indices {
            let waiting = queues.values[index].waiting[position]
            guard !waiting.hasClientDeadline, running.contains(waiting.deadline) else { continue }
            queues.values[index].waiting[position].deadline = running.upperBound
        }
    }

    /// Whether any request may be waiting for an earlier one.
    package var hasWaiting: Bool { !queues.isEmpty }

    /// Whether a queued request is ready to start.
    package var hasReady: Bool { !ready.isEmpty }

    /// Dequeues the next request that may start, with the newest version that earlier requests in
    /// its queue wrote.
    package mutating func takeReady() -> (waiting: QueuedRequest, after: Version)? {
        guard let queueID = ready.popLast(), let index = queues.index(forKey: queueID),
            let waiting = queues.values[index].first
        else { return nil }
        queues.values[index].removeFirst()
        bytes -= waiting.request.valueBytes
        return (waiting, queues.values[index].lastWritten)
    }

    /// Dequeues the requests at the front of the queue that are identical to `request`, so that
    /// they can share its reply.
    package mutating func takeIdentical(_ queueID: UInt64, to request: Request) -> [RequestID] {
        guard let index = queues.index(forKey: queueID) else { return [] }
        var identical: [RequestID] = []
        while let waiting = queues.values[index].first, waiting.request == request {
            identical.append(RequestID(session: waiting.id.session, number: waiting.id.number))
            queues.values[index].removeFirst()
        }
        return identical
    }

    /// Dequeues the consecutive atomic commands at the front of the queue, so that they run in one
    /// batch with the command that is starting.
    mutating func takeBatchableCommands(
        _ queueID: UInt64, atMost limit: Int = maxBatchCount
    ) -> [(operation: AtomicCommand, id: RequestID)] {
        guard let index = queues.index(forKey: queueID) else { return [] }
        var taken: [(AtomicCommand, RequestID)] = []
        var size = 0
        while taken.count < limit, size < Self.maxBatchBytes,
            let waiting = queues.values[index].first,
            case .atomic(_, let command) = waiting.request, command.isBatchable
        {
            taken.append(
                (command, RequestID(session: waiting.id.session, number: waiting.id.number)))
            size += command.size
            queues.values[index].removeFirst()
        }
        bytes -= size
        return taken
    }

    /// Returns the consecutive atomic commands at the front of the queue, without dequeuing them.
    func batchableCommands(_ queueID: UInt64) -> [AtomicCommand] {
        guard let queue = queues[queueID] else { return [] }
        var commands: [AtomicCommand] = []
        for waiting in queue.waiting[queue.next...].prefix(Self.maxBatchCount) {
            guard case .atomic(_, let command) = waiting.request, command.isBatchable else { break }
            commands.append(command)
        }
        return commands
    }

    static let maxBatchCount = 255
    private static let maxBatchBytes = 1 << 20

    package mutating func releaseSpareCapacity() {
        busy.releaseSpareCapacity()
        queues.releaseSpareCapacity()
    }
}

extension Request {
    /// The key by which this request is ordered; nil unless it reads or writes a single key.
    package var orderedKey: Key? {
        switch self {
        case .trackedGet(let key, _): key
        case .get(let key, _, _), .set(let key, _, _, _, _, _), .delete(let key, _, _),
            .expire(let key, _, _), .atomic(let key, _):
            key
        default: nil
        }
    }

    fileprivate var valueBytes: Int {
        switch self {
        case .set(_, let value, _, _, _, _): value.count
        case .atomic(_, let command): command.size
        default: 0
        }
    }
}

extension Response {
    /// The version that this response reports for a write or atomic command; otherwise `.zero`.
    var version: Version {
        switch self {
        case .written(let receipt): receipt.version
        case .atomic(_, let version): version
        default: .zero
        }
    }
}
