import GrepvineClient
import GrepvineServer
import GrepvineTransport

@testable import GrepvineTools
@testable import grepvine

/// An in-process node for testing commands that need a server.
final class SingleNodeFixture {
    let server: Server
    private let loop: WorkerThread

    init(_ configure: (inout ServerConfiguration) -> Void = { _ in }) throws {
        var configuration = ServerConfiguration()
        configuration.port = 0
        configuration.respPort = 0
        configuration.httpPort = 0
        configuration.node.name = "one"
        configure(&configuration)
        server = try Server(configuration, log: LogWriter(node: "one", minimum: .error))
        loop = server.start()
    }

    deinit {
        server.stop()
        loop.join()
    }

    /// The configuration of a client whose calls do not time out on a busy machine.
    var clientConfiguration: ClientConfiguration {
        var configuration = ClientConfiguration(seeds: [server.address])
        (configuration.timeout, configuration.connectTimeout) = (.seconds(120), .seconds(120))
        return configuration
    }

    func run(_ argv: RawArgument...) async -> ToolRun {
        await ToolRun(
            raw: argv + ["--server", "\(server.address)"], variables: ["GREPVINE_TIMEOUT": "120s"])
    }
}
