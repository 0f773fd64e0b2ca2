import Grepvine
import GrepvineDistCore
import GrepvineReports

/// The output format of a feed's events.
protocol FeedPrinter: Sendable {
    /// Whether the output is JSON Lines, which also has a record for each checkpoint.
    var isJSON: Bool { get }

    mutating func print(_ event: ChangeEvent, to bytes: inout [UInt8])
}

/// One run of `watch` or `grep --follow`: prints each batch, flushes it, and then saves its cursor.
struct FeedRun<Printer: FeedPrinter>: Sendable {
    /// The cause of a run's end.
    private enum End {
        case caughtUp, limit, outputClosed
        /// A signal arrived, or the time of `--timeout` passed.
        case stopped
    }

    /// The minimum time between two writes of the cursor file, in nanoseconds.
    private static var saveInterval: Int64 { 1_000_000_000 }

    private var query: ChangeQuery
    private let cursorFile: CursorFile?
    /// The number of changes or documents after which the command ends.
    private let limit: Int?
    /// The time after which the command ends.
    private let duration: Duration?
    private let values: ResolvedSettings
    private let console: Console
    /// The printer; nil if the exit code is the only result.
    private var printer: Printer?
    private var updates = 0
    private var hasGap = false
    private var missingPartitions = 0
    /// The latest batch that has a cursor and was written out, without its events.
    private var checkpoint: ChangeBatch?
    private var lastSave: Int64?

    /// - Parameter query: Its start applies only if there is no cursor.
    init(
        _ query: ChangeQuery, cursor given: String?, limit: Int?, duration: Duration?,
        _ printer: Printer?, _ invocation: Invocation
    ) throws(CommandError) {
        self.query = query
        self.limit = limit
        self.duration = duration
        self.printer = printer
        values = invocation.values
        console = invocation.console
        cursorFile = values[.cursorFile].map(CursorFile.init)
        try require(given == nil || cursorFile == nil, "--cursor cannot be used with --cursor-file")
        if let cursor = try cursorFile?.read(console) ?? given {
            self.query.start = .cursor(cursor)
        }
    }

    /// Reads the feed until a flag, a signal or a closed output ends it.
    func run(_ client: GrepvineClient) async throws -> ExitCode {
        let task = Task {
            var run = self
            return try await run.readAndFinish(client)
        }
        console.onInterrupt { task.cancel() }
        let timer = duration.map { duration in
            Task {
                try await Task.sleep(for: duration)
                task.cancel()
            }
        }
        defer { timer?.cancel() }
        return try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private mutating func readAndFinish(_ client: GrepvineClient) async throws -> ExitCode {
        let end: End
        do {
            end = try await read(FeedReader(client, query, retryFor: values[.feedRetry]))
        } catch is CancellationError {
            end = .stopped
        } catch let failure as GrepvineError {
            try handOverCursor()
            throw failure
        }
        if end != .outputClosed { try handOverCursor() }
        if let problem = problem(at: end) {
            console.warn("incomplete: \(problem)")
            return .partial
        }
        return query.grep != nil && updates == 0 ? .negative : .success
    }

    private mutating func read(_ reader: FeedReader) async throws -> End {
        while true {
            var batch = try await reader.next(maxUpdates: (limit ?? .max) - updates)
            updates += batch.events.count(where: \.isUpdate)
            let isWritten = try write(batch)
            warn(about: batch)
            guard isWritten else { return .outputClosed }
            if batch.cursor != nil {
                batch.events = []
                checkpoint = batch
                try saveCursor(isFinal: false)
            }
            if updates == limit { return .limit }
            if values[.once], batch.isCaughtUp { return .caughtUp }
        }
    }

    /// Prints and flushes a batch. Returns false if the reader of the output has closed it.
    private mutating func write(_ batch: ChangeBatch) throws(CommandError) -> Bool {
        var bytes: [UInt8] = []
        for event in batch.events { printer?.print(event, to: &bytes) }
        // The checkpoints of an idle feed would push the changes off a terminal.
        let isIdle =
            batch.events.isEmpty && batch.isCaughtUp == checkpoint?.isCaughtUp
            && batch.missingPartitions == missingPartitions
        if printer?.isJSON == true, !(isIdle && console.output.isTerminal),
            let cursor = batch.cursor
        {
            bytes += ChangeJSONLinesEncoder.checkpoint(
                cursor: cursor, isCaughtUp: batch.isCaughtUp,
                missingPartitions: batch.missingPartitions)
        }
        console.output.write(printed: bytes, isJSON: printer?.isJSON == true)
        try require(console.output.flush(), "cannot write to standard output")
        // An idle feed writes nothing, so no write would detect a closed pipe.
        return !console.output.isClosed && (printer == nil || !console.output.hasLostReader)
    }

    private mutating func warn(about batch: ChangeBatch) {
        for case .gap(let gap) in batch.events {
            hasGap = true
            console.warn("gap: \(gap.explanation)")
        }
        if (batch.missingPartitions > 0) != (missingPartitions > 0) {
            console.printMessage(
                batch.missingPartitions > 0
                    ? "grepvine: \(Self.delayed(batch.missingPartitions)); waiting"
                    : "grepvine: all partitions are reachable again")
        }
        missingPartitions = batch.missingPartitions
    }

    private mutating func saveCursor(isFinal: Bool) throws(CommandError) {
        guard let file = cursorFile, let cursor = checkpoint?.cursor else { return }
        let now = CurrentProcess.monotonicNanoseconds
        if !isFinal, let lastSave, now - lastSave < Self.saveInterval { return }
        try file.write(cursor)
        lastSave = now
    }

    /// Saves the last cursor, or prints it if there is no cursor file.
    private mutating func handOverCursor() throws(CommandError) {
        try saveCursor(isFinal: true)
        guard cursorFile == nil, printer != nil, let cursor = checkpoint?.cursor else {
            return
        }
        console.warn("continue with --cursor \(cursor)")
    }

    /// Returns the reason why the output is incomplete, if it is.
    private func problem(at end: End) -> String? {
        if hasGap { return "the feed had a gap" }
        // Without a printer, the first match is the whole result.
        if end == .limit, query.start == .existing, checkpoint == nil, printer != nil {
            return "--limit was reached among the existing keys, so there is no cursor"
        }
        guard end == .stopped || end == .caughtUp else { return nil }
        if missingPartitions > 0 { return Self.delayed(missingPartitions) }
        guard end == .stopped else { return nil }
        if values[.once] { return "stopped before the feed had caught up" }
        guard checkpoint == nil else { return nil }
        return query.start == .existing
            ? "stopped before all existing keys were read" : "stopped before the feed began"
    }

    private static func delayed(_ partitions: Int) -> String {
        "the changes of \(partitions) of \(Partition.count) partitions cannot be read"
    }
}

extension FeedGap {
    fileprivate var explanation: String {
        let cause =
            switch reason {
            case .trimmed: "the nodes discarded changes before they were read"
            case .lost: "nodes restarted or left, and their history was lost"
            case .unsearched: "some keys could not be searched or decoded"
            }
        return "changes of \(partitions) of \(Partition.count) partitions may be missing: \(cause)"
    }
}
