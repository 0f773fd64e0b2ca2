import Grepvine
import GrepvineDistCore

/// The batches of an import that are in flight. Their number and size are bounded, their results
/// are taken in the order of the input, and two batches that name the same key never overlap.
/// An ordered batch waits for all earlier ones, because a retry gives their lines new versions.
struct BatchPipeline {
    typealias Send = @Sendable (ImportBatch) async throws(GrepvineError) -> IngestResult

    /// The result of a batch, and the position in the input up to which all lines are handled.
    struct Acknowledgement {
        let result: IngestResult
        let endOffset: Int
        let lines: Range<Int>
    }

    private struct Pending {
        let task: Task<IngestResult, any Error>
        let keyHashes: Set<Int>
        let bytes: Range<Int>
        let lines: Range<Int>
    }

    /// The number of lines in flight at which no further batch starts. Each is a pending write on a
    /// node, so short lines would otherwise overload a slow cluster.
    private static let maxLines = 8192

    /// The maximum number of batches in flight.
    var window: Int
    private let send: Send
    private var pending: [Pending] = []
    private var offset: Int
    private var line: Int

    /// - Parameters:
    ///   - window: The initial window.
    ///   - offset: The position of the first batch in the input.
    ///   - line: The number of its first line.
    init(window: Int, offset: Int, line: Int, send: @escaping Send) {
        self.window = window
        self.offset = offset
        self.line = line
        self.send = send
    }

    /// Whether a batch that ends at `endOffset` must wait for the oldest one in flight.
    func mustWait(_ batch: ImportBatch, endOffset: Int) -> Bool {
        guard let oldest = pending.first else { return false }
        let fits = UploadWindow(maxCount: window).admits(
            size: endOffset - offset, inFlight: pending.count,
            bytes: offset - oldest.bytes.lowerBound)
        return batch.isOrdered || !fits || line - oldest.lines.lowerBound >= Self.maxLines
            || pending.contains { !$0.keyHashes.isDisjoint(with: batch.keyHashes) }
    }

    mutating func start(_ batch: ImportBatch, endOffset: Int, nextLine: Int) {
        let task = Task { [send] in try await send(batch) }
        pending.append(
            Pending(
                task: task, keyHashes: batch.keyHashes, bytes: offset..<endOffset,
                lines: line..<nextLine))
        offset = endOffset
        line = nextLine
    }

    /// Waits for the oldest batch; nil if none is in flight. A failure cancels the later ones.
    mutating func next() async throws(GrepvineError) -> Acknowledgement? {
        guard !pending.isEmpty else { return nil }
        let oldest = pending.removeFirst()
        do {
            let result = try await oldest.task.value
            return Acknowledgement(
                result: result, endOffset: oldest.bytes.upperBound, lines: oldest.lines)
        } catch {
            await cancel()
            throw GrepvineError(callError: error)
        }
    }

    mutating func cancel() async {
        for batch in pending { batch.task.cancel() }
        for batch in pending { _ = await batch.task.result }
        pending = []
    }
}
