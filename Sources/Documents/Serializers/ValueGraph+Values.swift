import GrepvineJSON

/// The JSON forms that all serialisers share.
extension ValueGraph.Value {
    static let null = literal("null")
    /// Conversion to decimal takes quadratic time, so integers are limited to 8,192 bits.
    private static let maxIntegerBytes = 1024

    static func literal(_ json: String) -> Self {
        Self(kind: .literal, bytes: ArraySlice(json.utf8))
    }
    static func bool(_ flag: Bool) -> Self { literal(flag ? "true" : "false") }
    static func integer(_ number: some BinaryInteger) -> Self { literal(String(number)) }
    static func string(_ bytes: ArraySlice<UInt8>) -> Self { Self(kind: .string, bytes: bytes) }
    static func text(_ text: String) -> Self { string(ArraySlice(text.utf8)) }
    static func array(_ items: [ValueGraph.ID]) -> Self { Self(kind: .array, items: items) }
    static func map(_ items: [ValueGraph.ID]) -> Self { Self(kind: .map, items: items) }
    static func alias(_ target: ValueGraph.ID) -> Self { Self(kind: .alias, items: [target]) }

    static func float(_ number: some FloatingPoint & LosslessStringConvertible) -> Self {
        if number.isFinite { return literal(number.description) }
        return text(number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity")
    }

    /// Returns a number that is given as text, with all its digits if JSON allows the spelling.
    static func number(_ text: String) throws(TranscodingError) -> Self {
        var tokenizer = JSONTokenizer(Array(text.utf8), maxDepth: 1)
        if (try? tokenizer.nextValue()) == .number, tokenizer.range.count == text.utf8.count {
            return literal(text)
        }
        return float(try required(Double(text)))
    }

    /// Returns the integer with a little-endian `magnitude`.
    static func integer(magnitude: ArraySlice<UInt8>, isNegative: Bool) throws(TranscodingError)
        -> Self
    {
        guard magnitude.count <= maxIntegerBytes else { throw .oversized }
        // Groups of 16 decimal digits, the least significant first.
        let base = 10_000_000_000_000_000
        var groups = [0]
        for byte in magnitude.reversed() {
            var carry = Int(byte)
            for index in groups.indices {
                (carry, groups[index]) = (groups[index] << 8 + carry).quotientAndRemainder(
                    dividingBy: base)
            }
            if carry > 0 { groups.append(carry) }
        }
        let head = (isNegative ? "-" : "") + String(groups.removeLast())
        return literal(head + groups.reversed().map { ISO8601.digits($0, 16) }.joined())
    }
}
