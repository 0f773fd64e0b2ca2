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

    func run(_ argv: RawArgument...) async -> ToolRun {
        await ToolRun(raw: argv + ["--server", "\(server.address)"])
    }
}
