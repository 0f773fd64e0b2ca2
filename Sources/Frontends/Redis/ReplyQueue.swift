import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Keeps a connection's replies in command order although responses arrive in any order. While the
/// queue is empty, immediate replies bypass it.
///
/// A command has one part per request, usually one per key. Parts are numbered consecutively, and a
/// part's number identifies its request.
struct ReplyQueue {
    /// The slot for the result of one request.
    struct Part {
        let form: RESPForm
        /// The protocol version when the command was received. A later HELLO does not affect it.
        let version: RESPVersion
        /// True for the last part of a command.
        var isLast: Bool
        /// Size of the result in bytes, or an estimate until the result arrives.
        var size: Int
        var answer: Answer?
        /// Timing information for the command, set on its last part only.
        var command: AskedCommand?
        /// True if the reply is discarded (CLIENT REPLY).
        var isSilent = false
    }

    // The result of one part. It is boxed to keep `Part` small, because few parts ever store a
    // result.
    indirect enum Answer {
        case response(Response)
        /// The result of a key scan or count.
        case page(KeysPage)
        /// The text of CLIENT LIST or CLIENT INFO.
        case text(String)
        /// An already encoded reply, from a command that completed immediately.
        case bytes([UInt8])
        /// Terminates a command that failed before all of its requests were sent.
        case end
    }

    /// No new request starts once the queue holds this many parts or bytes.
    private static let most = (parts: 1024, bytes: 8 << 20)

    private var parts: [Part] = []
    private var head = 0
    /// The number of the part at `head`.
    private var first: UInt64 = 0
    /// Number of leading parts of the oldest command that are known to have a result.
    private var answered = 0
    /// Number of commands whose last part is in the queue.
    private var whole = 0
    /// Total size of all parts in bytes.
    private var bytes = 0
    /// If true, the replies of newly appended parts are discarded (CLIENT REPLY).
    var isSilent = false

    var isEmpty: Bool { head == parts.count }

    var count: Int { parts.count - head }

    /// True if the oldest part has its result.
    var isReady: Bool { head < parts.count && parts[head].answer != nil }

    /// True if the queue is below its limits, so that another request may start.
    var hasRoom: Bool { count < Self.most.parts && bytes < Self.most.bytes }

    /// The number that the next appended part will get.
    var next: UInt64 { first &+ UInt64(count) }

    mutating func append(
        _ form: RESPForm, _ version: RESPVersion, isLast: Bool = true, size: Int = 0
    ) {
        append(Part(form: form, version: version, isLast: isLast, size: size))
    }

    /// Appends a single-part command that is waiting for its result.
    @inline(__always)
    mutating func append(
        _ form: RESPForm, _ version: RESPVersion, size: Int, of command: AskedCommand
    ) {
        append(Part(form: form, version: version, isLast: true, size: size, command: command))
    }

    mutating func append(ready reply: [UInt8]) {
        append(
            Part(form: .get, version: .two, isLast: true, size: reply.count, answer: .bytes(reply)))
    }

    /// Attaches timing information to the newest part if it is still waiting for its result.
    mutating func note(_ command: AskedCommand) {
        let last = parts.count - 1
        if case .none = parts[last].answer { parts[last].command = command }
    }

    /// Terminates the newest command without sending its remaining requests.
    mutating func endCommand(_ form: RESPForm, _ version: RESPVersion) {
        append(Part(form: form, version: version, isLast: true, size: 0, answer: .end))
    }

    @inline(__always)
    private mutating func append(_ part: consuming Part) {
        bytes += part.size
        if part.isLast { whole += 1 }
        part.isSilent = isSilent
        parts.append(part)
    }

    /// Stores the result of part `number`. Returns false if that part is not waiting for one.
    mutating func receive(_ answer: Answer, size: Int = 0, _ number: UInt64) -> Bool {
        guard let index = index(of: number) else { return false }
        parts[index].answer = answer
        bytes += size - parts[index].size
        parts[index].size = size
        return true
    }

    /// Removes a single-part command if it is the oldest one, so that the caller can write its
    /// reply directly. Returns nil if the result must go through the queue.
    @inline(__always)
    mutating func end(_ number: UInt64) -> (version: RESPVersion, command: AskedCommand?)? {
        guard number == first, !isEmpty, !isReady, !parts[head].isSilent else { return nil }
        let (version, command) = (parts[head].version, parts[head].command)
        bytes -= parts[head].size
        whole -= 1
        advance(by: 1)
        return (version, command)
    }

    /// Returns the index in `parts` of part `number`, or nil if that part is not waiting for a
    /// result.
    private func index(of number: UInt64) -> Int? {
        let place = number &- first
        guard place < UInt64(count), parts[head + Int(place)].answer == nil else { return nil }
        return head + Int(place)
    }

    /// Returns the reply buffer of part `number` if it is a running GREP.
    func waitingGrep(_ number: UInt64) -> GrepCollection? {
        guard let index = index(of: number), case .grep(let grep) = parts[index].form else {
            return nil
        }
        return grep
    }

    /// Returns the read-only command and its key if part `number` is waiting for the value to
    /// evaluate it on.
    func waitingReading(_ number: UInt64) -> (operation: Operation, key: Key)? {
        guard let index = index(of: number),
            case .reading(let operation, let key) = parts[index].form
        else { return nil }
        return (operation, key)
    }

    /// True if any GREP in the queue is still running.
    var waitsForGrep: Bool {
        parts[head...].contains { part in
            if part.answer == nil, case .grep = part.form { true } else { false }
        }
    }

    /// Returns the number of parts of the oldest command if all have results, otherwise nil. The
    /// caller encodes them and then calls `remove(_:)`.
    mutating func oldest() -> Int? {
        while answered < count, parts[head + answered].answer != nil {
            answered += 1
            if parts[head + answered - 1].isLast { return answered }
        }
        return nil
    }

    /// Number of leading parts with results, if the oldest command's last part is not queued yet;
    /// otherwise 0. This happens when a command has more keys than fit in the queue.
    var begunOnly: Int { whole == 0 ? answered : 0 }

    /// The part at the given offset from the oldest one.
    subscript(place: Int) -> Part { parts[head + place] }

    /// Removes the oldest `count` parts.
    mutating func remove(_ count: Int) {
        for index in head..<head + count {
            bytes -= parts[index].size
            if parts[index].isLast { whole -= 1 }
            // Release the result now, because the slot is reclaimed only later.
            parts[index].answer = nil
        }
        advance(by: count)
    }

    private mutating func advance(by count: Int) {
        head += count
        first &+= UInt64(count)
        answered = 0
        if head == parts.count || head >= 1024 {
            parts.removeFirst(head)
            head = 0
        }
    }

    /// Removes all parts. Results that arrive for them later are ignored.
    mutating func removeAll() { remove(count) }
}

/// Specifies how the results of a command's requests are encoded as its RESP reply.
enum RESPForm {
    case get
    case ok
    /// The number of keys that existed.
    case existing
    case values
    case length
    case type
    case remaining(milliseconds: Bool)
    case expiryTime(milliseconds: Bool)
    /// PERSIST: 1 if a TTL was removed, otherwise 0.
    case persisted
    /// The result of evaluating a read-only command on the fetched value.
    indirect case reading(Operation, of: Key)
    /// A `CommandReply`, encoded as it is.
    case operation
    /// Like `commandReply`, but null is encoded as a null array, as for EXEC and BLPOP.
    case transaction
    /// WATCH: replies OK and records the key's version.
    case watched
    case keyCount
    /// The text of CLIENT LIST or CLIENT INFO.
    case clients
    /// `CLIENT KILL ip:port`: OK, or an error if no client matched.
    case killed
    indirect case keys(KeyFilter)
    /// KEYS: an array of all matching key names.
    case allKeys
    /// RANDOMKEY: one key name, or null.
    case anyKey
    indirect case grep(GrepCollection)
    case explanation
}

extension RESPForm {
    var isWatched: Bool { if case .watched = self { true } else { false } }

    var isOfKill: Bool { if case .killed = self { true } else { false } }

    var isTransaction: Bool { if case .transaction = self { true } else { false } }
}
