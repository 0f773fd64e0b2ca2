package import GrepvineDistCore
import GrepvineReplication
import GrepvineServices
import GrepvineStorage

/// Dispatch for `IngestQueue`, which documents the calls of the front ends.
extension Node {
    package mutating func nextKeyStem(tag: [UInt8]? = nil) -> [UInt8] {
        ingest.nextKeyStem(tag: tag, context)
    }

    package mutating func admitIngestRequest() -> Failure? { ingest.admitRequest(&context) }

    package mutating func mustHoldIngest(size: Int, count: Int, reserved: Int, isStream: Bool)
        throws(Failure) -> Bool
    {
        try ingest.mustHold(
            size: size, count: count, reserved: reserved, isStream: isStream, context, &replica)
    }

    /// When `advanceIngest` next has work. The periodic work notices deadlines.
    var nextIngestStep: Instant {
        guard !ingest.batches.isEmpty else { return .distantFuture }
        let hasReplies = context.replies.components.hasReplies(for: .ingest)
        let hasWork = hasReplies || canStartDocument && ingest.current != nil
        return hasWork ? context.now.instant : .distantFuture
    }

    private var canStartDocument: Bool {
        ingest.hasRoom(generalRequests: writes.generalPath.count + reads.generalPath.count)
            && canAcceptRequests
    }

    /// Starts one slice of documents, and replies to the batches that are finished.
    mutating func advanceIngest() {
        guard !ingest.batches.isEmpty else { return }
        ingest.beginSlice(&context)
        while let batch = ingest.current, ingest.hasDocument(in: batch), canStartDocument {
            let outer = context.enter(ingest.batches[batch].span)
            defer { context.enter(outer) }
            repeat {
                if let write = ingest.takeDocument(of: batch, context) { start(write, of: batch) }
            } while ingest.hasDocument(in: batch) && canStartDocument
            for write in ingest.takeDeferredWrites(of: batch) {
                handleRequest(write.request, write.id, deadline: nil)
            }
        }
        dispatchEvents()
        ingest.endSlice(&context)
    }

    private mutating func start(_ write: DocumentWrite, of batch: Int) {
        let hash = write.key.withUnsafeBytes {
            replica.store.hash(of: $0, partition: Slot(of: $0.bytes).partition)
        }
        let hasBegun = write.withUnsafeBytes { key, value in
            guard !write.contentType.isCollection else { return false }
            return writes.begin(
                setting: key, hash, to: value, contentType: write.contentType,
                expiry: write.expiry, level: write.level, write.id, &context)
        }
        if hasBegun { return ingest.countStarted(1, of: batch) }
        if ingest.deferOrStore(write, hash, of: batch, &context, &replica) { return }
        ingest.countStarted(1, of: batch)
        handleRequest(write.request, write.id, deadline: nil)
        dispatchEvents()
    }
}
