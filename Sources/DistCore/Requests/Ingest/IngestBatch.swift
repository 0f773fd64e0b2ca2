/// Documents that one node validates and writes to their owners (docs/design/jobs.md).
///
/// Repeating a batch is safe, because each document gets the same key again. Of several documents
/// with one key, the last wins, also across the batches that a connection sends.
package struct IngestBatch: Hashable, Sendable {
    /// The source of the part of each key that follows the prefix.
    package enum Keys: Hashable, Sendable {
        /// The string or integer in the member with this name or path, such as `user.id`.
        case field([UInt8])
        /// The stem, followed by the document's ordinal as `ordinalWidth` hexadecimal digits.
        case generated(stem: [UInt8])
    }

    package static let ordinalWidth = 12

    package var prefix: [UInt8]
    package var keys: Keys
    /// The lifetime of the documents. With `.keep`, an exported record or the prefix rules decide.
    package var expiration: GrepvineExpiration
    package var consistency: GrepvineConsistency?
    /// Whether a document in the format of `ExportRecord` restores the key that it describes.
    package var acceptsRecords: Bool
    /// Whether the documents are lines of text instead of JSON objects. Keys must be generated.
    package var isText: Bool
    package var documents: DocumentBuffer
    /// The keys that the caller may write; nil for all keys. The front end sets it. It is not part
    /// of the encoding, so a client can neither set nor remove it.
    package var scope: KeyScope?
    /// Whether the result has `keyHashes`. Only a front end of the same node can set it.
    package var listsKeys = false

    package init(
        prefix: [UInt8], keys: Keys, expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, acceptsRecords: Bool = false, isText: Bool = false,
        documents: DocumentBuffer = DocumentBuffer()
    ) {
        self.prefix = prefix
        self.keys = keys
        self.expiration = expiration
        self.consistency = consistency
        self.acceptsRecords = acceptsRecords
        self.isText = isText
        self.documents = documents
    }
}

/// Documents that lie one after the other in one buffer, with their positions in the input.
package struct DocumentBuffer: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        /// The document's position in `bytes`.
        package let range: Range<Int>
        /// The line number that an error reports.
        package let line: Int
        /// A number below 2^48 that is unique within the input and grows from one document to the
        /// next. `DocumentSplitter` uses the byte offset.
        package let ordinal: UInt64
    }

    /// The maximum number of documents in a buffer that a node accepts.
    package static let maxCount = 1 << 16

    /// The documents, and after them any bytes that do not belong to a document yet.
    package var bytes: [UInt8]
    package private(set) var entries: [Entry] = []

    /// - Parameter bytes: The text that `addDocument` divides into documents.
    package init(bytes: [UInt8] = []) { self.bytes = bytes }

    package var count: Int { entries.count }
    package var isEmpty: Bool { entries.isEmpty }

    /// The total size of the documents in bytes.
    package var size: Int { entries.last?.range.upperBound ?? 0 }

    /// Declares the `length` bytes after the last document to be the next one.
    package mutating func addDocument(length: Int, line: Int, ordinal: UInt64) {
        let start = size
        precondition(length <= bytes.count - start, "\(length) bytes exceed the buffer")
        entries.append(Entry(range: start..<start + length, line: line, ordinal: ordinal))
    }

    package mutating func append(_ document: [UInt8], line: Int, ordinal: UInt64) {
        bytes += document
        addDocument(length: document.count, line: line, ordinal: ordinal)
    }
}
