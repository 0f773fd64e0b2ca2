import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Replies that must leave in the order of their commands although owners answer in any order.
/// Empty nearly always: what can be answered at once goes straight to the output.
///
/// Each key of a command is answered by itself: the parts of all commands stand in one row, and a
/// part's number is what its request is known by.
struct ReplyQueue {
    struct Part {
        let form: RESPForm
        /// Which the connection spoke when the command came: a HELLO behind it changes nothing.
        let version: RESPVersion
        /// No part of the same command follows.
        var isLast: Bool
        /// Bytes of the answer; what it is expected to have before it is there.
        var size: Int
        var answer: Answer?
        /// The command that it is the last part of.
        var command: AskedCommand?
        /// The client wants no reply (CLIENT REPLY).
        var isSilent = false
    }

    // In one piece elsewhere, because every part has room for an answer and few ever hold one.
    indirect enum Answer {
        case response(Response)
        /// For DBSIZE and SCAN.
        case page(KeysPage)
        /// For CLIENT LIST.
        case text(String)
        /// The reply in its final form, for commands that were answered at once.
        case bytes([UInt8])
        /// Ends a command that was given up before all of its keys were asked for.
        case end
    }

    /// With so many parts open nothing more is begun, nor with so many bytes under way.
    private static let most = (parts: 1024, bytes: 8 << 20)

    private var parts: [Part] = []
    private var head = 0
    /// The number of the part at `head`.
    private var first: UInt64 = 0
    /// Parts of the oldest command that are known to be answered.
    private var answered = 0
    /// Commands whose last part is here.
    private var whole = 0
    /// Bytes of all parts.
    private var bytes = 0
    /// What comes now gets no reply.
    var isSilent = false

    var isEmpty: Bool { head == parts.count }

    var count: Int { parts.count - head }

    /// An answer waits for nothing but its turn.
    var isReady: Bool { head < parts.count && parts[head].answer != nil }

    /// Whether more may be begun beside what waits.
    var hasRoom: Bool { count < Self.most.parts && bytes < Self.most.bytes }

    /// The number that the next part gets.
    var next: UInt64 { first &+ UInt64(count) }

    mutating func append(
        _ form: RESPForm, _ version: RESPVersion, isLast: Bool = true, size: Int = 0
    ) {
        append(Part(form: form, version: version, isLast: isLast, size: size))
    }

    /// Appends a command of one part, which waits for its answer.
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

    /// What came last waits for an answer.
    mutating func note(_ command: AskedCommand) {
        let last = parts.count - 1
        if case .none = parts[last].answer { parts[last].command = command }
    }

    /// No more keys of the latest command are asked for.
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

    /// An answer has come. False for numbers that are over.
    mutating func receive(_ answer: Answer, size: Int = 0, _ number: UInt64) -> Bool {
        guard let index = index(of: number) else { return false }
        parts[index].answer = answer
        bytes += size - parts[index].size
        parts[index].size = size
        return true
    }

    /// Ends a command of one part whose answer has just come, when it is the oldest one: the answer
    /// need not wait here. Nil when it must.
    @inline(__always)
    mutating func end(_ number: UInt64) -> (version: RESPVersion, command: AskedCommand?)? {
        guard number == first, !isEmpty, !isReady, !parts[head].isSilent else { return nil }
        let (version, command) = (parts[head].version, parts[head].command)
        bytes -= parts[head].size
        whole -= 1
        advance(by: 1)
        return (version, command)
    }

    /// Where a part stands that has no answer yet.
    private func index(of number: UInt64) -> Int? {
        let place = number &- first
        guard place < UInt64(count), parts[head + Int(place)].answer == nil else { return nil }
        return head + Int(place)
    }

    /// The grep that a number belongs to, unless it is over.
    func waitingGrep(_ number: UInt64) -> GrepCollection? {
        guard let index = index(of: number), case .grep(let grep) = parts[index].form else {
            return nil
        }
        return grep
    }

    /// What is to be done to the value that a number waits for.
    func waitingReading(_ number: UInt64) -> (operation: Operation, key: Key)? {
        guard let index = index(of: number),
            case .reading(let operation, let key) = parts[index].form
        else { return nil }
        return (operation, key)
    }

    /// Some grep is not over.
    var waitsForGrep: Bool {
        parts[head...].contains { part in
            if part.answer == nil, case .grep = part.form { true } else { false }
        }
    }

    /// How many parts the oldest command has, once each has its answer: look at them and `remove`
    /// them.
    mutating func oldest() -> Int? {
        while answered < count, parts[head + answered].answer != nil {
            answered += 1
            if parts[head + answered - 1].isLast { return answered }
        }
        return nil
    }

    /// How many parts of a command lead the row, answered, whose last one is not here yet: it has
    /// more of them than may wait at once.
    var begunOnly: Int { whole == 0 ? answered : 0 }

    /// The part at a place of the row, oldest first.
    subscript(place: Int) -> Part { parts[head + place] }

    /// The oldest parts were replied to.
    mutating func remove(_ count: Int) {
        for index in head..<head + count {
            bytes -= parts[index].size
            if parts[index].isLast { whole -= 1 }
            // The place stays for a while, its value must not.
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

    /// Whatever still comes is for nobody.
    mutating func removeAll() { remove(count) }
}

/// How the answers to a command become its reply.
enum RESPForm {
    case get
    case ok
    /// How many of the keys had a live value.
    case existing
    case values
    case length
    case type
    case remaining(milliseconds: Bool)
    case expiryTime(milliseconds: Bool)
    /// PERSIST: whether there was an expiry to take away.
    case persisted
    /// What an operation that only reads makes of the value.
    indirect case reading(Operation, of: Key)
    /// As an atomic operation says it.
    case operation
    /// EXEC, and whatever else answers an array or none.
    case transaction
    /// WATCH: the version is remembered.
    case watched
    case keyCount
    /// CLIENT LIST.
    case clients
    /// CLIENT KILL of an address.
    case killed
    indirect case keys(KeyFilter)
    /// KEYS.
    case allKeys
    /// RANDOMKEY.
    case anyKey
    indirect case grep(GrepCollection)
    case explanation
}

extension RESPForm {
    var isWatched: Bool { if case .watched = self { true } else { false } }

    var isOfKill: Bool { if case .killed = self { true } else { false } }

    var isTransaction: Bool { if case .transaction = self { true } else { false } }
}
