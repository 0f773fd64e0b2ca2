import Grepvine
import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

extension Command {
    static let backupCreate = Command(
        "backup create", arguments: "DIRECTORY",
        summary: "Back up all keys of a running cluster to a new directory.",
        details: [
            "Each key is read at QUORUM, whatever the default level is, and saved with its"
                + " expiry time. Writes continue during the backup, so it is not a"
                + " point-in-time snapshot, but it has the keys and elements that are renamed or"
                + " moved meanwhile. Exit code 3 means that some partitions or keys could not be"
                + " read; the backup is then marked incomplete."
        ]
    ) { invocation in
        let directory = invocation.path
        let console = invocation.console
        var copy = try KeyCopy(invocation.values, maxBatchSize: 4096)
        let began = SystemClock.now().wall
        var writer = try BackupWriter(directory)
        var progress = TransferProgress("key", on: console)
        var unreadable: [(key: GrepvineKey, failure: GrepvineError)] = []
        var isFinished = false
        defer { if !isFinished { writer.discard() } }
        try await invocation.cluster.scanning.use { client in
            try await copy.run(client) { entries, mayRepeat in
                // A restore writes the files in turn, and the records of each one concurrently.
                if mayRepeat { try writer.finishFile() }
                for (key, result) in entries {
                    switch result {
                    case .failure(let failure): unreadable.append((key, failure))
                    case .success(let entry):
                        let record = Record(
                            key: key, version: entry.version, kind: .value, expiry: entry.expiry,
                            contentType: entry.contentType, value: entry.value)
                        try writer.add(record)
                        progress.add(bytes: entry.value.count)
                    }
                }
                progress.show()
                return true
            }
        }
        progress.clear()
        for (key, failure) in unreadable {
            console.warn("\(key) is not in the backup: \(failure.cause)")
        }
        let missing = Set(copy.missingPartitions + unreadable.map { Partition(of: $0.key) }).count
        let manifest = try writer.finish(began: began, missing: missing)
        isFinished = true
        for message in copy.warnings { console.warn(message) }
        console.output.write(
            manifest.keys.counted("key", grouped: true)
                + " (\(ByteSizeFormat.approximate(manifest.bytes))) in \(directory)\n")
        return missing == 0 ? .success : .partial
    }

    static let backupVerify = Command(
        "backup verify", arguments: "DIRECTORY", summary: "Verify every checksum of a backup.",
        details: [
            "Exit code 1 means that data is corrupt or missing. Exit code 3 means that the data"
                + " is valid, but that `backup create` marked the backup incomplete."
        ]
    ) { invocation in
        let directory = invocation.path
        let manifest = try BackupManifest(of: directory)
        let reports = try RecordFileReport.files(at: directory).compactMap {
            try RecordFileReport($0, isBackup: true)
        }
        let keys = reports.reduce(0) { $0 + $1.values - $1.internalValues }
        for report in reports {
            if report.internalValues > 0 {
                invocation.console.warn(
                    "\(report.path) has chunks or other internal records, which cannot be"
                        + " restored")
            }
            for range in report.corruptRanges {
                invocation.console.warn("\(report.path) is corrupt at offset \(range.lowerBound)")
            }
        }
        if let warning = manifest.incompleteWarning { invocation.console.printMessage(warning) }
        let all = manifest.keys.counted("key is", "keys are", grouped: true)
        guard keys == manifest.keys, reports.allSatisfy(\.corruptRanges.isEmpty) else {
            invocation.console.warn("\(keys.grouped) of \(all) valid")
            return .negative
        }
        invocation.console.output.write("\(keys == 1 ? "" : "all ")\(all) valid\n")
        return manifest.missing == 0 ? .success : .partial
    }

    static let backupList = Command(
        "backup list", arguments: "DIRECTORY",
        summary: "List the backups in a directory, oldest first.",
        details: [
            "Exit code 1 means that the directory has no finished backup, 3 that a manifest"
                + " is corrupt."
        ]
    ) { invocation in
        let path = invocation.path
        let (found, corrupt) = try BackupManifest.all(at: path)
        for error in corrupt { invocation.console.warn("\(error)") }
        guard !found.isEmpty || !corrupt.isEmpty else {
            invocation.console.warn("no finished backup in \(path)")
            return .negative
        }
        let rows = found.map { path, manifest in
            [
                path, manifest.began.rfc3339,
                manifest.missing == 0
                    ? "complete" : "\(manifest.missing.counted("partition")) missing",
                manifest.keys.grouped, ByteSizeFormat.approximate(manifest.bytes),
            ]
        }
        invocation.console.output.write(
            TextTable.text([["backup", "started", "state", "keys", "size"]] + rows, leftAligned: 3))
        return corrupt.isEmpty ? .success : .partial
    }
}

extension BackupManifest {
    /// The message that `backup verify` and `restore` print, or nil if the backup is complete.
    var incompleteWarning: String? {
        guard missing > 0 else { return nil }
        return "grepvine: the backup is incomplete: \(missing.grouped) of"
            + " \(Partition.count.grouped) partitions could not be read in full when"
            + " it was created"
    }
}

extension Invocation {
    /// The first argument, as a file path.
    var path: String { String(decoding: arguments[0].bytes, as: UTF8.self) }
}
