/// The kinds of JSON escape sequence with which a string can be spelled in an unexpected way. The
/// index lists the blocks that have each kind, because their trigrams do not show which strings
/// they contain.
struct JSONEscapes {
    /// `\/`.
    private var hasSlash = false
    /// `\u0000` to `\u007f`.
    private var hasASCII = false
    /// Any other `\u`.
    private var hasUnicode = false

    /// Finds the escapes in a text. An escaped backslash may be mistaken for the start of one.
    init(in text: UnsafeRawBufferPointer) {
        var index = 0
        while true {
            index = unsafe text.first(of: UInt8(ascii: "\\"), from: index, to: text.count) + 1
            guard index < text.count else { return }
            unsafe add(UnsafeRawBufferPointer(rebasing: text[index...]))
        }
    }

    /// Finds the escapes that could be part of a spelling of `string`.
    init(spelling string: [UInt8]) {
        hasSlash = string.contains(UInt8(ascii: "/"))
        hasASCII = true
        hasUnicode = string.contains { $0 >= 0x80 }
    }

    private mutating func add(_ escape: UnsafeRawBufferPointer) {
        if unsafe escape[0] == UInt8(ascii: "/") { hasSlash = true }
        guard unsafe escape[0] == UInt8(ascii: "u"), escape.count >= 4 else { return }
        let zero = UInt8(ascii: "0")
        if unsafe escape[1] == zero && escape[2] == zero && escape[3] <= UInt8(ascii: "7") {
            hasASCII = true
        } else {
            hasUnicode = true
        }
    }

    func forEachMarker(_ body: (Trigram) -> Void) {
        if hasSlash { body(.escapedSlashMarker) }
        if hasASCII { body(.escapedASCIIMarker) }
        if hasUnicode { body(.escapedUnicodeMarker) }
    }
}
