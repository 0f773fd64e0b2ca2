package import GrepvineDistCore
import GrepvineJSON

/// One line of `grepvine export`: a key with its content type, expiry time and value.
///
///     {"$key":"greeting","type":"text","expires":1800000000000,"value":"hello\n"}
///
/// The first member is `$key`, which distinguishes a record from a plain document. A key or value
/// that is not text is written as `{"bytes":"BASE64"}`. `expires` is optional and counts
/// milliseconds since the Unix epoch. `type` is `bytes` if it is absent.
package struct ExportRecord: Hashable, Sendable {
    /// The reason why a line that begins like a record is not one.
    package struct FormatError: Error, Hashable, Sendable {
        package let reason: String
    }

    /// The key, without the prefix of an import. `GrepvineKey.isValid` has not been checked.
    package var key: [UInt8]
    /// The type of a string or of an unchunked collection; never an internal type.
    package var contentType: GrepvineContentType
    package var expiry: GrepvineTime?
    package var value: [UInt8]

    package init(
        key: [UInt8], contentType: GrepvineContentType, expiry: GrepvineTime?, value: [UInt8]
    ) {
        self.key = key
        self.contentType = contentType
        self.expiry = expiry
        self.value = value
    }

    /// Whether `line` begins with `{"$key"`, apart from white space.
    package static func isRecord(_ line: UnsafeRawBufferPointer) -> Bool {
        var cursor = unsafe JSONCursor(line)
        return cursor.skip("{") && cursor.skip("\"")
            && keyName.indices.allSatisfy { cursor.byte(at: cursor.index + $0) == keyName[$0] }
    }

    /// Parses a line for which `isRecord` is true.
    package init(parsing line: [UInt8]) throws(FormatError) {
        self.init(key: [], contentType: .bytes, expiry: nil, value: [])
        var seen: [String] = []
        do {
            var json = try JSONReader(line, maxDepth: 2)
            guard json.nextValue() == .object else { throw Self.invalid("expected an object") }
            while json.nextMember() {
                let name = String(decoding: json.string.prefix(40), as: UTF8.self)
                guard !seen.contains(name) else { throw Self.invalid("\(name) occurs twice") }
                seen.append(name)
                try readMember(name, &json)
            }
        } catch {
            throw error as? FormatError ?? FormatError(reason: "\(error)")
        }
        for name in ["$key", "value"] where !seen.contains(name) {
            throw Self.invalid("\(name) is missing")
        }
    }

    /// The value of the member `type`: a name, or the decimal tag of a type that has none.
    package var typeName: String {
        Self.types.first { $0.type == contentType }?.name ?? "\(contentType.rawValue)"
    }

    private static let keyName = Array(#"$key""#.utf8)
    private static let types: [(name: String, type: GrepvineContentType)] = [
        ("bytes", .bytes), ("text", .text), ("json", .json), ("hash", .hash), ("list", .list),
        ("set", .set), ("zset", .sortedSet), ("stream", .stream),
    ]

    private mutating func readMember(_ name: String, _ json: inout JSONReader) throws {
        switch name {
        case "$key": key = try Self.readBytes(of: name, &json)
        case "value": value = try Self.readBytes(of: name, &json)
        case "type":
            let text = String(decoding: try Self.readBytes(of: name, &json), as: UTF8.self)
            let unnamed = UInt8(text).map(GrepvineContentType.init).flatMap {
                $0.isInternal || $0.isCollection ? nil : $0
            }
            guard let type = Self.types.first(where: { $0.name == text })?.type ?? unnamed else {
                throw Self.invalid("type must be one of \(Self.types.map(\.name))")
            }
            contentType = type
        case "expires":
            guard json.nextValue() == .number,
                let time = Int64(String(decoding: json.token, as: UTF8.self)), time > 0
            else {
                throw Self.invalid("expires must be a positive integer")
            }
            expiry = GrepvineTime(milliseconds: time)
        default: throw Self.invalid("unknown member \(name.debugDescription)")
        }
    }

    private static func readBytes(of name: String, _ json: inout JSONReader) throws -> [UInt8] {
        let token = json.nextValue()
        if token == .string { return json.string }
        if token == .object, json.nextMember(), json.string.elementsEqual("bytes".utf8),
            json.nextValue() == .string
        {
            if let bytes = Base64.decoded(json.string), !json.nextMember() { return bytes }
        }
        throw invalid(#"\#(name) must be a string or {"bytes":"BASE64"}"#)
    }

    private static func invalid(_ reason: String) -> FormatError {
        FormatError(reason: "invalid export record: \(reason)")
    }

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
        json.object(name) { $0.member("bytes", bytes.base64) }
    }
}
