import GrepvineDistCore
import GrepvineJSON

/// A pass over a JSON text that changes some of its values and copies all other bytes
/// (docs/design/data-types.md).
///
/// The paths of a command share one work limit, and the editor checks its output as it writes. A
/// command with a slow path, such as a filter, is never batched, so that the time slice can end
/// after it.
package struct JSONEditor {
    package enum Edit {
        /// Appends a member to an object that has none of this name. The value must be valid JSON.
        case insert(name: [UInt8], value: [UInt8])
        indirect case merge(MergePatch)
        /// Removes a member or an element. The root cannot be removed.
        case remove
    }

    /// The limit on the values that a path selects, and on the members that one pass merges.
    static let maxValues = 250_000

    private var reader: JSONReader
    /// The edits that have not been reached, by the offset at which their value starts.
    private var edits: ArraySlice<(key: Int, value: Edit)>
    private let maxSize: Int
    /// The changed text up to the position `copied` of the original.
    private var output: [UInt8] = []
    private var copied = 0
    private var editCount = 0
    private var mergedCount = 0
    /// The offset of the last removed member of each name, by the offset of their object. Those
    /// that follow no member that stays are left out.
    private var removedNames: [Int: [GrepvineKey: Int]] = [:]
    private var isSecondPass: Bool = false

    /// Returns the edited text and the number of edits made. An edit within another is left out,
    /// unless it lies in a member that a merge does not change.
    ///
    /// - Parameters:
    ///   - edits: The edits with the offset at which their value starts. Only the first edit of
    ///     a value is made.
    ///   - maxSize: The limit on the result, in bytes.
    package static func apply(_ edits: [(key: Int, value: Edit)], to text: [UInt8], maxSize: Int)
        throws(SchemaViolation) -> (text: [UInt8], count: Int)
    {
        var editor = Self(
            reader: try JSONReader(document: text, maxDepth: DocumentSchema.maxDocumentDepth),
            edits: edits.sorted { $0.key < $1.key }[...], maxSize: maxSize)
        var second = editor
        try editor.editRoot()
        guard !editor.removedNames.isEmpty else { return (editor.output, editor.editCount) }
        // A removed member must not uncover an earlier one of the same name.
        second.removedNames = editor.removedNames
        second.isSecondPass = true
        try second.editRoot()
        return (second.output, editor.editCount)
    }

    /// Replaces values at their known ranges, without reading the others. Only the first
    /// replacement of a value is made, and none within another. The caller must check the result,
    /// which may be nested too deeply.
    package static func replace(
        _ values: [(place: Range<Int>, new: [UInt8])], in text: [UInt8], maxSize: Int
    ) throws(SchemaViolation) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(text.count + (values.first?.new.count ?? 0))
        var copied: Int = 0
        for (place, new) in values.sorted(by: { $0.place.lowerBound < $1.place.lowerBound })
        where place.lowerBound >= copied {
            output += text[copied..<place.lowerBound]
            guard output.count + new.count <= maxSize else { throw tooLarge(maxSize) }
            output += new
            copied = place.upperBound
        }
        output += text[copied...]
        guard output.count <= maxSize else { throw tooLarge(maxSize) }
        return output
    }

    private static func tooLarge(_ maxSize: Int) -> SchemaViolation {
        SchemaViolation(.tooLarge, "the document would exceed \(maxSize) bytes (max-value-size)")
    }

    private mutating func editRoot() throws(SchemaViolation) {
        let stays = try editValue()
        precondition(stays, "the root cannot be removed")
        try cut(reader.bytes.count..<reader.bytes.count)
    }

    /// Reads the next value, and returns whether it stays.
    private mutating func editValue() throws(SchemaViolation) -> Bool {
        let start = reader.valueStart
        while let next = edits.first, next.key < start { edits.removeFirst() }
        guard let (offset, edit) = edits.first else { return skipValue(keeping: true) }
        guard offset == start else {
            let removesMembers = if case .remove = edit { reader.isAtObject } else { false }
            var hasKeptMember: Bool = false
            try editItems { (editor) throws(SchemaViolation) in
                guard removesMembers else { return try editor.editValue() }
                return try editor.editMember(of: start, hasKeptMember: &hasKeptMember)
            }
            return true
        }
        editCount += 1
        switch edit {
        case .remove: return skipValue(keeping: false)
        case .merge(let patch): try merge(patch.root, of: patch)
        case .insert(let name, let value):
            let (end, isEmpty) = try editItems { (editor) throws(SchemaViolation) in
                editor.skipValue(keeping: true)
            }
            try cut(end..<end)
            let quoted = JSONWriter.quoted(String(decoding: name, as: UTF8.self))
            try write("\(isEmpty ? "" : ",")\(quoted):".utf8)
            try write(value)
        }
        return true
    }

    private mutating func editMember(of object: Int, hasKeptMember: inout Bool)
        throws(SchemaViolation) -> Bool
    {
        let name: JSONReader = reader
        let offset = reader.offset
        if isSecondPass, let last = removedNames[object]?[GrepvineKey(name.string)], offset < last {
            return skipValue(keeping: false)
        }
        let stays = try editValue()
        if !stays, hasKeptMember, !isSecondPass {
            removedNames[object, default: [:]][GrepvineKey(name.string)] = offset
        }
        hasKeptMember = hasKeptMember || stays
        return stays
    }

    private mutating func skipValue(keeping stays: Bool) -> Bool {
        reader.skipValue()
        return stays
    }

    /// Reads the next value. For each of its members or elements, `keeps` reads the value and
    /// decides whether the item stays.
    ///
    /// - Returns: The position at which to append an item, and whether none has stayed.
    @discardableResult
    private mutating func editItems(_ keeps: (inout Self) throws(SchemaViolation) -> Bool)
        throws(SchemaViolation) -> (end: Int, isEmpty: Bool)
    {
        let token = reader.nextValue()
        var end = reader.offset
        var isEmpty = true
        guard token == .object || token == .array else { return (end, isEmpty) }
        // A removed item takes the comma before it along, but the first takes the one after it.
        var removedFirst: Int?
        while token == .object ? reader.nextMember() : reader.nextElement() {
            let start = token == .object ? reader.range.lowerBound : reader.offset
            if let first = removedFirst.take() { try cut(first..<start) }
            if try keeps(&self) {
                isEmpty = false
            } else if isEmpty {
                removedFirst = start
            } else {
                try cut(end..<reader.offset)
            }
            end = reader.offset
        }
        if let removedFirst { try cut(removedFirst..<end) }
        return (end, isEmpty)
    }

    /// Applies a patch to the next value (RFC 7396 §2).
    private mutating func merge(_ part: MergePatch.Part, of patch: MergePatch)
        throws(SchemaViolation)
    {
        guard case .object(let number) = part, reader.isAtObject else {
            try cut(reader.skipValue())
            return try write(part, of: patch)
        }
        let object: MergePatch.Object = patch.objects[number]
        var isFound: [Bool] = Array(repeating: false, count: object.members.count)
        let (end, isEmpty) = try editItems { (editor) throws(SchemaViolation) in
            guard let position = patch.position(of: editor.reader.string, in: object) else {
                return try editor.editValue()
            }
            isFound[position] = true
            let member: MergePatch.Part = object.members[position].part
            guard !patch.isNull(member) else { return editor.skipValue(keeping: false) }
            try editor.merge(member, of: patch)
            return true
        }
        try cut(end..<end)
        try writeMembers(of: object, in: patch, isFirst: isEmpty) { !isFound[$0] }
    }

    /// Writes the result of a patch whose target is not an object.
    private mutating func write(_ part: MergePatch.Part, of patch: MergePatch)
        throws(SchemaViolation)
    {
        switch part {
        case .replacement(let range): try write(patch.text[range])
        case .object(let number):
            try write("{".utf8)
            try writeMembers(of: patch.objects[number], in: patch, isFirst: true) { _ in true }
            try write("}".utf8)
        }
    }

    private mutating func writeMembers(
        of object: MergePatch.Object, in patch: MergePatch, isFirst: Bool,
        where isNew: (Int) -> Bool
    ) throws(SchemaViolation) {
        mergedCount += object.members.count
        guard mergedCount <= Self.maxValues else { throw MergePatch.tooLarge }
        var isFirst = isFirst
        for (position, member) in object.members.enumerated()
        where isNew(position) && !patch.isNull(member.part) {
            if !isFirst { try write(",".utf8) }
            isFirst = false
            try write(patch.text[member.quotedName])
            try write(":".utf8)
            try write(member.part, of: patch)
        }
    }

    /// Copies the original up to a range, and leaves the range out.
    private mutating func cut(_ range: Range<Int>) throws(SchemaViolation) {
        try write(reader.bytes[copied..<range.lowerBound])
        copied = range.upperBound
    }

    private mutating func write(_ bytes: some Collection<UInt8>) throws(SchemaViolation) {
        guard output.count + bytes.count <= maxSize else { throw Self.tooLarge(maxSize) }
        output += bytes
    }
}
