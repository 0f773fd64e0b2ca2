import GrepvineDistCore

/// The tags that a stored value carries in its own bytes (docs/internals/file-formats.md), so that
/// no copy of the value can lose them.
///
/// The header is a JSON member. Its numbers are written in punctuation, so that a search for a word
/// or a number can match only the names.
struct TagHeader: Hashable, Sendable {
    /// Where the header is.
    enum Form: Hashable, Sendable {
        /// It is the first member of the value, which is a JSON object.
        case member
        /// It is the first member of an object whose other member is the value, which is other JSON.
        case wrapper
        /// It is the last line of a value that is not JSON.
        case line
    }

    /// The generation of each tag from before the value was computed.
    var generations: Generations = [:]
    /// How long the record outlives the value, as a fallback for `getOrCompute`.
    var grace = Duration.zero

    /// The start of the member's string.
    static let signature = "<#>"
    /// The start of the member, which every value with a header contains.
    static let marker = "\"$grepvine\":\"" + signature
    /// The name of a wrapper's other member.
    static let wrappedName = "$grepvine:"

    private static let objectStart = Array(("{" + marker).utf8)
    private static let wrappedStart = Array(",\"\(wrappedName)\":".utf8)
    private static let lineStart = Array(("\n" + marker).utf8)
    private static let lineEnd = Array(("\"" + signature).utf8)
    private static let digits = Array("!#%&()*+;<=>?^|~".utf8)
    private static let separator = Array(#"\t"#.utf8)
    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")
    private static let closingBrace = UInt8(ascii: "}")

    var isEmpty: Bool { generations.isEmpty && grace == .zero }

    /// Whether stored bytes may have a header.
    static func isPresent(in bytes: [UInt8]) -> Bool {
        bytes.starts(with: objectStart)
            || bytes.last == lineEnd.last && bytes.suffix(lineEnd.count).elementsEqual(lineEnd)
    }

    /// Returns the bytes to store for a value. An empty header is left out, unless a reader would
    /// take a part of the value for one.
    func attached(to value: [UInt8], _ type: GrepvineContentType) -> [UInt8] {
        guard !isEmpty || Self.isPresent(in: value) else { return value }
        return Self.attach(text, to: value, type)
    }

    /// Returns the bytes of a value that is a miss for every keyspace.
    static func unusable(_ value: [UInt8], _ type: GrepvineContentType) -> [UInt8] {
        attach([digits[0]], to: value, type)
    }

    private static func attach(_ text: [UInt8], to value: [UInt8], _ type: GrepvineContentType)
        -> [UInt8]
    {
        let next = value.dropFirst().first { !" \t\r\n".utf8.contains($0) }
        if value.first == UInt8(ascii: "{"), next == Self.quote || next == Self.closingBrace {
            let comma = next == Self.quote ? [UInt8(ascii: ",")] : []
            let rest = comma + value.dropFirst()
            if !rest.starts(with: Self.wrappedStart) {
                return Self.objectStart + text + [Self.quote] + rest
            }
        } else if type != .json {
            return value + Self.lineStart + text + Self.lineEnd
        }
        let start = Self.objectStart + text + [Self.quote] + Self.wrappedStart
        return start + value + [Self.closingBrace]
    }

    /// The parts of stored bytes that have a header.
    struct Layout {
        let form: Form
        /// The member's string after the signature.
        fileprivate let text: Range<Int>
        /// The bytes that are not the value's.
        let ranges: [Range<Int>]

        init?(_ bytes: [UInt8]) {
            guard isPresent(in: bytes) else { return nil }
            guard bytes.starts(with: objectStart) else {
                let end = bytes.count - lineEnd.count
                guard let start = bytes.lastIndex(of: UInt8(ascii: "\n")),
                    bytes[start..<end].starts(with: lineStart)
                else { return nil }
                form = .line
                text = start + lineStart.count..<end
                ranges = [start..<bytes.count]
                return
            }
            guard let end = bytes[objectStart.count...].firstIndex(of: quote) else { return nil }
            text = objectStart.count..<end
            let rest = bytes[(end + 1)...]
            if rest.starts(with: wrappedStart), rest.last == closingBrace {
                form = .wrapper
                ranges = [0..<end + 1 + wrappedStart.count, bytes.count - 1..<bytes.count]
            } else {
                form = .member
                ranges = [1..<end + (rest.first == UInt8(ascii: ",") ? 2 : 1)]
            }
        }

        /// Removes the header from the bytes, and returns it. Returns nil if it is damaged.
        func detach(from bytes: inout [UInt8]) -> TagHeader? {
            let header = TagHeader(text: bytes[text])
            for range in ranges.reversed() { bytes.removeSubrange(range) }
            return header
        }
    }

    /// Returns the parts of stored bytes that are not the value's.
    static func ranges(in bytes: [UInt8]) -> [Range<Int>] { Layout(bytes)?.ranges ?? [] }
}

/// The member's string: the grace in milliseconds, and a tab, a generation and a name for each tag.
extension TagHeader {
    private var text: [UInt8] {
        var text = grace == .zero ? [] : Self.encoded(UInt64(grace.wholeMilliseconds))
        for (key, generation) in generations.sorted(by: { $0.key < $1.key }) {
            text += Self.separator
            text += Self.encoded(generation.clock.rawValue) + Self.encoded(generation.origin)
            for byte in TagSet.name(of: key) {
                if byte >= 0x20, byte != Self.quote, byte != Self.backslash {
                    text.append(byte)
                } else {
                    text += "\\u00\(byte < 16 ? "0" : "")\(String(byte, radix: 16))".utf8
                }
            }
        }
        return text
    }

    private init?(text: ArraySlice<UInt8>) {
        var rest = text
        if !rest.isEmpty, !rest.starts(with: Self.separator) {
            guard let milliseconds = Self.number(from: &rest) else { return nil }
            grace = Duration.milliseconds(milliseconds).clamped
        }
        while !rest.isEmpty {
            guard rest.starts(with: Self.separator) else { return nil }
            rest.removeFirst(Self.separator.count)
            guard let clock = Self.number(from: &rest), let origin = Self.number(from: &rest),
                let name = Self.name(from: &rest)
            else { return nil }
            let key = TagKey.named(name)
            guard key.bytes.count <= GrepvineKey.maxLength, clock != 0 else { return nil }
            generations[key] = GrepvineVersion(
                clock: HybridTimestamp(rawValue: clock), origin: origin)
        }
    }

    private static func encoded(_ number: UInt64) -> [UInt8] {
        (0..<16).map { (index: Int) in digits[Int((number >> (60 - 4 * index)) & 15)] }
    }

    private static func number(from text: inout ArraySlice<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for _ in 0..<16 {
            guard let byte = text.popFirst(), let digit = digits.firstIndex(of: byte) else {
                return nil
            }
            number = number << 4 | UInt64(digit)
        }
        return number
    }

    private static func name(from text: inout ArraySlice<UInt8>) -> String? {
        var name: [UInt8] = []
        while !text.starts(with: separator), let byte = text.popFirst() {
            guard byte == backslash else {
                name.append(byte)
                continue
            }
            let code = String(decoding: text.dropFirst().prefix(4), as: UTF8.self)
            guard text.first == UInt8(ascii: "u"), let escaped = UInt8(code, radix: 16) else {
                return nil
            }
            name.append(escaped)
            text = text.dropFirst(5)
        }
        return String(validating: name, as: UTF8.self)
    }
}
