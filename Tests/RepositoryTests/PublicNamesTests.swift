import Testing

@Suite("Public names")
struct PublicNamesTests {
    private static let kinds = ["struct", "enum", "class", "protocol", "typealias", "func", "let"]

    /// Returns the name that `line` declares if it is a public top-level declaration.
    private static func name(declaredBy line: String) -> String? {
        guard line.hasPrefix("public ") else { return nil }
        let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map(String.init)
        guard let kind = words.firstIndex(where: kinds.contains), kind + 1 < words.count else {
            return nil
        }
        return words[kind + 1]
    }

    @Test("public top-level names begin with Grep or Node, except the with functions")
    func names() {
        let names = Repository.swiftFiles.filter { $0.path.hasPrefix("Sources/") }.flatMap {
            $0.file.lines.compactMap { Self.name(declaredBy: String($0)) }
        }
        #expect(names.contains("GrepvineClient") && names.contains("GrepvineServer"))
        let others = names.filter { !$0.hasPrefix("Grep") && !$0.hasPrefix("Node") }
        #expect(others.sorted() == ["withClient", "withServer", "withTestCluster"])
    }
}
