import GrepvineDataTypes
package import GrepvineDistCore

/// Executes a connection's requests for the same key in order (docs/design/replication.md).
///
/// Each pair of connection and key has a queue, and a request starts only when the previous one in
/// its queue has its reply. The requests that have waited can then run as one atomic command.
/// Requests for other keys do not wait.
package struct PerKeySequencer: ~Copyable {
    private let inPlace = InPlace()
    /// A request that is waiting for earlier requests on the same connection and key.
    package struct QueuedRequest {
        package let request: Request
        package let id: RequestID
        /// The request as an atomic command, if the front end takes the reply of that too.
        package let command: AtomicCommand?
        package fileprivate(set) var deadline: Instant
        /// Whether the client set the deadline, and relies on the request not starting after it.
        let hasClientDeadline: Bool

        /// The command with which the request can join a batch, which runs at QUORUM.
        fileprivate func batchable(_ configuration: borrowing NodeConfiguration) -> AtomicCommand? {
            switch request {
            case .atomic(_, let command): command.isBatchable ? command : nil
            default:
                request.isAtQuorum(configuration) && command?.isBatchable == true ? command : nil
            }
        }
    }

    /// The secret of `queueID`, which the node sets before its first request.
    package var secret: UInt64 = 0

    /// The requests that wait behind the one in flight for a connection and key.
    private struct RequestQueue {
        var waiting: ArraySlice<QueuedRequest> = []
        /// The newest version that the connection has written to the key since this queue was
        /// created.
        var lastWritten = GrepvineVersion.zero
        var hasFailed = false
    }

    /// The IDs of the queues that have a request in flight. An ID is a hash of connection and key.
    /// Clients can make IDs collide, so a queue may hold requests for several keys.
    private var busy = QueueIDSet()
    /// The busy queues in which a request has had to wait, by ID.
    private var queues: [UInt64: RequestQueue] = [:]
    /// The IDs of the queues whose next request may start.
    private var ready: [UInt64] = []
    /// Total size in bytes of the values and commands that are queued.
    package private(set) var bytes = 0

    /// Returns the queue ID for a connection and key. It is never 0.
    package func queueID(of session: UInt64, _ key: GrepvineKey) -> UInt64 {
        queueID(of: session, key.bytes.span.bytes)
    }

    package func queueID(of session: UInt64, _ key: RawSpan) -> UInt64 {
        // The secret is XORed with the key's bytes. With consecutive numbers as secrets, the
        // similar keys of two connections would collide.
        FastHash.hash(key, secret: secret ^ session &* 0x9e37_79b9_7f4a_7c15) | 1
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
        _ queueID: UInt64, _ request: Request, _ id: RequestID, as command: AtomicCommand? = nil,
        deadline: Instant, hasClientDeadline: Bool = false, isHeld: Bool = false
    ) -> Bool {
        if isIdle(queueID) {
            markBusy(queueID)
            guard isHeld else { return true }
            ready.append(queueID)
        }
        queues[queueID, default: RequestQueue()].waiting.append(
            QueuedRequest(
                request: request, id: id, command: command, deadline: deadline,
                hasClientDeadline: hasClientDeadline))
        bytes += request.valueBytes
        return false
    }

    /// Records that the queue's request in flight has its reply, which lets the next request start.
    ///
    /// - Parameter version: The version that the request wrote, or `.zero`.
    package mutating func complete(
        _ queueID: UInt64, wrote version: GrepvineVersion, hasFailed: Bool = false
    ) {
        guard !queues.isEmpty, let index = queues.index(forKey: queueID) else {
            return busy.remove(queueID)
        }
        guard !queues.values[index].waiting.isEmpty else {
            queues.remove(at: index)
            return busy.remove(queueID)
        }
        queues.values[index].lastWritten = max(queues.values[index].lastWritten, version)
        queues.values[index].hasFailed = hasFailed
        ready.append(queueID)
    }

    mutating func complete(_ queueID: UInt64, after response: Response) {
        let hasFailed = if case .failure = response { true } else { false }
        complete(queueID, wrote: response.version, hasFailed: hasFailed)
    }

    /// Whether any request may be waiting for an earlier one.
    package var hasWaiting: Bool { !queues.isEmpty }

    /// Whether a queued request is ready to start.
    package var hasReady: Bool { !ready.isEmpty }

    /// Dequeues the next request that may start, with the newest version that earlier requests in
    /// its queue wrote.
    ///
    /// - Parameter deadline: The deadline of a request that starts now. After a failure, the wait
    ///   counts instead, so that a long queue does not time out once for each request.
    package mutating func takeReady(until deadline: Instant) -> (
        waiting: QueuedRequest, after: GrepvineVersion
    )? {
        guard let queueID = ready.popLast(), let index = queues.index(forKey: queueID),
            var waiting = queues.values[index].waiting.popFirst()
        else { return nil }
        if !waiting.hasClientDeadline, !queues.values[index].hasFailed {
            waiting.deadline = deadline
        }
        bytes -= waiting.request.valueBytes
        return (waiting, queues.values[index].lastWritten)
    }

    /// Dequeues the requests at the front of the queue that are identical to `request`, so that
    /// they can share its reply.
    package mutating func takeIdentical(_ queueID: UInt64, to request: Request)
        -> [ClientRead.Reader]
    {
        guard let index = queues.index(forKey: queueID) else { return [] }
        var identical: [ClientRead.Reader] = []
        while let waiting = queues.values[index].waiting.first, waiting.request == request,
            waiting.command?.isBatch != true
        {
            identical.append(ClientRead.Reader(waiting.id.withoutTicket, as: waiting.command))
            queues.values[index].waiting.removeFirst()
        }
        return identical
    }

    /// Returns the commands of the consecutive requests at the front of the queue that can run in
    /// one batch with the command that is starting on `key`.
    package func batchableCommands(
        _ queueID: UInt64, on key: GrepvineKey, atMost limit: Int = maxBatchCount,
        _ configuration: @autoclosure () -> NodeConfiguration
    ) -> [AtomicCommand] {
        guard let queue = queues[queueID] else { return [] }
        // The configuration is costly to copy, and most keys have no queue.
        let configuration = configuration()
        var commands: [AtomicCommand] = []
        var size: Int = 0
        for waiting in queue.waiting.prefix(limit) {
            guard size < Self.maxBatchBytes, waiting.request.orderedKey == key,
                let command = waiting.batchable(configuration)
            else { break }
            commands.append(command)
            size += command.size
        }
        return commands
    }

    /// Dequeues the first requests of a queue, which have joined a batch.
    mutating func take(_ count: Int, from queueID: UInt64) -> [RequestID] {
        guard let index = queues.index(forKey: queueID) else { return [] }
        return (0..<count).compactMap { _ in
            guard let waiting = queues.values[index].waiting.popFirst() else { return nil }
            bytes -= waiting.request.valueBytes
            return waiting.id.withoutTicket
        }
    }

    package static let maxBatchCount = 255
    private static let maxBatchBytes = 1 << 20

    package mutating func releaseSpareCapacity() {
        busy.releaseSpareCapacity()
        queues.releaseSpareCapacity()
    }
}

extension Request {
    /// The key by which this request is ordered; nil unless it reads or writes a single key.
    package var orderedKey: GrepvineKey? {
        switch self {
        case .trackedGet(let key, _): key
        case .get(let key, _, _, _), .set(let key, _, _, _, _, _), .delete(let key, _, _, _),
            .expire(let key, _, _), .atomic(let key, _):
            key
        default: nil
        }
    }

    /// Whether this is a plain read, a set or a delete, and is at QUORUM.
    package func isAtQuorum(_ configuration: borrowing NodeConfiguration) -> Bool {
        switch self {
        case .get(_, let level, _, .value): level ?? configuration.readConsistency == .quorum
        case .set(_, _, _, _, let level, _), .delete(_, let level, _, _):
            level ?? configuration.writeConsistency == .quorum
        default: false
        }
    }
}

extension Response {
    /// The version that this response reports for a write or atomic command; otherwise `.zero`.
    var version: GrepvineVersion {
        switch self {
        case .written(let receipt): receipt.version
        case .atomic(_, let version): version
        default: .zero
        }
    }
}
