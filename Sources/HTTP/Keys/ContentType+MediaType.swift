import GrepvineDistCore

/// The mapping between media types and the tag of a record (docs/design/front-ends.md).
extension GrepvineContentType {
    private static let textSubtypes: Set<Substring> = [
        "xml", "yaml", "x-yaml", "toml", "javascript", "x-ndjson", "jsonl", "sql", "x-sh",
    ]

    /// Maps the value of a `Content-Type` header. Text in another encoding than UTF-8 is bytes.
    /// Returns nil for the type of a form, which curl and Python send when none was chosen.
    init?(mediaType header: String) {
        let fields = header.lowercased().filter { !" \t\"".contains($0) }.split(separator: ";")
        let names = fields.first?.split(separator: "/") ?? []
        let (type, subtype) = names.count == 2 ? (names[0], names[1]) : ("", "")
        if subtype == "x-www-form-urlencoded" { return nil }
        let isText =
            type == "text" || subtype.hasSuffix("+xml")
            || type == "application" && Self.textSubtypes.contains(subtype)
        let charset = fields.first { $0.hasPrefix("charset=") }?.dropFirst(8) ?? "utf-8"
        if type == "application" && subtype == "json" || subtype.hasSuffix("+json") {
            self = .json
        } else {
            self = isText && ["utf-8", "utf8", "us-ascii"].contains(charset) ? .text : .bytes
        }
    }

    /// The media type of a value with this tag. A browser executes none of them.
    var mediaType: String {
        switch self {
        case .json: "application/json"
        case .text: "text/plain; charset=utf-8"
        default: "application/octet-stream"
        }
    }
}
