import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

/// A node that is asked as Redis Cluster clients ask, and two members that it hears and reaches.
final class AskedCluster {
    let test: TestNode
    let face: TestFace
    private var others: [(membership: Membership, address: Address)] = []

    static let ids = [1, 2, 3].map { NodeID(high: $0, low: 1) }

    /// It holds keys from the time when it was alone. Now the first owners take turns.
    init(replicas: Int = 3, keys: [String] = []) {
        test = TestNode {
            $0.respMode = .cluster
            $0.respPort = 7001
            $0.replicas = replicas
            $0.address = Address(host: "10.0.0.1", port: 7946)
            $0.use(gossipPreset: "local")
        }
        face = TestFace(test)
        for key in keys { _ = face.call("SET", key, "v") }
        let members = Self.ids.enumerated().map { index, id in
            Member(
                id: id, name: "n\(index + 1)",
                address: Address(host: "10.0.0.\(index + 1)", port: 7946),
                respPort: UInt16(7001 + index))
        }
        test.node.context.topology = Topology(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: replicas,
            members: members,
            ownerTable: (0..<Partition.count).flatMap { partition in
                (0..<replicas).map { UInt16((partition / 64 + $0) % 3) }
            })
        test.node.context.isSoleOwner = false
        test.node.context.updatePeers()
        for index in 1...2 {
            start(index, at: "10.0.0.\(index + 1)", respPort: UInt16(7001 + index))
        }
    }

    /// A member begins to gossip from an address, and is linked.
    func start(_ index: Int, at host: String, respPort: UInt16, bootEpoch: UInt64 = 7) {
        var metadata = MemberMetadata()
        metadata.respPort = respPort
        var other = Membership(
            identity: MemberIdentity(id: Self.ids[index], bootEpoch: bootEpoch),
            name: "n\(index + 1)",
            address: Address(host: host, port: 7946), cluster: "grepvine", metadata: metadata,
            configuration: .local, seeds: [Address(host: "10.0.0.1", port: 7946)],
            seed: UInt64(index))
        var effects: [GossipEffect] = []
        other.start(now: test.now.instant, into: &effects)
        others.removeAll { $0.membership.identity.id == Self.ids[index] }
        others.append((other, Address(host: host, port: 7946)))
        test.node.handle(.linkUp(Self.ids[index]), at: test.now)
        talk()
        test.node.effects = []
    }

    func stop(_ index: Int) {
        others.removeAll { $0.membership.identity.id == Self.ids[index] }
        test.node.handle(.linkDown(Self.ids[index]), at: test.now)
        test.node.effects = []
    }

    /// Two seconds of gossip.
    private func talk() {
        for _ in 0..<40 {
            test.advance(.milliseconds(50))
            let sent = test.node.effects
            test.node.effects = []
            for case .datagram(let bytes, let address) in sent {
                for index in others.indices where others[index].address == address {
                    with(index) { $0.receive(bytes, from: Self.home, now: $1, into: &$2) }
                }
            }
            for index in others.indices { with(index) { $0.wake(now: $1, into: &$2) } }
        }
    }

    private static let home = Address(host: "10.0.0.1", port: 7946)

    private func with(
        _ index: Int, _ act: (inout Membership, Instant, inout [GossipEffect]) -> Void
    ) {
        var effects: [GossipEffect] = []
        act(&others[index].membership, test.now.instant, &effects)
        for case .send(let bytes, let address) in effects where address == Self.home {
            test.node.handle(.datagram(bytes, from: others[index].address), at: test.now)
        }
    }

    /// Ports and first slots of CLUSTER SLOTS, and whether the ranges are all slots, once each.
    func slots() throws -> (masters: [Int64: Int], isWhole: Bool) {
        var masters: [Int64: Int] = [:]
        var next: Int64 = 0
        var isWhole = true
        for range in try face.value("CLUSTER SLOTS").elements ?? [] {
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

@Suite("What clients of a cluster are told")
struct ClusterViewTests {
    @Test("every member is the master of its share, and nobody has two roles")
    func roles() throws {
        let cluster = AskedCluster()
        let (masters, isWhole) = try cluster.slots()
        #expect(isWhole && Set(masters.keys) == [7001, 7002, 7003])
        #expect(masters.values.allSatisfy { (4000...7000).contains($0) }, "\(masters)")
        let nodes = try #require(try cluster.face.value("CLUSTER NODES").text)
        #expect(!nodes.contains("slave") && !nodes.contains("fail"))
        let shards = try #require(try cluster.face.value("CLUSTER SHARDS").elements)
        #expect(shards.count == 3)
        let info = try #require(try cluster.face.value("CLUSTER INFO").text)
        #expect(info.contains("cluster_state:ok\r\n") && info.contains("cluster_size:3\r\n"))
    }

    @Test("a member that is away is the master of nothing, and of its share again when it is back")
    func absence() throws {
        let cluster = AskedCluster()
        cluster.stop(2)
        let (masters, isWhole) = try cluster.slots()
        #expect(isWhole && Set(masters.keys) == [7001, 7002])
        let nodes = try #require(try cluster.face.value("CLUSTER NODES").text)
        let line = nodes.split(separator: "\n").first { $0.contains(":7003@") }
        #expect(line?.hasSuffix("master,fail - 0 0 2 disconnected") == true, "\(nodes)")
        // It comes back elsewhere.
        cluster.start(2, at: "10.0.0.33", respPort: 9003, bootEpoch: 8)
        #expect(Set(try cluster.slots().masters.keys) == [7001, 7002, 9003])
        let after = try #require(try cluster.face.value("CLUSTER NODES").text)
        #expect(after.contains(" 10.0.0.33:9003@7946 master - "), "\(after)")
    }

    @Test("without a quorum the cluster says that it fails, although one owner is there")
    func noQuorum() throws {
        let cluster = AskedCluster()
        cluster.stop(1)
        #expect(try cluster.face.value("CLUSTER INFO").text?.contains("_state:ok\r\n") == true)
        cluster.stop(2)
        let info = try #require(try cluster.face.value("CLUSTER INFO").text)
        #expect(info.contains("cluster_state:fail\r\n") && info.contains("slots_fail:16384\r\n"))
    }

    @Test("MOVED names an owner that is there, at the address where it is now")
    func moved() throws {
        let cluster = AskedCluster(replicas: 1)
        // Slot 12182 is in partition 761, whose only owner is the third member.
        #expect(cluster.face.call("GET", "foo") == "-MOVED 12182 10.0.0.3:7003\r\n")
        cluster.start(2, at: "10.0.0.33", respPort: 9003, bootEpoch: 8)
        #expect(cluster.face.call("GET", "foo") == "-MOVED 12182 10.0.0.33:9003\r\n")
        cluster.stop(2)
        #expect(cluster.face.call("GET", "foo").hasPrefix("-NOREPLICAS "))
    }

    @Test("DBSIZE and SCAN tell of a master's own keys, and cursors of others are refused")
    func ownKeys() throws {
        let keys = (0..<300).map { "key:\($0)" }
        let cluster = AskedCluster(keys: keys)
        let mine = keys.filter { Slot(of: Key($0)).partition.number / 64 % 3 == 0 }
        #expect(try cluster.face.value("DBSIZE") == .integer(Int64(mine.count)))
        var found: Set<String> = []
        var cursor = "0"
        repeat {
            let page = try #require(try cluster.face.value("SCAN \(cursor)").elements)
            cursor = try #require(page[0].text)
            found.formUnion(page[1].elements?.compactMap(\.text) ?? [])
        } while cursor != "0"
        #expect(found == Set(mine))
        let other = ScanCursor(
            ScanCursor.start(of: Partition(number: 70)), of: AskedCluster.ids[1], since: 7)
        let refused = cluster.face.call("SCAN", "\(other.number)")
        #expect(refused.hasPrefix("-ERR cursor \(other.number) was issued by another node"))
    }
}

@Suite("Cursors of SCAN")
struct ScanCursorTests {
    @Test("they fit a double, and mean the same place or one shortly before it")
    func numbers() throws {
        var generator = SeededGenerator(seed: 3)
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
