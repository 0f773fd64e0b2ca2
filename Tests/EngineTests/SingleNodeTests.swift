import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A single node")
struct SingleNodeTests {
    @Test("a node without seeds forms a cluster immediately and persists the topology (P5)")
    func forms() {
        let test = TestNode()
        let topology = test.topology
        #expect(topology?.members.map(\.name) == ["n1"])
        #expect(test.notReadyReason == nil)
        let persisted = test.effects.contains {
            if case .persist(let state) = $0 { state.topology == topology } else { false }
        }
        #expect(persisted)
    }

    @Test("a node with seeds reports what it waits for and rejects commands (P5)")
    func waits() throws {
        let test = TestNode {
            $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
            $0.expectedNodes = 3
        }
        let client = TestRedisClient(test)
        test.advance(.seconds(60))
        #expect(test.topology == nil)
        #expect(test.notReadyReason?.contains("3 nodes") == true)
        for command in ["SET k v", "GET k", "DEL k", "EXPIRE k 5"] {
            let reply = try client.value(command)
            #expect(reply.text?.hasPrefix("CLUSTERDOWN ") == true, "\(command): \(reply)")
        }
    }

    @Test("a restarted node adopts its persisted topology instead of forming a cluster (P5)")
    func restoresTopology() throws {
        let first = TestNode()
        let topology = try #require(first.topology)
        let state = PersistedNodeState(id: first.node.id, bootEpoch: 8, topology: topology)
        let again = Node(
            configuration: first.node.configuration, state: state, seed: 43, now: first.now)
        let adopted = again.topology
        #expect(adopted == topology)
    }

    @Test("version origins differ between boots and between nodes (V2)")
    func origins() {
        let ids = [NodeID(high: 1, low: 1), NodeID(high: 1, low: 2), NodeID(high: 2, low: 1)]
        let origins = ids.flatMap { id in (UInt64(1)...500).map { NodeContext.origin(id, $0) } }
        #expect(Set(origins).count == 1500)
    }

    @Test("a node's own handshake is rejected, but not as that of a duplicate")
    func ownHandshake() {
        let test = TestNode()
        var hello = test.node.context.hello()
        for reason in ["has connected to itself", "has the same id"] {
            guard case .failure(let error) = test.node.handleHello(hello, from: "x") else {
                Issue.record("\(hello) was accepted")
                return
            }
            #expect(error.message.contains(reason))
            hello.bootEpoch += 1
        }
    }

    @Test("a handshake for another cluster is rejected with both cluster names (P5)")
    func handshakes() {
        let test = TestNode { $0.cluster = "apples" }
        let other = NodeID(high: 9, low: 9)
        let rejected = [
            HandshakeHello(role: .node, cluster: "pears", node: other, name: "stray"),
            HandshakeHello(role: .node, cluster: "", node: other, name: "stray"),
            HandshakeHello(role: .client, cluster: "pears", name: "tool"),
            HandshakeHello(
                role: .node, cluster: "apples", clusterID: other, node: other, name: "stray"),
        ]
        for hello in rejected {
            guard case .failure(let error) = test.node.handleHello(hello, from: "x") else {
                Issue.record("\(hello) was accepted")
                continue
            }
            #expect(error.message.contains("apples"))
            #expect(error.message.contains(hello.cluster))
        }
        let accepted = [
            HandshakeHello(role: .client, cluster: "", name: "tool"),
            HandshakeHello(
                role: .node, cluster: "apples", clusterID: test.node.topology?.clusterID,
                node: other, name: "n2"),
        ]
        for hello in accepted {
            guard case .success = test.node.handleHello(hello, from: "x") else {
                Issue.record("\(hello) was refused")
                continue
            }
        }
    }

    @Test("a value expires at exactly its expiry millisecond")
    func expires() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v PX 1500") == .simple("OK"))
        #expect(try client.value("PTTL k") == .integer(1500))
        #expect(try client.value("TTL k") == .integer(2))
        test.advance(.milliseconds(1499))
        #expect(try client.value("GET k").text == "v")
        #expect(try client.value("PTTL k") == .integer(1))
        test.advance(.milliseconds(1))
        for (command, reply) in [
            ("GET k", RESPValue.null), ("TTL k", .integer(-2)), ("EXISTS k", .integer(0)),
            ("STRLEN k", .integer(0)), ("DEL k", .integer(0)), ("EXPIRE k 9", .integer(0)),
        ] {
            #expect(try client.value(command) == reply, "\(command)")
        }
        test.advance(.seconds(5))
        #expect(try client.value("DBSIZE") == .integer(0))
    }

    @Test("SET, KEEPTTL, EXPIRE and PERSIST change the expiry as in Redis")
    func expiryChanges() throws {
        let client = TestRedisClient(TestNode())
        let second = TestNode.start.milliseconds / 1000
        for (command, reply) in [
            ("SET k v EX 100", RESPValue.simple("OK")), ("SET k w KEEPTTL", .simple("OK")),
            ("TTL k", .integer(100)), ("GET k", .bulk([0x77])), ("SET k v", .simple("OK")),
            ("TTL k", .integer(-1)), ("PERSIST k", .integer(0)), ("EXPIRE k 50", .integer(1)),
            ("TTL k", .integer(50)), ("PEXPIRE k 20000", .integer(1)), ("TTL k", .integer(20)),
            ("EXPIREAT k \(second + 30)", .integer(1)), ("TTL k", .integer(30)),
            ("EXPIRETIME k", .integer(second + 30)), ("PERSIST k", .integer(1)),
            ("TTL k", .integer(-1)), ("EXPIRE k -1", .integer(1)), ("GET k", .null),
            ("SET k v EXAT \(second + 9)", .simple("OK")), ("PTTL k", .integer(9000)),
            ("SET k v PXAT \((second + 8) * 1000)", .simple("OK")), ("TTL k", .integer(8)),
            ("PEXPIREAT k \(second * 1000 + 7600)", .integer(1)),
            ("EXPIRETIME k", .integer(second + 8)),
        ] {
            #expect(try client.value(command) == reply, "\(command)")
        }
    }

    @Test("a write after the clock is set back still replaces the older value (W2)")
    func clockSetBack() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        #expect(try client.value("SET k old") == .simple("OK"))
        test.setWall(TestNode.start + .seconds(-3600))
        #expect(try client.value("SET k new") == .simple("OK"))
        #expect(try client.value("GET k").text == "new")
        #expect(try client.value("DEL k") == .integer(1))
        #expect(try client.value("GET k") == .null)
    }

    @Test("oversized keys and values are rejected with the limit, and nothing is written")
    func limits() throws {
        let client = TestRedisClient(TestNode { $0.limits.maxValueSize = 100 })
        let value = String(repeating: "v", count: 101)
        let reply = try client.value("SET k \(value)").text
        #expect(reply?.contains("101 bytes, the limit is 100 (max-value-size); nothing") == true)
        #expect(try client.value("SET k \(value.dropLast())") == .simple("OK"))
        let key = String(repeating: "k", count: GrepvineKey.maxLength)
        #expect(try client.value("SET \(key) v") == .simple("OK"))
        #expect(try client.value("GET \(key)").text == "v")
        #expect(try client.value("SET \(key)k v").text?.contains("must be 1 to 65535") == true)
        #expect(client.call("SET", "", "v").hasPrefix("-ERR key is 0 bytes"))
    }

    @Test(
        "fault injection is rejected unless the node was started with --enable-chaos",
        arguments: [
            false, true,
        ])
    func chaos(isAllowed: Bool) {
        let test = TestNode { $0.allowsChaos = isAllowed }
        test.node.effects = []
        let id = RequestID(session: 1, number: 2)
        test.node.handle(.request(.chaos(.show), id, deadline: nil), at: test.now)
        let rejected = test.effects.contains {
            guard case .reply(.failure(let failure), id) = $0 else { return false }
            return failure.code == .notEnabled && failure.isDefinite
                && failure.message == "chaos is off: start the node with --enable-chaos"
        }
        let executed = test.effects.contains {
            if case .chaos(.show, id) = $0 { true } else { false }
        }
        #expect(rejected == !isAllowed)
        #expect(executed == isAllowed)
    }

    @Test("INFO, CLUSTER and metrics reflect the node's configuration and data")
    func views() throws {
        let test = TestNode {
            $0.cluster = "orchard"
            $0.zone = "attic"
            $0.respPort = 7000
            $0.respMode = .cluster
        }
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v") == .simple("OK"))
        let members = test.members
        #expect(members.map(\.name) == ["n1"])
        #expect(members.map(\.zone) == ["attic"])
        #expect(members.map(\.ownedPartitions) == [1024])
        let info = try #require(try client.value("INFO").text)
        #expect(info.contains("cluster_name:orchard\r\n"))
        #expect(info.contains("db0:keys=1,"))
        let nodes = try #require(try client.value("CLUSTER NODES").text)
        #expect(nodes.contains(":7000@7946 myself,master"))
        #expect(nodes.contains("0-16383"))
        let ranges = try #require(try client.value("CLUSTER SLOTS").elements)
        #expect(ranges.count == 1)
        #expect(ranges[0].elements?.prefix(2) == [.integer(0), .integer(16383)])
        let metrics = PrometheusRenderer.text(test.node)
        #expect(metrics.contains("grepvine_keys 1\n"))
    }
}
