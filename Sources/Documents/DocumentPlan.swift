package import GrepvineDistCore

/// The type, lifetime and schema of a document that HTTP, MCP or ingest is about to write.
package struct DocumentPlan {
    package let type: GrepvineContentType
    package let expiration: GrepvineExpiration
    private let schema: DocumentSchema?

    /// Decides each property from the request, the value that it edits and the prefix rule.
    ///
    /// - Parameters:
    ///   - type: The type that the request states.
    ///   - expiration: The lifetime that the request states.
    ///   - inheritedType: The type of the edited value, or else the front end's default.
    ///   - isEdit: Whether the write requires an existing value, whose expiry it then keeps.
    ///   - isValidJSON: Whether the caller has already checked the value's syntax.
    ///   - rule: The properties of the key's prefix.
    package init(
        type: GrepvineContentType?, expiration: GrepvineExpiration?,
        inheritedType: GrepvineContentType = .bytes,
        isEdit: Bool = false, isValidJSON: Bool = false,
        rule: (ttl: Duration?, schema: DocumentSchema?)
    ) {
        let given = type ?? (inheritedType.isCollection ? GrepvineContentType.bytes : inheritedType)
        let ruled: GrepvineExpiration = rule.ttl.map(GrepvineExpiration.after) ?? .never
        self.type = rule.schema == nil || given.isCollection ? given : .json
        self.expiration = expiration ?? (isEdit ? .keep : ruled)
        schema = rule.schema ?? (given == .json && !isValidJSON ? DocumentSchema.acceptingAll : nil)
    }

    /// Checks the value that occupies `bytes`, or `range` of them.
    ///
    /// - Returns: The normalised value; nil if it is stored as it is.
    package func check(_ bytes: [UInt8], in range: Range<Int>? = nil) throws(SchemaViolation)
        -> [UInt8]?
    {
        guard let schema else { return nil }
        guard !type.isCollection else {
            let reason = "the key's prefix has a schema, and a collection is not a JSON document"
            throw SchemaViolation(.invalidJSON, reason)
        }
        return try schema.apply(to: bytes, in: range)
    }
}
