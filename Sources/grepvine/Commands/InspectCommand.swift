import GrepvineDistCore
import GrepvineServer
import GrepvineTransport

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
        var isSound = true
        func look(_ body: () throws(StateError) -> Void) {
            do throws(StateError) {
                try body()
            } catch {
                invocation.console.say("grepvine: \(error)")
                isSound = false
            }
        }
        for word in invocation.arguments {
            let path = String(decoding: word.bytes, as: UTF8.self)
            let files = try explaining { () throws(StateError) in
                try RecordFileReport.files(at: path)
            }
            let before = reports.count
            for file in files {
                look { () throws(StateError) in
                    if let report = try RecordFileReport(file) { reports.append(report) }
                }
            }
            look { () throws(StateError) in try RecordFileReport.checkMarks(at: path) }
            guard reports.count > before || !isSound else {
                throw Stop("no records found in \(path)")
            }
        }
        invocation.console.output.write(
            invocation.values.toggle("json")
                ? InspectListing.json(reports) : InspectListing.table(reports))
        return isSound && reports.allSatisfy { $0.damaged.isEmpty && $0.missing == 0 }
            ? .success : .negative
    }
}

/// Formats reports on write-ahead log files as a table or JSON.
enum InspectListing {
    static func table(_ reports: [RecordFileReport]) -> String {
        let rows = reports.map { report in
            [
                report.path, state(report), report.latest.rfc3339,
                grouped(report.values), grouped(report.deletes), grouped(report.notes),
                grouped(report.used), grouped(report.size), report.owner.short,
            ]
        }
        return TextTable.text(
            [["file", "state", "latest", "values", "deletes", "metadata", "used", "bytes", "node"]]
                + rows,
            leftAligned: 3)
    }

    private static func grouped(_ number: Int) -> String { BenchReport.grouped(number) }

    private static func state(_ report: RecordFileReport) -> String {
        if let first = report.damaged.first {
            let more = report.damaged.count - 1
            return "corrupt at \(first.lowerBound)" + (more > 0 ? " and \(more) more" : "")
        }
        if report.missing > 0 { return "truncated by \(report.missing) bytes" }
        return report.torn > 0 ? "torn tail" : "valid"
    }

    /// Returns one line of JSON per file.
    static func json(_ reports: [RecordFileReport]) -> String {
        reports.map { report in
            JSONWriter.line { json in
                json.member("file", report.path)
                json.member("node", "\(report.owner)")
                json.member("serial", report.serial)
                json.member("values", report.values)
                json.member("deletes", report.deletes)
                json.member("metadata", report.notes)
                json.member("used", report.used)
                json.member("bytes", report.size)
                json.member("latest_ms", report.latest.milliseconds)
                json.member("torn", report.torn)
                json.member("missing", report.missing)
                json.objects("corrupt", of: report.damaged) { json, range in
                    json.member("offset", range.lowerBound)
                    json.member("bytes", range.count)
                }
            }
        }.joined()
    }
}
