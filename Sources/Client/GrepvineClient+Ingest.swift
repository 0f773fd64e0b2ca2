package import GrepvineDistCore

extension GrepvineClient {
    /// Stores a batch of documents through the node at `address`, or any node if it is nil. After
    /// a failure some documents may be stored, and the batch can be sent again. A batch that
    /// fails after the node has accepted it returns its counts with `IngestResult.failure`.
    package func ingest(
        _ batch: IngestBatch, at address: GrepvineAddress? = nil, timeout: Duration? = nil
    ) async throws(GrepvineError) -> IngestResult {
        try await send(.ingest(batch), at: address, timeout: timeout) {
            if case .ingested(let result) = $0 { result } else { nil }
        }
    }
}
