import CLines
import GrepvineDistCore

/// An element of a hash, list, set or sorted set. Collections are stored as text that people and
/// grep can read: one element per line, followed by a tab and the field's value or the member's
/// score. Tabs, line feeds and backslashes in the data are escaped as `\t`, `\n` and `\\`.
struct CollectionElement: Equatable, Sendable {
    var name: [UInt8]
    var value: [UInt8]?
    /// The expiry time of a hash field, if it has one.
    var expiry: GrepvineTime?

    init(_ name: [UInt8], _ value: [UInt8]? = nil, expiry: GrepvineTime? = nil) {
        self.name = name
        self.value = value
        self.expiry = expiry
    }
}

/// Encodes and decodes the line-based text format in which collections are stored.
enum CollectionTextCodec {
    static var tab: UInt8 { UInt8(ascii: "\t") }
    static var lineFeed: UInt8 { UInt8(ascii: "\n") }
    static var backslash: UInt8 { UInt8(ascii: "\\") }

    static func encode(_ elements: [CollectionElement]) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(elements.reduce(0) { $0 + $1.name.count + ($1.value?.count ?? 0) + 2 })
        for element in elements { append(element, to: &text) }
        return text
    }

    static func line(_ element: CollectionElement) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(element.name.count + (element.value?.count ?? 0) + 2)
        append(element, to: &text)
        return text
    }

    static func append(_ element: CollectionElement, to text: inout [UInt8]) {
        text += escaped(element.name)
        if element.value != nil || element.expiry != nil {
            text.append(tab)
            text += escaped(element.value ?? [])
        }
        if let expiry = element.expiry {
            text.append(tab)
            text += expiry.milliseconds.decimal
        }
        text.append(lineFeed)
    }

    /// Appends a column and the tab or line feed after it.
    static func append(_ column: ArraySlice<UInt8>, endingWith end: UInt8, to text: inout [UInt8]) {
        let start: Int = text.count
        // The pointer does not escape, and the search stays within the text.
        unsafe column.withUnsafeBufferPointer { unsafe text.append(contentsOf: $0) }
        if unsafe grepvine_plain_end(text, start, text.count) < text.count {
            text.replaceSubrange(start..., with: escaped(Array(column)))
        }
        text.append(end)
    }

    /// Returns the value of a hash field, without decoding its name.
    static func value(on line: ArraySlice<UInt8>) -> [UInt8] {
        var index: Int = line.startIndex + columnLength(of: line) + 1
        return index < line.endIndex ? column(in: line, at: &index) : []
    }

    static func escaped(_ part: [UInt8]) -> [UInt8] {
        // The C functions stay within the given length, and write one more byte for each escape.
        let count = unsafe grepvine_count_escapes(part, part.count)
        guard count > 0 else { return part }
        return unsafe Array(unsafeUninitializedCapacity: part.count + count) { text, length in
            length = unsafe grepvine_escape(part, part.count, text.baseAddress)
        }
    }

    /// Appends a tab and the decimal digits of a number that is not negative.
    static func appendColumn(_ number: Int, to text: inout [UInt8]) {
        text.append(tab)
        text.append(decimal: UInt64(number))
    }

    /// Decodes the elements of a collection. Decoding never fails: a missing final line feed is
    /// tolerated and surplus columns are ignored.
    static func decode(_ text: [UInt8]) -> [CollectionElement] {
        var elements: [CollectionElement] = []
        decode(text[...], into: &elements)
        return elements
    }

    static func decode(_ text: ArraySlice<UInt8>, into elements: inout [CollectionElement]) {
        var index = text.startIndex
        while index < text.endIndex { elements.append(element(in: text, at: &index)) }
    }

    static func element(_ line: ArraySlice<UInt8>) -> CollectionElement {
        var index = line.startIndex
        return element(in: line, at: &index)
    }

    /// Decodes the line at `index`, and advances `index` past it.
    private static func element(in text: ArraySlice<UInt8>, at index: inout Int)
        -> CollectionElement
    {
        var element = CollectionElement([])
        var number = 0
        while true {
            let part = column(in: text, at: &index)
            switch number {
            case 0: element.name = part
            case 1: element.value = part
            case 2: element.expiry = Int64(decimal: part).map { GrepvineTime(milliseconds: $0) }
            default: break
            }
            let isLast = index == text.endIndex || text[index] == lineFeed
            index += 1
            number += 1
            if isLast { return element }
        }
    }

    /// Decodes the column at `index`, and advances `index` to the tab or line feed that ends it.
    static func column(in text: ArraySlice<UInt8>, at index: inout Int) -> [UInt8] {
        // The C functions stay within the given length, and an escape is longer than its byte.
        unsafe text[index...].withUnsafeBufferPointer { rest in
            let length = unsafe grepvine_column_end(rest.baseAddress, 0, rest.count)
            index += length
            return unsafe Array(unsafeUninitializedCapacity: length) { bytes, count in
                count = unsafe grepvine_unescape(rest.baseAddress, length, bytes.baseAddress)
            }
        }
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

extension AtomicCommand {
    /// Implements HSCAN, SSCAN and ZSCAN.
    static func scan(_ type: GrepvineContentType) -> Handler {
        { (value, arguments, context) throws(CommandFailure) in
            let table = try TableValue(value, type, context)
            guard let cursor = UInt64(exactly: try arguments.integer(1)) else {
                throw .error("ERR invalid cursor")
            }
            var glob: [UInt8]? = nil
            var count: Int = 10
            var hasValues: Bool = type != .set
            var reader = OptionReader(arguments, from: 2)
            while let option = try reader.next() {
                switch option {
                case "MATCH": glob = RedisGlob.simplified(try reader.bytes())
                case "COUNT": count = try reader.count()
                case "NOVALUES", "NOSCORES": hasValues = false
                default: throw .syntax
                }
            }
            if let text = glob.flatMap(RedisGlob.lengthError) { throw .error(text) }
            let page = try table.page(from: NameHashSortKey(number: cursor), count: count)
            var found: [CommandReply] = []
            for element in page.elements
            where glob.map({ RedisGlob.matches($0[...], element.name[...]) }) ?? true {
                found.append(.bytes(element.name))
                if hasValues { found.append(.bytes(element.value ?? [])) }
            }
            return .array([.bytes(page.cursor.encoded), .array(found)])
        }
    }

    /// Implements HRANDFIELD, SRANDMEMBER and ZRANDMEMBER, which take `[COUNT [WITHVALUES |
    /// WITHSCORES]]`.
    static func randomElements(_ type: GrepvineContentType) -> Handler {
        { (value, arguments, context) throws(CommandFailure) in
            let table = try TableValue(value, type, context)
            let count = arguments.count > 1 ? try arguments.count(1) : 1
            guard count >= -maxRandomCount else {
                throw .error("ERR value is out of range, the minimum is \(-maxRandomCount)")
            }
            let hasValues = arguments.count > 2
            if hasValues {
                guard type != .set, arguments.count == 3,
                    ["WITHVALUES", "WITHSCORES"].contains(try arguments.option(2))
                else { throw .syntax }
            }
            let picked = try table.elements(at: randomIndexes(count, of: table.count, context))
            guard arguments.count > 1 else { return picked.first.map { .bytes($0.name) } ?? .null }
            guard hasValues else { return .array(picked.map { .bytes($0.name) }) }
            return .pairs(
                picked.flatMap { element -> [CommandReply] in
                    let value: CommandReply =
                        type == .hash ? reply(element) : .double(ScoredMember(element).score)
                    return [.bytes(element.name), value]
                })
        }
    }

    /// The maximum number of random elements that a command such as HRANDFIELD returns for a
    /// negative count, which allows repeats.
    private static let maxRandomCount = 1 << 20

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
