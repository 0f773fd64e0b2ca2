import Testing

/// The modules that each source folder may import. The layers, from the top, are executables, node
/// modules, I/O modules, pure modules and DistCore.
enum ImportGraph {
    private static let pure: Set = ["GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch"]
    private static let ioModules: Set = ["GrepvineStorage", "GrepvineTransport"]
    private static let system: Set = ["Glibc", "Darwin", "Synchronization", "CLinux", "CPOSIX"]
    private static let core: Set = ["GrepvineDistCore"]
    private static let lowerLayers = core.union(pure).union(ioModules)
    /// The modules that make up `Node`. Each may import those listed before it.
    private static let nodeModules: Set = ["GrepvineScan", "GrepvineEngine", "GrepvineFrontends"]

    static let allowed: [String: Set<String>] = [
        "DistCore": [],
        "DataTypes": core,
        "Gossip": core,
        "Search": core,
        "Storage": core.union(system),
        "Transport": core.union(["Synchronization", "CPOSIX", "CMsgpack", "CZlib", "COpenSSL"]),
        // Foundation is used only for JSON.
        "Client": core.union([
            "GrepvineTransport", "Synchronization", "FoundationEssentials", "Foundation",
        ]),
        "Scan": core.union(["GrepvineDataTypes", "GrepvineSearch", "GrepvineStorage"]),
        "Engine": lowerLayers.union(["GrepvineScan"]),
        "Frontends": lowerLayers.union(["GrepvineScan", "GrepvineEngine"]),
        "Scripting": core.union([
            "GrepvineDataTypes", "GrepvineTransport", "GrepvineEngine", "CLua",
        ]),
        "Server": lowerLayers.union(system).union(nodeModules)
            .union(["GrepvineClient", "COpenSSL", "Dispatch"]),
        "Testing": lowerLayers.union(["GrepvineEngine", "GrepvineClient", "GrepvineServer"])
            .union(["Foundation", "FoundationEssentials"]),
        "Simulation": lowerLayers.union(nodeModules),
        "Commit": [],
        "grepvine": lowerLayers.union(system).union(nodeModules)
            .union(["GrepvineClient", "GrepvineScripting", "GrepvineServer", "CCurl", "CZlib"])
            .union(["CWebConsole", "Foundation", "FoundationEssentials"]),
        "grepvine-sim": core.union(["GrepvineSimulation", "GrepvineEngine", "Glibc", "Darwin"]),
    ]

    static func violations(in file: SwiftFile) -> [Violation] {
        let parts = file.path.split(separator: "/")
        guard parts.count > 2, parts[0] == "Sources" else { return [] }
        guard let modules = allowed[String(parts[1])] else {
            return [
                Violation(path: file.path, line: 1, reason: "the folder is not in the import graph")
            ]
        }
        return file.imports.filter { !modules.contains($0.text) }.map {
            Violation(path: file.path, line: $0.line, reason: "must not import \($0.text)")
        }
    }
}

@Suite("Module layering")
struct ImportTests {
    @Test("every source file imports only modules from lower layers")
    func importsPointDown() {
        #expect(Repository.swiftFiles.flatMap(ImportGraph.violations) == [])
    }

    @Test("the manifest treats warnings as errors")
    func manifestIsStrict() throws {
        let manifest = try #require(Repository.swiftFiles.first { $0.path == "Package.swift" })
        #expect(manifest.tokens.contains { $0.isWord("treatAllWarnings") })
    }

    @Test("the tools version allows depending on a release whose targets have unsafe flags")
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
            ("Client", "GrepvineServer"), ("Server", "GrepvineTesting"), ("Search", "Foundation"),
            ("Scan", "GrepvineEngine"), ("Engine", "GrepvineFrontends"),
            ("Frontends", "GrepvineServer"),
            ("Client", "GrepvineDataTypes"), ("Transport", "GrepvineDataTypes"),
            ("Transport", "Glibc"), ("Transport", "CLinux"), ("Engine", "CLua"),
            ("Server", "GrepvineScripting"), ("Server", "CCurl"),
            ("Simulation", "Glibc"), ("Helpers", "GrepvineDistCore"),
        ])
    func findsPlanted(_ folder: String, _ module: String) {
        let text = "package import \(module)\n"
        let file = SwiftFile(TextFile(path: "Sources/\(folder)/Planted.swift", text: text))
        #expect(ImportGraph.violations(in: file).count == 1)
    }
}
