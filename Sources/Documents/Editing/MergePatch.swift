/// A JSON merge patch (RFC 7396). Names and values keep their spelling.
package struct MergePatch {
    /// The value that replaces the target; nil if the patch is an object.
    private(set) var replacement: ArraySlice<UInt8>?
    /// The members of an object, with their names in quotes. The last of equal names counts.
    private(set) var members: [(name: ArraySlice<UInt8>, patch: MergePatch)] = []
    /// The positions in `members` by unescaped name.
    private(set) var positions: [[UInt8]: Int] = [:]

    var isNull: Bool { replacement?.first == UInt8(ascii: "n") }

    package init(_ text: [UInt8]) throws(SchemaViolation) {
        var reader = try JSONReader(document: text, maxDepth: DocumentSchema.maxDocumentDepth)
        var count = 0
        try self.init(from: &reader, count: &count)
    }

    private init(from reader: inout JSONReader, count: inout Int) throws(SchemaViolation) {
        guard reader.isAtObject else {
            let range = reader.skipValue()
            replacement = reader.bytes[range]
            return
        }
        _ = reader.nextValue()
        while reader.nextMember() {
            count += 1
            guard count <= JSONEditor.maxValues else { throw Self.tooLarge }
            let name = reader.string
            let quoted = reader.token
            let patch = try MergePatch(from: &reader, count: &count)
            if let position = positions[name] {
                members[position].patch = patch
            } else {
                positions[name] = members.count
                members.append((quoted, patch))
            }
        }
    }

    static let tooLarge = SchemaViolation(
        .tooLarge, "the patch would merge more than \(JSONEditor.maxValues) members")
}
