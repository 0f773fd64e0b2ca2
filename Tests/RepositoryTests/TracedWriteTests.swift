import Testing

@Suite("The page that traces a write")
struct TracedWriteTests {
    /// Returns the functions of a type, as those declared in a file that declares or extends it.
    private static func functions(of type: Substring) -> Set<String> {
        let keywords: Set = ["struct", "class", "enum", "extension"]
        var names: Set<String> = []
        for file in Repository.swiftFiles where file.path.hasPrefix("Sources/") {
            let pairs = zip(file.tokens, file.tokens.dropFirst())
            guard pairs.contains(where: { keywords.contains($0.text) && $1.text == type }) else {
                continue
            }
            names.formUnion(pairs.filter { $0.0.isWord("func") }.map(\.1.text))
        }
        return names
    }

    @Test("every function that it names is declared with its type")
    func namesAreTrue() throws {
        let page = MarkdownPage(
            file: try #require(Repository.file("docs/internals/traced-write.md")))
        let calls = page.codeSpans.compactMap { $0.text.wholeMatch(of: /([A-Z]\w+)\.([a-z]\w+)/) }
        let byType = Dictionary(grouping: calls, by: \.1)
        let unknown = byType.flatMap { type, calls in
            let declared = Self.functions(of: type)
            return calls.filter { !declared.contains(String($0.2)) }.map { String($0.0) }
        }
        #expect(calls.count > 30)
        #expect(unknown == [])
    }

    @Test("the check knows the functions of a type from those of others")
    func findsFunctions() {
        let functions = Self.functions(of: "WritePath")
        #expect(functions.contains("beginSet"))
        #expect(!functions.contains("beginGet"))
    }
}
