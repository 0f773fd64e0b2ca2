import Testing

/// No component holds a reference to the store or to another component, so the compiler rejects a
/// call between them. These tests keep such a reference from being declared.
@Suite("The layers of the store")
struct StoreLayerTests {
    private static let store = "RecordStore"
    private static let table = "RecordTable"
    private static let files = Repository.files.filter { $0.path.hasPrefix("Sources/Storage/") }
        .map(SwiftFile.init)

    @Test("only the store names the store or a component")
    func layers() {
        let known: Set = ["Compactor", "Compressor", "DiskTier", "Evictor", "FullCompaction"]
        #expect(known.isSubset(of: Self.components(in: Self.files)))
        #expect(Self.violations(in: Self.files) == [])
    }

    @Test(
        "the check finds a reference upwards or sideways, but none from the store or in a comment",
        arguments: [
            ("extension A { func f(in store: inout RecordStore) {} }", true),
            ("extension A { struct Inner { let other: B } }", true),
            ("extension RecordTable { func f() -> Int { A.limit } }", true),
            ("struct Plain { let other: B }", true),
            ("typealias Alias = RecordStore", true),
            ("extension A { func f() -> A { self } }", false),
            ("extension RecordStore { func f(_ a: A, _ b: B) {} }", false),
            ("/// Unlike `B`.\nextension A {}", false),
        ])
    func findsReferences(source: String, isViolation: Bool) {
        let components = """
            final class A { func f(in table: inout RecordTable) {} }
            final class B { func f(in table: inout RecordTable) {} }
            """
        let files = [components, source].map {
            SwiftFile(TextFile(path: "Planted.swift", text: $0))
        }
        #expect(Self.violations(in: files).count == (isViolation ? 1 : 0))
    }

    /// Returns the types, other than the store, that work on a table.
    private static func components(in files: [SwiftFile]) -> Set<String> {
        let users = files.flatMap(words(in:)).filter { $0.word.text == table && $0.isBorrowed }
        return Set(users.compactMap(\.owner)).subtracting([store, table])
    }

    private static func violations(in files: [SwiftFile]) -> [Violation] {
        let restricted = components(in: files).union([store])
        return files.flatMap { file in
            words(in: file).compactMap { word, owner, _ in
                guard restricted.contains(word.text), owner != store, owner != word.text else {
                    return nil
                }
                let reason = "\(owner ?? "a global declaration") names \(word.text)"
                return Violation(path: file.path, line: word.line, reason: reason)
            }
        }
    }

    /// Returns each word with the top-level type whose declaration or extension contains it, and
    /// whether it is the type of an `inout` or `borrowing` parameter.
    private static func words(in file: SwiftFile) -> [(
        word: SwiftToken, owner: String?, isBorrowed: Bool
    )] {
        let keywords = ["struct", "class", "enum", "protocol", "extension"]
        var words: [(word: SwiftToken, owner: String?, isBorrowed: Bool)] = []
        var owner: String?
        var depth = 0
        for (previous, token) in zip(file.tokens, file.tokens.dropFirst()) {
            if token.isMark("{") { depth += 1 }
            if token.isMark("}") {
                depth -= 1
                if depth == 0 { owner = nil }
            }
            guard token.kind == .word else { continue }
            if depth == 0, keywords.contains(where: previous.isWord) { owner = token.text }
            words.append((token, owner, previous.isWord("inout") || previous.isWord("borrowing")))
        }
        return words
    }
}
