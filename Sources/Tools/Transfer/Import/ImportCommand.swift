import Grepvine
import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport

extension Command {
    package static let importDocuments = Command(
        "import", arguments: "[FILE…]", arity: 0...100_000,
        summary: "Store JSON, CSV or text lines, or copy a Redis server.",
        details: [
            "FILE has JSON objects, an array of them, or the records that `grepvine export` wrote."
                + " It may instead be a table of CSV or TSV, whose header names the members, or"
                + " any text with --format lines. It may be compressed with gzip or zstd, and - is"
                + " standard input. Several files are imported in turn, each with a summary of its"
                + " own.",
            "The import of an uncompressed file with a document on each line is a job. The same"
                + " command resumes it after an interruption, and with --key shares the work if it"
                + " runs several times at once, also on other hosts. After the job has ended, the"
                + " command imports the whole file again under the same keys. Tables and other"
                + " inputs cannot be resumed.",
            "Exit code 2 means that the input could not be read or has changed, or that the"
                + " cluster refused a batch or stayed unavailable. Code 3 means that lines were"
                + " rejected, which are listed on standard error, that the import was interrupted"
                + " or cancelled, or that keys may have been evicted.",
            "With --from instead of FILE, the command copies the keys of a running Redis or"
                + " Valkey server or cluster, with their expiry times. The copy is not a snapshot:"
                + " stop the writes to the source first. Exit code 2 then means that the copy did"
                + " not start, and 4 that the source or the cluster was unreachable at the start."
                + " Code 3 means that the copy is incomplete; each key that was not copied is"
                + " named on standard error.",
        ]
    ) { invocation in
        if try MigrationOptions.isRequested(by: invocation) {
            return try await Migration(invocation).run()
        }
        // A wrong name or format must be noticed before any other file is stored.
        for path in invocation.arguments {
            _ = try ImportOptions(invocation.values, path: path)
            try InputFile.checkImportable(path)
        }
        let keys = ImportedKeys()
        let interruption = Interruption()
        let first = try Importer(invocation, invocation.arguments[0], interruption, keys)
        return try await invocation.cluster.allowingValueSize(Record.maxValueSize).use { client in
            var code = try await first.run(client)
            for path in invocation.arguments.dropFirst() {
                guard !interruption.test() else {
                    invocation.console.warn("\(path) and any later files were not imported")
                    return .partial
                }
                let next = try await Importer(invocation, path, interruption, keys).run(client)
                if next != .success { code = next }
            }
            return code
        }
    }
}

/// The import of one input, which is treated as a job or as a stream.
private struct Importer {
    /// The number of bytes of a generated key's stem, which are written in hexadecimal.
    private static let stemLength = 12

    private let invocation: Invocation
    private let options: ImportOptions
    private let path: RawArgument
    private let input: InputFile
    private let keys: ImportedKeys
    private let interruption: Interruption

    init(
        _ invocation: Invocation, _ path: RawArgument, _ interruption: Interruption,
        _ keys: ImportedKeys
    ) throws(CommandError) {
        self.invocation = invocation
        self.path = path
        self.interruption = interruption
        self.keys = keys
        options = try ImportOptions(invocation.values, path: path)
        input = try InputFile(path)
    }

    func run(_ client: GrepvineClient) async throws -> ExitCode {
        // This comes first, so that a wrong address or token fails before a large file is hashed.
        let nodes = try await client.topology().members.filter { $0.state != .leaving }
        // Files under /proc have content although their size is 0.
        let size = input.regularFileSize ?? 0
        let surveyed = size > 0 ? try survey(size: size) : nil
        let file = surveyed?.file
        interruption.install(on: invocation.console)
        let retries = RetryPolicy(limit: invocation.values[.retryFor], isStopped: interruption.test)
        let identity = makeIdentity(of: file)
        let stem = Array(identity.prefix(Self.stemLength))
        let sender = BatchSender(
            client: client, nodes: nodes.map(\.address), template: options.emptyBatch(stem: stem),
            retries: retries)
        let report = ImportReport(name: input.name, size: size, keys: keys, invocation)
        let run = ImportRun(options, sender: sender, report: report)
        let evictions = await EvictionCheck(client, invocation.console)
        let jobs = JobCalls(client: client, retries: retries)
        do {
            guard let file, surveyed?.hasParts == true else {
                let syntax = surveyed?.syntax ?? options.syntax
                return try await stream(as: syntax, run, retries, evictions)
            }
            let head = try input.readUnchanged(0..<min(64 << 10, size))
            let start = head.dropFirst(ByteOrderMark(startOf: head)?.bytes.count ?? 0)
            let isExport = options.acceptsRecords && start.withUnsafeBytes(ExportRecord.isRecord)
            // An export can repeat a key, whose last line must be stored last.
            let inOrder = options.keyField == nil || isExport
            return try await share(file, identity, inOrder: inOrder, run, jobs, evictions)
        } catch {
            let totals = sender.totals
            let more = ", and up to \(totals.unconfirmed.grouped) more may be stored"
            report.note(
                "this run stored \(totals.stored.counted("document", grouped: true))"
                    + (invocation.arguments.count > 1 ? " of \(input.name)" : "")
                    + (totals.unconfirmed > 0 ? more : ""))
            // The outcome of the last request may be that nothing was written.
            if let failure = error as? GrepvineError, totals.stored + totals.unconfirmed > 0 {
                throw failure.with(.partial)
            }
            throw error
        }
    }

    /// Reads a regular file to hash it and to check it, before anything is stored.
    ///
    /// - Returns: The file, its syntax, and whether each of its lines is a document that can begin
    ///   a part.
    private func survey(size: Int) throws(CommandError)
        -> (file: ImportFile, syntax: DocumentSplitter.Syntax, hasParts: Bool)
    {
        let console = invocation.console
        var progress = TransferProgress("MiB hashed", "MiB hashed", totalBytes: size, on: console)
        defer { progress.clear() }
        let head = try input.readUnchanged(0..<min(size, BinaryFormat.headSize))
        let isCompressed = StreamReader.isCompressed(head)
        let isConverted = ByteOrderMark(startOf: head) ?? .utf8 != .utf8
        var hasParts = !isCompressed && !isConverted && !options.format.isTable
        var splitter = DocumentSplitter(
            maxDocumentSize: options.maxLineSize, syntax: options.syntax, isDryRun: true)
        func check(_ bytes: ArraySlice<UInt8>?) throws(CommandError) {
            if let bytes {
                bytes.withUnsafeBytes { splitter.append($0) }
            } else {
                splitter.finish()
            }
            // The rest of the file may resolve a doubt about the decimal mark.
            if let error = splitter.failure, error.option != "decimal" {
                throw CommandError(error, in: input.name)
            }
            hasParts = hasParts && !splitter.hasArray && !splitter.hasMultilineDocument
        }
        // Only a table or a converted text can fail after its start, and only JSON can lack parts.
        let canFail = options.format.isTable || isConverted
        let file = try ImportFile(input, size: size) { bytes throws(CommandError) in
            if canFail ? !isCompressed : hasParts && !options.isText { try check(bytes[...]) }
            progress.add(bytes: bytes.count)
            progress.show()
        }
        if canFail, isCompressed {
            var reader = StreamReader(try InputFile(path))
            while let bytes = try reader.read() { try check(bytes) }
        }
        if canFail || hasParts { try check(nil) }
        guard let doubt = splitter.failure else { return (file, options.syntax, hasParts) }
        guard let syntax = try syntaxWithDecimalMark() else {
            throw CommandError(doubt, in: input.name)
        }
        return (file, syntax, hasParts)
    }

    /// Returns the table's syntax with the only decimal mark that fits all its numbers; nil if both
    /// fit or neither does, or if the user has named one.
    private func syntaxWithDecimalMark() throws(CommandError) -> DocumentSplitter.Syntax? {
        guard case .table(var table) = options.syntax, table.decimalMark == nil else { return nil }
        var fitting: [DocumentSplitter.Syntax] = []
        for mark in TableOptions.DecimalMark.allCases {
            table.decimalMark = mark
            var splitter = DocumentSplitter(
                maxDocumentSize: options.maxLineSize, syntax: .table(table), isDryRun: true)
            var reader = StreamReader(try InputFile(path))
            while splitter.failure == nil, let bytes = try reader.read() {
                bytes.withUnsafeBytes { splitter.append($0) }
            }
            splitter.finish()
            if splitter.failure == nil { fitting.append(.table(table)) }
        }
        return fitting.count == 1 ? fitting[0] : nil
    }

    /// Returns the bytes from which keys and the job's ID derive. For a stream or a text file they
    /// begin with a time, so that the keys of later inputs sort later.
    private func makeIdentity(of file: ImportFile?) -> [UInt8] {
        if let file, !options.isText { return file.digest }
        let time = file == nil ? SystemClock.wall().milliseconds : input.modificationTime
        let rest: [UInt8] = file?.digest ?? (0..<6).map { _ in UInt8.random(in: 0...255) }
        return (0..<6).reversed().map { UInt8(truncatingIfNeeded: time >> Int64($0 * 8)) } + rest
    }

    private func stream(
        as syntax: DocumentSplitter.Syntax, _ run: ImportRun, _ retries: RetryPolicy,
        _ evictions: EvictionCheck
    ) async throws -> ExitCode {
        var reader = StreamReader(input)
        func noteStop() {
            run.report.note(
                "the import stopped after line \(run.position.counts.lines); some later lines may"
                    + " be stored, and this input cannot be resumed")
        }
        do {
            let isComplete = try await run.load(
                &reader, as: syntax, from: .init(offset: 0), line: 1
            ) {
                run.report.showProgress(documents: run.report.own.applied, bytes: input.bytesRead)
                // Reading blocks this thread, which the batches in flight may need.
                await Task.yield()
                return !retries.isStopped()
            }
            if !isComplete { noteStop() }
            return await run.report.finish(job: nil, isComplete: isComplete, evictions)
        } catch {
            if run.hasSent { noteStop() }
            throw error
        }
    }

    private func share(
        _ file: ImportFile, _ identity: [UInt8], inOrder: Bool, _ run: ImportRun, _ jobs: JobCalls,
        _ evictions: EvictionCheck
    ) async throws -> ExitCode {
        let work = ImportJob(
            name: String(input.name.unicodeScalars.suffix(60)), size: file.size,
            fingerprint: options.fingerprint(content: identity),
            partSize: invocation.values[.partSize])
        let job = try await jobs.open(
            work, restarts: invocation.values[.restart], report: run.report)
        let worker = ImportWorker(
            job, file: file, isText: options.isText, run: run, jobs: jobs,
            hostName: invocation.console.hostName)
        func noteStop() {
            let job = worker.job
            let stored = job.counts.applied.counted("document", grouped: true)
            run.report.note(
                job.isFinished
                    ? "job \(job.id) is \(job.state)"
                    : "job \(job.id) is unfinished, with \(stored) stored;"
                        + " run the same command again to resume")
        }
        do {
            try await worker.work(inOrder: inOrder)
        } catch {
            noteStop()
            throw error
        }
        let isComplete = worker.job.state == .completed
        if !isComplete { noteStop() }
        try file.checkSize()
        return await run.report.finish(job: worker.job, isComplete: isComplete, evictions)
    }
}
