/// A compiled schema for JSON documents: a subset of JSON Schema 2020-12, and `x-` keywords that
/// normalise a document before it is checked (docs/design/jobs.md).
package struct DocumentSchema: Sendable {
    /// The limit on the text of a schema without whitespace, in bytes.
    package static let maxSize = 16 << 10
    /// The limit on the nesting of objects and arrays in a document.
    package static let maxDocumentDepth = 128

    private static let maxDepth = 32

    /// The schema's JSON text without whitespace.
    package let text: String
    /// Whether the schema has the keyword `format`, which a reader may mistake for a check.
    package let namesFormat: Bool
    /// The subschemas; the last is the root.
    private let nodes: [SchemaNode.Shared]

    package static let acceptingAll = DocumentSchema(
        text: "true", root: SchemaNode(acceptsAll: true))
    static let rejectingAll = DocumentSchema(text: "false", root: SchemaNode(acceptsAll: false))

    private init(text: String, root: SchemaNode) {
        self.text = text
        namesFormat = false
        nodes = [SchemaNode.Shared(root)]
    }

    /// Compiles a schema.
    ///
    /// - Throws: The position in the schema of an unsupported keyword or an invalid value.
    package init(_ json: [UInt8]) throws(SchemaViolation) {
        let reader = try JSONReader(document: json, maxDepth: Self.maxDepth)
        let compact = reader.compacted(json.indices)
        guard compact.count <= Self.maxSize else {
            throw SchemaViolation(
                .schema,
                "the schema is \(compact.count) bytes without whitespace, the limit is"
                    + " \(Self.maxSize)")
        }
        let compiled = try SchemaCompiler.compile(reader)
        nodes = compiled.nodes
        namesFormat = compiled.namesFormat
        text = String(decoding: compact, as: UTF8.self)
    }

    /// Normalises and checks the document that occupies `bytes`, or `range` of them.
    ///
    /// - Returns: The document to store; nil if it is valid and unchanged. Defaults can make it
    ///   larger than the original.
    /// - Throws: The first violation in the document.
    package func apply(to bytes: [UInt8], in range: Range<Int>? = nil) throws(SchemaViolation)
        -> [UInt8]?
    {
        guard text != Self.acceptingAll.text else {
            _ = try JSONReader(document: bytes, in: range, maxDepth: Self.maxDocumentDepth)
            return nil
        }
        return try SchemaValidator.apply(
            nodes.count - 1, of: nodes, to: bytes, in: range ?? bytes.indices)
    }
}
