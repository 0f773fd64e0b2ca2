import Grepvine
import GrepvineTesting
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("Addresses that nodes advertise to clients", .timeLimit(.minutes(5)))
struct ClientAddressTests {
    @Test("a client learns a member's advertised address from another member")
    func advertised() async throws {
        try await withTestCluster(nodes: 2) {
            $0.respPort = 0
            $0.node.process = $0.node.name == "node-0" ? "p1" : "p2"
            guard $0.node.name == "node-1" else { return }
            $0.node.clientHost = "localhost"
            $0.node.clientPort = 1
            $0.node.clientRESPPort = 2
        } body: { cluster in
            let first = cluster.servers[0]
            let advertised = GrepvineAddress(host: "localhost", port: 1)
            let client = try cluster.makeClient {
                $0.extendTimeouts()
                $0.routing = .proxy(first.address)
            }
            // The write needs both nodes, so the peers still use each other's own address.
            try await client.strings.with(consistency: .all).set("k", "v")
            let members = try await client.topology().members.sorted { $0.name < $1.name }
            #expect(members.map(\.address) == [first.address, advertised])
            #expect(members.map(\.process) == ["p1", "p2"])
            let statuses = try await client.memberStatuses()
            #expect(statuses.map(\.address) == [first.address, advertised])
            #expect(statuses.map(\.respPort) == [first.respPort, 2])
        }
    }

    @Test("a node lists the members by name")
    func order() async throws {
        try await withTestCluster(nodes: 4) { cluster in
            let names = try await cluster.client.members().map(\.name)
            #expect(names == ["node-0", "node-1", "node-2", "node-3"])
        }
    }

    @Test("a host that is too long to be gossiped is rejected at the start")
    func longHost() {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.node.clientHost = String(repeating: "a", count: 181)
        #expect(throws: GrepvineError.self) {
            try GrepvineServer(configuration, log: LogWriter(node: "n", minimum: .error))
        }
    }
}
