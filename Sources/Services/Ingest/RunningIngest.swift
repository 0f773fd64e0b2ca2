import GrepvineDistCore
import GrepvineDocuments
package import GrepvineNodeCore

/// A batch of documents whose writes a node coordinates.
package struct RunningIngest {
    /// The number of low bits that hold the document's index in the request number of its write.
    static let indexBits: UInt64 = 16

    let id: UInt64
    let request: RequestID
    let batch: IngestBatch
    let startedAt: Instant
    /// The time after which no further write starts.
    let deadline: Instant
    /// The index of the next document to start.
    private(set) var next = 0
    /// The number of writes that have started and have no reply.
    var pendingWrites = 0
    var result = IngestResult()
    /// The first failure of a write. It fails the batch.
    var failure: GrepvineError?
    /// The last document for each key that already had a write in flight. These start after the
    /// other documents, so a batch writes a key at most twice however often the key occurs.
    private var deferred: [GrepvineKey: DocumentWrite] = [:]
    /// The number of documents that count as stored because a deferred one replaces them.
    private(set) var replaced = 0
    package var span: OpenSpan?
    private var scanner: IngestScanner

    init(id: UInt64, _ batch: IngestBatch, _ request: RequestID, now: Instant, timeout: Duration) {
        self.id = id
        self.batch = batch
        self.request = request
        startedAt = now
        deadline = now + timeout
        scanner = IngestScanner(batch)
    }

    var hasUnstartedDocuments: Bool {
        guard case .none = failure else { return false }
        return next < batch.documents.count
    }

    var isFinished: Bool { !hasUnstartedDocuments && pendingWrites == 0 }

    /// Records a failed write. The document is rejected if a repeat would fail in the same way.
    mutating func record(_ reason: GrepvineError, ofDocument index: Int) {
        pendingWrites -= 1
        guard reason.code == .tooLarge || reason.code == .badRequest else {
            failure = failure ?? reason
            return
        }
        let line = batch.documents.entries[index].line
        result.reject(IngestError(line: line, code: reason.code.rawValue, reason: reason.cause))
    }

    /// Returns the write of the next document; nil if that is rejected or deferred.
    ///
    /// - Parameter budget: Reduced by the bytes of the document and its key.
    mutating func takeDocument(budget: inout Int, _ context: NodeContext) -> DocumentWrite? {
        let entry = batch.documents.entries[next]
        defer {
            next += 1
            budget -= entry.range.count + scanner.key.count
        }
        do throws(IngestError) {
            var write = try parse(entry)
            try check(&write, line: entry.line, context)
            if batch.listsKeys {
                result.keyHashes.append(FastHash.hash(write.key.span.bytes, secret: 0))
            }
            if deferred.isEmpty || deferred[GrepvineKey(write.key)] == nil { return write }
            postpone(write)
        } catch {
            result.reject(error)
        }
        return nil
    }

    mutating func postpone(_ write: DocumentWrite) {
        if deferred.updateValue(write, forKey: GrepvineKey(write.key)) != nil { replaced += 1 }
    }

    mutating func takeDeferredWrites() -> [DocumentWrite] {
        guard next == batch.documents.count, failure == nil else { return [] }
        defer { deferred = [:] }
        return deferred.values.sorted { $0.id.number < $1.id.number }
    }

    private mutating func parse(_ entry: DocumentBuffer.Entry) throws(IngestError) -> DocumentWrite
    {
        let writeID = RequestID(.ingest, number: id << Self.indexBits | UInt64(next))
        let bytes = batch.documents.bytes
        let level = batch.consistency
        guard batch.acceptsRecords,
            bytes[entry.range].withUnsafeBytes({ ExportRecord.isRecord($0) })
        else {
            try scanner.scan(entry)
            return DocumentWrite(
                id: writeID, level: level, key: scanner.key, bytes: bytes, range: entry.range,
                contentType: batch.isText ? .text : .json)
        }
        do {
            let record = try ExportRecord(parsing: Array(bytes[entry.range]))
            return DocumentWrite(
                id: writeID, level: level, key: batch.prefix + record.key, bytes: record.value,
                contentType: record.contentType, expiry: record.expiry)
        } catch {
            throw IngestError(
                line: entry.line, code: IngestError.invalidRecord, reason: error.reason)
        }
    }

    /// Checks a write against the caller's permissions, the prefix rules and the limits.
    private func check(_ write: inout DocumentWrite, line: Int, _ context: NodeContext)
        throws(IngestError)
    {
        if let reason = GrepvineKey.validationError(write.key) {
            throw IngestError(line: line, code: IngestError.invalidKey, reason: reason)
        }
        if let scope = batch.scope, !scope.contains(write.key) {
            let reason = "no permission to write the key \(GrepvineKey(write.key))"
            throw IngestError(line: line, code: IngestError.permissionDenied, reason: reason)
        }
        try applyRules(to: &write, line: line, context)
        if let failure = context.sizeFailure(ofValue: write.valueRange.count) {
            throw IngestError(line: line, code: IngestError.tooLarge, reason: failure.cause)
        }
    }

    /// Sets the type and the expiry, and normalises the value.
    private func applyRules(
        to write: inout DocumentWrite, line: Int, _ context: NodeContext
    ) throws(IngestError) {
        var rule: (ttl: Duration?, schema: DocumentSchema?) = (nil, nil)
        if !context.prefixRules.isEmpty {
            rule.ttl = context.prefixRules.ttl(for: write.key)
            rule.schema = context.prefixRules.schema(for: write.key)
        }
        var requested: GrepvineExpiration? = batch.expiration
        if case .keep = batch.expiration { requested = write.expiry.map(GrepvineExpiration.at) }
        let plan = DocumentPlan(
            type: write.contentType, expiration: requested, isValidJSON: write.range != nil,
            rule: rule)
        write.contentType = plan.type
        write.expiry = plan.expiration.expiry(at: context.now.wall)
        do {
            guard let normalized = try plan.check(write.bytes, in: write.range) else { return }
            write.bytes = normalized
            write.range = nil
        } catch {
            guard rule.schema == nil else {
                throw IngestError(line: line, code: error.code, reason: error.reason)
            }
            // Not every writer checks JSON as strictly, and an import must not lose their values.
            write.contentType = .bytes
        }
    }
}
