import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

extension Command {
    package static let export = Command(
        "export", arguments: "[FILE]", arity: 0...1,
        summary: "Write keys and values as NDJSON, in key order.",
        details: [
            "Writes one line for each key, with its type, expiry time and value, to FILE or to"
                + " standard output. `grepvine import` restores them exactly. Keys are listed and"
                + " read at QUORUM while writes continue, so an export is not a snapshot. A key"
                + " that is renamed or receives a moved element meanwhile follows at the end, and"
                + " its last line counts.",
            "FILE is replaced only by a complete export. Exit code 3 means that some keys"
                + " are missing; the others are then in FILE.partial. After any other error,"
                + " including a closed pipe, the exit code is 2 or 4.",
        ]
    ) { invocation in
        let console = invocation.console
        var copy = try KeyCopy(invocation.values, maxBatchSize: ExportRun.maxBatchSize)
        let name = invocation.arguments.first.flatMap { $0 == "-" ? nil : $0 }
        let file = try name.map(ExportFile.init)
        var run = ExportRun(invocation, to: file?.output ?? console.output)
        do {
            try await invocation.cluster.scanning.use { client in
                try await run.run(&copy, client)
            }
        } catch {
            file?.discard()
            throw error
        }
        guard run.reportGaps(of: copy) else {
            if let path = file?.partialPath {
                console.warn("the incomplete export is in \(path)")
            }
            return .partial
        }
        try file?.commit()
        if file?.partialPath != nil { console.output.write("exported \(run.progress.summary)\n") }
        return .success
    }
}

/// One run of `export`: writes the line of each key that a `KeyCopy` reads.
private struct ExportRun {
    /// The most values that are read at once.
    static let maxBatchSize = 64

    private let console: Console
    private let output: BufferedOutput
    private let writesDocuments: Bool
    private(set) var progress: TransferProgress
    private var omitted = 0

    init(_ invocation: Invocation, to output: BufferedOutput) {
        console = invocation.console
        self.output = output
        writesDocuments = invocation.values[.documents]
        progress = TransferProgress("key", on: console)
    }

    mutating func run(_ copy: inout KeyCopy, _ client: GrepvineClient) async throws {
        defer { progress.clear() }
        try await copy.run(client) { entries, _ in
            for (key, result) in entries { write(key, result) }
            if !output.isTerminal { progress.show() }
            return !output.isClosed
        }
        guard output.flush(), !output.isClosed else {
            throw CommandError("the export is incomplete: its output is closed or the disk is full")
        }
    }

    /// Prints what is missing. Returns true if the export is complete.
    func reportGaps(of copy: KeyCopy) -> Bool {
        for message in copy.warnings { console.warn(message) }
        if omitted > 0 {
            console.warn("\(omitted.counted("key was", "keys were", grouped: true)) not exported")
        }
        return copy.isComplete && omitted == 0
    }

    private mutating func write(_ key: GrepvineKey, _ result: Result<StoredEntry, GrepvineError>) {
        var line: [UInt8] = []
        switch result {
        case .failure(let failure): return omit(key, failure.cause)
        case .success(let entry) where writesDocuments:
            guard let document = entry.documentLine else {
                return omit(key, "its value is not a JSON object; export it without --documents")
            }
            line = document
        case .success(let entry):
            let (value, expiry) = entry.exportedContents
            ExportRecord(
                key: key.bytes, contentType: entry.contentType, expiry: expiry, value: value
            ).appendLine(to: &line)
        }
        output.write(bytes: line)
        progress.add(bytes: line.count)
    }

    private mutating func omit(_ key: GrepvineKey, _ reason: String) {
        omitted += 1
        progress.warn("\(JSONWriter.quoted(key.description)) was not exported: \(reason)")
    }
}

extension StoredEntry {
    /// The value, with the elements of a large hash or set sorted. Their stored order depends on
    /// how the collection grew, so the exports of equal data would otherwise differ.
    fileprivate var exportedContents: (bytes: [UInt8], expiry: GrepvineTime?) {
        guard contentType == .hash || contentType == .set, value.count > RestoreWriter.maxPlainSize
        else { return (value, expiry) }
        // The last line of a hash's record may hold the key's expiry, which must stay at the end.
        let stored = StoredValue(self)
        let lines = stored.bytes.dropLast(value.last == .lineFeed ? 1 : 0)
            .split(separator: .lineFeed, omittingEmptySubsequences: false)
            .sorted { $0.lexicographicallyPrecedes($1) }
        let text = Array(lines.joined(separator: [.lineFeed])) + [.lineFeed]
        return StoredValue(text, contentType, expiry: stored.expiry).recordContents
    }

    /// The value as a line of NDJSON, or nil if it is not a JSON object.
    fileprivate var documentLine: [UInt8]? {
        guard !contentType.isCollection else { return nil }
        var batch = IngestBatch(prefix: [], keys: .generated(stem: []))
        batch.documents.append(value, line: 1, ordinal: 0)
        var scanner = IngestScanner(batch)
        guard (try? scanner.scan(batch.documents.entries[0])) != nil else { return nil }
        // In valid JSON, a raw line break can only be white space between tokens.
        return value.filter { $0 != .lineFeed && $0 != UInt8(ascii: "\r") } + [.lineFeed]
    }
}
