import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineSearch

extension Entry {
    /// Replaces the value by its decoded text, with grep's line numbers, and returns the encodings.
    /// A line that grep skips, such as the metadata of a stream, is left empty. A text of more than
    /// `limit` bytes is cut, and is `oversized`.
    package mutating func removeEncodings(at time: WallTime, limit: Int = .max) -> GrepEncodings {
        let encodings: GrepEncodings
        if contentType.isCollection {
            encodings = decodeElements(at: time, limit: limit)
        } else {
            let decoded = value.withUnsafeBytes { DecodedValue($0) }
            value = decoded.text
            encodings = decoded.encodings
        }
        guard value.count > limit else { return encodings }
        value = Array(value.prefix(limit))
        return encodings.union(.oversized)
    }

    private mutating func decodeElements(at time: WallTime, limit: Int) -> GrepEncodings {
        let collection = DecodedElements(value, of: contentType, at: time)
        var (encodings, line, produced) = (GrepEncodings(), 0, 0)
        value = []
        for element in collection.elements {
            // Intermediate layers count too, which bounds the time.
            guard max(value.count, produced) <= limit else { return encodings.union(.oversized) }
            let decoded = collection.text[element.range].withUnsafeBytes {
                DecodedValue(element: $0, columns: collection.columns(of: element))
            }
            encodings.formUnion(decoded.encodings)
            produced += decoded.size
            value += repeatElement(UInt8(10), count: element.line - line)
            for byte in decoded.text {
                if byte == 10 { value += #"\n"#.utf8 } else { value.append(byte) }
            }
            value.append(10)
            line = element.line + 1
        }
        return encodings
    }
}
