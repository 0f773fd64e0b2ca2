import Testing

@Suite("Repository hygiene")
struct TidinessTests {
    /// To-do markers, concatenated so that this file does not contain them.
    private static let leftovers = ["TO" + "DO", "FIX" + "ME", "X" + "XX"]
    private static let homes = ["root", "home", "Users", "work"].map { "/\($0)/" }

    @Test("no file contains a to-do marker; remaining work belongs in the roadmap")
    func noLeftovers() {
        let files = Repository.files.filter { Self.leftovers.contains(where: $0.contains) }
        let found = violations(in: files) { line in
            guard Self.leftovers.contains(where: line.contains) else { return nil }
            let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
            return Self.leftovers.first { words.contains(Substring($0)) }
        }
        #expect(found == [])
    }

    @Test("no file names a directory of one developer's machine")
    func noHomes() {
        let files = Repository.files.filter { Self.homes.contains(where: $0.contains) }
        #expect(violations(in: files) { line in Self.homes.first(where: line.contains) } == [])
    }

    @Test("no joinable thread is discarded, because its stack would never be freed")
    func noDiscardedThreads() {
        let sources = Repository.files.filter {
            $0.path.hasPrefix("Sources/") && $0.contains("WorkerThread(")
        }
        let found = violations(in: sources) { $0.contains("_ = WorkerThread(") ? "discarded" : nil }
        #expect(found == [])
    }

    @Test("only reviewed files have a _read accessor, which Swift 6.3 can miscompile")
    func readAccessors() {
        let files = Repository.swiftFiles.filter { $0.path.hasPrefix("Sources/") }
        let names = files.flatMap { file in
            file.tokens.filter { $0.isWord("_read") }.compactMap { _ in
                file.path.split(separator: "/").last
            }
        }
        #expect(
            names.sorted() == [
                "FastPathRequestQueue.swift",
                "NearCacheTable.swift", "Node+Context.swift",
            ])
    }

    @Test("no test is disabled")
    func noDisabledTests() {
        let found = Repository.swiftFiles.filter { $0.path.hasPrefix("Tests/") }.flatMap { file in
            file.tokens.indices.filter {
                file.tokens[$0].isWord("disabled") && $0 > 0 && file.tokens[$0 - 1].isMark(".")
            }.map { Violation(path: file.path, line: file.tokens[$0].line, reason: "disabled") }
        }
        #expect(found == [])
    }

    private func violations(
        in files: [TextFile], _ reason: (Substring) -> String?
    ) -> [Violation] {
        files.flatMap { file in
            file.lines.enumerated().compactMap { number, line in
                reason(line).map { Violation(path: file.path, line: number + 1, reason: $0) }
            }
        }
    }
}
