import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The result of `grepvine check --safe-to-stop`.
struct StopCheck {
    /// The names of members, or of their processes.
    let names: [String]
    /// The reasons why they must not be stopped now.
    let reasons: [String]

    static func query(_ names: [String], _ client: GrepvineClient) async throws -> StopCheck {
        StopCheck(names: names, reasons: try await client.reasonsNotToStop(names))
    }

    var text: String {
        let list = names.joined(separator: ", ")
        let lines = ["\(reasons.isEmpty ? "" : "not ")safe to stop \(list)"] + reasons
        return lines.joined(separator: "\n  ") + "\n"
    }

    var json: String {
        JSONWriter.line { json in
            json.member("safe", reasons.isEmpty)
            json.member("reasons", reasons)
        }
    }
}
