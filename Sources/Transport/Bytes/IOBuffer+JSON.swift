package import GrepvineDistCore
import GrepvineJSON

/// Serialises the values of grep hits as JSON directly into an output buffer.
extension IOBuffer {
    /// Appends `text` escaped for a JSON string, without the quotes. Returns false, and appends
    /// nothing, if it is not valid UTF-8.
    package mutating func append(escapingJSON text: UnsafeRawBufferPointer) -> Bool {
        let start = count
        var escaper = JSONStringEscaper(text)
        while escaper.remaining > 0 {
            let step = min(escaper.remaining, 1024)
            let output = writer(reserving: step * JSONStringEscaper.maxExpansion)
            commit(escaper.escape(step, to: output))
        }
        if escaper.isASCII { return true }
        if String(validating: text.assumingMemoryBound(to: UInt8.self), as: UTF8.self) != nil {
            return true
        }
        truncate(to: start)
        return false
    }

    /// Appends match ranges as an array of pairs. An empty pattern matches at every offset, so
    /// these can be most of a record.
    package mutating func append(json matches: HitLineReader.Matches) {
        var matches = matches
        var separator = UInt8(ascii: "[")
        while let match = matches.next() {
            let start = writer(reserving: 44)
            (start[0], start[1]) = (separator, UInt8(ascii: "["))
            var end = start + 2
            end += writeDigits(UInt64(truncatingIfNeeded: match.lowerBound), at: end)
            end[0] = UInt8(ascii: ",")
            end += 1 + writeDigits(UInt64(truncatingIfNeeded: match.upperBound), at: end + 1)
            end[0] = UInt8(ascii: "]")
            commit(end + 1 - start)
            separator = UInt8(ascii: ",")
        }
        if separator == UInt8(ascii: "[") { append(separator) }
        append(UInt8(ascii: "]"))
    }
}
