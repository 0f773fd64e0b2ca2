import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineTransport

extension Entry {
    /// Replaces the value by its decoded text, with grep's line numbers, and returns the encodings.
    /// A line that grep skips, such as the metadata of a stream, is left empty.
    mutating func removeEncodings() -> GrepEncodings {
        guard contentType.isCollection else {
            let decoded = value.withUnsafeBytes { DecodedValue($0) }
            value = decoded.text
            return decoded.encodings
        }
        let collection = DecodedElements(value, of: contentType, at: SystemClock.wall())
        var (encodings, line) = (GrepEncodings(), 0)
        value = []
        for element in collection.elements {
            let decoded = collection.text[element.range].withUnsafeBytes {
                DecodedValue(element: $0, columns: collection.columns(of: element))
            }
            encodings.formUnion(decoded.encodings)
            value += repeatElement(UInt8.lineFeed, count: element.line - line)
            for byte in decoded.text {
                if byte == .lineFeed { value += #"\n"#.utf8 } else { value.append(byte) }
            }
            value.append(.lineFeed)
            line = element.line + 1
        }
        return encodings
    }
}
