import Grepvine
import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport

extension Command {
    package static let importDocuments = Command(
        "import", arguments: "[FILE…]", arity: 0...100_000,
        summary: "Store JSON or text lines, or copy a Redis server.",
        details: [
            "Each line is a JSON object, or a record that `grepvine export` wrote. FILE may be"
                + " a JSON array instead, or any text with --format lines. It may be"
                + " compressed with gzip or zstd, and - is standard input. Several files are"
                + " imported in turn, each with a summary of its own.",
            "The import of an uncompressed file of lines is a job. The same command resumes it"
                + " after an interruption, and with --key shares the work if it runs several times"
                + " at once, also on other hosts. After the job has ended, the command imports the"
                + " whole file again under the same keys. Other inputs cannot be resumed.",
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
        // A wrong name must be noticed before any other file is stored.
        for path in invocation.arguments { try ImportInput.checkReadable(path) }
        let interruption = Interruption()
        let first = try Importer(invocation, invocation.arguments[0], interruption)
        return try await invocation.cluster.allowingValueSize(Record.maxValueSize).use { client in
            var code = try await first.run(client)
            for path in invocation.arguments.dropFirst() {
                guard !interruption.test() else {
                    invocation.console.warn("\(path) and any later files were not imported")
                    return .partial
                }
                let next = try await Importer(invocation, path, interruption).run(client)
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
    private let input: ImportInput
    private let interruption: Interruption

    init(_ invocation: Invocation, _ path: RawArgument, _ interruption: Interruption)
        throws(CommandError)
    {
        self.invocation = invocation
        self.interruption = interruption
        options = ImportOptions(invocation.values)
        if options.isText, options.keyField != nil {
            throw CommandError("--key cannot be used with --format lines")
        }
        input = try ImportInput(path)
        let head = try input.read(0..<min(16, input.regularFileSize ?? 0))
        try input.refuseRDB(head: head[...])
    }

    func run(_ client: GrepvineClient) async throws -> ExitCode {
        // This comes first, so that a wrong address or token fails before a large file is hashed.
        let nodes = try await client.topology().members.filter { $0.state != .leaving }
        // Files under /proc have content although their size is 0.
        let size = input.regularFileSize ?? 0
        let file = size > 0 ? try hash(size: size) : nil
        interruption.install(on: invocation.console)
        let retries = RetryPolicy(limit: invocation.values[.retryFor], isStopped: interruption.test)
        let identity = makeIdentity(of: file)
        let stem = Array(identity.prefix(Self.stemLength))
        let sender = BatchSender(
            client: client, nodes: nodes.map(\.address), template: options.emptyBatch(stem: stem),
            retries: retries)
        let report = ImportReport(name: input.name, size: size, invocation)
        let run = ImportRun(options, sender: sender, report: report)
        let evictions = await EvictionCheck(client, invocation.console)
        let jobs = JobCalls(client: client, retries: retries)
        do {
            let head = try input.read(0..<min(64 << 10, size))
            var probe = DocumentSplitter(maxDocumentSize: head.count, isText: options.isText)
            probe.append(head)
            probe.finish()
            guard let file, !StreamReader.isCompressed(head), !probe.hasArray else {
                return try await stream(run, retries, evictions)
            }
            let isExport = !options.isText && head.withUnsafeBytes(ExportRecord.isRecord)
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

    private func hash(size: Int) throws(CommandError) -> ImportFile {
        let console = invocation.console
        var progress = TransferProgress("MiB hashed", "MiB hashed", totalBytes: size, on: console)
        defer { progress.clear() }
        return try ImportFile(input, size: size) { bytes in
            progress.add(bytes: bytes)
            progress.show()
        }
    }

    /// Returns the bytes from which keys and the job's ID derive. For a stream or a text file they
    /// begin with a time, so that the keys of later inputs sort later.
    private func makeIdentity(of file: ImportFile?) -> [UInt8] {
        if let file, !options.isText { return file.digest }
        let time = file == nil ? SystemClock.wall().milliseconds : input.modificationTime
        let rest: [UInt8] = file?.digest ?? (0..<6).map { _ in UInt8.random(in: 0...255) }
        return (0..<6).reversed().map { UInt8(truncatingIfNeeded: time >> Int64($0 * 8)) } + rest
    }

    private func stream(_ run: ImportRun, _ retries: RetryPolicy, _ evictions: EvictionCheck)
        async throws -> ExitCode
    {
        var reader = StreamReader(input)
        func noteStop() {
            run.report.note(
                "the import stopped after line \(run.position.counts.lines); some later lines may"
                    + " be stored, and this input cannot be resumed")
        }
        do {
            let isComplete = try await run.load(&reader, from: .init(offset: 0), line: 1) {
                run.report.showProgress(documents: run.report.own.applied, bytes: input.bytesRead)
                // Reading blocks this thread, which the batches in flight may need.
                await Task.yield()
                return !retries.isStopped()
            }
            if !isComplete { noteStop() }
            return await run.report.finish(job: nil, isComplete: isComplete, evictions)
        } catch {
            noteStop()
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
            job, file: file, run: run, jobs: jobs, hostName: invocation.console.hostName)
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
