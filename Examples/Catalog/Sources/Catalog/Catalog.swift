import Dispatch
import Foundation
import Grepvine
import GrepvineServer

/// A product catalogue whose instances form their own cache cluster.
@main
struct Catalog {
    static func main() async {
        do {
            try await run(Settings(ProcessInfo.processInfo.environment))
        } catch {
            log("catalog: \(error)")
            exit(1)
        }
    }

    private static func run(_ settings: Settings) async throws {
        let metrics = Metrics()
        var configuration = GrepvineServerConfiguration()
        configuration.port = settings.nodePort
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.node.name = "catalog-\(settings.nodePort)"
        configuration.node.seeds = settings.seeds
        if !settings.seeds.isEmpty { configuration.node.expectedNodes = settings.seeds.count }
        configuration.node.limits.maxMemory = 256 << 20
        configuration.node.limits.eviction = .s3fifo
        configuration.hooks.logger = GrepvineLogger(minimum: .info) { log("\($0)") }
        configuration.hooks.metrics = metrics

        // The closure starts when the node is ready. The node leaves when the closure returns.
        try await withServer(configuration) { server in
            let client = try server.makeClient {
                $0.nearCache = GrepvineNearCacheConfiguration(maxBytes: 16 << 20)
                $0.hooks = server.configuration.hooks
            }
            let routes = Routes(
                products: Products(client, try Database(settings.database), metrics),
                sessions: Sessions(client), client: client, metrics: metrics)
            try await client.waitUntilReady()
            let http = try HTTPServer(port: settings.httpPort)
            let signals = [SIGTERM, SIGINT].map { number in
                signal(number, SIG_IGN)
                let source = DispatchSource.makeSignalSource(signal: number)
                source.setEventHandler { @Sendable in http.stop() }
                source.activate()
                return source
            }
            log("serving http://127.0.0.1:\(settings.httpPort)")
            await http.serve(routes.respond)
            for source in signals { source.cancel() }
        }
    }

    private static func log(_ line: String) {
        try? FileHandle.standardError.write(contentsOf: Data((line + "\n").utf8))
    }
}

/// The settings of one instance, from environment variables.
struct Settings {
    struct InvalidValue: Error {
        let variable: String
    }

    let httpPort: UInt16
    let nodePort: UInt16
    let seeds: [GrepvineAddress]
    let database: URL

    init(_ environment: [String: String]) throws {
        func port(_ variable: String, default text: String) throws -> UInt16 {
            guard let port = UInt16(environment[variable] ?? text) else {
                throw InvalidValue(variable: variable)
            }
            return port
        }
        httpPort = try port("HTTP_PORT", default: "8080")
        nodePort = try port("NODE_PORT", default: "7946")
        seeds = try (environment["SEEDS"] ?? "").split(separator: ",").map {
            guard let address = GrepvineAddress($0) else { throw InvalidValue(variable: "SEEDS") }
            return address
        }
        database = URL(filePath: environment["DATABASE"] ?? ".build/products")
    }
}
