import GrepvineDistCore
import GrepvineJSON

extension ExportRecord {
    /// Appends the record and a line feed.
    package func appendLine(to output: inout [UInt8]) {
        JSONWriter.appendLine(to: &output) { json in
            Self.write("$key", key, to: &json)
            json.member("type", typeName)
            if let expiry { json.member("expires", expiry.milliseconds) }
            Self.write("value", value, to: &json)
        }
    }

    private static func write(_ name: String, _ bytes: [UInt8], to json: inout JSONWriter) {
        // A control character takes six bytes as an escape, so Base64 is shorter for a bitmap.
        let controls = bytes.count { $0 < 0x20 && !(0x09...0x0d).contains($0) || $0 == 0x0b }
        if controls * 8 <= bytes.count, let text = String(validating: bytes, as: UTF8.self) {
            return json.member(name, text)
        }
        var text: [UInt8] = []
        Base64.append(bytes, to: &text)
        json.object(name) { $0.member("bytes", String(decoding: text, as: UTF8.self)) }
    }
}
