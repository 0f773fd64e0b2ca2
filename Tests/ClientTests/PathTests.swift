import Grepvine
import GrepvineServer
import Testing

@Suite("Parts of a JSON document in the client", .timeLimit(.minutes(5)))
struct PathTests {
    @Test("calls with a path read and change one member")
    func members() async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        try await withServer(configuration) { server in
            try await withGrepvineClient(.untimed(seeds: [server.address])) { client in
                let documents = client.strings
                #expect(try await documents.get("k", path: "$.n", as: Int.self) == nil)
                try await documents.set("k", #"{"n": 1, "old": 0}"#)
                try await documents.set("k", path: "$.s", to: "paid")
                let receipt = try await documents.merge("k", with: ["t": true])
                #expect(try await documents.entry("k")?.version == receipt.version)
                #expect(try await documents.delete("k", path: "$.old") == 1)
                #expect(try await documents.increment("k", path: "$.n", by: 2) == [3])
                #expect(try await documents.get("k", path: "$.s", as: String.self) == ["paid"])
                let failure = await thrown { try await documents.set("k", path: "$.x.y", to: 1) }
                #expect(failure?.code == .badRequest)
                #expect(try await documents.get("k") == #"{"n": 3,"s":"paid","t":true}"#)
            }
        }
    }
}
