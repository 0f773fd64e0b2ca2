import TestSupport
import Testing

@Suite("Names of Redis commands")
struct CommandNameTests {
    private static let folders = [
        "DataTypes", "DistCore/Requests", "Engine", "Frontends", "NodeCore", "Scripting",
        "Services",
    ]

    @Test("no code tests a command's name instead of a property of its definition", .long)
    func noComparisons() {
        let files = Repository.swiftFiles.filter { file in
            Self.folders.contains { file.path.hasPrefix("Sources/\($0)/") }
        }
        let declarations = [".reads(", ".writes(", "multiKey(", "RESPCommandSpec("]
        let names = Set(files.flatMap { literals(in: $0, after: declarations) }.map(\.text))
        #expect(names.isSuperset(of: ["zadd", "json.get", "blmove", "exec"]))
        // Two command groups and an event of LATENCY have the names of commands.
        let unambiguous = names.subtracting(["set", "pubsub", "command"])
        let found = files.flatMap { file in
            literals(in: file, after: ["==", "!=", "case", "case(", "hasPrefix("])
                .filter { unambiguous.contains($0.text) }
                .map { Violation(path: file.path, line: $0.line, reason: $0.text) }
        }
        #expect(found == [])
    }

    /// Returns the string literals that directly follow one of the given code fragments.
    private func literals(in file: SwiftFile, after contexts: [String]) -> [SwiftToken] {
        file.tokens.indices.filter { index in
            guard file.tokens[index].kind == .string else { return false }
            let code = file.tokens[..<index].suffix(3).map(\.text).joined()
            return contexts.contains { code.hasSuffix($0) }
        }.map { file.tokens[$0] }
    }
}
