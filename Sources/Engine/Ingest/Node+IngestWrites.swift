import GrepvineDistCore
import GrepvineStorage

/// Turns the documents of a batch into writes.
extension Node {
    /// The contents of one write. The pointers are valid during the call that receives it.
    private struct DocumentWrite {
        let key: UnsafeRawBufferPointer
        var value: UnsafeRawBufferPointer
        var contentType = ContentType.json
        var expiry: WallTime?
        /// The position of `value` in the batch; nil for the value of an exported record.
        var range: Range<Int>?
    }

    /// Starts documents until the batch or the slice ends, or the node has no capacity.
    mutating func startDocuments(
        of run: inout RunningIngest, _ slice: inout (count: Int, size: Int)
    ) {
        let batch = run.batch
        var scanner = IngestScanner(batch)
        batch.documents.bytes.withUnsafeBytes { bytes in
            while run.hasUnstartedDocuments, slice.count > 0, slice.size > 0, canStartDocument {
                let entry = batch.documents.entries[run.next]
                let document = UnsafeRawBufferPointer(rebasing: bytes[entry.range])
                do throws(IngestError) {
                    if batch.acceptsRecords, ExportRecord.isRecord(document) {
                        try start(record: document, line: entry.line, of: &run)
                    } else {
                        try scanner.scan(entry)
                        try scanner.key.withUnsafeBytes { key in
                            Result { () throws(IngestError) in
                                let write = DocumentWrite(
                                    key: key, value: document, range: entry.range)
                                try start(write, line: entry.line, of: &run)
                            }
                        }.get()
                    }
                } catch {
                    run.result.reject(error)
                }
                run.next += 1
                slice = (slice.count - 1, slice.size - document.count - scanner.key.count)
            }
        }
        if run.next == batch.documents.count, run.failure == nil { startDeferredWrites(of: &run) }
    }

    private mutating func start(
        record line: UnsafeRawBufferPointer, line number: Int, of run: inout RunningIngest
    ) throws(IngestError) {
        let record: ExportRecord
        do {
            record = try ExportRecord(parsing: Array(line))
        } catch {
            throw IngestError(line: number, code: IngestError.invalidRecord, reason: error.reason)
        }
        try (run.batch.prefix + record.key).withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                Result { () throws(IngestError) in
                    let write = DocumentWrite(
                        key: key, value: value, contentType: record.contentType,
                        expiry: record.expiry)
                    try start(write, line: number, of: &run)
                }
            }
        }.get()
    }

    /// Checks a write against the caller's permissions and the prefix rules, and starts it.
    private mutating func start(_ write: DocumentWrite, line: Int, of run: inout RunningIngest)
        throws(IngestError)
    {
        if let reason = Key.validationError(write.key) {
            throw IngestError(line: line, code: IngestError.invalidKey, reason: reason)
        }
        if let scope = run.batch.scope, !scope.contains(write.key.bytes) {
            let reason = "no permission to write the key \(Key(Array(write.key)))"
            throw IngestError(line: line, code: IngestError.permissionDenied, reason: reason)
        }
        var write = write
        guard let normalized = try applyRules(to: &write, line: line, of: run.batch) else {
            return try submit(write, line: line, of: &run)
        }
        try normalized.withUnsafeBytes { value in
            write.value = value
            return Result { () throws(IngestError) in try submit(write, line: line, of: &run) }
        }.get()
    }

    /// Sets the type and the expiry. Returns the normalised value; nil if it is stored as it is.
    private func applyRules(to write: inout DocumentWrite, line: Int, of batch: IngestBatch)
        throws(IngestError) -> [UInt8]?
    {
        var rule: (ttl: Duration?, schema: DocumentSchema?) = (nil, nil)
        if !context.prefixRules.isEmpty {
            rule.ttl = context.prefixRules.ttl(for: write.key)
            rule.schema = context.prefixRules.schema(for: write.key)
        }
        var requested: Expiration? = batch.expiration
        if case .keep = batch.expiration { requested = write.expiry.map(Expiration.at) }
        let plan = DocumentPlan(
            type: write.contentType, expiration: requested, isValidJSON: write.range != nil,
            rule: rule)
        write.contentType = plan.type
        switch plan.expiration {
        case .never, .keep: write.expiry = nil
        case .at(let time): write.expiry = time
        case .after(let ttl): write.expiry = context.now.wall + ttl
        }
        do {
            let bytes = write.range == nil ? Array(write.value) : batch.documents.bytes
            return try plan.check(bytes, in: write.range)
        } catch {
            // Not every writer checks JSON as strictly, and an import must not lose their values.
            if rule.schema == nil {
                write.contentType = .bytes
                return nil
            }
            throw IngestError(line: line, code: error.code, reason: error.reason)
        }
    }

    private mutating func submit(_ write: DocumentWrite, line: Int, of run: inout RunningIngest)
        throws(IngestError)
    {
        if let failure = context.sizeFailure(ofValue: write.value.count) {
            throw IngestError(line: line, code: IngestError.tooLarge, reason: failure.cause)
        }
        let level = run.batch.consistency
        let hash = replica.store.hash(of: write.key, partition: Slot(of: write.key.bytes).partition)
        let id = run.writeID(of: run.next)
        let isDeferred = !run.deferred.isEmpty && run.deferred[Key(Array(write.key))] != nil
        if !isDeferred, !write.contentType.isCollection,
            writes.begin(
                setting: write.key, hash, to: write.value, contentType: write.contentType,
                expiry: write.expiry, level: level, id, &context)
        {
            run.pendingWrites += 1
            ingest.pendingWrites += 1
            return
        }
        guard !isDeferred, isKeyIdle(write.key, for: RequestOrigin.ingest.session) else {
            let replaced = run.deferred.updateValue(
                (run.next, request(for: write, level)), forKey: Key(Array(write.key)))
            if replaced != nil { run.replaced += 1 }
            return
        }
        // The general path reports why a full node has refused the write.
        if !write.contentType.isCollection,
            case .written = replica.writeLocally(
                write.key, hash.partition, hash, value: write.value,
                contentType: write.contentType, expiry: write.expiry, level: level, &context)
        {
            run.result.stored += 1
            return
        }
        run.pendingWrites += 1
        ingest.pendingWrites += 1
        handleRequest(request(for: write, level), id, deadline: nil)
        dispatchEvents()
    }

    private mutating func startDeferredWrites(of run: inout RunningIngest) {
        let deferred = run.deferred.values.sorted { $0.index < $1.index }
        run.deferred = [:]
        run.pendingWrites += deferred.count
        ingest.pendingWrites += deferred.count
        for (index, write) in deferred {
            handleRequest(write, run.writeID(of: index), deadline: nil)
        }
    }

    private func request(for write: DocumentWrite, _ level: Consistency?) -> Request {
        .set(
            Key(Array(write.key)), value: Array(write.value), write.contentType,
            write.expiry.map(Expiration.at) ?? .never, level)
    }
}
