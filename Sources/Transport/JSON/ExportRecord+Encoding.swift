package import GrepvineDistCore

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
        guard let text = String(validating: bytes, as: UTF8.self) else {
            return json.member(name, data: bytes)
        }
        json.member(name, text)
    }
}
