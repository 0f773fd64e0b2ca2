import GrepvineClient
import GrepvineServer
import Testing

@Suite("Parts of a JSON document in the client", .timeLimit(.minutes(5)))
struct PathTests {
    @Test("calls with a path read and change one member")
    func members() async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        (configuration.port, configuration.respPort, configuration.httpPort) = (0, nil, nil)
        try await withServer(configuration) { server in
            try await withClient(.untimed(seeds: [server.address])) { client in
                #expect(try await client.get("k", path: "$.n", as: Int.self) == nil)
                try await client.set("k", #"{"n": 1, "old": 0}"#)
                try await client.set("k", path: "$.s", json: "paid")
                let version = try await client.merge("k", json: ["t": true])
                #expect(try await client.get("k")?.version == version)
                #expect(try await client.delete("k", path: "$.old") == 1)
                #expect(try await client.increment("k", path: "$.n", by: 2) == [3])
                #expect(try await client.get("k", path: "$.s", as: String.self) == ["paid"])
                let failure = await thrown { try await client.set("k", path: "$.x.y", json: 1) }
                #expect(failure?.code == .badRequest)
                #expect(try await client.get("k")?.text == #"{"n": 3,"s":"paid","t":true}"#)
            }
        }
    }
}
