import Testing

@Suite("Known faults have tests")
struct KnownFaultsTests {
    private struct Fault {
        let number: String
        let tests: [(path: String, titles: [String])]

        /// Parses a table row. The last cell lists file paths in backticks, each followed by quoted
        /// test titles.
        init(cells: [String]) {
            number = cells[0]
            let parts = Self.split(cells[cells.count - 1], at: "`")
            tests = stride(from: 1, to: parts.count - 1, by: 2).map { index in
                let quoted = Self.split(parts[index + 1], at: "\"").enumerated()
                return (parts[index], quoted.filter { $0.offset % 2 == 1 }.map(\.element))
            }
        }

        private static func split(_ text: String, at mark: Character) -> [String] {
            text.split(separator: mark, omittingEmptySubsequences: false).map(String.init)
        }
    }

    private static func faults() throws -> [Fault] {
        let file = try #require(Repository.file("docs/internals/regression-tests.md"))
        return MarkdownPage(file: file).rows.map(\.cells).filter { Int($0[0]) != nil }
            .map(Fault.init)
    }

    /// Returns the `@Test` titles in the file at `path`.
    private static func titles(in path: String) -> Set<String> {
        let tokens = Repository.swiftFiles.first { $0.path == path }?.tokens ?? []
        let positions = tokens.indices.dropLast(3).filter {
            tokens[$0].isMark("@") && tokens[$0 + 1].isWord("Test") && tokens[$0 + 2].isMark("(")
                && tokens[$0 + 3].kind == .string
        }
        return Set(positions.map { tokens[$0 + 3].text })
    }

    @Test("each fault names a test")
    func everyFaultHasTest() throws {
        let faults = try Self.faults()
        #expect(faults.map(\.number) == (1...90).map { "\($0)" })
        for fault in faults {
            #expect(!fault.tests.isEmpty, "fault \(fault.number)")
            #expect(fault.tests.allSatisfy { !$0.titles.isEmpty }, "fault \(fault.number)")
        }
    }

    @Test("every test that a fault cites exists in that file with that title")
    func testsExist() throws {
        for fault in try Self.faults() {
            for (path, titles) in fault.tests {
                let known = Self.titles(in: path)
                #expect(titles.filter { !known.contains($0) } == [], "\(fault.number): \(path)")
            }
        }
    }
}
