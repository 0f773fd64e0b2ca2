import GrepvineClient
import GrepvineDistCore
import GrepvineServer
import GrepvineTransport

extension Command {
    static let backupCreate = Command(
        "backup create", arguments: "DIRECTORY", arity: 1...1,
        summary: "Write every key of the running cluster to a new directory.",
        details: [
            "Each value is the latest one when it is read, from as many owners as `get` asks, and"
                + " expires when it would have. Writes go on meanwhile. Exit code 3 means that part"
                + " of the cluster could not be asked; the backup says so, too."
        ]
    ) { invocation in
        let directory = invocation.path
        let console = invocation.console
        var pages = try KeyPages(invocation.values)
        let began = SystemClock.now().wall
        var writer = try explaining { () throws(StateError) in try BackupWriter(directory) }
        var progress = LoadProgress(
            "keys", isTerminal: console.errors.isTerminal,
            start: ProcessFacts.monotonicNanoseconds)
        var isFinished = false
        defer { if !isFinished { writer.discard() } }
        try await invocation.cluster.carrying(Server.largestValue).use { client in
            var batch = ReadBatch()
            while !pages.isOver {
                var keys = try await pages.next(client)[...]
                while !keys.isEmpty {
                    let next = keys.prefix(batch.size)
                    keys.removeFirst(next.count)
                    let entries = try await client.get(next)
                    for key in next {
                        // What is gone by now, and a note of a transaction under way, is no value.
                        guard let entry = entries[key], !entry.contentType.isHidden else {
                            continue
                        }
                        try explaining { () throws(StateError) in
                            try writer.add(Record(key, entry))
                        }
                        progress.add(bytes: entry.value.count)
                    }
                    batch.note(bytes: entries.values.reduce(0) { $0 + $1.value.count })
                    console.show(&progress)
                }
            }
        }
        console.errors.write(progress.erasure)
        let missing = pages.gaps.missing.count
        let manifest = try explaining { () throws(StateError) in
            try writer.finish(began: began, missing: missing)
        }
        isFinished = true
        for message in pages.verdict(found: true).messages { console.say("grepvine: \(message)") }
        console.output.write(
            "\(BenchReport.grouped(manifest.keys)) keys"
                + " (\(ByteText.approximate(manifest.bytes))) in \(directory)\n")
        return missing == 0 ? .success : .partial
    }

    static let backupVerify = Command(
        "backup verify", arguments: "DIRECTORY", arity: 1...1,
        summary: "Read all of a backup and look at every checksum.",
        details: ["Exit code 1 means that something is damaged or missing."]
    ) { invocation in
        let directory = invocation.path
        let (manifest, reports) = try explaining { () throws(StateError) in
            let manifest = try BackupManifest(of: directory)
            var reports: [RecordFileReport] = []
            for file in try RecordFileReport.files(at: directory) {
                if let report = try RecordFileReport(file, isBackup: true) {
                    reports.append(report)
                }
            }
            return (manifest, reports)
        }
        let keys = reports.reduce(0) { $0 + $1.values }
        for report in reports {
            for range in report.damaged {
                invocation.console.say("grepvine: \(report.path) is damaged at \(range.lowerBound)")
            }
        }
        guard keys == manifest.keys, reports.allSatisfy(\.damaged.isEmpty) else {
            let (found, all) = (BenchReport.grouped(keys), BenchReport.grouped(manifest.keys))
            invocation.console.say("grepvine: \(found) of \(all) keys are sound")
            return .negative
        }
        invocation.console.output.write("all \(BenchReport.grouped(keys)) keys are sound\n")
        return .success
    }

    static let backupList = Command(
        "backup list", arguments: "DIRECTORY", arity: 1...1,
        summary: "List the backups in a directory, the oldest first."
    ) { invocation in
        let path = invocation.path
        let (found, damaged) = try explaining { () throws(StateError) in
            try BackupManifest.all(at: path)
        }
        for error in damaged { invocation.console.say("grepvine: \(error)") }
        guard !found.isEmpty || !damaged.isEmpty else {
            invocation.console.say("grepvine: there is no finished backup in \(path)")
            return .negative
        }
        let rows = found.map { path, manifest in
            [
                path, manifest.began.rfc3339,
                manifest.missing == 0 ? "whole" : "lacks \(manifest.missing) partitions",
                BenchReport.grouped(manifest.keys), ByteText.approximate(manifest.bytes),
            ]
        }
        invocation.console.output.write(
            TextTable.text([["backup", "began", "state", "keys", "values"]] + rows, leftAligned: 3))
        return damaged.isEmpty ? .success : .partial
    }
}

/// How many keys to read at once: so many that their values take some megabytes.
struct ReadBatch {
    private(set) var size = 16

    private static let mostBytes = 4 << 20

    mutating func note(bytes: Int) {
        size = bytes > Self.mostBytes ? max(1, size / 2) : min(4096, size * 2)
    }
}

extension Record {
    fileprivate init(_ key: Key, _ entry: Entry) {
        self.init(
            key: key, version: entry.version, kind: .value, expiry: entry.expiry,
            contentType: entry.contentType, value: entry.value)
    }
}

extension Invocation {
    /// The first argument as the name of a file.
    var path: String { String(decoding: arguments[0].bytes, as: UTF8.self) }
}

/// What is wrong with files, as a message to people.
func explaining<Value>(_ body: () throws(StateError) -> Value) throws(Stop) -> Value {
    do throws(StateError) { return try body() } catch { throw Stop(error.description) }
}
