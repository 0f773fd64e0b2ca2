import GrepvineDistCore
import GrepvineJSON
import GrepvineServer
import GrepvineTools

extension Command {
    static let inspect = Command(
        "inspect", arguments: "PATH…", arity: 1...1_000,
        summary: "Summarise and verify the files of a data directory.",
        details: [
            "PATH is a data directory or one of its files. Every checksum is verified and"
                + " nothing is modified. Exit code 1 means that data is corrupt or missing."
        ]
    ) { invocation in
        var reports: [RecordFileReport] = []
        var isValid = true
        func reportingErrors(_ body: () throws -> Void) {
            do {
                try body()
            } catch {
                invocation.console.warn("\(error)")
                isValid = false
            }
        }
        func verify(_ path: String) throws {
            let files = try RecordFileReport.files(at: path)
            let first = reports.count
            for file in files {
                reportingErrors {
                    if let report = try RecordFileReport(file) { reports.append(report) }
                }
            }
            reportingErrors {
                try RecordFileReport.verify(Array(reports[first...]), at: path)
            }
        }
        for argument in invocation.arguments {
            let path = String(decoding: argument.bytes, as: UTF8.self)
            let directories = try PerCoreDataDirectory.nodeDirectories(in: path)
            let before = reports.count
            for directory in directories { try verify(directory) }
            try require(reports.count > before || !isValid, "no records found in \(path)")
        }
        invocation.print(InspectFormatter.table(reports), json: InspectFormatter.json(reports))
        return isValid && reports.allSatisfy { $0.corruptRanges.isEmpty && $0.missingBytes == 0 }
            ? .success : .negative
    }
}

/// Formats reports on write-ahead log files as a table or JSON.
enum InspectFormatter {
    static func table(_ reports: [RecordFileReport]) -> String {
        let rows = reports.map { report in
            [
                report.path, state(report), report.latest.rfc3339,
                report.values.grouped, report.tombstones.grouped, report.metadataRecords.grouped,
                report.usedBytes.grouped, report.size.grouped, report.owner.short,
            ]
        }
        return TextTable.text(
            [["file", "state", "latest", "values", "deletes", "metadata", "used", "bytes", "node"]]
                + rows,
            leftAligned: 3)
    }

    private static func state(_ report: RecordFileReport) -> String {
        if let first = report.corruptRanges.first {
            let more = report.corruptRanges.count - 1
            return "corrupt at \(first.lowerBound)" + (more > 0 ? " and \(more) more" : "")
        }
        if report.missingBytes > 0 { return "truncated by \(report.missingBytes.counted("byte"))" }
        return report.tornBytes > 0 ? "torn tail" : "valid"
    }

    /// Returns one line of JSON per file.
    static func json(_ reports: [RecordFileReport]) -> String {
        reports.map { report in
            JSONWriter.line { json in
                json.member("file", report.path)
                json.member("node", "\(report.owner)")
                json.member("serial", report.serial)
                json.member("values", report.values)
                json.member("deletes", report.tombstones)
                json.member("metadata", report.metadataRecords)
                json.member("used", report.usedBytes)
                json.member("bytes", report.size)
                json.member("latest_ms", report.latest.milliseconds)
                json.member("torn", report.tornBytes)
                json.member("missing", report.missingBytes)
                json.objects("corrupt", of: report.corruptRanges) { json, range in
                    json.member("offset", range.lowerBound)
                    json.member("bytes", range.count)
                }
            }
        }.joined()
    }
}
