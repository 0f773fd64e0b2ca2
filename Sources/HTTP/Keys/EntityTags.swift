import GrepvineDistCore

/// The entity tags of an `If-Match` or `If-None-Match` header (RFC 9110 §8.8.3). The tag of a
/// value is its version in quotes.
enum EntityTags {
    static func tag(of version: GrepvineVersion) -> String { "\"\(version)\"" }

    /// Parses `*` or a list of tags. A tag that is not a version matches no value and is left out.
    /// Returns nil if the text is malformed.
    ///
    /// - Parameter acceptsWeak: Whether a weak tag matches, as it does for `If-None-Match`.
    static func selection(_ text: String, acceptsWeak: Bool) -> VersionPrecondition.Selection? {
        if text == "*" { return .any }
        let quote = UInt8(ascii: "\"")
        let comma = UInt8(ascii: ",")
        var rest = Array(text.utf8)[...]
        var versions: [GrepvineVersion] = []
        while true {
            rest = rest.drop { $0.isHTTPWhitespace || $0 == comma }
            if rest.isEmpty { return .versions(versions) }
            let isWeak = rest.starts(with: "W/".utf8)
            if isWeak { rest = rest.dropFirst(2) }
            guard rest.popFirst() == quote, let end = rest.firstIndex(of: quote) else { return nil }
            let tag = String(decoding: rest[..<end], as: UTF8.self)
            if acceptsWeak || !isWeak, let version = GrepvineVersion(tag),
                version.description == tag
            {
                versions.append(version)
            }
            rest = rest[(end + 1)...].drop(while: \.isHTTPWhitespace)
            guard rest.first ?? comma == comma else { return nil }
        }
    }
}
