import GrepvineClient
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineServer
import GrepvineStorage
import GrepvineTransport

extension Command {
    static let restore = Command(
        "restore", arguments: "DIRECTORY", arity: 1...1,
        summary: "Restore a backup into a running cluster.",
        details: [
            "The cluster must be empty unless --overwrite is given. Keys that have"
                + " expired since the backup are skipped. Exit code 3 means that the backup is"
                + " incomplete, or that some keys are corrupt in it or could not be written."
        ]
    ) { invocation in
        let directory = invocation.path
        let (manifest, files) = try withCommandError { () throws(DataDirectoryError) in
            (try BackupManifest(of: directory), try RecordFileReport.files(at: directory))
        }
        return try await invocation.cluster.allowingValueSize(Server.maxValueSize).use { client in
            if !invocation.values.toggle("overwrite") { try await requireEmpty(client) }
            var run = RestoreRun(invocation, manifest)
            return try await run.run(files, client)
        }
    }

    private static func requireEmpty(_ client: Client) async throws {
        var query = GrepQuery("")
        query.options.inverted = true
        query.output = .keysWithoutMatch
        query.limit = 1
        for try await case .hit(let hit) in client.grep(query) {
            let key = JSONWriter.quoted(hit.key.description)
            throw CommandError(
                "the cluster is not empty (found key \(key)); nothing was written; use"
                    + " --overwrite to replace existing keys")
        }
    }
}

/// One run of `restore`: writes a backup's records concurrently, shows progress and prints a
/// summary.
private struct RestoreRun {
    private static let maxKeys = 256
    private static let maxBytes = 8 << 20

    private let console: Console
    private let manifest: BackupManifest
    private let level: Consistency?
    private let cluster: ClientFactory
    private var progress: TransferProgress
    private var failedWrites: (count: Int, first: String?) = (0, nil)
    private var expired = 0

    init(_ invocation: Invocation, _ manifest: BackupManifest) {
        console = invocation.console
        self.manifest = manifest
        level = invocation.values.consistency("consistency")
        cluster = invocation.cluster
        progress = TransferProgress(
            "keys", total: manifest.keys, totalBytes: manifest.bytes,
            isTerminal: console.errors.isTerminal, start: CurrentProcess.monotonicNanoseconds)
    }

    mutating func run(_ files: [String], _ client: Client) async throws -> ExitCode {
        for path in files { try await restore(path, client) }
        console.errors.write(progress.clearLineSequence)
        let missing = manifest.keys - progress.itemCount - expired
        if let first = failedWrites.first {
            console.printMessage(
                "grepvine: failed to write \(BenchReport.grouped(failedWrites.count)) keys:"
                    + " \(first)"
            )
        }
        if missing > failedWrites.count {
            let (count, all) = (missing - failedWrites.count, manifest.keys)
            console.printMessage(
                "grepvine: \(BenchReport.grouped(count)) of \(BenchReport.grouped(all))"
                    + " keys are corrupt in the backup")
        }
        if let warning = manifest.incompleteWarning { console.printMessage(warning) }
        let source = manifest.missing == 0 ? "" : ", from an incomplete backup"
        console.output.write(
            "restored \(BenchReport.grouped(progress.itemCount)) keys"
                + " (\(ByteSizeFormat.approximate(progress.bytes))),"
                + " \(BenchReport.grouped(expired))"
                + " expired, \(BenchReport.grouped(missing)) missing\(source)\n")
        return missing == 0 && manifest.missing == 0 ? .success : .partial
    }

    private mutating func restore(_ path: String, _ client: Client) async throws {
        let file = try withCommandError { () throws(DataDirectoryError) in
            try RecordFile(path, isCold: true, isBackup: true)
        }
        guard let file else { return }
        var records = file.records.records
        let level = level
        try await withThrowingTaskGroup(of: (size: Int, failure: Failure?).self) { group in
            var (inFlight, bytes) = (0, 0)
            var isExhausted = false
            while !isExhausted || inFlight > 0 {
                while !isExhausted,
                    inFlight == 0 || inFlight < Self.maxKeys && bytes < Self.maxBytes
                {
                    guard let record = records.next()?.record else {
                        isExhausted = true
                        break
                    }
                    if let expiry = record.expiry, expiry <= SystemClock.now().wall {
                        expired += 1
                        continue
                    }
                    inFlight += 1
                    bytes += record.value.count
                    group.addTask {
                        await (record.value.count, client.failure(writing: record, at: level))
                    }
                }
                guard let (size, failure) = try await group.next() else { continue }
                inFlight -= 1
                bytes -= size
                if let failure { try recordFailure(failure) } else { progress.add(bytes: size) }
                console.showProgress(&progress)
            }
        }
    }

    /// Counts a failed write. Throws if no node is reachable, since the remaining writes would fail
    /// too.
    private mutating func recordFailure(_ failure: Failure) throws {
        let commandError = cluster.commandError(failure)
        guard commandError.code != .unreachable else { throw commandError }
        failedWrites = (failedWrites.count + 1, failedWrites.first ?? commandError.message)
    }
}

extension Client {
    fileprivate func failure(writing record: Record, at level: Consistency?) async -> Failure? {
        do throws(Failure) {
            // A large collection is written as nodes store it: its chunks first, then the record
            // that refers to them.
            let now = Version(
                clock: HybridTimestamp(SystemClock.wall()), origin: UInt64.random(in: .min ... .max)
            )
            let list = ChunkedList.splitIntoChunks(
                StoredValue(record.value, record.contentType), of: record.key, under: now,
                size: NodeLimits().chunkSize)
            for chunk in list?.chunks ?? [] {
                try await setWithRetries(chunk.key, chunk.text, chunk.contentType, at: level)
            }
            try await setWithRetries(
                record.key, list?.value.bytes ?? record.value,
                list?.value.contentType ?? record.contentType,
                expiration: record.expiry.map(Expiration.at) ?? .never, at: level)
            return nil
        } catch {
            return error
        }
    }
}
