import GrepvineDistCore
import GrepvineSimulation
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

/// No frames are delivered in these tests, and too little time passes for any timeout.
@Suite("Closed links and sessions")
struct LifeCycleTests {
    /// The first node owns nothing, so it needs its peers for every request.
    private let cluster = ThreeNodeCluster(owners: 2)
    private let id = RequestID(session: 9, number: 1)

    private var test: TestNode { cluster.nodes[0] }

    private func closeLinks() {
        for peer in cluster.nodes[1...] { test.node.handle(.linkDown(peer.node.id), at: test.now) }
        test.advance(.milliseconds(20))
    }

    @Test(
        "a command is answered as soon as the links to its peers close",
        arguments: [
            "GET k", "SET k v", "FLUSHALL", "DBSIZE", "PUBLISH c m", "PUBSUB NUMPAT",
        ])
    func commands(_ line: String) {
        let command = TestRedisClient.command(line.split(separator: " ").map(String.init))
        #expect(cluster.client.send(command) == "")
        closeLinks()
        #expect(cluster.client.proceed() != "")
    }

    @Test(
        "a forwarded command is answered when its window ends after the links have closed (C6)",
        arguments: ["DEL", "INCR"])
    func forwardedCommands(_ name: String) {
        #expect(cluster.client.call(name, "k") == "")
        closeLinks()
        test.advance(.milliseconds(250))
        #expect(cluster.client.proceed().contains("may have been applied"))
    }

    @Test("a status query fails when the link to its member closes, and others keep waiting")
    func statusQuery() throws {
        let peers = cluster.nodes[1...].map { $0.node.id }
        try test.node.ask(peers[0], for: .health, id)
        try test.node.ask(peers[1], for: .health, RequestID(session: 9, number: 2))
        test.node.handle(.linkDown(peers[0]), at: test.now)
        var failures: [RequestID: GrepvineError.Code] = [:]
        for case .reply(.failure(let failure), let request) in test.effects {
            failures[request] = failure.code
        }
        #expect(failures == [id: .unavailable])
    }

    @Test(
        "a closed session leaves no stream, query or poll behind",
        arguments: [
            Request.grep(GrepQuery("a")), .changes(ChangeQuery()),
            .statistics(StatisticsQuery(prefix: [])), .invalidations(after: 0),
        ])
    func sessions(_ request: Request) {
        func openCount() -> Int {
            let work = test.node.pendingWork
            let streams = work.grepStreams + work.changeStreams
            return streams + work.keyspaceQueries + test.node.trackingClientCount
        }
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        #expect(openCount() == 1)
        test.node.handle(.sessionClosed(id.session), at: test.now)
        #expect(openCount() == 0)
    }
}
