import GrepvineDistCore

/// What each connection has asked about each key and not been answered yet. What one connection
/// asks about one key takes effect, and is answered, in its order, because each request about it
/// begins when the one before has its answer. Requests about other keys do not wait
/// (docs/decisions/0032).
struct KeyOrder {
    /// A request whose turn has not come.
    struct Waiting {
        let request: Request
        let id: RequestID
        let deadline: Instant
    }

    /// What follows the request of a line that is under way.
    private struct Line {
        var waiting: [Waiting] = []
        /// The first that waits.
        var next = 0
        /// The newest version that the connection wrote since the line began.
        var written = Version.zero

        var first: Waiting? { next < waiting.count ? waiting[next] : nil }

        mutating func removeFirst() {
            next += 1
            if next == waiting.count { (waiting, next) = ([], 0) }
        }
    }

    /// Lines with a request under way, by a hash of connection and key. Two keys with one hash
    /// would wait for one another, which does no harm.
    private var busy = LineSet()
    /// The busy lines in which a request has had to wait.
    private var lines: [UInt64: Line] = [:]
    /// Lines whose next request may begin.
    private var ready: [UInt64] = []
    /// Bytes of the values that wait.
    private(set) var bytes = 0

    /// The name of a line, never 0.
    static func line(of session: UInt64, _ key: Key) -> UInt64 {
        line(of: session, key.bytes.span.bytes)
    }

    static func line(of session: UInt64, _ key: RawSpan) -> UInt64 {
        Mix.hash(key, seed: session) | 1
    }

    /// Nothing of the line is under way.
    func isFree(_ line: UInt64) -> Bool { !busy.contains(line) }

    /// A request of a free line begins.
    mutating func open(_ line: UInt64) { busy.insert(line) }

    /// True when the request may begin now; otherwise it is kept for later.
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

    /// The request of the line that was under way is answered.
    ///
    /// - Parameter wrote: the version that it wrote, if any.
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

    /// Some request that has waited may begin.
    var hasReady: Bool { !ready.isEmpty }

    /// The next request that may begin, and the newest version that was written before it.
    mutating func takeReady() -> (waiting: Waiting, after: Version)? {
        guard let line = ready.popLast(), let index = lines.index(forKey: line),
            let waiting = lines.values[index].first
        else { return nil }
        lines.values[index].removeFirst()
        bytes -= waiting.request.valueBytes
        return (waiting, lines.values[index].written)
    }

    /// Requests of a line that ask the same as the one that begins now: they share its answer.
    mutating func takeEqual(_ line: UInt64, to request: Request) -> [RequestID] {
        guard let index = lines.index(forKey: line) else { return [] }
        var equal: [RequestID] = []
        while let waiting = lines.values[index].first, waiting.request == request {
            equal.append(RequestID(session: waiting.id.session, number: waiting.id.number))
            lines.values[index].removeFirst()
        }
        return equal
    }

    /// Operations that wait behind one that begins now, without anything else in between: they are
    /// done in one step with it.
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
    /// The key whose requests keep their order; nil for what is about no single key.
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
    /// What it says was written; `.zero` for nothing.
    var version: Version {
        switch self {
        case .written(let receipt): receipt.version
        case .operated(_, let version): version
        default: .zero
        }
    }
}
