import GrepvineDistCore

/// An element of a hash, list, set or sorted set. Collections are stored as text that people and
/// grep can read: one element per line, followed by a tab and the field's value or the member's
/// score. Tabs, line feeds and backslashes in the data are escaped as `\t`, `\n` and `\\`.
struct CollectionElement: Hashable, Sendable {
    var name: [UInt8]
    var value: [UInt8]?
    /// The expiry time of a hash field, if it has one.
    var expiry: WallTime?

    init(_ name: [UInt8], _ value: [UInt8]? = nil, expiry: WallTime? = nil) {
        self.name = name
        self.value = value
        self.expiry = expiry
    }
}

/// Encodes and decodes the line-based text format in which collections are stored.
enum CollectionTextCodec {
    static let tab = UInt8(ascii: "\t")
    static let lineFeed = UInt8(ascii: "\n")
    static let backslash = UInt8(ascii: "\\")

    static func encode(_ elements: [CollectionElement]) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(elements.reduce(0) { $0 + $1.name.count + ($1.value?.count ?? 0) + 2 })
        for element in elements {
            append(element.name, to: &text)
            if element.value != nil || element.expiry != nil {
                text.append(tab)
                append(element.value ?? [], to: &text)
            }
            if let expiry = element.expiry {
                text.append(tab)
                text += String(expiry.milliseconds).utf8
            }
            text.append(lineFeed)
        }
        return text
    }

    static func encode(members: [ScoredMember]) -> [UInt8] {
        var text: [UInt8] = []
        for member in members {
            append(member.member, to: &text)
            if member.score > 0, member.score < 1e15, let integer = Int(exactly: member.score) {
                appendColumn(integer, to: &text)
            } else {
                text.append(tab)
                text += member.score.shortestText.utf8
            }
            text.append(lineFeed)
        }
        return text
    }

    static func append(_ part: [UInt8], to text: inout [UInt8]) {
        guard part.contains(where: { $0 == tab || $0 == lineFeed || $0 == backslash }) else {
            text += part
            return
        }
        for byte in part {
            switch byte {
            case tab: text += [backslash, UInt8(ascii: "t")]
            case lineFeed: text += [backslash, UInt8(ascii: "n")]
            case backslash: text += [backslash, backslash]
            default: text.append(byte)
            }
        }
    }

    /// Appends a tab and the decimal digits of a number that is not negative.
    static func appendColumn(_ number: Int, to text: inout [UInt8]) {
        text.append(tab)
        let start = text.count
        var rest = number
        repeat {
            text.append(UInt8(ascii: "0") + UInt8(rest % 10))
            rest /= 10
        } while rest > 0
        var (low, high) = (start, text.count - 1)
        while low < high {
            text.swapAt(low, high)
            (low, high) = (low + 1, high - 1)
        }
    }

    /// Decodes the elements of a collection. Decoding never fails: a missing final line feed is
    /// tolerated and surplus columns are ignored.
    static func decode(_ text: [UInt8]) -> [CollectionElement] {
        var elements: [CollectionElement] = []
        var element = CollectionElement([])
        var parts = 0
        var start = 0
        var index = 0
        var isEscaped = false
        while index < text.count {
            let byte = text[index]
            if byte == backslash {
                isEscaped = true
                index += 2
                continue
            }
            if byte == tab || byte == lineFeed {
                set(&element, parts, part(text[start..<index], isEscaped))
                (start, isEscaped) = (index + 1, false)
                parts += 1
                if byte == lineFeed {
                    elements.append(element)
                    (element, parts) = (CollectionElement([]), 0)
                }
            }
            index += 1
        }
        if parts > 0 || start < text.count {
            set(&element, parts, part(text[start...], isEscaped))
            elements.append(element)
        }
        return elements
    }

    private static func set(_ element: inout CollectionElement, _ position: Int, _ part: [UInt8]) {
        switch position {
        case 0: element.name = part
        case 1: element.value = part
        case 2: element.expiry = Int64(decimal: part).map { WallTime(milliseconds: $0) }
        default: break
        }
    }

    private static func part(_ bytes: ArraySlice<UInt8>, _ isEscaped: Bool)
        -> [UInt8]
    {
        guard isEscaped else { return Array(bytes) }
        var part: [UInt8] = []
        var index = bytes.startIndex
        while index < bytes.endIndex {
            if bytes[index] == backslash {
                index += 1
                guard index < bytes.endIndex else { break }
                part.append(unescaped(bytes[index]))
            } else {
                part.append(bytes[index])
            }
            index += 1
        }
        return part
    }

    /// Returns the byte that a backslash followed by `byte` stands for.
    static func unescaped(_ byte: UInt8) -> UInt8 {
        switch byte {
        case UInt8(ascii: "t"): tab
        case UInt8(ascii: "n"): lineFeed
        default: byte
        }
    }
}

/// Finds the index of an element by name. It uses linear search for a few lookups and builds a
/// dictionary for many.
struct ElementNameIndex {
    private var table: [[UInt8]: Int]?

    init(_ elements: [CollectionElement], expectedLookups count: Int) {
        guard count > 4 else { return }
        table = Dictionary(
            elements.enumerated().map { ($1.name, $0) }, uniquingKeysWith: { first, _ in first })
    }

    func position(of name: [UInt8], in elements: [CollectionElement]) -> Int? {
        table.map { $0[name] } ?? elements.firstIndex { $0.name == name }
    }

    /// Records the index of an element that was appended.
    mutating func insert(_ name: [UInt8], at position: Int) { table?[name] = position }
}

extension AtomicCommand {
    /// Returns the elements of a collection, or none if the key does not exist. Throws WRONGTYPE
    /// for a value of another type.
    static func elements(
        _ value: StoredValue?, _ type: ContentType
    ) throws(CommandFailure) -> [CollectionElement] {
        guard let value else { return [] }
        guard value.contentType == type else { throw .wrongType }
        return switch value.parsed {
        case .elements(let elements)?: elements
        case .members(let members)?: members.map(\.element)
        case .edited(let lines)?: CollectionTextCodec.decode(lines.encoded)
        case .stream(let stream)?: CollectionTextCodec.decode(stream.text)
        case .table(let table)?: CollectionTextCodec.decode(table.text)
        case .list?, nil: CollectionTextCodec.decode(value.bytes)
        }
    }

    /// Stores the elements and keeps the key's expiry. An empty collection deletes the key.
    static func store(
        _ elements: [CollectionElement], _ type: ContentType, in value: inout StoredValue?
    ) {
        guard !elements.isEmpty else {
            value = nil
            return
        }
        value = StoredValue(.elements(elements), type, expiry: value?.expiry)
    }

    /// Implements HSCAN, SSCAN and ZSCAN for an unchunked collection: returns all matches in one
    /// reply, with cursor 0.
    static func scan(
        _ elements: [CollectionElement], _ arguments: CommandArguments,
        _ reply: (CollectionElement) -> [CommandReply]
    ) throws(CommandFailure) -> CommandReply {
        guard (try arguments.integer(1)) >= 0 else {
            throw CommandFailure(text: "ERR invalid cursor")
        }
        var pattern: [UInt8]?
        var index = 2
        var hasValues = true
        while index < arguments.count {
            switch try arguments.option(index) {
            case "MATCH": pattern = try arguments[index + 1]
            case "COUNT": _ = try arguments.integer(index + 1)
            case "NOVALUES", "NOSCORES":
                hasValues = false
                index -= 1
            default: throw .syntax
            }
            index += 2
        }
        let glob = pattern.map(RedisGlob.simplified)
        if let text = glob.flatMap(RedisGlob.lengthError) { throw CommandFailure(text: text) }
        let found = elements.filter { element in
            glob.map { RedisGlob.matches($0[...], element.name[...]) } ?? true
        }
        return .array([
            .text("0"),
            .array(found.flatMap { hasValues ? reply($0) : [.bytes($0.name)] }),
        ])
    }

    /// Implements HRANDFIELD and ZRANDMEMBER, which take `[COUNT [WITHVALUES | WITHSCORES]]`.
    static func randomElements(
        _ elements: [CollectionElement], _ arguments: CommandArguments, _ context: Context,
        _ value: (CollectionElement) -> CommandReply
    ) throws(CommandFailure) -> CommandReply {
        guard arguments.count > 1 else {
            let position = randomIndexes(1, of: elements.count, context).first
            return position.map { .bytes(elements[$0].name) } ?? .null
        }
        let picked = randomIndexes(try randomCount(arguments), of: elements.count, context)
        guard arguments.count > 2 else { return .array(picked.map { .bytes(elements[$0].name) }) }
        guard arguments.count == 3, ["WITHVALUES", "WITHSCORES"].contains(try arguments.option(2))
        else {
            throw .syntax
        }
        return .pairs(picked.flatMap { [.bytes(elements[$0].name), value(elements[$0])] })
    }

    /// The maximum number of random elements that a command such as HRANDFIELD returns for a
    /// negative count, which allows repeats.
    private static let maxRandomCount = 1 << 20

    static func randomCount(_ arguments: CommandArguments) throws(CommandFailure) -> Int {
        let count = try arguments.count(1)
        guard count >= -maxRandomCount else {
            throw CommandFailure(
                text: "ERR value is out of range, the minimum is \(-maxRandomCount)")
        }
        return count
    }

    /// Returns `count` random indexes below `total`; a negative `count` allows repeats. The
    /// command's timestamp is the seed, so the result is the same on any node that executes the
    /// command.
    static func randomIndexes(_ count: Int, of total: Int, _ context: Context) -> [Int] {
        guard total > 0 else { return [] }
        let seed = UInt64(bitPattern: context.now.milliseconds &* 1000 &+ context.microseconds)
        let random = { (number: Int, bound: Int) in
            // Mix in odd constants, because a zero seed or index would make the product zero.
            let hash = FastHash.fold(
                seed ^ 0x9e37_79b9_7f4a_7c15, UInt64(number) &+ 0xbf58_476d_1ce4_e5b9)
            return Int(hash % UInt64(bound))
        }
        if count < 0 { return (0..<min(-count, maxRandomCount)).map { random($0, total) } }
        // A partial Fisher-Yates shuffle that stores only the indexes that were swapped.
        var moved: [Int: Int] = [:]
        return (0..<min(count, total)).map { index in
            let other = index + random(index, total - index)
            let picked = moved[other] ?? other
            moved[other] = moved[index] ?? index
            return picked
        }
    }
}
