/// What one client wants done to one key in one step: a pure function from what the key holds to
/// what it will hold, and an answer. Owners agree on each step, so nobody writes in between (C1).
///
/// It is a command of the Redis protocol without its key: `INCRBY hits 5` is `incrby 5` on `hits`.
package struct Operation: Hashable, Sendable {
    /// The name in lower case, then the arguments.
    package let words: [[UInt8]]

    package init(_ words: [[UInt8]]) { self.words = words }

    package init(_ words: String...) { self.words = words.map { Array($0.utf8) } }

    /// Writes the key once more as it is, whatever it holds, and so ends what was promised to an
    /// operation that nobody goes on with. The answer is the value.
    package static let settle = Operation([])

    package var isSettling: Bool { words.isEmpty }

    /// Whether it can be done in one step with others (`init(together:if:)`).
    package var mayJoin: Bool {
        !isScript && !isSettling && !isCollectionRead && name != "together"
    }

    /// A script with its arguments, which needs an interpreter: `eval TEXT ARGUMENT…`.
    package var isScript: Bool { words.count > 1 && words[0].elementsEqual("eval".utf8) }

    /// In bytes.
    package var size: Int { words.reduce(0) { $0 + $1.count } }

    package var name: String { words.first.map { String(decoding: $0, as: UTF8.self) } ?? "" }

    /// What the function may go by apart from the value.
    package struct Context: Sendable {
        package var now: WallTime
        /// Beyond `now`, below 1,000. No two operations of a node have the same time, for scripts
        /// make names of it.
        package var microseconds: Int64
        /// In bytes; what an operation makes may not be longer.
        package var longestValue: Int
        /// The version of the value or its tombstone; `.zero` when nothing is known of the key, and
        /// nil when it was changed since it was read.
        package var version: Version?

        package init(
            now: WallTime, microseconds: Int64 = 0, longestValue: Int, version: Version? = nil
        ) {
            self.now = now
            self.microseconds = microseconds
            self.longestValue = longestValue
            self.version = version
        }
    }

    typealias Function =
        @Sendable (inout StoredValue?, Arguments, Context) throws(OperationError) -> OperationReply

    /// Every operation that has a name in the Redis protocol.
    package static let commands: [OperationCommand] =
        strings + bits + expiries + hashes + hashFields + hashExpiries + lists + sets + sortedSets
        + streams + groups + places + estimates + dumps

    private static let table: [String: Function] = Dictionary(
        uniqueKeysWithValues: commands.map { ($0.name, $0.function) } + [("together", together)])

    package static func isKnown(_ name: String) -> Bool { table[name] != nil }

    private static let readers = Set(commands.lazy.filter { !$0.isWrite }.map(\.name))

    /// Whether it may change the value. It may also find that there is nothing to change.
    package var mayWrite: Bool { !Self.readers.contains(name) && !isCollectionRead }

    /// Changes the value, or answers an error and leaves it as it is.
    package func apply(to value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard !isSettling else { return value.map { .bytes($0.bytes) } ?? .null }
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let count = push(to: &value, context) { return .count(count) }
        return apply(toLinesOf: &value, context) ?? applyToAll(of: &value, context)
    }

    /// Applies the operation as one of several on a key, so that a collection is parsed only once.
    package func apply(amongOthersTo value: inout StoredValue?, _ context: Context)
        -> OperationReply
    {
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let reply = apply(toLinesOf: &value, context) { return reply }
        if name != "together" { value?.unfold() }
        return apply(to: &value, context)
    }

    /// With everything that there is read into elements.
    func applyToAll(of value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard let function = Self.table[name] else {
            return .error("ERR '\(name)' is no operation on a key")
        }
        var changed = value
        do throws(OperationError) {
            let reply = try function(&changed, Arguments(words), context)
            guard changed?.isLonger(than: context.longestValue) != true else {
                return .error(
                    "ERR the value would have \(changed?.bytes.count ?? 0) bytes, the limit is"
                        + " \(context.longestValue) (max-value-size); nothing was written")
            }
            value = changed
            return reply
        } catch {
            value?.wanted = error.wanted
            return error.wanted.isEmpty ? .error(error.text) : .null
        }
    }
}

/// Why an operation changed nothing.
struct OperationError: Error {
    let text: String
    /// Pieces of a collection without which it cannot be done: it is called again with them.
    let wanted: [[UInt8]]

    init(text: String) { (self.text, wanted) = (text, []) }

    init(wanted: [[UInt8]]) { (text, self.wanted) = ("ERR pieces are missing", wanted) }

    static let syntax = OperationError(text: "ERR syntax error")
    static let notInteger = OperationError(
        text: "ERR value is not an integer or out of range")
    static let wrongCount = OperationError(text: "ERR wrong number of arguments")
    static let notPositive = OperationError(
        text: "ERR value is out of range, must be positive")
    static let notFloat = OperationError(text: "ERR value is not a valid float")
    static let wrongType = OperationError(
        text: "WRONGTYPE Operation against a key holding the wrong kind of value")
}

/// The words behind the name of an operation, counted from 1. Asking for one that is missing is an
/// error of whoever sent it.
struct Arguments {
    private let words: [[UInt8]]

    init(_ words: [[UInt8]]) { self.words = words }

    /// With the name.
    var count: Int { words.count }

    var name: String { String(decoding: words[0], as: UTF8.self) }

    subscript(index: Int) -> [UInt8] {
        get throws(OperationError) {
            guard index < words.count else { throw .wrongCount }
            return words[index]
        }
    }

    func slice(_ first: Int, count: Int) throws(OperationError) -> [[UInt8]] {
        guard first + count <= words.count else { throw .wrongCount }
        return Array(words[first..<first + count])
    }

    /// With the name.
    var all: [[UInt8]] { words }

    /// The words from one place to the end.
    func rest(_ first: Int) -> ArraySlice<[UInt8]> { words.dropFirst(first) }

    /// Names and what belongs to each.
    func areInPairs() throws(OperationError) {
        guard count % 2 == 1 else {
            throw OperationError(text: "ERR wrong number of arguments for '\(name)' command")
        }
    }

    /// An option in capitals.
    func option(_ index: Int) throws(OperationError) -> String {
        String(decoding: try self[index].prefix(16), as: UTF8.self).uppercased()
    }

    /// A number as a count or a place in memory: what is too large is cut.
    func count(_ index: Int) throws(OperationError) -> Int { Int(clamping: try integer(index)) }

    func integer(_ index: Int) throws(OperationError) -> Int64 {
        guard let number = Int64(decimal: try self[index]) else { throw .notInteger }
        return number
    }
}

extension Int64 {
    /// A number as Redis writes it: digits without zeroes in front, and perhaps a minus sign.
    package init?(decimal text: [UInt8]) {
        guard (1...20).contains(text.count), text[0] != UInt8(ascii: "+"),
            let number = Int64(String(decoding: text, as: UTF8.self)),
            String(number).utf8.elementsEqual(text)
        else { return nil }
        self = number
    }
}
