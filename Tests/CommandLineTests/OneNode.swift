import GrepvineServer
import GrepvineTransport

@testable import grepvine

/// A node inside the test's process, for commands that need one to talk to.
final class OneNode {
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

    func run(_ words: RawArgument...) async -> ToolRun {
        await ToolRun(raw: words + ["--server", "\(server.address)"])
    }
}
