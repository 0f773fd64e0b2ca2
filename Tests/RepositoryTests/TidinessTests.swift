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
            $0.path.hasPrefix("Sources/") && $0.contains("WorkerThread")
        }
        let discards = ["_ = WorkerThread(", "_ = try WorkerThread.start("]
        let found = violations(in: sources) { line in discards.first(where: line.contains) }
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
        #expect(names.sorted() == ["NearCacheTable.swift", "Node+Context.swift"])
    }

    @Test("no line joins statements through a tuple, except for a swap")
    func noJoinedStatements() {
        let found = Repository.swiftFiles.flatMap { file in
            Self.joinedStatements(in: file.tokens).map {
                Violation(path: file.path, line: $0, reason: "joined statements")
            }
        }
        #expect(found == [])
    }

    @Test(
        "the check finds joined statements, but no swap, returned tuple or type",
        arguments: [
            ("let (a, b) = (1, f(2, 3))", true), ("(self.a, b[0]) = (a, 2)", true),
            ("(a, b) = (b, a)", false), ("let (a, b) = f(1, 2)", false),
            ("var a: (Int, Int) = (1, 2)", false), ("let (a, b) = (x + 1).divided(by: 2)", false),
        ])
    func findsJoinedStatements(source: String, isJoined: Bool) {
        let file = SwiftFile(TextFile(path: "Planted.swift", text: source))
        #expect(Self.joinedStatements(in: file.tokens) == (isJoined ? [1] : []))
    }

    /// Returns the lines on which a tuple is assigned a tuple literal with other elements.
    private static func joinedStatements(in tokens: [SwiftToken]) -> [Int] {
        /// Reads from one parenthesis to its partner.
        func tuple(from start: Int, step: Int) -> (elements: Set<Set<String>>, end: Int) {
            var elements: [Set<String>] = [[]]
            var depth = 0
            var index = start
            while tokens.indices.contains(index) {
                let token = tokens[index]
                if token.kind == .mark, "([{".contains(token.text) { depth += step }
                if token.kind == .mark, ")]}".contains(token.text) { depth -= step }
                if depth == 0 { break }
                if depth == 1, token.isMark(",") {
                    elements.append([])
                } else if index != start {
                    elements[elements.count - 1].insert(token.text)
                }
                index += step
            }
            return (elements.count > 1 ? Set(elements) : [], index)
        }
        return tokens.indices.dropFirst().dropLast().filter { index in
            guard tokens[index].isMark("="), tokens[index - 1].isMark(")"),
                tokens[index + 1].isMark("(")
            else { return false }
            let left = tuple(from: index - 1, step: -1)
            let right = tuple(from: index + 1, step: 1)
            let isType = left.end > 0 && tokens[left.end - 1].isMark(":")
            let isPattern = left.end > 0 && tokens[left.end - 1].isWord("case")
            return !isType && !isPattern && !left.elements.isEmpty && !right.elements.isEmpty
                && left.elements != right.elements
        }.map { tokens[$0].line }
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
