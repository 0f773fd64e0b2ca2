import Foundation
import Testing

@Suite("docs/reference/alerts.md")
struct AlertReferenceTests {
    /// A rule of alerts.yml, as the values of its keys, whatever their depth.
    private struct Alert {
        var values: [Substring: String] = [:]

        var name: String { values["alert"] ?? "" }

        func value(_ key: Substring) throws -> String {
            try #require(values[key], "\(name) has no \(key)")
        }
    }

    /// Parses the rules. A value is either the rest of its line or a literal block.
    private static func alerts() throws -> [Alert] {
        var lines = try GeneratedFile.read("deploy/prometheus/alerts.yml")
            .split(separator: "\n", omittingEmptySubsequences: false)[...]
        var alerts: [Alert] = []
        while let line = lines.popFirst() {
            guard let (_, margin, key, rest) = line.wholeMatch(of: #/([ -]+)(\w+): (.+)/#)?.output
            else { continue }
            var value = String(rest)
            if rest.hasPrefix("|") {
                let indent = String(repeating: " ", count: margin.count + 2)
                let block = lines.prefix { $0.isEmpty || $0.hasPrefix(indent) }
                lines.removeFirst(block.count)
                value = block.map { $0.dropFirst(indent.count) }.joined(separator: "\n")
                    .trimmingCharacters(in: .newlines)
            }
            if key == "alert" { alerts.append(Alert()) }
            if !alerts.isEmpty { alerts[alerts.count - 1].values[key] = value }
        }
        return alerts
    }

    /// Turns the names of other alerts and the paths of pages into links.
    private static func linked(_ text: String, to alerts: [Alert]) -> String {
        text.replacing(#/Grepvine[A-Z]\w+/#) { match in
            #expect(alerts.contains { $0.name == match.output }, "no alert \(match.output)")
            return "[\(match.output)](#\(match.output.lowercased()))"
        }
        .replacing(#/docs/(\w+/[\w-]+\.md)/#) { "[\($0.1)](../\($0.1))" }
    }

    @Test("the reference of alerts is current")
    func isCurrent() throws {
        var blocks = [
            """
            These are the rules of [alerts.yml](../../deploy/prometheus/alerts.yml), each with the description
            that its notification carries. A critical alert means that requests fail or soon will, and a warning
            can wait for working hours. [Monitoring](../operations/monitoring.md) shows how to install the rules.
            """
        ]
        let alerts = try Self.alerts()
        for alert in alerts {
            let severity = try alert.value("severity").capitalized
            let description = Self.linked(try alert.value("description"), to: alerts)
            blocks += ["## \(alert.name)", "\(severity). \(description)"]
        }
        try GeneratedFile.expectPage("docs/reference/alerts.md", title: "Alerts", blocks)
    }

    /// promtool compares all annotations of an alert, so its tests need copies of the descriptions.
    @Test("the rule tests expect the current descriptions")
    func ruleTests() throws {
        let path = "deploy/prometheus/alerts-test.yml"
        let alerts = try Self.alerts()
        var lines: [String] = []
        for line in try GeneratedFile.read(path).components(separatedBy: "\n") {
            guard !line.drop(while: { $0 == " " }).hasPrefix("description: ") else { continue }
            lines.append(line)
            guard let match = line.wholeMatch(of: #/( +)runbook_url: .*#(\w+)/#) else { continue }
            let alert = try #require(alerts.first { $0.name.lowercased() == match.2 })
            let quoted = try alert.value("description").replacing(#/["\\]/#) { "\\" + $0.output }
            lines.append("\(match.1)description: \"\(quoted.replacing("\n", with: "\\n"))\"")
        }
        try GeneratedFile.expect(path, toContain: lines.joined(separator: "\n"))
    }
}
