import Foundation
import TestSupport
import Testing

/// Tests the API that applications see, by compiling code outside the package, where only public
/// declarations are visible.
@Suite("Public API", .long, .timeLimit(.minutes(5)))
struct SurfaceTests {
    /// Type names from Vapor, Hummingbird and their dependencies, plus a few common ones.
    private static let names = """
        Abort Application ApplicationConfiguration Authenticator BindAddress Body Cache \
        Channel Client ClientRequest ClientResponse Command Configuration Console Content \
        Context Cookie Cookies Database Entry Environment EventLoop Eviction Failure Field \
        File HTTPClient HTTPError HTTPHeaders HTTPStatus ID Instant Key Lifecycle Lock \
        Logger MediaType Member Metrics Middleware Migration Model Moment Node Parameters \
        Parser Partition Record Request RequestContext Responder Response Route Router \
        Routes Running Server ServerConfiguration ClientConfiguration Service Session \
        SessionData SessionID SessionStorage SocketAddress Storage StorageKey Topology URI \
        Validation Validator Value Version View WebSocket Address Consistency ContentType \
        Expiration WorkerThread
        """.split(separator: " ").map(String.init)

    private let folder: URL

    init() throws {
        folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-surface-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    /// The build products directory.
    private static let products = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        .deletingLastPathComponent()

    private static let root = URL(fileURLWithPath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    /// Compiler flags for the headers and module maps of the package's C modules.
    private static var moduleMapFlags: [String] {
        let sources = ["CZlib", "COpenSSL", "CMsgpackLibrary", "CCompression", "CVectors"].map {
            root.appendingPathComponent("Sources/C/\($0)")
        }
        let built = ["CMsgpack", "CPOSIX", "CLinux", "CLua", "CTeddy", "CLines"].map {
            products.appendingPathComponent("\($0).build")
        }
        let headers = ["CMsgpack", "CPOSIX", "CLinux", "CLua", "CTeddy", "CLines"].flatMap {
            ["-Xcc", "-I", "-Xcc", root.appendingPathComponent("Sources/C/\($0)/include").path]
        }
        return headers
            + (sources + built).flatMap {
                ["-Xcc", "-fmodule-map-file=\($0.appendingPathComponent("module.modulemap").path)"]
            }
    }

    /// Compiles `file` and returns the diagnostics, or an empty string on success.
    private func compilerErrors(
        to file: URL, _ options: [String] = ["-typecheck"]
    ) async throws -> String {
        let language = [
            "-swift-version", "6", "-warnings-as-errors",
            "-enable-upcoming-feature", "MemberImportVisibility",
        ]
        return try await errors(of: "swiftc", language + options + [file.path])
    }

    /// Runs a tool of the toolchain that reads the package's modules.
    private func errors(of tool: String, _ options: [String]) async throws -> String {
        // Waiting on the thread pool would make the calls of concurrent tests time out.
        try await withCheckedThrowingContinuation { continuation in
            Thread.detachNewThread {
                continuation.resume(with: Result { try run(tool, options) })
            }
        }
    }

    private func run(_ tool: String, _ options: [String]) throws -> String {
        let arguments: [String] =
            [
                "-module-cache-path", folder.appendingPathComponent("cache").path,
                "-I", Self.products.appendingPathComponent("Modules").path, "-I", folder.path,
            ] + Self.moduleMapFlags + options
        let process = try ChildProcessStream(tool, arguments, includesErrors: true)
        let (status, output) = try process.finish()
        return status == 0 ? "" : "status \(status): \(String(decoding: output, as: UTF8.self))"
    }

    private func write(_ text: String, _ name: String) throws -> URL {
        let file = folder.appendingPathComponent(name)
        try text.write(to: file, atomically: true, encoding: .utf8)
        return file
    }

    @Test("public names do not collide with those of web frameworks")
    func names() async throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let types = Self.names.map { "public struct \($0) { public init() {} }" }
        let web = try write(types.joined(separator: "\n"), "Web.swift")
        let module = folder.appendingPathComponent("Web.swiftmodule").path
        let made = try await compilerErrors(
            to: web, ["-parse-as-library", "-module-name", "Web", "-emit-module", "-o", module])
        #expect(made == "")
        let uses = Self.names.map { "func use(_ value: \($0)) {}" }
        let imports = "import Grepvine\nimport GrepvineServer\nimport Web\n"
        let application = try write(imports + uses.joined(separator: "\n"), "Application.swift")
        #expect(
            try await compilerErrors(to: application, ["-typecheck", "-parse-as-library"]) == "")
    }

    @Test(
        "a keyspace takes only IDs of its own type",
        arguments: [("7", true), ("7.0", false), (#""7""#, false), ("UInt32(7)", false)])
    func typedIDs(id: String, compiles: Bool) async throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let source = """
            import Grepvine
            func read(_ client: GrepvineClient) async throws -> String? {
                try await client.keyspace("users:", of: String.self, id: Int.self).get(\(id))
            }
            """
        let errors = try await compilerErrors(to: write(source, "Application.swift"))
        #expect(compiles ? errors.isEmpty : errors.contains("'Int'"), "\(errors)")
    }

    @Test("the client has at most 500 public symbols, including those that it re-exports")
    func symbolCount() async throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let description = try ChildProcessStream("swiftc", ["-print-target-info"]).finish().1
        let info = try JSONSerialization.jsonObject(with: Data(description)) as? [String: Any]
        let triple = try #require((info?["target"] as? [String: Any])?["triple"] as? String)
        // Not every installation has the extractor on the path.
        let paths = info?["paths"] as? [String: Any]
        let resources = try #require(paths?["runtimeResourcePath"] as? String)
        let options = [
            "-module-name", "Grepvine", "-target", triple, "-output-dir", folder.path,
            "-skip-synthesized-members",
            "-experimental-allowed-reexported-modules=GrepvineDistCore,GrepvineTransport",
        ]
        let extractor = "\(resources)/../../bin/swift-symbolgraph-extract"
        try #require(try await errors(of: extractor, options) == "")
        var count = 0
        for file in try FileManager.default.contentsOfDirectory(atPath: folder.path)
        where file.hasSuffix(".symbols.json") {
            let data = try Data(contentsOf: folder.appendingPathComponent(file))
            let graph = try JSONSerialization.jsonObject(with: data) as? [String: Any]
            count += try #require(graph?["symbols"] as? [Any]).count
        }
        #expect((400...500).contains(count))
    }

    @Test("each snippet compiles outside this package")
    func snippets() async throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let snippets = try FileManager.default.contentsOfDirectory(
            at: Self.root.appendingPathComponent("Snippets"), includingPropertiesForKeys: nil)
        #expect(snippets.count >= 7)
        for snippet in snippets {
            #expect(try await compilerErrors(to: snippet) == "")
            // Snippets should use the default port, 7946.
            let text = try String(contentsOf: snippet, encoding: .utf8)
            #expect(!text.contains("port: 70"), "\(snippet.lastPathComponent)")
        }
    }
}
