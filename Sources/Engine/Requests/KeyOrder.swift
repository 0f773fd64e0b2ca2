import GrepvineDistCore

/// Executes a connection's requests for the same key in order (decision 0032).
///
/// Each pair of connection and key has a queue, and a request starts only when the previous one in
/// its queue has its reply. Requests for other keys do not wait.
struct KeyOrder {
    /// A request that is waiting for earlier requests on the same connection and key.
    struct Waiting {
        let request: Request
        let id: RequestID
        let deadline: Instant
    }

    /// The requests that wait behind the one in flight for a connection and key.
    private struct Line {
        var waiting: [Waiting] = []
        /// The index of the first request in `waiting` that has not been started.
        var next = 0
        /// The newest version that the connection has written to the key since this queue was
        /// created.
        var written = Version.zero

        var first: Waiting? { next < waiting.count ? waiting[next] : nil }

        mutating func removeFirst() {
            next += 1
            if next == waiting.count { (waiting, next) = ([], 0) }
        }
    }

    /// The IDs of the queues that have a request in flight. An ID is a hash of connection and key;
    /// a collision only makes unrelated requests wait for each other.
    private var busy = LineSet()
    /// The busy queues in which a request has had to wait, by ID.
    private var lines: [UInt64: Line] = [:]
    /// The IDs of the queues whose next request may start.
    private var ready: [UInt64] = []
    /// Total size in bytes of the values and commands that are queued.
    private(set) var bytes = 0

    /// Returns the queue ID for a connection and key. It is never 0.
    static func line(of session: UInt64, _ key: Key) -> UInt64 {
        line(of: session, key.bytes.span.bytes)
    }

    static func line(of session: UInt64, _ key: RawSpan) -> UInt64 {
        Mix.hash(key, seed: session) | 1
    }

    /// Whether the queue has no request in flight.
    func isFree(_ line: UInt64) -> Bool { !busy.contains(line) }

    /// Marks an idle queue as having a request in flight.
    mutating func open(_ line: UInt64) { busy.insert(line) }

    /// Returns true if the request may start now. Otherwise queues the request and returns false.
    mutating func enter(
        _ line: UInt64, _ request: Request, _ id: RequestID, deadline: Instant
    ) -> Bool {
        guard !isFree(line) else {
            open(line)
            return true
        }
        lines[line, default: Line()].waiting.append(
            Waiting(request: request, id: id, deadline: deadline))
        bytes += request.valueBytes
        return false
    }

    /// Records that the queue's request in flight has its reply, which lets the next request start.
    ///
    /// - Parameter version: The version that the request wrote, or `.zero`.
    mutating func answered(_ line: UInt64, wrote version: Version) {
        guard !lines.isEmpty, let index = lines.index(forKey: line) else {
            return busy.remove(line)
        }
        guard lines.values[index].first != nil else {
            lines.remove(at: index)
            return busy.remove(line)
        }
        lines.values[index].written = max(lines.values[index].written, version)
        ready.append(line)
    }

    /// Whether a queued request is ready to start.
    var hasReady: Bool { !ready.isEmpty }

    /// Dequeues the next request that may start, with the newest version that earlier requests in
    /// its queue wrote.
    mutating func takeReady() -> (waiting: Waiting, after: Version)? {
        guard let line = ready.popLast(), let index = lines.index(forKey: line),
            let waiting = lines.values[index].first
        else { return nil }
        lines.values[index].removeFirst()
        bytes -= waiting.request.valueBytes
        return (waiting, lines.values[index].written)
    }

    /// Dequeues the requests at the front of the queue that are identical to `request`, so that
    /// they can share its reply.
    mutating func takeEqual(_ line: UInt64, to request: Request) -> [RequestID] {
        guard let index = lines.index(forKey: line) else { return [] }
        var equal: [RequestID] = []
        while let waiting = lines.values[index].first, waiting.request == request {
            equal.append(RequestID(session: waiting.id.session, number: waiting.id.number))
            lines.values[index].removeFirst()
        }
        return equal
    }

    /// Dequeues the consecutive atomic commands at the front of the queue, so that they run in one
    /// batch with the command that is starting.
    mutating func takeOperations(_ line: UInt64) -> [(operation: Operation, id: RequestID)] {
        guard let index = lines.index(forKey: line) else { return [] }
        var taken: [(Operation, RequestID)] = []
        var size = 0
        while taken.count < Self.mostTogether, size < Self.bytesTogether,
            let waiting = lines.values[index].first,
            case .operate(_, let operation) = waiting.request, operation.mayJoin
        {
            taken.append(
                (operation, RequestID(session: waiting.id.session, number: waiting.id.number)))
            size += operation.size
            lines.values[index].removeFirst()
        }
        bytes -= size
        return taken
    }

    private static let mostTogether = 255
    private static let bytesTogether = 1 << 20

    mutating func giveBackRoom() {
        busy.giveBackRoom()
        lines.giveBackRoom()
    }
}

extension Request {
    /// The key by which this request is ordered; nil unless it reads or writes a single key.
    var orderedKey: Key? {
        switch self {
        case .get(let key, _, _), .set(let key, _, _, _, _, _), .delete(let key, _, _),
            .expire(let key, _, _), .operate(let key, _):
            key
        default: nil
        }
    }

    fileprivate var valueBytes: Int {
        switch self {
        case .set(_, let value, _, _, _, _): value.count
        case .operate(_, let operation): operation.size
        default: 0
        }
    }
}

extension Response {
    /// The version that this response reports for a write or atomic command; otherwise `.zero`.
    var version: Version {
        switch self {
        case .written(let receipt): receipt.version
        case .operated(_, let version): version
        default: .zero
        }
    }
}
