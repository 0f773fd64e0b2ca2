import GrepvineDistCore
import GrepvineGossip
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

/// A node in Redis Cluster mode with two connected, gossiping peers.
final class ClusterModeFixture {
    let test: TestNode
    let client: TestRedisClient
    private var others: [(membership: Membership, address: GrepvineAddress)] = []

    static let ids = [1, 2, 3].map { NodeID(high: $0, low: 1) }

    /// Stores `keys` on a single node, then adopts a three-member topology in which the first owner
    /// rotates.
    init(replicas: Int = 3, keys: [String] = []) {
        test = TestNode {
            $0.respMode = .cluster
            $0.respPort = 7001
            $0.replicas = replicas
            $0.address = GrepvineAddress(host: "10.0.0.1", port: 7946)
            $0.use(gossipPreset: "local")
        }
        client = TestRedisClient(test)
        for key in keys.map({ Array($0.utf8) }) {
            let database = DatabaseKeyPrefix.number(of: key)
            let name = DatabaseKeyPrefix.name(of: key, in: database) ?? key
            _ = client.call("SELECT", "\(database)")
            _ = client.call("SET", String(decoding: name, as: UTF8.self), "v")
            _ = client.call("SELECT", "0")
        }
        let members = Self.ids.enumerated().map { index, id in
            Member(
                id: id, name: "n\(index + 1)",
                address: GrepvineAddress(host: "10.0.0.\(index + 1)", port: 7946),
                respPort: UInt16(7001 + index))
        }
        test.node.context.route(
            by: Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2,
                replicas: replicas,
                members: members,
                ownerTable: (0..<Partition.count).flatMap { (partition: Int) -> [UInt16] in
                    let first = partition / 64
                    return (first..<first + replicas).map { UInt16($0 % 3) }
                }))
        test.node.context.updatePeers()
        for index in 1...2 {
            start(index, at: "10.0.0.\(index + 1)", respPort: UInt16(7001 + index))
        }
    }

    /// Starts gossip for the peer at `index` from the given address and connects it.
    func start(
        _ index: Int, at host: String, respPort: UInt16, bootEpoch: UInt64 = 7, extra: [UInt8] = []
    ) {
        var metadata = MemberMetadata()
        metadata.respPort = respPort
        metadata.extra = extra
        metadata.clusterID = test.node.gossip.clusterID
        let other = Membership(
            identity: MemberIdentity(id: Self.ids[index], bootEpoch: bootEpoch),
            name: "n\(index + 1)",
            address: GrepvineAddress(host: host, port: 7946), cluster: "grepvine",
            metadata: metadata,
            configuration: .local, seeds: [GrepvineAddress(host: "10.0.0.1", port: 7946)],
            seed: UInt64(index))
        var effects: [GossipEffect] = []
        other.start(now: test.now.instant, into: &effects)
        others.removeAll { $0.membership.identity.id == Self.ids[index] }
        others.append((other, GrepvineAddress(host: host, port: 7946)))
        test.node.handle(.linkUp(Self.ids[index]), at: test.now)
        runGossip()
        test.node.effects = []
    }

    func stop(_ index: Int) {
        others.removeAll { $0.membership.identity.id == Self.ids[index] }
        test.node.handle(.linkDown(Self.ids[index]), at: test.now)
        test.node.effects = []
    }

    /// Runs gossip for two seconds.
    private func runGossip() {
        for _ in 0..<40 {
            test.advance(.milliseconds(50))
            let sent = test.node.effects
            test.node.effects = []
            for case .datagram(let bytes, let address) in sent {
                for index in others.indices where others[index].address == address {
                    with(index) { $0.receive(bytes, from: Self.localAddress, now: $1, into: &$2) }
                }
            }
            for index in others.indices { with(index) { $0.wake(now: $1, into: &$2) } }
        }
    }

    private static let localAddress = GrepvineAddress(host: "10.0.0.1", port: 7946)

    private func with(
        _ index: Int, _ act: (Membership, Instant, inout [GossipEffect]) -> Void
    ) {
        var effects: [GossipEffect] = []
        act(others[index].membership, test.now.instant, &effects)
        for case .send(let bytes, let address) in effects where address == Self.localAddress {
            test.node.handle(.datagram(bytes, from: others[index].address), at: test.now)
        }
    }

    /// Returns the slot count per master port from CLUSTER SLOTS, and whether the ranges cover
    /// every slot exactly once.
    func slots() throws -> (masters: [Int64: Int], isWhole: Bool) {
        var masters: [Int64: Int] = [:]
        var next: Int64 = 0
        var isWhole = true
        for range in try client.value("CLUSTER SLOTS").elements ?? [] {
            let parts = range.elements ?? []
            guard parts.count == 3, case .integer(let first) = parts[0],
                case .integer(let last) = parts[1],
                case .integer(let port)? = parts[2].elements?[1]
            else { return ([:], false) }
            isWhole = isWhole && first == next
            next = last + 1
            masters[port, default: 0] += Int(last - first) + 1
        }
        return (masters, isWhole && next == 16384)
    }
}

@Suite("Cluster state as Redis Cluster clients see it")
struct ClusterViewTests {
    @Test("clients are sent to the host and port that a member advertises to them")
    func clientEndpoint() throws {
        var configuration = NodeConfiguration()
        #expect(ClientEndpoint(configuration).extra(process: "p") == Array("p".utf8))
        configuration.clientHost = "b.example"
        configuration.clientRESPPort = 6380
        let cluster = ClusterModeFixture(replicas: 1)
        let extra = ClientEndpoint(configuration).extra(process: "p")
        cluster.start(1, at: "10.0.0.2", respPort: 7002, bootEpoch: 8, extra: extra)
        #expect(try cluster.slots().masters.keys.sorted() == [6380, 7001, 7003])
        for subcommand in ["SLOTS", "SHARDS", "NODES"] {
            let reply = cluster.client.call("CLUSTER", subcommand)
            #expect(reply.contains("b.example") && !reply.contains("10.0.0.2"), "\(subcommand)")
        }
        let replies = (0..<30).map { cluster.client.call("GET", "key\($0)") }
        #expect(replies.contains { $0.hasPrefix("-MOVED") && $0.contains(" b.example:6380") })
    }

    @Test("every member is the master of its share of slots and none is a replica")
    func roles() throws {
        let cluster = ClusterModeFixture()
        let (masters, isWhole) = try cluster.slots()
        #expect(isWhole && Set(masters.keys) == [7001, 7002, 7003])
        #expect(masters.values.allSatisfy { (4000...7000).contains($0) }, "\(masters)")
        let nodes = try #require(try cluster.client.value("CLUSTER NODES").text)
        #expect(!nodes.contains("slave") && !nodes.contains("fail"))
        let shards = try #require(try cluster.client.value("CLUSTER SHARDS").elements)
        #expect(shards.count == 3)
        let info = try #require(try cluster.client.value("CLUSTER INFO").text)
        #expect(info.contains("cluster_state:ok\r\n") && info.contains("cluster_size:3\r\n"))
    }

    @Test("a member loses its slots while it is down and regains them when it returns")
    func absence() throws {
        let cluster = ClusterModeFixture()
        cluster.stop(2)
        let (masters, isWhole) = try cluster.slots()
        #expect(isWhole && Set(masters.keys) == [7001, 7002])
        let nodes = try #require(try cluster.client.value("CLUSTER NODES").text)
        let line = nodes.split(separator: "\n").first { $0.contains(":7003@") }
        #expect(line?.hasSuffix("master,fail - 0 0 2 disconnected") == true, "\(nodes)")
        // The member restarts at another address.
        cluster.start(2, at: "10.0.0.33", respPort: 9003, bootEpoch: 8)
        #expect(Set(try cluster.slots().masters.keys) == [7001, 7002, 9003])
        let after = try #require(try cluster.client.value("CLUSTER NODES").text)
        #expect(after.contains(" 10.0.0.33:9003@7946 master - "), "\(after)")
    }

    @Test("an owner redirects to the master, and serves the key while the master is down")
    func oldSlotMap() {
        let cluster = ClusterModeFixture()
        #expect(cluster.client.call("CONSISTENCY", "ONE") == "+OK\r\n")
        for command in [["GET", "foo"], ["SET", "foo", "v"], ["INCR", "foo"]] {
            let reply = cluster.client.send(TestRedisClient.command(command))
            #expect(reply == "-MOVED 12182 10.0.0.3:7003\r\n")
        }
        cluster.stop(2)
        #expect(!cluster.client.call("GET", "foo").hasPrefix("-MOVED"))
    }

    @Test(
        "a command whose keys have no fixed position is redirected too",
        arguments: [
            ["EVAL", "return 1", "1", "foo"], ["XREAD", "STREAMS", "foo", "{foo}2", "0", "0"],
            ["LMPOP", "1", "foo", "LEFT"], ["ZUNION", "2", "foo", "{foo}2"],
        ])
    func movableKeys(_ command: [String]) {
        let reply = ClusterModeFixture().client.send(TestRedisClient.command(command))
        #expect(reply == "-MOVED 12182 10.0.0.3:7003\r\n")
    }

    @Test("a returning member is no master until it reports that it is in sync")
    func returning() throws {
        let cluster = ClusterModeFixture()
        let test = cluster.test
        let peer = ClusterModeFixture.ids[2]
        cluster.stop(2)
        test.node.handle(.linkUp(peer), at: test.now)
        #expect(try cluster.slots().masters[7003] == nil)
        for isInSync in [false, true] {
            let report = MemberReport(
                settings: MemberSettings(NodeConfiguration()), isInSync: isInSync,
                knowsNonEvictingMember: true, marker: ProgressMarker())
            _ = test.change {
                $0.reporter.handle(MemberReportMessage(report: report), from: peer, $0.context)
            }
            #expect(try (cluster.slots().masters[7003] != nil) == isInSync)
        }
    }

    @Test("a single node on loopback names the address that the client connected to")
    func wildcard() {
        let client = TestRedisClient(TestNode { $0.respMode = .cluster })
        client.session.localAddress = GrepvineAddress(host: "10.0.0.9", port: 7379)
        for subcommand in ["SLOTS", "SHARDS", "NODES"] {
            let reply = client.call("CLUSTER", subcommand)
            #expect(reply.contains("10.0.0.9") && !reply.contains("127.0.0.1"), "\(reply)")
        }
    }

    @Test("CLUSTER INFO reports failure without a quorum, even if one owner is up")
    func noQuorum() throws {
        let cluster = ClusterModeFixture()
        cluster.stop(1)
        #expect(try cluster.client.value("CLUSTER INFO").text?.contains("_state:ok\r\n") == true)
        cluster.stop(2)
        let info = try #require(try cluster.client.value("CLUSTER INFO").text)
        #expect(info.contains("cluster_state:fail\r\n") && info.contains("slots_fail:16384\r\n"))
    }

    @Test("MOVED names a reachable owner at its current address")
    func moved() throws {
        let cluster = ClusterModeFixture(replicas: 1)
        // Slot 12182 is in partition 761, whose only owner is the third member.
        #expect(cluster.client.call("GET", "foo") == "-MOVED 12182 10.0.0.3:7003\r\n")
        cluster.start(2, at: "10.0.0.33", respPort: 9003, bootEpoch: 8)
        #expect(cluster.client.call("GET", "foo") == "-MOVED 12182 10.0.0.33:9003\r\n")
        cluster.stop(2)
        #expect(cluster.client.call("GET", "foo").hasPrefix("-NOREPLICAS "))
    }

    @Test("DBSIZE and SCAN cover only a master's own keys; other nodes' cursors are rejected")
    func ownKeys() throws {
        let keys = (0..<300).map { "key:\($0)" }
        let cluster = ClusterModeFixture(keys: keys)
        let mine = keys.filter { Slot(of: GrepvineKey($0)).partition.number / 64 % 3 == 0 }
        #expect(cluster.client.call("CONSISTENCY", "ONE") == "+OK\r\n")
        #expect(try cluster.client.value("DBSIZE") == .integer(Int64(mine.count)))
        var found: Set<String> = []
        var cursor = "0"
        repeat {
            let page = try #require(try cluster.client.value("SCAN \(cursor)").elements)
            cursor = try #require(page[0].text)
            found.formUnion(page[1].elements?.compactMap(\.text) ?? [])
        } while cursor != "0"
        #expect(found == Set(mine))
        let other = ScanCursor(
            ScanCursor.start(of: Partition(number: 70)), of: ClusterModeFixture.ids[1], since: 7)
        let rejected = cluster.client.call("SCAN", "\(other.number)")
        #expect(rejected.hasPrefix("-ERR cursor \(other.number) was issued by another node"))
    }
}

@Suite("SCAN cursors")
struct ScanCursorTests {
    @Test("a cursor fits in a double and decodes to its position or one slightly before")
    func numbers() throws {
        var generator = SeededGenerator(testSeed: 3)
        let owner = NodeID(high: 4, low: 4)
        for _ in 0..<2000 {
            let hash = generator.next()
            let cursor = ScanCursor(hash, of: owner, since: 7)
            #expect(cursor.number < 1 << 53)
            #expect(ScanCursor(cursor.number) == cursor)
            #expect(cursor.hash <= hash && hash - cursor.hash < 1 << 23)
            #expect(cursor.partition == KeyHash(bits: hash).partition)
            #expect(cursor.orderID != ScanCursor.orderID(of: owner, since: 8))
        }
        #expect(ScanCursor(1 << 53) == nil && ScanCursor(.max) == nil)
    }
}
