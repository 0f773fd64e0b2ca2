import Testing

/// The modules that each source folder may import. The layers, from the top, are executables, node
/// modules, I/O modules, pure modules and DistCore.
enum ImportGraph {
    private static let pure: Set = ["GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch"]
    private static let ioModules: Set = ["GrepvineStorage", "GrepvineTransport"]
    private static let system: Set = ["Glibc", "Darwin", "Synchronization", "CLinux", "CPOSIX"]
    private static let core: Set = ["GrepvineDistCore"]
    private static let json = core.union(["GrepvineJSON"])
    private static let lowerLayers = json.union(pure).union(ioModules).union(["GrepvineDocuments"])
    // The layers of a node, each with those below it (docs/design/node.md).
    private static let nodeCore = lowerLayers.union(["GrepvineScan", "GrepvineNodeCore"])
    private static let features = nodeCore.union(["GrepvineQueries", "GrepvineServices"])
    private static let engine = features.union(["GrepvineEngine", "GrepvineReports"])
    private static let frontends = engine.union(["GrepvineFrontends", "GrepvineHTTP"])
    private static let nodeModules = frontends.union(["GrepvineSessions"])

    static let allowed: [String: Set<String>] = [
        "DistCore": [],
        "DataTypes": json.union(["GrepvineDocuments", "CLines"]),
        "Gossip": core,
        "JSON": core,
        "Documents": json.union(["CVectors"]),
        "Compression": ["CCompression", "CZlib", "Synchronization"],
        "Search": json.union(["GrepvineDocuments", "GrepvineCompression", "CVectors", "CTeddy"]),
        "Storage": core.union(system).union(["GrepvineCompression"]),
        "Transport": core.union(["Synchronization", "CPOSIX", "CMsgpack", "CZlib", "COpenSSL"]),
        // Foundation is used only for JSON.
        "Client": core.union([
            "GrepvineTransport", "Synchronization", "FoundationEssentials", "Foundation",
        ]),
        "Scan": core.union(["GrepvineDataTypes", "GrepvineSearch", "GrepvineStorage", "CVectors"]),
        "Reports": json.union(["GrepvineDataTypes", "GrepvineSearch", "GrepvineTransport"]),
        "NodeCore": lowerLayers.union(["GrepvineScan"]),
        "Queries": nodeCore,
        "Services": nodeCore,
        "Engine": features,
        "Frontends": engine,
        "HTTP": engine.union(["GrepvineCompression"]),
        "Sessions": frontends,
        "Scripting": core.union([
            "GrepvineDataTypes", "GrepvineTransport", "GrepvineNodeCore", "CLua",
        ]),
        "Server": nodeModules.union(system)
            .union(["Grepvine", "COpenSSL", "Dispatch"]),
        "Testing": lowerLayers.union(["GrepvineEngine", "Grepvine", "GrepvineServer"])
            .union(["Foundation", "FoundationEssentials"]),
        "Simulation": nodeModules,
        "Commit": [],
        "Tools": lowerLayers.union(system).union(["Grepvine", "GrepvineReports", "CZlib"])
            .union(["GrepvineCompression", "Foundation", "FoundationEssentials"])
            .subtracting(["GrepvineStorage"]),
        "grepvine": nodeModules.union(system).union(["GrepvineTools"])
            .union(["Grepvine", "GrepvineScripting", "GrepvineServer", "CCurl", "CZlib"])
            .union(["CWebConsole", "Foundation", "FoundationEssentials"]),
        "grepvine-sim": core.union([
            "GrepvineSimulation", "GrepvineNodeCore", "GrepvineTransport", "Glibc", "Darwin",
        ]
        ),
    ]

    static func violations(in file: SwiftFile) -> [Violation] {
        let parts = file.path.split(separator: "/")
        let folders = ["Sources/", "Tests/Simulation/", "Tests/grepvine-sim/"]
        guard parts.count > 2, folders.contains(where: file.path.hasPrefix) else { return [] }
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
            ("Frontends", "GrepvineServer"), ("NodeCore", "GrepvineQueries"),
            ("Queries", "GrepvineServices"), ("Services", "GrepvineEngine"),
            ("HTTP", "GrepvineFrontends"), ("Tools", "GrepvineNodeCore"),
            ("DistCore", "GrepvineJSON"), ("Client", "GrepvineDocuments"),
            ("Client", "GrepvineDataTypes"), ("Transport", "GrepvineDataTypes"),
            ("Transport", "Glibc"), ("Transport", "CLinux"), ("Engine", "CLua"),
            ("Server", "GrepvineScripting"), ("Server", "CCurl"),
            ("Simulation", "Glibc"), ("Helpers", "GrepvineDistCore"),
        ])
    func findsPlanted(_ folder: String, _ module: String) {
        let text = "package import \(module)\n"
        let root = folder == "Simulation" ? "Tests" : "Sources"
        let file = SwiftFile(TextFile(path: "\(root)/\(folder)/Planted.swift", text: text))
        #expect(ImportGraph.violations(in: file).count == 1)
    }
}
