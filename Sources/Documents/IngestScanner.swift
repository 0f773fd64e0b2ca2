package import GrepvineDistCore

/// A validator of the documents of an `IngestBatch`, which also builds their keys. It reads a
/// document once and, unless its key has escapes, without an allocation.
package struct IngestScanner {
    /// The maximum nesting depth of a document.
    package static let maxDepth = 128

    /// The key of the last document that passed `scan`, including the prefix.
    package private(set) var key: [UInt8]
    /// The length of the part that all keys share.
    private let sharedLength: Int
    /// The path of the member that holds the key; empty if keys are generated.
    private let field: [UInt8]
    /// The positions in `field` at which a name may end. A dot separates two names or is part of
    /// one, because loggers write both forms.
    private let nameEnds: [Int]
    /// A bit for each length that such a name may have, modulo 64.
    private let nameLengths: UInt64
    private let isText: Bool
    private let bytes: [UInt8]

    package init(_ batch: IngestBatch) {
        switch batch.keys {
        case .field(let name):
            let path = name.starts(with: "$.".utf8) ? Array(name[2...]) : name
            key = batch.prefix
            field = path
            isText = false
            nameEnds = path.indices.filter { path[$0] == UInt8(ascii: ".") } + [path.count]
            nameLengths = nameEnds.count > 1 ? .max : 1 &<< UInt64(path.count)
        case .generated(let stem):
            key = batch.prefix + stem
            field = []
            isText = batch.isText
            nameEnds = []
            nameLengths = 0
        }
        sharedLength = key.count
        bytes = batch.documents.bytes
    }

    /// Checks that a document is one JSON object, and sets `key`. If the key's member occurs more
    /// than once, the last one counts.
    package mutating func scan(_ document: DocumentBuffer.Entry) throws(IngestError) {
        key.removeLast(key.count - sharedLength)
        if !isText,
            let problem = unsafe bytes.withUnsafeBytes({
                unsafe readDocument(UnsafeRawBufferPointer(rebasing: $0[document.range]))
            })
        {
            throw IngestError(line: document.line, code: problem.code, reason: problem.reason)
        }
        if nameEnds.isEmpty { appendOrdinal(document.ordinal) }
    }

    /// Appends the value of the key's member. Returns the reason why the text cannot be stored.
    private mutating func readDocument(_ text: UnsafeRawBufferPointer) -> (
        code: String, reason: String
    )? {
        var cursor = unsafe JSONCursor(text)
        var value: JSONNode?
        guard cursor.skip("{"), readMembers(&cursor, from: 0, maxDepth: Self.maxDepth - 1, &value),
            cursor.finish()
        else {
            cursor = unsafe JSONCursor(text)
            return cursor.firstError(maxDepth: Self.maxDepth).map {
                (IngestError.invalidJSON, "\($0.reason) at byte \($0.offset)")
            } ?? (IngestError.notAnObject, "a document must be a JSON object")
        }
        if let value, value.isString || value.isInteger {
            var buffer: [UInt8] = []
            unsafe value.withText(buffer: &buffer) { unsafe key.append(contentsOf: $0) }
        }
        guard !nameEnds.isEmpty, key.count == sharedLength else { return nil }
        let name = String(decoding: field, as: UTF8.self)
        return value != nil
            ? (IngestError.invalidKey, "member '\(name)' must be a non-empty string or an integer")
            : (IngestError.missingKey, "the document has no member '\(name)'")
    }

    /// Reads the rest of an object, and finds the value at the part of `field` from `start` on.
    /// Returns whether the syntax is valid.
    @inline(never)
    private func readMembers(
        _ outer: inout JSONCursor, from start: Int, maxDepth: Int, _ value: inout JSONNode?
    ) -> Bool {
        var cursor = outer
        defer { outer = cursor }
        if cursor.skip("}") { return true }
        repeat {
            guard let name = cursor.readName(withOneOf: nameLengths, maxDepth: maxDepth) else {
                break
            }
            let end = end(of: name, cursor, from: start)
            if let end, end < field.count, maxDepth > 0, cursor.skip("{") {
                guard
                    cursor.outOfLine({
                        readMembers(&$0, from: end + 1, maxDepth: maxDepth - 1, &value)
                    })
                else { return false }
                continue
            }
            _ = cursor.peek()
            let position = cursor.index
            guard cursor.skipValue(maxDepth: maxDepth) else { return false }
            if end == field.count { value = cursor.node(from: position) }
        } while cursor.skip(",")
        return cursor.skip("}")
    }

    /// Returns the position at which the name that was just read ends, if `field` has it at `start`.
    @inline(__always)
    private func end(of name: Range<Int>, _ cursor: JSONCursor, from start: Int) -> Int? {
        nameEnds.first { end in
            guard cursor.hasEscape else {
                return end - start == name.count
                    && name.allSatisfy {
                        cursor.byte(at: $0) == field[$0 &- name.lowerBound &+ start]
                    }
            }
            return end >= start
                && cursor.compareString(at: name, with: field.span.extracting(start..<end)) == 0
        }
    }

    private mutating func appendOrdinal(_ ordinal: UInt64) {
        for position in (0..<IngestBatch.ordinalWidth).reversed() {
            let digit = UInt8(truncatingIfNeeded: ordinal >> UInt64(4 * position)) & 0xf
            key.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
        }
    }
}
