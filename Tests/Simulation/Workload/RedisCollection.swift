import GrepvineDistCore

/// A collection that Redis clients change, with the commands for its type and its history. Elements
/// are added to the first key. If there is a second key, they move there before they are removed.
struct RedisCollection {
    enum Kind: String, CaseIterable {
        case list, hash, set, stream
        case sortedSet = "zset"
    }

    let kind: Kind
    let keys: [String]
    var history: CollectionChecker

    init(_ kind: Kind, keyCount: Int, allowsEviction: Bool) {
        self.kind = kind
        keys = (0..<keyCount).map { "\(RedisWorkload.prefix)\(kind.rawValue):\($0)" }
        history = CollectionChecker(allowsEviction: allowsEviction)
    }

    var lastKey: String { keys[keys.count - 1] }

    /// Returns the text of an element. A dozen of them make a collection chunked.
    static func text(of element: Int) -> String { "#\(element) of the collection" }

    /// Returns the number of an element, or nil if the text is something else, such as a stream ID.
    static func element(_ text: [UInt8]) -> Int? {
        guard text.first == UInt8(ascii: "#") else { return nil }
        return Int(String(decoding: text.dropFirst().prefix { $0 != 32 }, as: UTF8.self))
    }

    func add(_ elements: Range<Int>, _ random: inout SeededGenerator) -> [String] {
        let texts = elements.map(Self.text)
        switch kind {
        case .list: return [random.pick(["LPUSH", "RPUSH"]), keys[0]] + texts
        case .hash: return ["HSET", keys[0]] + texts.flatMap { [$0, "value"] }
        case .set: return ["SADD", keys[0]] + texts
        case .stream: return ["XADD", keys[0], "*"] + texts.flatMap { [$0, "value"] }
        case .sortedSet:
            return ["ZADD", keys[0]] + elements.flatMap { ["\($0 % 7)", Self.text(of: $0)] }
        }
    }

    func read(_ key: String) -> [String] {
        switch kind {
        case .list: ["LRANGE", key, "0", "-1"]
        case .hash: ["HGETALL", key]
        case .set: ["SMEMBERS", key]
        case .stream: ["XRANGE", key, "-", "+"]
        case .sortedSet: ["ZRANGE", key, "0", "-1"]
        }
    }

    /// Returns a command that removes and returns elements, or nil if the type has none.
    func pop(_ count: Int, _ random: inout SeededGenerator) -> [String]? {
        switch kind {
        case .list: [random.pick(["LPOP", "RPOP"]), lastKey, "\(count)"]
        case .set: ["SPOP", lastKey, "\(count)"]
        case .sortedSet: [random.pick(["ZPOPMIN", "ZPOPMAX"]), lastKey, "\(count)"]
        case .hash, .stream: nil
        }
    }

    /// Returns a command that moves one element or all of them to the second key.
    func move(_ random: inout SeededGenerator) -> [String] {
        let recent = max(0, history.elementCount - Int.random(in: 1...10, using: &random))
        return switch kind {
        case .list where random.oneIn(2): ["LMOVE"] + keys + ["LEFT", "RIGHT"]
        case .set where random.oneIn(2): ["SMOVE"] + keys + [Self.text(of: recent)]
        default: ["RENAMENX"] + keys
        }
    }
}
