import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineJSON
import GrepvineSearch

extension StoredEntry {
    /// Replaces the value by its decoded text, with grep's line numbers, and returns the encodings.
    /// A line that grep skips, such as the metadata of a stream, is left empty. A text of more than
    /// `limit` bytes is cut, and is `oversized`. A hash becomes a JSON object.
    package mutating func removeEncodings(at time: GrepvineTime, limit: Int = .max) -> GrepEncodings
    {
        let encodings: GrepEncodings
        if contentType.isCollection {
            encodings = decodeElements(at: time, limit: limit)
        } else {
            var decoded = value.withUnsafeBytes { DecodedValue($0) }
            let text = decoded.expandStrings()
            value = text.bytes
            encodings = text.encodings
        }
        guard value.count > limit else { return encodings }
        value = Array(value.prefix(limit))
        return encodings.union(.oversized)
    }

    private mutating func decodeElements(at time: GrepvineTime, limit: Int) -> GrepEncodings {
        let collection = DecodedElements(value, of: contentType, at: time)
        let isHash = contentType == .hash
        var encodings = GrepEncodings()
        var line = 0
        var produced = 0
        value = isHash && collection.elements.isEmpty ? Array("{}\n".utf8) : []
        for element in collection.elements {
            // Intermediate layers count too, which bounds the time.
            guard max(value.count, produced) <= limit else { return encodings.union(.oversized) }
            let bytes = collection.text[element.range]
            let columns = collection.columns(of: element)
            var decoded =
                isHash
                ? bytes.dropFirst(columns[0].count + 1).withUnsafeBytes { DecodedValue($0) }
                : bytes.withUnsafeBytes { DecodedValue(element: $0, columns: columns) }
            let text = decoded.expandStrings()
            encodings.formUnion(text.encodings)
            produced += decoded.size
            value += repeatElement(UInt8(10), count: element.line - line)
            if isHash {
                value += (line == 0 ? "{" : " ").utf8
                appendMember(Array(bytes.prefix(columns[0].count)), decoded, text)
                value += (element.line == collection.elements.last?.line ? "}" : ",").utf8
            } else {
                for byte in text.bytes {
                    if byte == 10 { value += #"\n"#.utf8 } else { value.append(byte) }
                }
            }
            value.append(10)
            line = element.line + 1
        }
        return encodings
    }

    /// Appends a field that encodes a document as that document, and any other as a string.
    private mutating func appendMember(_ name: [UInt8], _ field: DecodedValue, _ text: DecodedText)
    {
        func quoted(_ bytes: [UInt8]) -> String {
            JSONWriter.quoted(
                String(validating: bytes, as: UTF8.self) ?? BinaryExcerpt.escaping(bytes[...]))
        }
        value += (quoted(name) + ":").utf8
        if !text.encodings.isEmpty, field.document == field.text {
            value += text.bytes.filter { $0 != 10 }
        } else {
            value += quoted(field.content ?? text.bytes).utf8
        }
    }
}
