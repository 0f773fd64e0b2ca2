import GrepvineDataTypes

/// The document of a hash or of a stream entry: a JSON object with a string for each field. Bytes
/// that are not UTF-8 are kept, so that a path can step into a field that holds a binary value.
struct FieldObject {
    private(set) var json = Array("{}".utf8)

    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")

    init(_ elements: [DecodedElements.Element], of decoded: DecodedElements) {
        add(elements, of: decoded)
    }

    init() {}

    mutating func add(_ elements: [DecodedElements.Element], of decoded: DecodedElements) {
        json.removeLast()
        for element in elements {
            let columns = decoded.columns(of: element)
            decoded.withBytes(of: element) { bytes in
                // A stream entry has its ID before the pairs.
                for name in stride(from: columns.count % 2, to: columns.count, by: 2) {
                    if json.count > 1 { json.append(UInt8(ascii: ",")) }
                    appendString(bytes[columns[name]])
                    json.append(UInt8(ascii: ":"))
                    appendString(bytes[columns[name + 1]])
                }
            }
        }
        json.append(UInt8(ascii: "}"))
    }

    private mutating func appendString(_ bytes: Slice<UnsafeRawBufferPointer>) {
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
