import Glibc
import GrepvineDistCore
import GrepvineSearch
import GrepvineTransport

/// Implements `grep --files`: searches local files one at a time, with the same matcher and output
/// format as a cluster grep.
struct FileGrep {
    private let request: GrepCommandOptions
    private let console: Console
    private let selector: DocumentSelector
    private var explicitFileMatcher: LineMatcher
    private var discoveredFileMatcher: LineMatcher
    private var printer: GrepPrinter
    private var summary = GrepSummary()
    private var bytes: [UInt8] = []
    private var failures = 0
    private var lastWriteTime = CurrentProcess.monotonicNanoseconds

    /// Hits in files larger than this many bytes are printed while the search is still running.
    private static let streamingThreshold = 1 << 20
    /// Output is flushed at the next hit once this many nanoseconds have passed since the last
    /// write.
    private static let flushInterval: Int64 = 100_000_000

    init(_ request: GrepCommandOptions, _ console: Console) throws {
        self.request = request
        self.console = console
        var query = request.query
        query.filter.globs = []
        query.filter.notBefore = query.filter.newerThan.map {
            WallTime(milliseconds: SystemClock.wall().milliseconds - $0.wholeMilliseconds)
        }
        selector = DocumentSelector(query)
        discoveredFileMatcher = try LineMatcher(query)
        // A file given on the command line is searched even if it is binary, as in ripgrep.
        if query.binary == .skip { query.binary = .report }
        if query.binary == .report, request.style.format == .json { query.binary = .splitAtNUL }
        explicitFileMatcher = try LineMatcher(query)
        printer = GrepPrinter(request.style)
    }

    mutating func run(_ selection: FileSelection) throws -> ExitCode {
        let start = CurrentProcess.monotonicNanoseconds
        let content = FileContentLoader()
        var walk = FileWalk(selection, globs: try PathGlobs(request.query.filter.globs))
        var reported = 0
        while !isDone, let entry = walk.next() {
            do {
                try search(entry, content)
            } catch let readError as FileReader.ReadError {
                report(entry.path, readError.reason)
            }
            for failure in walk.failures[reported...] { report(failure.path, failure.reason) }
            reported = walk.failures.count
        }
        for failure in walk.failures[reported...] { report(failure.path, failure.reason) }
        if selection.paths.isEmpty, summary.documentsSearched == 0, failures == 0 {
            failures += 1
            console.printMessage("grepvine: no files were searched; check the filters")
        }
        let elapsed = Duration.nanoseconds(CurrentProcess.monotonicNanoseconds - start)
        printer.finish(summary, elapsed: elapsed, to: &bytes)
        writeOutput(force: true)
        return exitCode
    }

    private var exitCode: ExitCode {
        let hasHits = printer.statistics.documents > 0
        if failures > 0, !(hasHits && (request.isQuiet || request.style.omitsHits)) {
            return .failure
        }
        return hasHits ? .success : .negative
    }

    /// Whether to stop early, because the output is closed or `--quiet` has found a match.
    private var isDone: Bool {
        if console.output.isClosed { return true }
        return request.isQuiet && printer.statistics.documents > 0
    }

    private mutating func search(_ entry: FileWalk.Entry, _ content: FileContentLoader) throws {
        let modifiedAt =
            WallTime(milliseconds: Int64(entry.fileInfo.st_mtim.tv_nsec) / 1_000_000)
            + Duration.seconds(entry.fileInfo.st_mtim.tv_sec)
        try content.withBytes(of: entry.path, size: Int(entry.fileInfo.st_size)) { bytes in
            guard passesFilters(entry, modifiedAt, bytes) else { return }
            summary.documentsSearched += 1
            summary.bytesSearched += UInt64(bytes.count)
            if request.query.output == .lines, bytes.count > Self.streamingThreshold {
                searchStreaming(entry, bytes)
            } else if let hit = search(entry, bytes) {
                print(hit, of: entry)
            }
        }
    }

    private mutating func print(
        _ hit: DocumentHit, of entry: FileWalk.Entry, isLast: Bool = true
    ) {
        printer.print(hit, isExplicit: entry.isExplicit, isLast: isLast, to: &bytes)
        let now = CurrentProcess.monotonicNanoseconds
        writeOutput(force: console.output.isTerminal || now - lastWriteTime > Self.flushInterval)
    }

    /// Searches a large file and prints lines as they are found, so that memory use stays bounded.
    private mutating func searchStreaming(
        _ entry: FileWalk.Entry, _ bytes: UnsafeRawBufferPointer
    ) {
        var matcher = entry.isExplicit ? explicitFileMatcher : discoveredFileMatcher
        matcher.search(
            bytes.bytes, key: Key(entry.path), version: .zero,
            onProgress: { FileContentLoader.releasePages(bytes, upTo: $0) },
            onBatch: { partialHit, isLast in
                print(partialHit, of: entry, isLast: isLast)
                return !console.output.isClosed
            })
        if entry.isExplicit {
            explicitFileMatcher = matcher
        } else {
            discoveredFileMatcher = matcher
        }
    }

    private func passesFilters(
        _ entry: FileWalk.Entry, _ modifiedAt: WallTime, _ bytes: UnsafeRawBufferPointer
    ) -> Bool {
        let type =
            request.query.filter.contentType == nil
            ? .bytes : ContentType(path: entry.path, content: Array(bytes.prefix(8 << 10)))
        return entry.path.withUnsafeBytes {
            selector.admits(key: $0, contentType: type, written: modifiedAt)
        }
    }

    private mutating func search(
        _ entry: FileWalk.Entry, _ bytes: UnsafeRawBufferPointer
    ) -> DocumentHit? {
        let key = Key(entry.path)
        return entry.isExplicit
            ? explicitFileMatcher.search(bytes.bytes, key: key, version: .zero)
            : discoveredFileMatcher.search(bytes.bytes, key: key, version: .zero)
    }

    private mutating func writeOutput(force: Bool) {
        guard force || bytes.count >= 1 << 16 else { return }
        if !request.isQuiet { console.output.write(bytes: bytes) }
        bytes.removeAll(keepingCapacity: true)
        if force { _ = console.output.flush() }
        lastWriteTime = CurrentProcess.monotonicNanoseconds
    }

    private mutating func report(_ path: [UInt8], _ reason: String) {
        failures += 1
        let name = path.isEmpty ? "." : String(decoding: path, as: UTF8.self)
        console.printMessage("grepvine: \(name): \(reason)")
    }
}
