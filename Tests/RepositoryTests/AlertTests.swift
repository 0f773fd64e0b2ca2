import Testing

@Suite("Alert rules")
struct AlertTests {
    /// Returns the values of a YAML key, from the lines that begin with it.
    private static func values(of key: String, in path: String) throws -> [String] {
        try #require(Repository.file(path)).lines.compactMap { line in
            let text = line.drop { $0 == " " || $0 == "-" }
            return text.hasPrefix("\(key): ") ? text.dropFirst(key.count + 2).trimmed : nil
        }
    }

    private static let rules = "deploy/prometheus/alerts.yml"

    @Test("each alert links to its own entry in the reference, and each entry has one")
    func runbooks() throws {
        let alerts = try Self.values(of: "alert", in: Self.rules)
        let page = MarkdownPage(
            file: try #require(Repository.file("docs/reference/alerts.md")))
        let entries = page.prose.filter { $0.text.hasPrefix("## Grepvine") }
            .map { String($0.text.dropFirst(3)) }
        #expect(alerts.count > 10)
        #expect(entries == alerts)
        #expect(
            try Self.values(of: "runbook_url", in: Self.rules)
                == alerts.map { "docs/reference/alerts.md#\($0.lowercased())" })
    }

    @Test("each alert has a severity and a rule test")
    func completeness() throws {
        let alerts = try Self.values(of: "alert", in: Self.rules)
        let severities = try Self.values(of: "severity", in: Self.rules)
        #expect(severities.count == alerts.count)
        #expect(Set(severities) == ["critical", "warning"])
        let tested = try Self.values(of: "alertname", in: "deploy/prometheus/alerts-test.yml")
        #expect(Set(tested) == Set(alerts))
    }
}
