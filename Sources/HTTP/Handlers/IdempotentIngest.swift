import GrepvineDistCore
import GrepvineDocuments
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The steps that an `Idempotency-Key` adds to an ingest request (docs/design/jobs.md).
///
/// The body is held and hashed first. A system record then fixes the hash and the stem of generated
/// keys, before any document is written, and gets the counts after the last one. Every attempt that
/// finds the record without counts writes the same keys, so attempts need no lock or lease.
struct IdempotentIngest {
    static let maxKeyLength = 255

    private enum Phase {
        case receiving
        /// Creating the record.
        case claiming
        /// Reading the record, because another attempt has created or completed it.
        case reading
        /// Writing the documents. The version is that of the record.
        case writing(GrepvineVersion)
        /// Adding the counts to the record.
        case completing
    }

    /// The body is hashed and held in blocks of this size, however it arrives.
    private static let blockSize = 64 << 10
    /// The number of times that a record may vanish between a failed write and the read after it.
    private static let maxClaims = 3
    private static let contention = GrepvineError.notApplied(
        .conflict, "another request with this Idempotency-Key is in progress")

    /// The hash of the user's name and the key, which names the record.
    private let identity: [UInt8]
    private var record: IdempotencyRecord
    private var phase = Phase.receiving
    private var claims = 0
    /// The failure with which a full cluster has refused the record.
    private var refusal: GrepvineError?
    private var blocks: [[UInt8]] = []
    private var partialBlock: [UInt8] = []
    private(set) var heldBytes = 0

    /// Returns nil if the request has no `Idempotency-Key`.
    init?(_ call: HTTPCall, _ parameters: IngestBatch, _ syntax: DocumentSplitter.Syntax)
        throws(HTTPProblem)
    {
        guard let key = call.request.header("idempotency-key") else { return nil }
        guard (1...Self.maxKeyLength).contains(key.utf8.count) else {
            throw .badRequest("Idempotency-Key must have 1 to \(Self.maxKeyLength) bytes")
        }
        let user = call.caller.name
        identity = SHA256.digest(of: Array("\(user.utf8.count):\(user)\(key)".utf8))
        record = IdempotencyRecord(
            fingerprint: SHA256.digest(
                of: Request.ingest(parameters).encoded() + syntax.fingerprint))
    }

    /// Whether documents may be written.
    var isWriting: Bool { if case .writing = phase { true } else { false } }
    var stem: [UInt8] { record.stem }
    private var name: String { "ingest/" + identity.hexadecimal }

    mutating func append(_ body: UnsafeRawBufferPointer) {
        var rest = body[...]
        while !rest.isEmpty {
            let part = rest.prefix(Self.blockSize - partialBlock.count)
            partialBlock += UnsafeRawBufferPointer(rebasing: part)
            rest = rest.dropFirst(part.count)
            if partialBlock.count == Self.blockSize { closeBlock() }
        }
        heldBytes += body.count
    }

    /// Removes and returns the next part of the body.
    mutating func nextBlock() -> [UInt8]? {
        guard !blocks.isEmpty else { return nil }
        heldBytes -= blocks[0].count
        return blocks.removeFirst()
    }

    /// Creates the record, after the whole body has arrived.
    mutating func claim(_ call: inout HTTPCall) {
        if !partialBlock.isEmpty { closeBlock() }
        record.stem = call.node.nextIngestKeyStem(tag: Array(identity.prefix(8)))
        phase = .claiming
        claims += 1
        writeRecord(ifVersion: nil, &call)
    }

    /// Adds the counts to the record, after all documents have been written.
    mutating func complete(_ result: IngestResult, _ call: inout HTTPCall) {
        guard case .writing(let version) = phase else { return }
        phase = .completing
        record.result = result
        writeRecord(ifVersion: version, &call)
    }

    /// Takes the response to a request for the record. Returns the outcome once it is known.
    mutating func deliver(_ response: Response, _ call: inout HTTPCall)
        throws(HTTPProblem) -> (result: IngestResult, isRepeated: Bool)?
    {
        switch (phase, response) {
        case (.claiming, .written(let receipt)): phase = .writing(receipt.version)
        case (.completing, .written): return record.result.map { ($0, false) }
        case (.claiming, .failure(let failure))
        where [.conflict, .overloaded].contains(failure.code),
            (.completing, .failure(let failure)) where failure.code == .conflict:
            // A full cluster refuses a new record, but can still answer from an existing one.
            if failure.code == .overloaded { refusal = failure }
            phase = .reading
            call.submit(.systemRecord(.read(name: name)))
        case (.reading, .entry(let entry)): return try adopt(entry, &call)
        case (_, .failure(let failure)): throw .retryLater(failure)
        default: throw HTTPProblem(unexpected: response)
        }
        return nil
    }

    private mutating func adopt(_ entry: StoredEntry?, _ call: inout HTTPCall)
        throws(HTTPProblem) -> (result: IngestResult, isRepeated: Bool)?
    {
        guard let entry else {
            // The record has expired or was flushed.
            if let result = record.result { return (result, false) }
            guard refusal == nil, claims < Self.maxClaims else {
                throw .retryLater(refusal ?? Self.contention)
            }
            claim(&call)
            return nil
        }
        guard let stored = IdempotencyRecord(decoding: entry.value),
            stored.fingerprint == record.fingerprint
        else {
            throw HTTPProblem(
                409, "idempotency-conflict",
                "this Idempotency-Key was used with another body or other parameters")
        }
        if let result = stored.result { return (result, true) }
        guard record.result == nil else { throw .retryLater(Self.contention) }
        phase = .writing(entry.version)
        record = stored
        return nil
    }

    private mutating func closeBlock() {
        record.fingerprint = SHA256.digest(of: record.fingerprint + partialBlock)
        blocks.append(partialBlock)
        partialBlock = []
    }

    private func writeRecord(ifVersion version: GrepvineVersion?, _ call: inout HTTPCall) {
        let ttl = call.node.configuration.ingest.idempotencyWindow
        call.submit(
            .systemRecord(.write(name: name, value: record.encoded, ifVersion: version, ttl: ttl)))
    }
}

/// The value of the system record for an `Idempotency-Key`.
private struct IdempotencyRecord {
    /// The hash of the parameters and the body.
    var fingerprint: [UInt8]
    var stem: [UInt8] = []
    /// The counts; nil until an attempt has written all documents.
    var result: IngestResult?

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(uint8Prefixed: fingerprint)
        writer.write(uint8Prefixed: stem)
        if let result { writer.write(raw: Response.ingested(Self.redacted(result)).encoded()) }
        return writer.bytes
    }

    /// A reason may quote a key or a part of a document, and no erasure searches this record.
    private static func redacted(_ result: IngestResult) -> IngestResult {
        let errors = result.errors.map {
            IngestError(line: $0.line, code: $0.code, reason: "only the first reply has the reason")
        }
        return IngestResult(stored: result.stored, rejected: result.rejected, errors: errors)
    }
}

extension IdempotencyRecord {
    init?(decoding bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard let fingerprint = reader.readUInt8Prefixed(), let stem = reader.readUInt8Prefixed()
        else { return nil }
        self.init(fingerprint: Array(fingerprint), stem: Array(stem))
        guard reader.remaining > 0 else { return }
        let rest = bytes.suffix(reader.remaining)
        guard case .ingested(let counts)? = rest.withUnsafeBytes({ try? Response(decoding: $0) })
        else { return nil }
        result = counts
    }
}
