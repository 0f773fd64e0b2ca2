import Grepvine
import GrepvineServer
import GrepvineTransport

@testable import GrepvineCLI
@testable import GrepvineTools

/// An in-process node for testing commands that need a server.
final class SingleNodeFixture {
    let server: GrepvineServer
    private let loop: WorkerThread

    init(_ configure: (inout GrepvineServerConfiguration) -> Void = { _ in }) throws {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = 0
        configuration.httpPort = 0
        configuration.node.name = "one"
        configure(&configuration)
        server = try GrepvineServer(configuration, log: LogWriter(node: "one", minimum: .error))
        loop = try server.start()
    }

    deinit {
        server.stop()
        loop.join()
    }

    /// The configuration of a client whose calls do not time out on a busy machine.
    var clientConfiguration: GrepvineClientConfiguration {
        var configuration = GrepvineClientConfiguration(seeds: [server.address])
        configuration.timeout = .seconds(120)
        configuration.connectTimeout = .seconds(120)
        return configuration
    }

    func run(_ argv: RawArgument...) async -> ToolRun {
        await ToolRun(
            raw: argv + ["--server", "\(server.address)"], variables: ["GREPVINE_TIMEOUT": "120s"])
    }
}
