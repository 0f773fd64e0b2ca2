import GrepvineReports
import GrepvineTransport

/// A row of the crossing table: a data type in one of its two stored forms.
struct ValueKind: Hashable, CustomStringConvertible {
    /// A data type, named as `TYPE` names it.
    enum DataType: String, CaseIterable {
        case string, hash, list, set, zset, stream

        /// Whether a JSON record or report may give a value of this type that name.
        func isNamed(_ name: String) -> Bool {
            self == .string ? ["bytes", "text"].contains(name) : name == rawValue
        }
    }

    let type: DataType
    /// Whether a collection is stored in chunks, or a string is too large for a shared buffer.
    let isLarge: Bool

    static let all = DataType.allCases.flatMap { type in
        [false, true].map { ValueKind(type: type, isLarge: $0) }
    }

    var description: String {
        "\(isLarge ? (type == .string ? "large" : "chunked") : "small") \(type)"
    }

    /// Returns the key of this kind in a group of keys, such as `plain:hash.large`.
    func key(in group: String) -> String { "\(group):\(type).\(isLarge ? "large" : "small")" }
}

/// The expected contents of one key, and the Redis commands that write and read them.
///
/// Every type is modelled as a sequence of numbered elements. A string has one element per line.
struct ModelValue {
    let kind: ValueKind
    let key: String
    /// The numbers of the elements, ascending. Empty if the key must not exist.
    var elements: [Int] = []
    var hasExpiry = false

    /// A pattern that matches the start of every element. The backslash is escaped in the stored
    /// form of a collection, which a search must not expose.
    static let pattern = #"e[0-9]{7} App\\Jobs"#

    /// Returns the part of an element that `pattern` matches.
    static func label(_ number: Int) -> String { #"e\#(1_000_000 + number) App\Jobs"# }

    private static let padding = " " + String(repeating: "x", count: 1000)

    var exists: Bool { !elements.isEmpty }

    /// The number of elements in a new value: about 500 bytes if small, and 150 KB if large.
    var initialCount: Int { kind.isLarge ? 150 : 30 }

    /// Whether the type defines the order of its elements.
    var isOrdered: Bool { kind.type != .hash && kind.type != .set }

    private func text(_ number: Int) -> String {
        Self.label(number) + (kind.isLarge ? Self.padding : "")
    }

    /// Returns the string that consists of these elements.
    func lines(_ numbers: [Int]) -> String { numbers.map { text($0) + "\n" }.joined() }

    /// Returns the commands that append elements atomically.
    func commands(adding numbers: [Int]) -> [[String]] {
        switch kind.type {
        case .string: return [["APPEND", key, lines(numbers)]]
        case .hash: return [["HSET", key] + numbers.flatMap { ["f\($0)", text($0)] }]
        case .list: return [["RPUSH", key] + numbers.map(text)]
        case .set: return [["SADD", key] + numbers.map(text)]
        case .zset: return [["ZADD", key] + numbers.flatMap { ["\($0)", text($0)] }]
        case .stream:
            let entries = numbers.map { ["XADD", key, "\($0)-1", "f", text($0)] }
            return entries.count == 1 ? entries : [["MULTI"]] + entries + [["EXEC"]]
        }
    }

    /// The command that removes the first element, or nil if the type has none.
    var removeFirstCommand: [String]? {
        guard let first = elements.first else { return nil }
        switch kind.type {
        case .string: return nil
        case .hash: return ["HDEL", key, "f\(first)"]
        case .list: return ["LPOP", key]
        case .set: return ["SREM", key, text(first)]
        case .zset: return ["ZPOPMIN", key]
        case .stream: return ["XTRIM", key, "MAXLEN", "\(elements.count - 1)"]
        }
    }

    var readCommand: [String] {
        switch kind.type {
        case .string: ["GET", key]
        case .hash: ["HGETALL", key]
        case .list: ["LRANGE", key, "0", "-1"]
        case .set: ["SMEMBERS", key]
        case .zset: ["ZRANGE", key, "0", "-1", "WITHSCORES"]
        case .stream: ["XRANGE", key, "-", "+"]
        }
    }

    var lengthCommand: [String] {
        switch kind.type {
        case .string: ["STRLEN", key]
        case .hash: ["HLEN", key]
        case .list: ["LLEN", key]
        case .set: ["SCARD", key]
        case .zset: ["ZCARD", key]
        case .stream: ["XLEN", key]
        }
    }

    /// What one element adds to the reply to `lengthCommand`.
    var elementLength: Int { kind.type == .string ? text(0).utf8.count + 1 : 1 }

    /// Returns how a reply to `readCommand` differs from the model, or nil if it does not.
    func difference(from reply: RESPValue) -> String? {
        if case .error(let message) = reply { return "\(readCommand[0]) failed: \(message)" }
        let found = rows(in: reply)
        let expected = elements.map(row)
        if isOrdered ? found == expected : Set(found) == Set(expected) {
            if found.count == expected.count { return nil }
        }
        let unexpected = Set(found).subtracting(expected).count
        return "\(readCommand[0]) returned \(found.count) elements, \(unexpected) of them "
            + "unexpected; the model has \(expected.count)"
    }

    /// Returns the strings that represent one element in a reply to `readCommand`.
    private func row(_ number: Int) -> [String] {
        switch kind.type {
        case .string: [text(number) + "\n"]
        case .list, .set: [text(number)]
        case .hash: ["f\(number)", text(number)]
        case .zset: [text(number), "\(number)"]
        case .stream: ["\(number)-1", "f", text(number)]
        }
    }

    private func rows(in reply: RESPValue) -> [[String]] {
        if kind.type == .string, case .bulk(let bytes) = reply {
            return bytes.slices(of: elementLength).map { [String(decoding: $0, as: UTF8.self)] }
        }
        return reply.strings.slices(of: row(0).count).map(Array.init)
    }
}

extension Array {
    /// Splits the array into consecutive slices of `size` elements. The last may be shorter.
    func slices(of size: Int) -> [ArraySlice<Element>] {
        stride(from: 0, to: count, by: size).map { self[$0...].prefix(size) }
    }
}

extension RESPValue {
    /// The strings and integers in a reply, with nested arrays flattened.
    var strings: [String] {
        switch self {
        case .array(let items): items.flatMap(\.strings)
        case .integer(let number): ["\(number)"]
        default: text.map { [$0] } ?? []
        }
    }
}
