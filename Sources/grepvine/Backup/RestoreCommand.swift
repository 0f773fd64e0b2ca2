import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineServer
import GrepvineStorage
import GrepvineTools
import GrepvineTransport

extension Command {
    static let restore = Command(
        "restore", arguments: "DIRECTORY", summary: "Restore a backup into a running cluster.",
        details: [
            "The cluster must be empty unless --overwrite is given. Keys that have"
                + " expired since the backup are skipped. Exit code 3 means that the backup is"
                + " incomplete, that some keys are corrupt in it or could not be written, or that"
                + " the cluster evicted keys meanwhile.",
            "With --db, --prefix or --glob, restores only the selected keys, and the cluster may"
                + " hold others. Exit code 1 means that none of the backup's keys was selected.",
        ]
    ) { invocation in
        let directory = invocation.path
        var listing = GrepQuery.listingKeys()
        try listing.selectKeys(invocation.values)
        if let problem = listing.databaseProblem {
            throw CommandError("\(problem); nothing was restored")
        }
        let manifest = try BackupManifest(of: directory)
        let files = try RecordFileReport.files(at: directory)
        return try await invocation.cluster.allowingValueSize(Record.maxValueSize).use { client in
            if !invocation.values[.overwrite] {
                try await client.requireNoKeys(in: listing)
            }
            var run = RestoreRun(invocation, manifest, listing)
            let evictions = await EvictionCheck(client, invocation.console)
            let code = try await run.run(files, client)
            return await evictions.finish(code)
        }
    }
}

/// One run of `restore`: writes a backup's records concurrently, shows progress and prints a
/// summary.
private struct RestoreRun {
    /// The number of keys that could not be written that are named on standard error.
    private static let maxNamedFailures = 20

    private let console: Console
    private let manifest: BackupManifest
    private let level: GrepvineConsistency?
    private let cluster: ClientFactory
    private var progress: TransferProgress
    private var failedWrites = 0
    private var expired = 0
    private let selector: KeySelector
    private var unselected = 0
    /// The keys of a backup ascend, until those follow that were read again.
    private var highestKey: GrepvineKey?

    init(_ invocation: Invocation, _ manifest: BackupManifest, _ listing: GrepQuery) {
        selector = KeySelector(listing)
        let isWhole = listing == GrepQuery.listingKeys()
        console = invocation.console
        self.manifest = manifest
        level = invocation.values[.consistency]
        cluster = invocation.cluster
        progress = TransferProgress(
            "key", total: isWhole ? manifest.keys : nil, totalBytes: isWhole ? manifest.bytes : 0,
            on: console)
    }

    mutating func run(_ files: [String], _ client: GrepvineClient) async throws -> ExitCode {
        let allKeys = manifest.keys.counted("key", grouped: true)
        do {
            for path in files { try await restore(path, client) }
        } catch {
            progress.warn(
                "the restore stopped after \(progress.itemCount.grouped) of"
                    + " \(allKeys); run it again with --overwrite")
            throw error
        }
        progress.clear()
        let missing = manifest.keys - progress.itemCount - expired - unselected
        if failedWrites > 0 {
            console.warn(
                "failed to write \(failedWrites.counted("key", grouped: true)); remove the"
                    + " cause and run the restore again with --overwrite")
        }
        if missing > failedWrites {
            let all = manifest.keys.counted("key is", "keys are", grouped: true)
            console.warn("\((missing - failedWrites).grouped) of \(all) corrupt in the backup")
        }
        if let warning = manifest.incompleteWarning { console.printMessage(warning) }
        let source = manifest.missing == 0 ? "" : ", from an incomplete backup"
        console.output.write(
            "restored \(progress.summary), \(expired.grouped) expired,"
                + " \(missing.grouped) missing\(source)\n")
        if unselected > 0, unselected == manifest.keys, manifest.missing == 0 {
            console.warn("no key in the backup matches the selection")
            return .negative
        }
        return missing == 0 && manifest.missing == 0 ? .success : .partial
    }

    private mutating func restore(_ path: String, _ client: GrepvineClient) async throws {
        guard let file = try RecordFile(path, isCold: true, isBackup: true) else { return }
        var records = file.records.records
        let writer = RestoreWriter(client: client, level: level)
        var abortError: CommandError?
        let window = UploadWindow(allowsOvershoot: true)
        await window.run { () -> ((key: GrepvineKey, value: StoredValue, size: Int), Int)? in
            while let stored = records.next() {
                // Only a node's own log has such records, and metadata includes its dictionaries.
                guard !stored.isCompressed, !stored.lacksValue,
                    stored.contentType != .metadataRecord
                else { continue }
                let record = stored.record
                guard let value = valueToRestore(record) else { continue }
                return ((record.key, value, record.value.count), record.value.count)
            }
            return nil
        } upload: { item in
            await writer.failure(writing: item.value, to: item.key)
        } completed: { item, failure in
            if failure == nil { progress.add(bytes: item.size) }
            if let failure, abortError == nil {
                let error = cluster.commandError(failure)
                // If no node is reachable, the remaining writes would fail too.
                if error.code == .unreachable {
                    abortError = error
                } else {
                    report(error, item.key)
                }
            }
            progress.show()
            return abortError == nil
        }
        if let abortError { throw abortError }
    }

    /// Returns a record's value, or counts the record as unselected or expired.
    private mutating func valueToRestore(_ record: Record) -> StoredValue? {
        guard selector.admits(record.key.bytes) else {
            unselected += 1
            return nil
        }
        let stored = StoredValue(
            recordBytes: record.value, record.contentType, recordExpiry: record.expiry)
        let mayRepeat = highestKey.map { record.key <= $0 } ?? false
        if !mayRepeat { highestKey = record.key }
        let now = SystemClock.now().wall
        if let value = stored.unexpired(at: now) { return value }
        // An earlier record of the key must not outlive this one.
        if mayRepeat { return StoredValue([], .bytes, expiry: GrepvineTime(milliseconds: 1)) }
        expired += 1
        return nil
    }

    /// Counts a failed write, and names the first few keys.
    private mutating func report(_ commandError: CommandError, _ key: GrepvineKey) {
        failedWrites += 1
        guard failedWrites <= Self.maxNamedFailures else { return }
        progress.warn("\(key) was not restored: \(commandError.message)")
    }
}
