/// The numbers of documents that were stored and rejected, and the first reasons for rejection.
package struct IngestResult: Hashable, Sendable {
    /// The maximum length of `errors`. Some log shippers read no more than 4 KiB of a reply.
    package static let maxErrors = 10

    /// The number of documents that reached the consistency level, including those that a later
    /// document with the same key replaced.
    package var stored: Int
    package var rejected: Int
    /// The number of further documents that may be stored, and the failure that ended the batch.
    package var unconfirmed = 0
    package var failure: GrepvineError?
    /// The errors with the lowest line numbers, in ascending order.
    package private(set) var errors: [IngestError] = []
    /// The hashes of the keys of one batch, if it `listsKeys`. They are not part of the encoding.
    package var keyHashes: [UInt64] = []

    package init(stored: Int = 0, rejected: Int = 0, errors: [IngestError] = []) {
        self.stored = stored
        self.rejected = rejected
        for error in errors { insert(error) }
    }

    /// Whether the input seems to be in another format, because no document was a JSON object.
    package var isWrongFormat: Bool {
        let codes = [IngestError.invalidJSON, IngestError.notAnObject]
        return stored == 0 && !errors.isEmpty && errors.allSatisfy { codes.contains($0.code) }
    }

    /// Returns the advice for such input, given the text before the name of a format.
    package static func formatHint(_ option: String) -> String {
        "expected JSON objects, or an array of objects; use \(option)csv for a table, and"
            + " \(option)lines for other text"
    }

    package mutating func reject(_ error: IngestError) {
        rejected += 1
        insert(error)
    }

    /// Adds the result of other documents of the same input.
    package mutating func add(_ other: IngestResult) {
        stored += other.stored
        rejected += other.rejected
        unconfirmed += other.unconfirmed
        for error in other.errors { insert(error) }
    }

    private mutating func insert(_ error: IngestError) {
        let position = errors.firstIndex { $0.line > error.line } ?? errors.count
        guard position < Self.maxErrors else { return }
        errors.insert(error, at: position)
        if errors.count > Self.maxErrors { errors.removeLast() }
    }
}

/// The reason why one document was rejected. Sending the document again would not help.
package struct IngestError: Error, Hashable, Sendable {
    /// The maximum length of a reason in bytes, apart from an ellipsis.
    package static let maxReasonLength = 160

    /// The document's first line, or its position in a JSON array, counted from 1.
    package let line: Int
    /// A stable code: one of the constants below, or that of a `SchemaViolation`.
    package let code: String
    package let reason: String

    package init(line: Int, code: String, reason: String) {
        self.line = line
        self.code = code
        let kept = reason.utf8.prefix(Self.maxReasonLength)
        self.reason =
            kept.count == reason.utf8.count ? reason : String(decoding: kept, as: UTF8.self) + "…"
    }

    package static let invalidJSON = "invalid-json"
    package static let notAnObject = "not-an-object"
    package static let missingKey = "missing-key"
    package static let invalidKey = "invalid-key"
    package static let invalidNumber = "invalid-number"
    package static let invalidRecord = "invalid-record"
    package static let tooLarge = GrepvineError.Code.tooLarge.rawValue
    package static let permissionDenied = GrepvineError.Code.permissionDenied.rawValue
}
