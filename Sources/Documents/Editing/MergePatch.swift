import GrepvineDistCore

/// A JSON merge patch (RFC 7396). Names and values keep their spelling. They are ranges of the
/// patch's text, so that a member takes no allocation.
package struct MergePatch {
    /// The patch for one value.
    enum Part {
        /// The text that replaces the target.
        case replacement(Range<Int>)
        /// The position in `objects`.
        case object(Int)
    }

    struct Member {
        /// The name with its quotes in `text`.
        let quotedName: Range<Int>
        /// The unescaped name in `names`.
        fileprivate let name: Range<Int>
        fileprivate(set) var part: Part
    }

    struct Object {
        /// The last of equal names counts.
        fileprivate(set) var members: [Member] = []
        /// The positions in `members` by a hash of the name, or by the next number that is free.
        fileprivate var positions: [UInt64: Int] = [:]
    }

    let text: [UInt8]
    private(set) var objects: [Object] = []
    private(set) var root: Part = .object(0)
    private var names: [UInt8] = []
    private var memberCount: Int = 0
    /// It depends on the whole text, so that no choice of names makes their hashes collide.
    private let hashKey: SipHash.Key

    package init(_ text: [UInt8]) throws(SchemaViolation) {
        self.text = text
        hashKey = SipHash.Key(low: Self.hash(text, .zero), high: 0)
        var reader = try JSONReader(document: text, maxDepth: DocumentSchema.maxDocumentDepth)
        root = try readPart(from: &reader)
    }

    func isNull(_ part: Part) -> Bool {
        guard case .replacement(let range) = part else { return false }
        return text[range.lowerBound] == UInt8(ascii: "n")
    }

    /// Returns the position of the member with an unescaped name.
    func position(of name: [UInt8], in object: Object) -> Int? { find(name, in: object).position }

    private func find(_ name: [UInt8], in object: Object) -> (hash: UInt64, position: Int?) {
        var hash: UInt64 = Self.hash(name, hashKey)
        while let position = object.positions[hash] {
            if names[object.members[position].name] == name[...] { return (hash, position) }
            hash &+= 1
        }
        return (hash, nil)
    }

    private static func hash(_ bytes: [UInt8], _ key: SipHash.Key) -> UInt64 {
        // Bytes have no padding that the raw span could expose.
        unsafe SipHash13(bytes.span.bytes, key).finalized()
    }

    private mutating func readPart(from reader: inout JSONReader) throws(SchemaViolation) -> Part {
        guard reader.isAtObject else { return .replacement(reader.skipValue()) }
        _ = reader.nextValue()
        var object: Object = Object()
        while reader.nextMember() {
            memberCount += 1
            guard memberCount <= JSONEditor.maxValues else { throw Self.tooLarge }
            let name: [UInt8] = reader.string
            let quoted: Range<Int> = reader.range
            let part: Part = try readPart(from: &reader)
            let (hash, position) = find(name, in: object)
            if let position {
                object.members[position].part = part
            } else {
                object.positions[hash] = object.members.count
                let range: Range<Int> = names.count..<names.count + name.count
                object.members.append(Member(quotedName: quoted, name: range, part: part))
                names += name
            }
        }
        objects.append(object)
        return .object(objects.count - 1)
    }

    static let tooLarge = SchemaViolation(
        .tooLarge, "the patch would merge more than \(JSONEditor.maxValues) members")
}
