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

    @Test("a doc comment names its subject instead of starting with a pronoun")
    func commentsStandAlone() {
        let openings = ["Those", "These", "Their", "They", "Its", "It", "Of", "The same"]
            .map { "/// \($0) " }
        var isInComment = false
        let sources = Repository.swiftFiles.map(\.file).filter { $0.path.hasPrefix("Sources/") }
        let found = violations(in: sources) { line in
            let text = line.utf8.drop { $0 == UInt8(ascii: " ") }
            let wasInComment = isInComment
            isInComment = text.starts(with: "///".utf8)
            guard isInComment, !wasInComment else { return nil }
            return openings.first { text.starts(with: $0.utf8) }
        }
        #expect(found == [])
    }

    @Test("no line is longer than 100 columns")
    func shortLines() {
        let code: Set = ["swift", "c", "h", "sh", "py", "js", "css", "html"]
        let found = violations(in: Repository.files.filter { code.contains($0.fileExtension) }) {
            // Check the byte count first, because it is cheap. The formatter allows a trailing
            // comma in column 101.
            guard $0.utf8.count > 100 else { return nil }
            return $0.count > ($0.hasSuffix(",") ? 101 : 100) ? "\($0.count) columns" : nil
        }
        #expect(found == [])
    }

    @Test("lines have no trailing whitespace, and each file ends with one newline")
    func noTrailingBlanks() {
        let found = violations(in: Repository.swiftFiles.map(\.file)) {
            $0.hasSuffix(" ") || $0.hasSuffix("\t") ? "trailing whitespace" : nil
        }
        let ends = Repository.files.filter {
            !$0.text.isEmpty && (!$0.text.hasSuffix("\n") || $0.text.hasSuffix("\n\n"))
        }
        #expect(found == [])
        #expect(ends.map(\.path) == [])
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
                "Connection.swift", "Connection.swift", "FastPathRequestQueue.swift",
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

    @Test("an import-only placeholder file is allowed only in an otherwise empty module")
    func noEmptyFiles() {
        let empty = Repository.swiftFiles.filter { $0.tokens.count <= 2 }
        let found = empty.filter { file in
            let folder = file.path.split(separator: "/").prefix(2).joined(separator: "/") + "/"
            return Repository.swiftFiles.count { $0.path.hasPrefix(folder) } > 1
        }
        #expect(found.map(\.path) == [])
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
