/// A compiled JSON path. `JSONQuery` is the only one, but needs regular expressions. This protocol
/// lets the commands that use paths compile in parallel with those.
package protocol JSONLocator: Sendable {
    /// Parses a path of RFC 9535, with the unquoted names of RedisJSON, such as `$.users.42`.
    init(commandPath text: String) throws

    var isRoot: Bool { get }
    /// Whether the path selects at most one value in any document.
    var isSingular: Bool { get }
    /// The rest of the path and its last segment, if that is one name.
    var parentAndName: (Self, [UInt8])? { get }

    /// Returns the positions of the selected values; nil for invalid JSON or too much work.
    /// The `count` paths of one command get equal parts of the limit on work.
    func ranges(in document: UnsafeRawBufferPointer, sharingWorkAmong count: Int) -> [Range<Int>]?
}

extension JSONLocator {
    /// Returns the selected values as slices of the document.
    package func select(from document: [UInt8], sharingWorkAmong count: Int = 1)
        throws(SchemaViolation) -> [ArraySlice<UInt8>]
    {
        // The pointer does not escape.
        let found = unsafe document.withUnsafeBytes {
            unsafe ranges(in: $0, sharingWorkAmong: count)
        }
        guard let found else {
            _ = try DocumentSchema.acceptingAll.apply(to: document)
            throw SchemaViolation(.tooLarge, "the path needs too much work on this document")
        }
        guard found.count <= JSONEditor.maxValues else {
            throw SchemaViolation(
                .tooLarge,
                "the path selects \(found.count) values, the limit is \(JSONEditor.maxValues)")
        }
        return found.map { document[$0] }
    }
}
