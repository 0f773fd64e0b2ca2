import TestSupport
import Testing

@Suite("Rules have names, sources and tests")
struct RuleTests {
    private struct Rule {
        let names: [String]
        let sources: [String]
        let tests: [String]
    }

    private static func rules() throws -> [Rule] {
        let file = try #require(Repository.file("docs/internals/rules.md"))
        let name = /([A-Z])(\d+)(?:–[A-Z](\d+))?/
        return MarkdownPage(file: file).rows.compactMap { row in
            guard row.cells.count == 4, let match = row.cells[0].wholeMatch(of: name),
                let first = Int(match.2), let last = Int(match.3 ?? match.2), first <= last
            else { return nil }
            return Rule(
                names: (first...last).map { "\(match.1)\($0)" }, sources: paths(in: row.cells[2]),
                tests: paths(in: row.cells[3]))
        }
    }

    private static func paths(in cell: String) -> [String] {
        cell.split(separator: "`", omittingEmptySubsequences: false).enumerated()
            .filter { $0.offset % 2 == 1 }.map { String($0.element) }
    }

    @Test("every source and test file listed in docs/internals/rules.md exists")
    func pathsExist() throws {
        let rules = try Self.rules()
        #expect(rules.flatMap(\.names).count > 40)
        for rule in rules {
            let missing = (rule.sources + rule.tests).filter { !Repository.exists($0) }
            #expect(missing == [], "\(rule.names)")
            #expect(rule.tests.allSatisfy { $0.hasPrefix("Tests/") }, "\(rule.names)")
        }
    }

    @Test("each test file listed for a rule cites that rule")
    func testsNameTheirRules() throws {
        for rule in try Self.rules() {
            let silent = rule.tests.filter { path in
                guard let file = Repository.file(path) else { return false }
                let named = Set(file.lines.flatMap(Self.names(in:)))
                return named.isDisjoint(with: rule.names)
            }
            #expect(silent == [], "\(rule.names)")
        }
    }

    @Test("every rule cited in a source or test file is in docs/internals/rules.md", .long)
    func namesAreKnown() throws {
        let known = Set(try Self.rules().flatMap(\.names))
        let unknown = Repository.swiftFiles.flatMap { file in
            file.file.lines.enumerated().flatMap { index, line in
                Self.names(in: line).filter { !known.contains($0) }.map {
                    Violation(path: file.path, line: index + 1, reason: "no rule \($0)")
                }
            }
        }
        #expect(unknown == [])
    }

    @Test("the assertions in Sources name every rule, and no other", .long)
    func rulesAreAsserted() throws {
        var asserted: Set<String> = []
        for file in Repository.files
        where file.path.hasPrefix("Sources/") && file.contains("rule: ") {
            for line in file.lines where line.contains("rule: ") {
                // The label may be chosen by a condition, as in `rule: isX ? "G5" : "G2"`.
                guard let argument = line.firstMatch(of: /^[^\/]*rule: ([^,]+)/)?.1 else {
                    continue
                }
                asserted.formUnion(argument.matches(of: /"([A-Z]\d+)"/).map { String($0.1) })
            }
        }
        #expect(asserted.symmetricDifference(try Self.rules().flatMap(\.names)).sorted() == [])
    }

    /// Returns the rule numbers cited in parentheses in a comment or test title, such as
    /// `(rule W2)` or `(R1, R2)`.
    private static func names(in line: Substring) -> [String] {
        guard line.contains("//") || line.contains("\""), line.contains("(") else { return [] }
        return line.matches(of: /\((?:rules? )?([A-Z]\d+(?:, [A-Z]\d+)*)\)/).flatMap { match in
            match.1.split(separator: ", ").map(String.init)
        }
    }
}
