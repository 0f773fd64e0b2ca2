import Foundation
import Testing

/// What programs see of the package. The compiler is asked as they ask it: from outside, where only
/// what is public exists.
@Suite("The public surface", .timeLimit(.minutes(5)))
struct SurfaceTests {
    /// Of Vapor, Hummingbird and what they bring along, and a few that are anybody's.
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

    /// Where the build put its modules.
    private static let products = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        .deletingLastPathComponent()

    private static let root = URL(fileURLWithPath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    /// The maps of the C modules that ours are made of.
    private static var maps: [String] {
        let sources = ["CZlib", "COpenSSL", "CMsgpackNew", "CMsgpackOld", "CLuaLibrary"].map {
            root.appendingPathComponent("Sources/\($0)")
        }
        let built = ["CMsgpack", "CLinux", "CLua"].map {
            products.appendingPathComponent("\($0).build")
        }
        let headers = ["CMsgpack", "CLinux", "CLua"].flatMap {
            ["-Xcc", "-I", "-Xcc", root.appendingPathComponent("Sources/\($0)/include").path]
        }
        return headers + ["-Xcc", "-I/usr/include/lua5.1"]
            + (sources + built).flatMap {
                ["-Xcc", "-fmodule-map-file=\($0.appendingPathComponent("module.modulemap").path)"]
            }
    }

    /// What the compiler says against `file`; empty when it takes it.
    private func objections(to file: URL, _ options: [String] = ["-typecheck"]) throws -> String {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments =
            [
                "swiftc", "-swift-version", "6", "-warnings-as-errors",
                "-enable-upcoming-feature", "MemberImportVisibility",
                "-module-cache-path", folder.appendingPathComponent("cache").path,
                "-I", Self.products.appendingPathComponent("Modules").path, "-I", folder.path,
            ] + Self.maps + options + [file.path]
        let pipe = Pipe()
        process.standardError = pipe
        process.standardOutput = pipe
        try process.run()
        let said = pipe.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        let text = String(decoding: said, as: UTF8.self)
        return process.terminationStatus == 0 ? "" : "exit \(process.terminationStatus): \(text)"
    }

    private func write(_ text: String, _ name: String) throws -> URL {
        let file = folder.appendingPathComponent(name)
        try text.write(to: file, atomically: true, encoding: .utf8)
        return file
    }

    @Test("the names of web frameworks stay theirs in a file that imports both")
    func names() throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let types = Self.names.map { "public struct \($0) { public init() {} }" }
        let web = try write(types.joined(separator: "\n"), "Web.swift")
        let module = folder.appendingPathComponent("Web.swiftmodule").path
        let made = try objections(
            to: web, ["-parse-as-library", "-module-name", "Web", "-emit-module", "-o", module])
        #expect(made == "")
        let uses = Self.names.map { "func use(_ value: \($0)) {}" }
        let imports = "import GrepvineClient\nimport GrepvineServer\nimport Web\n"
        let application = try write(imports + uses.joined(separator: "\n"), "Application.swift")
        #expect(try objections(to: application, ["-typecheck", "-parse-as-library"]) == "")
    }

    @Test("each snippet compiles in a program that is no part of this package")
    func snippets() throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        let snippets = try FileManager.default.contentsOfDirectory(
            at: Self.root.appendingPathComponent("Snippets"), includingPropertiesForKeys: nil)
        #expect(snippets.count >= 7)
        for snippet in snippets {
            #expect(try objections(to: snippet) == "")
            // A node listens on 7946 unless it is told otherwise.
            let text = try String(contentsOf: snippet, encoding: .utf8)
            #expect(!text.contains("port: 70"), "\(snippet.lastPathComponent)")
        }
    }
}
