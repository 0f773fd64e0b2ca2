import GrepvineDistCore
import GrepvineDocuments

/// Consecutive lines of an import, divided into the requests that store them.
struct ImportBatch: Sendable {
    enum Step: Sendable {
        case ingest(DocumentBuffer)
        /// A record that an ingest request cannot carry: a collection that needs chunks, or a value
        /// whose line is larger than a frame.
        case restore(ExportRecord, line: Int)
    }

    /// The requests, which must be sent one after the other.
    private(set) var steps: [Step] = []
    /// The lines that were rejected before they were sent.
    private(set) var rejections: IngestResult
    /// The hashes of the keys that the lines name. Generated keys are unique and are left out.
    private(set) var keyHashes: Set<Int> = []
    /// The key hash of each document, in order. Records of an export, which may repeat, have none.
    private(set) var documentKeys: [(hash: Int, line: Int)] = []
    /// Whether a line gets a generated key. The versions of such lines must ascend like the keys.
    private(set) var isOrdered = false

    init(_ batch: DocumentSplitter.Batch, _ options: ImportOptions) {
        let limit = ByteSizeFormat.text(options.maxLineSize)
        rejections = IngestResult(
            rejected: batch.rejections.rejected,
            errors: batch.rejections.errors.map {
                guard $0.code == IngestError.tooLarge else { return $0 }
                return IngestError(
                    line: $0.line, code: $0.code,
                    reason: "the line exceeds the limit of \(limit) (--max-line-size)")
            })
        var request = options.emptyBatch(stem: [])
        request.documents = batch.documents
        var scanner = IngestScanner(request)
        let documents = batch.documents
        var unsent = 0
        for (index, entry) in documents.entries.enumerated() {
            let line = documents.bytes[entry.range]
            let isRecord = options.acceptsRecords && line.withUnsafeBytes(ExportRecord.isRecord)
            if !isRecord, options.keyField == nil { isOrdered = true }
            // The node reports the errors of the lines that are sent to it.
            let record = isRecord ? try? ExportRecord(parsing: Array(line)) : nil
            if let record {
                insert(options.prefix + record.key)
            } else if !isRecord, options.keyField != nil, (try? scanner.scan(entry)) != nil {
                documentKeys.append((insert(scanner.key), entry.line))
            }
            let needsChunks =
                record.map {
                    $0.contentType.isCollection && $0.value.count > RestoreWriter.maxPlainSize
                }
            guard needsChunks == true || line.count > Record.maxValueSize else { continue }
            addIngest(unsent..<index, of: documents)
            unsent = index + 1
            if let record {
                steps.append(.restore(record, line: entry.line))
            } else {
                let reason = "the line has \(line.count) bytes, more than any document can have"
                rejections.reject(
                    IngestError(line: entry.line, code: IngestError.tooLarge, reason: reason))
            }
        }
        addIngest(unsent..<documents.count, of: documents)
    }

    @discardableResult
    private mutating func insert(_ key: [UInt8]) -> Int {
        keyHashes.insert(GrepvineKey(key).hashValue).memberAfterInsert
    }

    private mutating func addIngest(_ indices: Range<Int>, of documents: DocumentBuffer) {
        guard !indices.isEmpty else { return }
        guard indices.count < documents.count else { return steps.append(.ingest(documents)) }
        var part = DocumentBuffer()
        for entry in documents.entries[indices] {
            part.append(
                Array(documents.bytes[entry.range]), line: entry.line, ordinal: entry.ordinal)
        }
        steps.append(.ingest(part))
    }
}
