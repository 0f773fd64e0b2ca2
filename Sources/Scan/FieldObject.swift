import GrepvineDataTypes
import GrepvineSearch

/// The document of a hash or of a stream entry: a JSON object with a string for each field. Bytes
/// that are not UTF-8 are kept, so that a path can step into a field that holds a binary value.
/// A field with a byte order mark is its text.
struct FieldObject {
    private(set) var json = Array("{}".utf8)

    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")

    init(_ elements: [DecodedElements.Element], of decoded: DecodedElements) {
        add(elements, of: decoded)
    }

    init() {}

    /// - Parameter hidesNames: Whether to begin each name with NUL, so that only a wildcard finds it.
    mutating func add(
        _ elements: [DecodedElements.Element], of decoded: DecodedElements, hidesNames: Bool = false
    ) {
        json.removeLast()
        for element in elements {
            let columns = decoded.columns(of: element)
            decoded.withBytes(of: element) { bytes in
                // A stream entry has its ID before the pairs.
                for name in stride(from: columns.count % 2, to: columns.count, by: 2) {
                    if json.count > 1 { json.append(UInt8(ascii: ",")) }
                    let start = json.count + 1
                    appendString(bytes[columns[name]])
                    if hidesNames { json.insert(contentsOf: #"\u0000"#.utf8, at: start) }
                    json.append(UInt8(ascii: ":"))
                    appendString(bytes[columns[name + 1]])
                }
            }
        }
        json.append(UInt8(ascii: "}"))
    }

    private mutating func appendString(_ field: Slice<UnsafeRawBufferPointer>) {
        let bytes = UnsafeRawBufferPointer(rebasing: field)
        guard let text = MarkedText(bytes), text.isValid else { return appendQuoted(bytes) }
        text.bytes.withUnsafeBytes { appendQuoted($0) }
    }

    private mutating func appendQuoted(_ bytes: UnsafeRawBufferPointer) {
        json.append(Self.quote)
        for byte in bytes {
            if byte < 0x20 {
                json += (byte < 0x10 ? #"\u000"# : #"\u00"#).utf8
                json += String(byte, radix: 16).utf8
            } else {
                if byte == Self.quote || byte == Self.backslash { json.append(Self.backslash) }
                json.append(byte)
            }
        }
        json.append(Self.quote)
    }
}
