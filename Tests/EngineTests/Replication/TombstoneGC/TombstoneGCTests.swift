import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Tombstone GC on a single node")
struct TombstoneGCTests {
    private let test = TestNode()

    private var tombstones: Int { test.node.store.statistics.tombstones }

    private func metric(_ name: String) -> String? {
        let text = PrometheusRenderer.text(test.node)
        return text.split(separator: "\n").first { $0.hasPrefix("grepvine_\(name) ") }
            .map { String($0.dropFirst("grepvine_\(name) ".count)) }
    }

    @Test("tombstones below the purge horizon are purged and counted in metrics (T1, T4)")
    func purge() throws {
        let client = TestRedisClient(test)
        for key in 0..<100 { #expect(try client.value("SET k\(key) v") == .simple("OK")) }
        for key in 0..<40 { #expect(try client.value("DEL k\(key)") == .integer(1)) }
        #expect(tombstones == 40)
        #expect(metric("tombstones") == "40")
        test.advance(.seconds(120))
        #expect(tombstones == 40)
        #expect(metric("tombstone_gc_lag_seconds") == "120")
        test.advance(.seconds(200))
        #expect(tombstones == 0)
        #expect(metric("tombstones") == "0")
        #expect(metric("tombstone_gc_lag_seconds") == "0")
        #expect(test.node.replica.horizons[Partition(of: "k7")].stable.rawValue > 0)
        #expect(try client.value("GET k7") == .null)
        #expect(try client.value("GET k70").text == "v")
        #expect(try client.value("DBSIZE") == .integer(60))
        // The key may be written again.
        #expect(try client.value("SET k7 new") == .simple("OK"))
        #expect(try client.value("GET k7").text == "new")
    }

    @Test("expired values are purged like tombstones (T4)", .long)
    func expired() throws {
        let client = TestRedisClient(test)
        for key in 0..<10 { #expect(try client.value("SET k\(key) v PX 5000") == .simple("OK")) }
        #expect(test.node.store.recordCount == 10)
        test.advance(.seconds(640))
        #expect(tombstones == 0)
        #expect(test.node.store.statistics.liveBytes == 0)
    }

    @Test("the purge horizon lags by ten seconds, however often it is raised (T1)")
    func margin() throws {
        let test = TestNode { $0.repair.purgeInterval = .milliseconds(100) }
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v") == .simple("OK"))
        #expect(try client.value("DEL k") == .integer(1))
        test.advance(.milliseconds(9900))
        #expect(test.node.store.statistics.tombstones == 1)
        test.advance(.milliseconds(400))
        #expect(test.node.store.statistics.tombstones == 0)
    }

    @Test("a single node purges its 1,024 partitions incrementally (T4)", .long)
    func thousandPartitions() throws {
        let test = TestNode {
            $0.repair.purgeInterval = .milliseconds(100)
            $0.repair.purgeScanLimit = 200
        }
        let client = TestRedisClient(test)
        for key in 0..<6000 { _ = client.call("DEL", "k\(key)") }
        #expect(test.node.store.statistics.tombstones == 6000)
        test.advance(.seconds(10))
        var maxPurged = 0
        for _ in 0..<100 where test.node.store.statistics.tombstones > 0 {
            let before = test.node.store.statistics.tombstones
            test.advance(.milliseconds(100))
            maxPurged = max(maxPurged, before - test.node.store.statistics.tombstones)
        }
        #expect(test.node.store.statistics.tombstones == 0)
        let purged = Partition.all.count { test.node.replica.horizons[$0].stable.rawValue > 0 }
        #expect(purged > 1000)
        #expect(maxPurged > 0 && maxPurged < 1000)
    }

    @Test("a retry below a purged tombstone fails with an indefinite conflict (T2, W4)")
    func lateWrite() throws {
        let client = TestRedisClient(test)
        let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 77)
        #expect(try client.value("SET k v") == .simple("OK"))
        #expect(try client.value("DEL k") == .integer(1))
        test.advance(.seconds(320))
        #expect(tombstones == 0)
        test.node.effects = []
        let id = RequestID(session: 3, number: 4)
        let requests: [Request] = [
            .set("k", value: [1], .bytes, .never, .quorum, retrying: version),
            .delete("k", .quorum, retrying: version),
        ]
        for request in requests {
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
            guard case .reply(.failure(let failure), _)? = test.effects.last else {
                Issue.record("\(test.effects)")
                return
            }
            #expect(failure.code == .conflict && !failure.isDefinite)
        }
        #expect(test.metrics.tombstoneGC.rejectedWrites == 2)
        #expect(try client.value("GET k") == .null)
    }
}

@Suite("Tombstone GC on three nodes")
struct LostPurgeResultTests {
    @Test("an owner that misses the result of a round purges without a scheduled comparison (T4)")
    func lostResult() {
        let cluster = ThreeNodeCluster {
            $0.repair.interval = .seconds(600)
            $0.timeouts.operation = .milliseconds(500)
        }
        _ = cluster.call([["SET", "k", "v"]])
        _ = cluster.call([["DEL", "k"]])
        cluster.run(for: .seconds(2))
        let partition = Partition(of: GrepvineKey("k"))
        let limit = HybridTimestamp(cluster.nodes[1].now.wall)
        let proposal = HorizonProposeMessage(partition: partition, limit: limit)
        let coordinator = cluster.nodes[1]
        for test in [cluster.nodes[0], cluster.nodes[2]] {
            let header = FrameHeader(kind: HorizonProposeMessage.kind.rawValue, requestID: 1)
            proposal.encoded().withUnsafeBytes {
                test.node.handle(.frame(header, body: $0, from: coordinator.node.id), at: test.now)
            }
        }
        _ = coordinator.node.replica.joinPurgeRound(for: partition, upTo: limit)
        for test in cluster.nodes[1...] {
            test.node.withReplica { $0.completePurgeRound(partition, upTo: limit, $1) }
        }
        #expect(cluster.nodes.map { $0.node.store.statistics.tombstones } == [1, 0, 0])
        cluster.run(for: .seconds(3))
        #expect(cluster.nodes.map { $0.node.store.statistics.tombstones } == [0, 0, 0])
    }

    @Test("an owner keeps its records if it hears of a partial round only during the next (T5)")
    func lateResult() {
        let cluster = ThreeNodeCluster()
        for command in [["SET", "{k}kept", "v"], ["SET", "k", "v"], ["DEL", "k"]] {
            _ = cluster.call([command])
        }
        let partition = Partition(of: GrepvineKey("k"))
        let owner = cluster.nodes[0]
        var limits: [HybridTimestamp] = []
        for round: UInt64 in 1...2 {
            cluster.run(for: .seconds(1))
            let limit = HybridTimestamp(owner.now.wall).partialLimit(round: round)
            _ = owner.node.replica.joinPurgeRound(for: partition, upTo: limit)
            limits.append(limit)
        }
        let result = PurgeHorizon(limit: limits[1], stable: limits[0])
        owner.node.withReplica { _ = $0.adoptHorizon(result, of: partition, $1) }
        #expect(owner.metrics.tombstoneGC.partitionResets == 0)
        #expect(owner.node.store.statistics.tombstones == 0)
        #expect(owner.node.store.keys(in: partition) == 1)
    }
}
