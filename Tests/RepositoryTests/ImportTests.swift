import Testing

/// Which modules the sources of each folder may import: mains → whole → edges → pure → DistCore.
enum ImportGraph {
    private static let pure: Set = ["GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch"]
    private static let edges: Set = ["GrepvineStorage", "GrepvineTransport"]
    private static let system: Set = ["Glibc", "Darwin", "Synchronization", "CLinux"]
    private static let core: Set = ["GrepvineDistCore"]
    private static let below = core.union(pure).union(edges)
    /// What `Node` runs: in this order they know one another.
    private static let nodeModules: Set = ["GrepvineScan", "GrepvineEngine", "GrepvineFrontends"]

    static let allowed: [String: Set<String>] = [
        "DistCore": [],
        "DataTypes": core,
        "Gossip": core,
        "Search": core,
        "Storage": core.union(system),
        "Transport": core.union(system).union(["CMsgpack", "CZlib", "COpenSSL"]),
        // Foundation for JSON and nothing else.
        "Client": core.union([
            "GrepvineTransport", "Synchronization", "FoundationEssentials", "Foundation",
        ]),
        "Scan": core.union(["GrepvineSearch", "GrepvineStorage"]),
        "Engine": below.union(["GrepvineScan"]),
        "Frontends": below.union(["GrepvineScan", "GrepvineEngine"]),
        "Scripting": core.union([
            "GrepvineDataTypes", "GrepvineTransport", "GrepvineEngine", "CLua",
        ]),
        "Server": below.union(system).union(nodeModules).union(["COpenSSL", "Dispatch"]),
        "Simulation": below.union(nodeModules),
        "grepvine": below.union(system).union(nodeModules)
            .union(["GrepvineClient", "GrepvineScripting", "GrepvineServer"])
            .union(["Foundation", "FoundationEssentials"]),
        "grepvine-sim": core.union(["GrepvineSimulation", "GrepvineEngine", "Glibc", "Darwin"]),
    ]

    static func violations(in file: SwiftFile) -> [Violation] {
        let parts = file.path.split(separator: "/")
        guard parts.count > 2, parts[0] == "Sources" else { return [] }
        guard let modules = allowed[String(parts[1])] else {
            return [Violation(path: file.path, line: 1, reason: "a folder that the graph lacks")]
        }
        return file.imports.filter { !modules.contains($0.text) }.map {
            Violation(path: file.path, line: $0.line, reason: "must not import \($0.text)")
        }
    }
}

@Suite("Imports point down")
struct ImportTests {
    @Test("every source imports only what lies below it")
    func importsPointDown() {
        #expect(Repository.swiftFiles.flatMap(ImportGraph.violations) == [])
    }

    @Test("the manifest treats warnings as errors")
    func manifestIsStrict() throws {
        let manifest = try #require(Repository.swiftFiles.first { $0.path == "Package.swift" })
        #expect(manifest.tokens.contains { $0.isWord("treatAllWarnings") })
    }

    @Test("the tools version lets others depend on a release although targets have unsafe flags")
    func manifestAllowsFlags() throws {
        let manifest = try #require(Repository.file("Package.swift"))
        let version = try #require(manifest.text.firstMatch(of: /tools-version: (\d+)\.(\d+)/))
        #expect((Int(version.1) ?? 0, Int(version.2) ?? 0) >= (6, 2))
    }

    @Test(
        "the check finds imports that point up or sideways",
        arguments: [
            ("DistCore", "GrepvineGossip"), ("Gossip", "GrepvineSearch"),
            ("Storage", "GrepvineTransport"), ("Transport", "GrepvineServer"),
            ("Client", "GrepvineServer"), ("Server", "GrepvineClient"), ("Search", "Foundation"),
            ("Scan", "GrepvineEngine"), ("Engine", "GrepvineFrontends"),
            ("Frontends", "GrepvineServer"),
            ("Client", "GrepvineDataTypes"), ("Transport", "GrepvineDataTypes"),
            ("Engine", "CLua"), ("Server", "GrepvineScripting"),
            ("Simulation", "Glibc"), ("Helpers", "GrepvineDistCore"),
        ])
    func findsPlanted(_ folder: String, _ module: String) {
        let text = "package import \(module)\n"
        let file = SwiftFile(TextFile(path: "Sources/\(folder)/Planted.swift", text: text))
        #expect(ImportGraph.violations(in: file).count == 1)
    }
}
