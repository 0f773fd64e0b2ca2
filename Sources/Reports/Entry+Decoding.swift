import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineJSON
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

    /// Like `removeEncodings`, but a hash becomes a JSON object. A field that encodes a document is
    /// written as that document, and any other as a string.
    package mutating func decodeDocument(at time: WallTime) -> GrepEncodings {
        guard contentType == .hash else { return removeEncodings(at: time) }
        let hash = DecodedElements(value, of: .hash, at: time)
        var encodings: GrepEncodings = []
        let object = JSONWriter.line { json in
            for element in hash.elements {
                let (bytes, columns) = (Array(hash.text[element.range]), hash.columns(of: element))
                let name = String(decoding: bytes[columns[0]], as: UTF8.self)
                let field = bytes.dropFirst(columns[0].count + 1).withUnsafeBytes {
                    DecodedValue($0)
                }
                encodings.formUnion(field.encodings)
                let text = String(decoding: field.content ?? field.text, as: UTF8.self)
                if field.document != nil, !field.encodings.isEmpty {
                    json.member(name, literal: text)
                } else {
                    json.member(name, text)
                }
            }
        }
        value = Array(object.utf8)
        return encodings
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
