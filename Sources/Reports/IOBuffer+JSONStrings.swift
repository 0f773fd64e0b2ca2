import GrepvineJSON
package import GrepvineTransport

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
}
