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
    private static let maxDecompressedBytes = 1 << 30
    /// The size of the largest text in which escapes and base64 are decoded, which takes copies.
    private static let maxDecodedBytes = 256 << 20
    /// The first bytes of gzip, zstd, LZ4, xz and bzip2 files.
    private static let signatures: [[UInt8]] = [
        [0x1f, 0x8b], [0x28, 0xb5], [0x04, 0x22], [0xfd, 0x37], [0x42, 0x5a, 0x68],
    ]

    init(_ request: GrepCommandOptions, _ console: Console) throws {
        self.request = request
        self.console = console
        var query = request.query
        query.filter.globs = []
        query.filter.resolveAges(at: SystemClock.wall())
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
        if let warning = summary.untestedWarning { console.printMessage("grepvine: \(warning)") }
        return exitCode
    }

    private var exitCode: ExitCode {
        let hasHits = printer.statistics.documents > 0
        if failures > 0, !(hasHits && (request.isQuiet || request.style.omitsHits)) {
            return .failure
        }
        if !summary.isComplete { return .partial }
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
            guard request.query.decodesValues,
                Self.signatures.contains(where: { bytes.starts(with: $0) }),
                let file = DecodedValue.decompress(bytes, limit: Self.maxDecompressedBytes)
            else { return search(entry, text: bytes, encodings: []) }
            file.text.withUnsafeBytes { search(entry, text: $0, encodings: file.encodings) }
        }
    }

    /// Searches what remains of a file after `encodings` were removed. With `-z`, a text that is
    /// small enough is decoded further, like a value in a cluster.
    private mutating func search(
        _ entry: FileWalk.Entry, text: UnsafeRawBufferPointer, encodings: GrepEncodings
    ) {
        var encodings = encodings
        defer { if encodings.isUnreadable { reportUnreadable(entry, encodings) } }
        let hasForms = request.query.decodesValues && ValueForms(of: text) != .plain
        let decodes = hasForms && text.count <= Self.maxDecodedBytes
        if hasForms, !decodes { encodings.insert(.oversized) }
        if encodings.isUnreadable, request.query.output == .keysWithoutMatch { return }
        if encodings.isUnreadable, !request.query.filter.excluded.isEmpty { return }
        if !decodes, request.query.output == .lines, text.count > Self.streamingThreshold {
            searchStreaming(entry, text, encodings)
        } else if var hit = search(entry, text, forms: decodes ? nil : .plain) {
            if hit.encodings.contains(.untested) { summary.untestedValues += 1 }
            let isSelected = hit.matchingLines > 0 || !hit.encodings.isReported
            encodings.formUnion(hit.encodings)
            hit.encodings = encodings
            if isSelected { print(hit, of: entry) }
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
        _ entry: FileWalk.Entry, _ bytes: UnsafeRawBufferPointer, _ encodings: GrepEncodings
    ) {
        var matcher = entry.isExplicit ? explicitFileMatcher : discoveredFileMatcher
        let isTested = matcher.search(
            bytes.bytes, key: Key(entry.path), version: .zero,
            // Decompressed text is not mapped, so its pages could not be read again.
            onProgress: {
                if encodings.isEmpty { FileContentLoader.releasePages(bytes, upTo: $0) }
            },
            onBatch: { partialHit, isLast in
                var hit = partialHit
                hit.encodings = encodings
                print(hit, of: entry, isLast: isLast)
                return !console.output.isClosed
            })
        if !isTested { summary.untestedValues += 1 }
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
        _ entry: FileWalk.Entry, _ bytes: UnsafeRawBufferPointer, forms: ValueForms?
    ) -> DocumentHit? {
        func search(_ matcher: inout LineMatcher) -> DocumentHit? {
            var hits = HitList()
            _ = entry.path.withUnsafeBytes {
                matcher.search(
                    value: bytes, forms: forms, key: $0, version: .zero, after: nil, into: &hits)
            }
            return hits.first
        }
        return entry.isExplicit ? search(&explicitFileMatcher) : search(&discoveredFileMatcher)
    }

    private mutating func reportUnreadable(_ entry: FileWalk.Entry, _ encodings: GrepEncodings) {
        summary.unreadableValues += 1
        summary.reasons.insert(.unreadable)
        console.printMessage(
            "grepvine: incomplete: \(Key(entry.path)) is unreadable (\(encodings))")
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
