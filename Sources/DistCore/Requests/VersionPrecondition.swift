/// A condition on the version of a key's value, with the meaning of HTTP's `If-Match` and
/// `If-None-Match` (RFC 9110 §13.1).
package struct VersionPrecondition: Hashable, Sendable {
    /// The values that a condition refers to.
    package enum Selection: Hashable, Sendable {
        case any
        case versions([GrepvineVersion])

        fileprivate func contains(_ version: GrepvineVersion?, hasValue: Bool) -> Bool {
            guard case .versions(let versions) = self else { return hasValue }
            return hasValue && versions.contains { $0 == version }
        }
    }

    /// The key must have one of these values; nil for no such condition.
    package var required: Selection?
    /// The key must have none of these values; nil for no such condition.
    package var excluded: Selection?

    package init(required: Selection? = nil, excluded: Selection? = nil) {
        self.required = required
        self.excluded = excluded
    }

    package var isEmpty: Bool { required == nil && excluded == nil }

    /// Returns whether a key meets the condition.
    ///
    /// - Parameter version: The version of the key's value; nil if it has not been assigned yet.
    package func holds(for version: GrepvineVersion?, hasValue: Bool) -> Bool {
        required?.contains(version, hasValue: hasValue) != false
            && excluded?.contains(version, hasValue: hasValue) != true
    }
}

/// The form in the arguments of a batch: `?REQUIRED;EXCLUDED`. Each part is `-` for no condition,
/// `*`, or versions separated by commas.
extension VersionPrecondition {
    static let marker = UInt8(ascii: "?")

    var text: String { "?\(Self.text(of: required));\(Self.text(of: excluded))" }

    init?(_ text: String) {
        let parts = text.dropFirst().split(separator: ";", omittingEmptySubsequences: false)
        guard text.utf8.first == Self.marker, parts.count == 2 else { return nil }
        var selections: [Selection?] = []
        for part in parts {
            guard part != "-", part != "*" else {
                selections.append(part == "*" ? .any : nil)
                continue
            }
            let texts = part.split(separator: ",")
            let versions = texts.compactMap { GrepvineVersion($0) }
            guard versions.count == texts.count else { return nil }
            selections.append(.versions(versions))
        }
        self.init(required: selections[0], excluded: selections[1])
    }

    private static func text(of selection: Selection?) -> String {
        switch selection {
        case nil: "-"
        case .any?: "*"
        case .versions(let versions)?: versions.map(\.description).joined(separator: ",")
        }
    }
}
