import Testing

@Suite("JSON names")
struct JSONNameTests {
    /// The files in which a standard dictates the names: MCP, OTLP, OpenAPI, JSON Schema and Redis.
    private static let standards = [
        "HTTP/MCP/MCPCall", "HTTP/MCP/MCPServer", "HTTP/MCP/MCPTool", "HTTP/OpenAPIDocument",
        "grepvine/Tracing/OTLPEncoder", "Frontends/Redis/Commands/ACLSubcommands",
        "Frontends/Redis/Commands/ClusterCommands",
    ].map { "Sources/\($0).swift" }

    /// Returns the names in calls of `JSONWriter`, and the keys in literals such as `"a": .text(b)`
    /// and `"a": bSchema`, which declare log fields, JSON values and schemas.
    private static func names(in file: SwiftFile) -> [SwiftToken] {
        let methods: Set = ["member(", "object(", "objects(", "array(", "null(", "orBase64:"]
        let kinds: Set = [
            "text", "count", "integer", "flag", "duration", "string", "number", "bool", "boolean",
            "array", "object",
        ]
        let tokens = file.tokens
        return tokens.indices.dropFirst(2).dropLast(3).filter { index in
            guard tokens[index].kind == .string else { return false }
            if methods.contains(tokens[index - 2].text + tokens[index - 1].text) { return true }
            guard tokens[index + 1].isMark(":"), !tokens[index - 1].isWord("case") else {
                return false
            }
            return tokens[index + 2].isMark(".")
                ? kinds.contains(tokens[index + 3].text)
                : tokens[index + 2].text.hasSuffix("Schema")
        }.map { tokens[$0] }
    }

    private static func violations(in file: SwiftFile) -> [Violation] {
        names(in: file).filter { $0.text.contains { $0.isUppercase || $0 == "-" } }
            .map { Violation(path: file.path, line: $0.line, reason: $0.text) }
    }

    @Test("members, log fields and schemas have snake_case names")
    func sources() {
        let files = Repository.swiftFiles.filter {
            $0.path.hasPrefix("Sources/") && !Self.standards.contains($0.path)
        }
        #expect(files.flatMap(Self.violations) == [])
    }

    @Test("the check finds each kind of name, and ignores values")
    func check() {
        let text = """
            json.member("aB", orBase64: "cD", bytes)
            log("an-event", ["e-f": .text("gH"), "i_j": .count(1)])
            """
        let found = Self.violations(in: SwiftFile(TextFile(path: "a.swift", text: text)))
        #expect(found.map(\.reason) == ["aB", "cD", "e-f"])
    }
}
