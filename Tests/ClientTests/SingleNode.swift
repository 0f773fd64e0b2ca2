import Grepvine
import GrepvineServer

/// Runs `body` with a client of a new single-node cluster in this process.
func withSingleNode(
    maxValueSize: Int = 1 << 20, maxInFlight: Int = 1024,
    _ body: (GrepvineClient) async throws -> Void
) async throws {
    var node = GrepvineServerConfiguration()
    node.listenHost = FakeNode.unusedHost()
    node.port = 0
    node.respPort = nil
    node.httpPort = nil
    node.node.limits.maxValueSize = maxValueSize
    try await withServer(node) { server in
        var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
        configuration.maxInFlight = maxInFlight
        try await withGrepvineClient(configuration, body)
    }
}

extension GrepvineClient {
    /// Like `strings`, for tests that also compare their keys with those of requests.
    var stringsByKey: GrepvineKeyspace<GrepvineKey, String> {
        keyspace(of: String.self, id: GrepvineKey.self)
    }
}

extension AsyncSequence {
    /// Returns all elements.
    func collected() async throws -> [Element] {
        var elements: [Element] = []
        for try await element in self { elements.append(element) }
        return elements
    }
}
