import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport

/// The loop of an import: splits a source into batches, sends them and reports their results.
final class ImportRun {
    /// The position before which all lines are handled, and their counts.
    struct Position {
        var offset: Int
        var counts = JobCounts()
    }

    /// The longest time for which a slow producer's lines wait for a full batch.
    private static let flushInterval = Duration.milliseconds(250)

    let report: ImportReport
    /// The acknowledged position in the current source. It stays valid after an error.
    private(set) var position = Position(offset: 0)
    private let options: ImportOptions
    private let sender: BatchSender
    /// The offsets whose keys have been counted. A worker reads a part again after a lost lease.
    private var counted = RangeSet<Int>()

    init(_ options: ImportOptions, sender: BatchSender, report: ImportReport) {
        self.options = options
        self.sender = sender
        self.report = report
    }

    /// Whether any batch has been started.
    var hasSent: Bool { !counted.isEmpty }

    /// Imports the lines of a source.
    ///
    /// - Parameters:
    ///   - syntax: The syntax of the source, which may be a part of the input.
    ///   - start: The offset of the source in the input, and the counts to continue from.
    ///   - line: The number of the source's first line.
    ///   - continues: Called after each read. If it returns false, the batches in flight are
    ///     finished and no more is read.
    /// - Returns: Whether the source was imported to its end.
    func load(
        _ source: inout some ImportSource, as syntax: DocumentSplitter.Syntax, from start: Position,
        line: Int,
        continues: () async throws -> Bool
    ) async throws -> Bool {
        position = start
        var splitter = DocumentSplitter(
            maxDocumentSize: options.maxLineSize, syntax: syntax, offset: UInt64(start.offset),
            line: line)
        var pipeline = BatchPipeline(window: sender.window, offset: start.offset, line: line) {
            [sender] batch throws(GrepvineError) in try await sender.send(batch)
        }
        var isAtEnd = false
        var offset = start.offset
        var flushTime = SystemClock.instant() + Self.flushInterval
        do {
            while !isAtEnd, try await continues() {
                let bytes = try source.read()
                bytes?.withUnsafeBytes { splitter.append($0) }
                let isIdle = bytes?.isEmpty == true
                if isIdle || SystemClock.instant() >= flushTime {
                    splitter.flush()
                    flushTime = SystemClock.instant() + Self.flushInterval
                }
                isAtEnd = bytes == nil
                if isAtEnd { splitter.finish() }
                report.numbersElements = splitter.hasArray
                while let batch = splitter.nextBatch() {
                    try await submit(batch, from: offset, to: &pipeline)
                    offset = Int(batch.endOffset)
                }
                if let error = splitter.failure { throw CommandError(error, in: report.name) }
                if isIdle { try await drain(&pipeline) }
            }
        } catch {
            try? await drain(&pipeline)
            throw error
        }
        try await drain(&pipeline)
        return isAtEnd
    }

    private func submit(
        _ lines: DocumentSplitter.Batch, from start: Int, to pipeline: inout BatchPipeline
    ) async throws(GrepvineError) {
        let batch = ImportBatch(lines, options)
        let end = Int(lines.endOffset)
        if counted.isDisjoint(RangeSet(start..<end)) { report.add(keys: batch.documentKeys) }
        counted.insert(contentsOf: start..<end)
        pipeline.window = sender.window
        while pipeline.mustWait(batch, endOffset: end), let done = try await pipeline.next() {
            record(done)
        }
        pipeline.start(batch, endOffset: end, nextLine: lines.nextLine)
    }

    private func drain(_ pipeline: inout BatchPipeline) async throws(GrepvineError) {
        while let done = try await pipeline.next() { record(done) }
    }

    private func record(_ done: BatchPipeline.Acknowledgement) {
        position.offset = done.endOffset
        position.counts.applied.add(reported: done.result.stored)
        position.counts.rejected.add(reported: done.result.rejected)
        position.counts.lines += done.lines.count
        report.add(done.result, hints: options.format == .json)
    }
}
