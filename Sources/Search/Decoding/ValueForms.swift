import CVectors
import GrepvineDocuments

/// The forms that a value may have besides its stored bytes. Each case includes those before it. A
/// probe decompresses nothing, so it may report a form that does not exist, but never omits one.
package enum ValueForms: UInt8, Sendable {
    case plain
    /// The value has escaped quotation marks or line ends, as most log records do. They matter to
    /// few patterns.
    case quoted
    /// The value has other JSON escapes.
    case escaped
    /// The value has a compressed stream, base64, a byte order mark or the strings of Kryo, or is
    /// serialized.
    case encoded

    /// Creates the case whose raw value is in the two lowest bits.
    @inline(__always)
    package init(bits: UInt8) { self = Self(rawValue: bits & 3) ?? .encoded }

    /// Probes a string, or one column of an element.
    package init(of bytes: UnsafeRawBufferPointer) {
        if unsafe Self.mayBeWrapped(bytes)
            || Base64Run.first(in: bytes, from: 0, hasStream: { _ in true }) != nil
            || KryoText.exists(in: bytes)
        {
            self = .encoded
        } else if let first = unsafe JSONEscapes.first(in: bytes, from: 0) {
            let other = unsafe JSONEscapes.first(in: bytes, from: first) {
                let last = unsafe Unicode.Scalar(bytes[$0.end - 1])
                return last != "\"" && last != "n" && last != "r"
            }
            let php = unsafe bytes.first(of: UInt8(ascii: ":"), then: 0x5c, after: 1) {
                unsafe Self.followsPHPLength($0 + 1, in: bytes)
            }
            self = php != nil ? .encoded : other == nil ? .quoted : .escaped
        } else {
            self = .plain
        }
    }

    /// Probes a string that is text and not encoded; returns nil for any other. Most such strings
    /// take a single pass.
    package init?(ofText bytes: UnsafeRawBufferPointer) {
        if bytes.count >= 16 {
            let text = unsafe grepvine_classify_text(bytes.address(0), bytes.count)
            // Streams and Kryo's strings have other bytes, and base64 has letters of both cases.
            if text.is_unescaped_ascii, unsafe !Serializer.mayHaveWritten(bytes),
                unsafe !text.has_capital
                    || Base64Run.candidate(in: bytes, from: 0, Base64Run.minWholeLength) == nil
            {
                self = .plain
                return
            }
        }
        self = unsafe Self(of: bytes)
        guard self != .encoded, unsafe !bytes.isBinary else { return nil }
    }

    /// Returns false unless a value may be compressed, serialized, marked or base64 as a whole.
    static func mayBeWrapped(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe StreamHeader.exists(in: bytes) || isMarkedOrSerialized(bytes)
            || Base64Run.leading(bytes, hasStream: { _ in true }) != nil
    }

    @inline(__always)
    private static func isMarkedOrSerialized(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe MarkedText.begins(bytes) || Serializer.mayHaveWritten(bytes)
    }

    /// Probes the stored lines of a collection, in which each backslash is doubled.
    package init(ofStoredElements bytes: UnsafeRawBufferPointer) {
        self = .encoded
        guard unsafe bytes.isText(0..<bytes.count),
            unsafe Base64Run.candidate(in: bytes, from: 0, Base64Run.minWholeLength) == nil,
            unsafe !Self.hasEncodedColumn(bytes)
        else { return }
        var forms = Self.plain
        var next = 0
        var field = 0
        while let index = unsafe JSONEscapes.first(in: bytes, from: next) {
            next = index + 2
            if unsafe bytes[index + 1] == 0x5c {
                if unsafe Self.followsPHPLength(index, in: bytes) { return }
                forms = .escaped
            } else if unsafe bytes[index + 1] == UInt8(ascii: "n") {
                // An escaped line feed ends each field and value of a stream entry.
                if unsafe Self.isMarkedOrSerialized(bytes.part(field..<index)) { return }
                field = next
            }
        }
        self = forms
    }

    private static func hasEncodedColumn(_ lines: UnsafeRawBufferPointer) -> Bool {
        var start = 0
        var lineEnd = -1
        while start < lines.count {
            if start > lineEnd { lineEnd = unsafe lines.lineFeed(from: start, to: lines.count) }
            let end = unsafe lines.first(of: 9, from: start, to: lineEnd)
            if unsafe isMarkedOrSerialized(lines.part(start..<end)) { return true }
            start = end + 1
        }
        return false
    }

    /// Returns whether an escape follows a length, as in `s:4:\"name\"`, the output of PHP's
    /// `serialize` within a JSON string.
    @inline(__always)
    private static func followsPHPLength(_ index: Int, in bytes: UnsafeRawBufferPointer) -> Bool {
        let colon = UInt8(ascii: ":")
        guard index > 3, unsafe bytes[index - 1] == colon else { return false }
        var start = index - 2
        while start > 1, unsafe bytes[start] &- 0x30 < 10 { start -= 1 }
        return unsafe bytes[start] == colon && "sO".utf8.contains(bytes[start - 1])
    }
}
