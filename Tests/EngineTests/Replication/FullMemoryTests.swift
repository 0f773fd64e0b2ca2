import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A node at its memory limit")
struct FullMemoryTests {
    private static let readinessRequest = "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"

    @Test("full memory is logged once a minute and shown by /readyz; reads still work (E1)", .long)
    func reported() throws {
        let test = TestNode { $0.limits.maxMemory = 4 << 20 }
        let client = TestRedisClient(test)
        let value = String(repeating: "v", count: 50_000)
        var written = 0
        while written < 1000, client.call("SET", "k\(written)", value) == "+OK\r\n" { written += 1 }
        try #require(written < 1000)
        var lines = 0
        for _ in 0..<150 {
            #expect(client.call("SET", "more", value).hasPrefix("-OOM "))
            test.advance(.seconds(1))
            lines += test.effects.count {
                guard case .log(let event) = $0, event.name == "memory-full" else { return false }
                return event.level == .warning && event.fields.contains { $0.name == "hint" }
            }
        }
        #expect(lines == 3)
        let session = TestHTTPClient(test)
        #expect(session.send(Self.readinessRequest).contains("ok, but memory is full"))
        #expect(try client.value("GET k0").text == value)
        for key in 0..<10 { _ = client.call("DEL", "k\(key)") }
        test.advance(.seconds(15))
        #expect(!session.send(Self.readinessRequest).contains("memory"))
    }

    @Test("a coordinator backs off from a full owner and does not report it as slow (E1)")
    func backsOff() throws {
        let test = TestNode {
            $0.seeds = [GrepvineAddress(host: "h2", port: 1)]
        }
        let others = (2...3).map { NodeID(high: $0, low: $0) }
        let members = ([test.node.id] + others).map { id in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1),
                bootEpoch: 7)
        }
        let topology = Topology.initial(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), members: members, replicas: 3)
        test.node.adopt(topology)
        for other in others { test.node.handle(.linkUp(other), at: test.now) }
        test.learnTime()
        _ = Self.writes(of: test)
        test.node.effects = []
        let id = RequestID(session: 1, number: 2)
        test.node.handle(
            .request(.set("k", value: [1], .bytes, .never, .quorum), id, deadline: nil),
            at: test.now)
        for (peer, number) in Self.writes(of: test) {
            let reply: WriteCoordinator.Reply = peer == others[0] ? .accepted : .overloaded
            test.answer(write: number, with: reply, from: peer)
        }
        let hasReplied = test.effects.contains {
            if case .reply(.written, id) = $0 { true } else { false }
        }
        #expect(hasReplied)
        var resends = 0
        for _ in 0..<50 {
            test.advance(.milliseconds(100))
            resends += Self.writes(of: test).count
        }
        // The write is resent as a hint with backoff, not every 500 ms.
        #expect((1...4).contains(resends))
        let slow = test.effects.contains {
            if case .log(let event) = $0 { event.name == "peer-slow" } else { false }
        }
        #expect(!slow)
    }

    /// Returns the peer and request ID of each write sent since the last call.
    private static func writes(of test: TestNode) -> [(NodeID, UInt64)] {
        test.takeItems().writes.map { ($0.peer, $0.id) }
    }
}
