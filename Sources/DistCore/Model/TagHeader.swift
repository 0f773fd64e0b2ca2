/// The tags that a stored value carries in its own bytes (docs/internals/file-formats.md), so that
/// no copy of the value can lose them.
///
/// The header is a JSON member. Its numbers are written in punctuation, so that a search for a word
/// or a number can match only the names.
package struct TagHeader: Hashable, Sendable {
    /// Where the header is.
    package enum Form: Hashable, Sendable {
        /// It is the first member of the value, which is a JSON object.
        case member
        /// It is the first member of an object whose other member is the value, which is other JSON.
        case wrapper
        /// It is the last line of a value that is not JSON.
        case line
    }

    /// The generation of each tag from before the value was computed.
    package var generations: [GrepvineKey: GrepvineVersion]
    /// How long the record outlives the value, as a fallback for `getOrCompute`.
    package var grace: Duration

    /// The start of the member's string.
    package static let signature = "<#>"
    /// The start of the member, which every value with a header contains.
    package static let marker = "\"$grepvine\":\"" + signature
    /// The name of a wrapper's other member.
    package static let wrappedName = "$grepvine:"

    private static let objectStart = Array(("{" + marker).utf8)
    private static let wrappedStart = Array(",\"\(wrappedName)\":".utf8)
    private static let lineStart = Array(("\n" + marker).utf8)
    private static let lineEnd = Array(("\"" + signature).utf8)
    private static let digits = Array("!#%&()*+;<=>?^|~".utf8)
    private static let separator = Array(#"\t"#.utf8)
    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")
    private static let closingBrace = UInt8(ascii: "}")

    package init(generations: [GrepvineKey: GrepvineVersion] = [:], grace: Duration = .zero) {
        self.generations = generations
        self.grace = grace
    }

    package var isEmpty: Bool { generations.isEmpty && grace == .zero }

    /// Whether stored bytes may have a header.
    package static func isPresent(in bytes: [UInt8]) -> Bool {
        unsafe bytes.withUnsafeBytes { unsafe isPresent(in: $0) }
    }

    package static func isPresent(in bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe bytes.starts(with: objectStart)
            || bytes.last == lineEnd.last && bytes.suffix(lineEnd.count).elementsEqual(lineEnd)
    }

    /// Returns the bytes to store for a value. An empty header is left out, unless a reader would
    /// take a part of the value for one.
    package func attached(to value: [UInt8], _ type: GrepvineContentType) -> [UInt8] {
        guard !isEmpty || Self.isPresent(in: value) else { return value }
        return Self.attach(text, to: value, type)
    }

    /// Returns the bytes of a value that is a miss for every keyspace.
    package static func unusable(_ value: [UInt8], _ type: GrepvineContentType) -> [UInt8] {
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
    package struct Layout {
        package let form: Form
        /// The member's string after the signature.
        fileprivate let text: Range<Int>
        /// The bytes that are not the value's.
        private let ranges: [Range<Int>]

        package init?(_ bytes: [UInt8]) {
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
        package func detach(from bytes: inout [UInt8]) -> TagHeader? {
            let header = TagHeader(text: bytes[text])
            remove(from: &bytes)
            return header
        }

        fileprivate func remove(from bytes: inout [UInt8]) {
            for range in ranges.reversed() { bytes.removeSubrange(range) }
        }
    }
}

/// The member's string: the grace in milliseconds, and a tab, a generation and a name for each tag.
extension TagHeader {
    private var text: [UInt8] {
        var text = grace == .zero ? [] : Self.encoded(UInt64(grace.wholeMilliseconds))
        for (key, generation) in generations.sorted(by: { $0.key < $1.key }) {
            text += Self.separator
            text += Self.encoded(generation.clock.rawValue) + Self.encoded(generation.origin)
            for byte in key.bytes[TagKey.prefix.count...] {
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
        self.init()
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

/// What a search reads of a string that has a `TagHeader`, in place of the stored bytes.
package enum TagView: Sendable {
    /// The bytes that the application has written.
    case value
    /// The names of the tags, one on each line.
    case names

    /// Returns the bytes to search, or nil if the string has no header.
    package func bytes(of stored: UnsafeRawBufferPointer) -> [UInt8]? {
        guard unsafe TagHeader.isPresent(in: stored) else { return nil }
        var bytes = unsafe Array(stored)
        guard let layout = TagHeader.Layout(bytes) else { return nil }
        guard self == .names else {
            layout.remove(from: &bytes)
            return bytes
        }
        let tags = layout.detach(from: &bytes)?.generations.keys.sorted() ?? []
        let names = tags.map { $0.bytes[TagKey.prefix.count...] }
        return Array(names.joined(separator: [UInt8(ascii: "\n")]))
    }
}
