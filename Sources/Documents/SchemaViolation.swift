/// The reason why a document or an edit was rejected, or why a text is not a supported schema.
package struct SchemaViolation: Error, Hashable, Sendable {
    package enum Kind: String, Sendable {
        case invalidJSON = "invalid-json"
        case schema = "schema-violation"
        /// A path, an edit or its result exceeds a limit.
        case tooLarge = "too-large"
    }

    package let kind: Kind
    private let problem: String
    /// A JSON Pointer (RFC 6901) to the value; empty for the whole text.
    private var path = ""

    /// A stable name for clients, such as `invalid-json`.
    package var code: String { kind.rawValue }
    /// The position and the problem, such as `/user/age: the number is below 0 (minimum)`.
    package var reason: String { path.isEmpty ? problem : "\(path): \(problem)" }

    init(_ kind: Kind = .schema, _ problem: String) {
        self.kind = kind
        self.problem = problem
    }

    init(_ error: JSONError) { self.init(.invalidJSON, error.description) }

    static func duplicate(_ name: [UInt8]) -> Self {
        Self(.schema, "the member occurs more than once").inside(name)
    }

    /// Returns the violation as seen from the object or array that has `name` as a member or an
    /// index. A long name is cut, so that the document cannot choose the size of the reply.
    func inside(_ name: some Collection<UInt8>) -> Self {
        guard kind == .schema else { return self }
        let escaped = name.prefix(64).flatMap { byte -> [UInt8] in
            switch byte {
            case UInt8(ascii: "~"): Array("~0".utf8)
            case UInt8(ascii: "/"): Array("~1".utf8)
            default: [byte]
            }
        }
        var copy = self
        copy.path =
            "/" + String(decoding: escaped, as: UTF8.self) + (name.count > 64 ? "…" : "") + path
        return copy
    }
}
