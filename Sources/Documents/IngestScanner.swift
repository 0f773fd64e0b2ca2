package import GrepvineDistCore
import GrepvineJSON

/// A validator of the documents of an `IngestBatch`, which also builds their keys. It reads a
/// typical document once and without an allocation.
package struct IngestScanner {
    /// The maximum nesting depth of a document.
    package static let maxDepth = 128

    /// The key of the last document that passed `scan`, including the prefix.
    package private(set) var key: [UInt8]
    /// The length of the part that all keys share.
    private let sharedLength: Int
    /// The path of the member that holds the key; nil if keys are generated.
    private let field: [UInt8]?
    private let isNested: Bool
    private let isText: Bool
    private let bytes: [UInt8]
    private var tokenizer: JSONTokenizer

    package init(_ batch: IngestBatch) {
        switch batch.keys {
        case .field(let name):
            (key, field) = (batch.prefix, name.starts(with: "$.".utf8) ? Array(name[2...]) : name)
        case .generated(let stem): (key, field) = (batch.prefix + stem, nil)
        }
        isNested = field?.contains(UInt8(ascii: ".")) == true
        isText = field == nil && batch.isText
        (sharedLength, bytes) = (key.count, batch.documents.bytes)
        tokenizer = JSONTokenizer(
            batch.documents.bytes, maxDepth: Self.maxDepth, options: .loneSurrogates)
    }

    /// Checks that a document is one JSON object, and sets `key`. If the key's member occurs more
    /// than once, the last one counts.
    package mutating func scan(_ document: DocumentBuffer.Entry) throws(IngestError) {
        key.removeLast(key.count - sharedLength)
        if !isText, isNested || !scanOnFastPath(document.range) { try scanOnGeneralPath(document) }
        if field == nil { appendOrdinal(document.ordinal) }
    }

    mutating func scanOnFastPath(_ range: Range<Int>) -> Bool {
        unsafe bytes.withUnsafeBytes { bytes in
            let text = unsafe UnsafeRawBufferPointer(rebasing: bytes[range])
            guard let found = unsafe DocumentFastPath.keyRange(in: text, field: field) else {
                return false
            }
            unsafe key.append(contentsOf: UnsafeRawBufferPointer(rebasing: text[found]))
            return true
        }
    }

    mutating func scanOnGeneralPath(_ document: DocumentBuffer.Entry) throws(IngestError) {
        tokenizer.restart(at: document.range)
        let problem: (code: String, reason: String)?
        do {
            problem = try readDocument()
        } catch {
            let offset = error.offset - document.range.lowerBound
            problem = (IngestError.invalidJSON, "\(error.reason) at byte \(offset)")
        }
        if let problem {
            throw IngestError(line: document.line, code: problem.code, reason: problem.reason)
        }
    }

    /// Returns the reason why a valid JSON text cannot be stored, or nil.
    private mutating func readDocument() throws(JSONError) -> (code: String, reason: String)? {
        let first = try tokenizer.nextValue()
        guard first == .object else {
            try skipContent(of: first)
            try tokenizer.finish()
            return (IngestError.notAnObject, "a document must be a JSON object")
        }
        let hasField = try readMembers(field)
        try tokenizer.finish()
        guard let field, key.count == sharedLength else { return nil }
        let name = String(decoding: field, as: UTF8.self)
        return hasField
            ? (IngestError.invalidKey, "member '\(name)' must be a non-empty string or an integer")
            : (IngestError.missingKey, "the document has no member '\(name)'")
    }

    /// Reads the rest of an object, and returns whether it has a member at `path`. A dot in the
    /// path separates two names or is part of one, because loggers write both forms.
    private mutating func readMembers(_ path: [UInt8]?) throws(JSONError) -> Bool {
        var hasField = false
        while try tokenizer.nextMember() {
            let isField = if let path { tokenizer.stringEquals(path) } else { false }
            let parent: [UInt8]? = isNested ? tokenizer.string + [UInt8(ascii: ".")] : nil
            let value = try tokenizer.nextValue()
            if isField {
                hasField = true
                key.removeLast(key.count - sharedLength)
                if value == .string { key += tokenizer.string }
                if value == .number { tokenizer.appendInteger(to: &key) }
            } else if value == .object, let path, let parent, path.starts(with: parent) {
                if try readMembers(Array(path[parent.count...])) { hasField = true }
                continue
            }
            try skipContent(of: value)
        }
        return hasField
    }

    private mutating func skipContent(of token: JSONTokenizer.Token) throws(JSONError) {
        switch token {
        case .object:
            while try tokenizer.nextMember() { try skipContent(of: tokenizer.nextValue()) }
        case .array:
            while try tokenizer.nextElement() { try skipContent(of: tokenizer.nextValue()) }
        case .string, .number, .bool, .null: break
        }
    }

    private mutating func appendOrdinal(_ ordinal: UInt64) {
        for position in (0..<IngestBatch.ordinalWidth).reversed() {
            let digit = UInt8(truncatingIfNeeded: ordinal >> UInt64(4 * position)) & 0xf
            key.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
        }
    }
}
