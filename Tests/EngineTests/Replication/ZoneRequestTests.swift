import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Requests in a cluster with zones")
struct ZoneRequestTests {
    private static let useLocalQuorum = ["CONSISTENCY", "LOCAL_QUORUM"]

    @Test("LOCAL_QUORUM serves a zone that is cut off from the others, but INCR does not")
    func isolatedZone() {
        let cluster = ThreeNodeCluster(zones: ["a", "b", "c"])
        cluster.isolated = [1, 2]
        let commands = [Self.useLocalQuorum, ["SET", "k", "v"], ["GET", "k"], ["DEL", "k"]]
        #expect(cluster.call(commands).reply == "+OK\r\n+OK\r\n$1\r\nv\r\n:1\r\n")
        #expect(cluster.call([["INCR", "n"]]).reply == "")
    }

    @Test(
        "a write at LOCAL_QUORUM reaches all owners, and waits for those in its zone",
        arguments: [(["a", "a", "b"], false), (["a", "b", "a"], true), (["", "", ""], true)])
    func waits(zones: [String], isAcknowledged: Bool) {
        let cluster = ThreeNodeCluster(zones: zones)
        cluster.delayed = (0, 1)
        let reply = cluster.call([Self.useLocalQuorum, ["SET", "k", "v"]]).reply
        #expect(reply == (isAcknowledged ? "+OK\r\n+OK\r\n" : "+OK\r\n"))
        cluster.delayed = nil
        _ = cluster.call([])
        #expect((0..<3).map { cluster.value(of: "k", at: $0) } == ["v", "v", "v"])
    }

    @Test(
        "a QUORUM read asks the owner in its own zone, also with a coordinator",
        arguments: [1, 2], [false, true])
    func preference(remote: Int, hasMinVersion: Bool) {
        var zones = ["a", "a", "a"]
        zones[remote] = "b"
        let cluster = ThreeNodeCluster(zones: zones)
        _ = cluster.call([["SET", "k", "v"]])
        cluster.isolated = [remote]
        let test = cluster.nodes[0]
        let version = hasMinVersion ? test.node.store.find(GrepvineKey("k"))?.version : nil
        let id = RequestID(session: 1, number: 1)
        test.node.handle(
            .request(.get("k", .quorum, atLeast: version), id, deadline: nil), at: test.now)
        _ = cluster.exchange()
        #expect(
            test.effects.contains { if case .reply(.entry(.some), id) = $0 { true } else { false } }
        )
    }

    @Test("a grep searches the owners in its own zone, and others in their place (G2)")
    func grep() {
        let cluster = ThreeNodeCluster(owners: 2, zones: ["a", "b", "a"])
        let ids = cluster.nodes.map { $0.node.id }
        let node = cluster.nodes[0].node
        var fanOut = node.planGrep()
        #expect(fanOut.shares.map(\.owner) == [ids[2]])
        fanOut.fail(0, node.greps.ranking(cost: SearchCost(), node.context, node.replica))
        #expect(fanOut.shares.map(\.owner) == [ids[2], ids[1]])
    }

    @Test("a node that was started with another zone than the topology records reports it")
    func changedZone() {
        let cluster = ThreeNodeCluster(zones: ["a", "b", "c"]) { $0.zone = "a" }
        let problems = cluster.nodes.map { $0.node.health.problem }
        #expect(problems[0]?.contains("--zone") != true)
        #expect(problems[1]?.contains("--zone is \"a\"") == true)
    }
}
