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
                + " expired since the backup are skipped. Exit code 3 means that some keys are"
                + " corrupt in the backup or could not be written."
        ]
    ) { invocation in
        let directory = invocation.path
        let (manifest, files) = try explaining { () throws(StateError) in
            (try BackupManifest(of: directory), try RecordFileReport.files(at: directory))
        }
        return try await invocation.cluster.carrying(Server.largestValue).use { client in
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
            throw Stop(
                "the cluster is not empty (found key \(key)); nothing was written; use"
                    + " --overwrite to replace existing keys")
        }
    }
}

/// One run of `restore`: writes a backup's records concurrently, shows progress and prints a
/// summary.
private struct RestoreRun {
    private static let mostKeys = 256
    private static let mostBytes = 8 << 20

    private let console: Console
    private let manifest: BackupManifest
    private let level: Consistency?
    private let cluster: ClusterAccess
    private var progress: LoadProgress
    private var refused: (count: Int, first: String?) = (0, nil)
    private var expired = 0

    init(_ invocation: Invocation, _ manifest: BackupManifest) {
        console = invocation.console
        self.manifest = manifest
        level = invocation.values.consistency("consistency")
        cluster = invocation.cluster
        progress = LoadProgress(
            "keys", total: manifest.keys, totalBytes: manifest.bytes,
            isTerminal: console.errors.isTerminal, start: ProcessFacts.monotonicNanoseconds)
    }

    mutating func run(_ files: [String], _ client: Client) async throws -> ExitCode {
        for path in files { try await restore(path, client) }
        console.errors.write(progress.erasure)
        let lost = manifest.keys - progress.files - expired
        if let first = refused.first {
            console.say("grepvine: failed to write \(BenchReport.grouped(refused.count)) keys: \(first)")
        }
        if lost > refused.count {
            let (count, all) = (lost - refused.count, manifest.keys)
            console.say(
                "grepvine: \(BenchReport.grouped(count)) of \(BenchReport.grouped(all))"
                    + " keys are corrupt in the backup")
        }
        console.output.write(
            "restored \(BenchReport.grouped(progress.files)) keys"
                + " (\(ByteText.approximate(progress.bytes))), \(BenchReport.grouped(expired))"
                + " expired, \(BenchReport.grouped(lost)) missing\n")
        return lost == 0 ? .success : .partial
    }

    private mutating func restore(_ path: String, _ client: Client) async throws {
        let file = try explaining { () throws(StateError) in
            try RecordFile(path, isCold: true, isBackup: true)
        }
        guard let file else { return }
        var records = file.records.records
        let level = level
        try await withThrowingTaskGroup(of: (size: Int, failure: Failure?).self) { group in
            var (open, bytes) = (0, 0)
            var isOver = false
            while !isOver || open > 0 {
                while !isOver, open == 0 || open < Self.mostKeys && bytes < Self.mostBytes {
                    guard let record = records.next()?.record else {
                        isOver = true
                        break
                    }
                    if let expiry = record.expiry, expiry <= SystemClock.now().wall {
                        expired += 1
                        continue
                    }
                    open += 1
                    bytes += record.value.count
                    group.addTask {
                        await (record.value.count, client.failure(writing: record, at: level))
                    }
                }
                guard let (size, failure) = try await group.next() else { continue }
                open -= 1
                bytes -= size
                if let failure { try note(failure) } else { progress.add(bytes: size) }
                console.show(&progress)
            }
        }
    }

    /// Counts a failed write. Throws if no node is reachable, since the remaining writes would fail
    /// too.
    private mutating func note(_ failure: Failure) throws {
        let stop = cluster.explained(failure)
        guard stop.code != .unreachable else { throw stop }
        refused = (refused.count + 1, refused.first ?? stop.message)
    }
}

extension Client {
    fileprivate func failure(writing record: Record, at level: Consistency?) async -> Failure? {
        do throws(Failure) {
            // A large collection is written as nodes store it: its chunks first, then the record
            // that refers to them.
            let now = Version(
                clock: HybridClock(SystemClock.wall()), origin: UInt64.random(in: .min ... .max))
            let list = LongList.folded(
                StoredValue(record.value, record.contentType), of: record.key, under: now,
                size: NodeLimits().listPiece)
            for piece in list?.pieces ?? [] {
                try await setPatiently(piece.key, piece.text, piece.contentType, at: level)
            }
            try await setPatiently(
                record.key, list?.value.bytes ?? record.value,
                list?.value.contentType ?? record.contentType,
                expiration: record.expiry.map(Expiration.at) ?? .never, at: level)
            return nil
        } catch {
            return error
        }
    }
}
