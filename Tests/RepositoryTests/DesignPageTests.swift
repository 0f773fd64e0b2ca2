import Testing

@Suite("Design pages")
struct DesignPageTests {
    private static let pages = Repository.files.filter { $0.path.hasPrefix("docs/design/") }
        .map(MarkdownPage.init)

    @Test("every type that a design page names is declared in Sources or the simulator")
    func typesExist() {
        let keywords: Set = ["struct", "class", "enum", "protocol", "typealias"]
        // Types of the standard library, and an HTTP header.
        var known: Set = ["CancellationError", "Codable", "Origin"]
        let folders = ["Sources/", "Tests/Simulation/"]
        for file in Repository.swiftFiles where folders.contains(where: file.path.hasPrefix) {
            for (keyword, name) in zip(file.tokens, file.tokens.dropFirst())
            where keywords.contains(keyword.text) {
                known.insert(name.text)
            }
        }
        let unknown = Self.pages.flatMap { page in
            page.codeSpans.compactMap { number, text -> Violation? in
                let name = String(text.prefix { $0 != "." })
                guard Self.isTypeName(name), !known.contains(name) else { return nil }
                return Violation(path: page.file.path, line: number, reason: "no type \(name)")
            }
        }
        #expect(!Self.pages.isEmpty)
        #expect(unknown == [])
    }

    private static func isTypeName(_ name: String) -> Bool {
        name.first?.isUppercase == true && name.contains(where: \.isLowercase)
            && name.allSatisfy { $0.isLetter || $0.isNumber }
    }
}
