import TestSupport
import Testing

@Suite("Rules have statements, assertions and tests")
struct RuleTests {
    /// Returns the labels of each row of the page, such as `W2`, or all of `M1–M3`.
    private static func rules() throws -> [[String]] {
        let file = try #require(Repository.file("docs/internals/rules.md"))
        let name = /([A-Z])(\d+)(?:–[A-Z](\d+))?/
        return MarkdownPage(file: file).rows.compactMap { row in
            guard row.cells.count == 2, let match = row.cells[0].wholeMatch(of: name),
                let first = Int(match.2), let last = Int(match.3 ?? match.2), first <= last
            else { return nil }
            return (first...last).map { "\(match.1)\($0)" }
        }
    }

    @Test("every rule is stated once")
    func statedOnce() throws {
        let names = Array(try Self.rules().joined())
        #expect(names.count > 40)
        #expect(Set(names).count == names.count)
    }

    @Test("every rule is cited by a test", .long)
    func rulesAreTested() throws {
        let tests = Repository.files.filter {
            $0.path.hasPrefix("Tests/") && !$0.path.hasPrefix("Tests/RepositoryTests/")
        }
        let cited = Set(tests.flatMap { $0.lines.flatMap(Self.names(in:)) })
        #expect(try Self.rules().filter(cited.isDisjoint) == [])
    }

    @Test("every rule cited in a source or test file is in docs/internals/rules.md", .long)
    func namesAreKnown() throws {
        let known = Set(try Self.rules().joined())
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
        #expect(asserted.symmetricDifference(try Self.rules().joined()).sorted() == [])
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
