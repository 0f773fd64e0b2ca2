import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Eviction on one node")
struct EvictionTests {
    private let test = TestNode {
        $0.limits.maxMemory = 4 << 20
        $0.limits.eviction = .s3fifo
    }

    private func metric(_ name: String) -> Int? {
        let text = PrometheusRenderer.text(test.node)
        return text.split(separator: "\n").first { $0.hasPrefix("grepvine_\(name) ") }
            .flatMap { Int($0.dropFirst("grepvine_\(name) ".count)) }
    }

    private func limit(of key: GrepvineKey) -> HybridTimestamp? {
        key.bytes.withUnsafeBytes { test.node.store.evictionLimit(of: $0, Partition(of: key)) }
    }

    /// Delivers an eviction notice for `key` from `peer`, which need not own the partition.
    private func sendEvictionNotice(
        _ key: GrepvineKey, _ version: GrepvineVersion, from peer: NodeID
    ) -> Bool {
        var bytes: [UInt8] = []
        key.bytes.withUnsafeBytes { PeerEvictionNotice.append($0, version, to: &bytes) }
        return bytes.withUnsafeBytes { bytes in
            test.node.withReplica { EvictionExchange.handleNotices(bytes, from: peer, $1, $0) }
        }
    }

    private func version(_ milliseconds: Int64) -> GrepvineVersion {
        GrepvineVersion(
            clock: HybridTimestamp(TestNode.start + .milliseconds(milliseconds)), origin: 3)
    }

    @Test(
        "writes succeed at the memory limit; INFO, CONFIG and metrics report eviction (E1)", .long)
    func filling() throws {
        let client = TestRedisClient(test)
        let value = String(repeating: "x", count: 1000)
        for key in 0..<12_000 {
            #expect(try client.value("SET k\(key) \(value)") == .simple("OK"))
            if key % 10 == 0 { #expect(try client.value("GET k0").text == value) }
        }
        #expect(test.metrics.overloaded == 0)
        #expect(try client.value("GET k1") == .null)
        let info = try client.value("INFO").text ?? ""
        #expect(info.contains("maxmemory_policy:s3fifo"))
        let evicted = try #require(metric("evictions_total{reason=\"limit\"}"))
        #expect(info.contains("evicted_keys:\(evicted)\r\n"))
        #expect(evicted + test.node.store.liveKeys == 12_000)
        #expect(try #require(metric("memory_allocated_bytes")) <= 4 << 20 + 1 << 17)
        #expect(test.node.store.statistics.liveBytes / test.node.store.liveKeys > 1000)
        #expect(try client.value("CONFIG GET maxmemory-policy") == config("s3fifo"))
    }

    private func config(_ policy: String) -> RESPValue {
        .array([.bulk(Array("maxmemory-policy".utf8)), .bulk(Array(policy.utf8))])
    }

    @Test("deleting an evicted key writes a tombstone, as another owner may hold it (E1)")
    func delete() throws {
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v") == .simple("OK"))
        #expect(sendEvictionNotice("k", version(100), from: test.node.id))
        #expect(try client.value("GET k") == .null)
        #expect(try client.value("DEL k") == .integer(0))
        #expect(test.node.store.statistics.tombstones == 1)
    }

    @Test("eviction notices from non-owners or with future timestamps are ignored (V3)")
    func ignoredNotices() throws {
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v") == .simple("OK"))
        #expect(sendEvictionNotice("k", version(100), from: NodeID(high: 5, low: 5)))
        #expect(sendEvictionNotice("k", version(60_000), from: test.node.id))
        #expect(limit(of: "k") == nil)
        #expect(try client.value("GET k").text == "v")
    }

    @Test("a copy of an evicted version is rejected and its sender gets an eviction notice (E1)")
    func copies() throws {
        #expect(sendEvictionNotice("k", version(-5), from: test.node.id))
        let old = Record(key: "k", version: version(-9), value: [1])
        let new = Record(key: "k", version: version(-4), value: [2])
        #expect(
            test.node.withReplica { $0.mergeEncoded(old.encoded(), expected: nil, $1) }.isRejection)
        let rejected = try #require(copy(old))
        #expect(rejected.accepted == 0 && rejected.isComplete)
        let notice = rejected.evictionNotices.withUnsafeBytes {
            PeerEvictionNotice.first(of: $0)?.version
        }
        #expect(notice == old.version)
        let taken = try #require(copy(new))
        #expect(taken.accepted == 1 && taken.evictionNotices.isEmpty)
        #expect(limit(of: "k") == nil)
    }

    @Test("a delete older than the eviction is merged as a copy but not acknowledged (E1, W2)")
    func outlivedDelete() throws {
        #expect(sendEvictionNotice("k", version(-5), from: test.node.id))
        let delete = Record.tombstone("k", version(-9))
        #expect(try #require(copy(delete)).accepted == 1)
        #expect(
            test.node.withReplica { $0.mergeEncoded(delete.encoded(), expected: nil, $1) }
                .isRejection)
        let later = Record.tombstone("k", version(-2))
        #expect(
            test.node.withReplica { $0.mergeEncoded(later.encoded(), expected: nil, $1) }
                == .accepted)
        #expect(
            test.node.withReplica { $0.mergeEncoded(later.encoded(), expected: nil, $1) }
                == .accepted)
    }

    @Test("a read reports the stable point once it passes the evicted version (E1, T4)")
    func stablePointAfterEviction() {
        #expect(sendEvictionNotice("k", version(-500), from: test.node.id))
        let partition = Partition(of: "k")
        let answer = { [test] in
            Array("k".utf8).withUnsafeBytes {
                test.node.replica.readReply($0, partition, test.node.context)
            }
        }
        #expect(answer().state == .evicted)
        var horizons = test.node.replica.horizons
        horizons.reset(partition, above: version(-5).clock)
        test.node.replica.restoreHorizon(horizons.entry(of: partition))
        // Another owner may hold a deleted value dated between the eviction and the stable point.
        #expect(answer() == .absent(stablePoint: version(-5).clock))
    }

    private func copy(_ record: Record) -> RepairMergeResult? {
        record.encoded().withUnsafeBytes { bytes in
            test.node.withReplica {
                $0.mergeCopies(
                    bytes, from: HorizonList(Partition(of: record.key), .none),
                    accepts: { _ in true }, $1)
            }
        }
    }
}

extension WriteCoordinator.Reply {
    fileprivate var isRejection: Bool { if case .belowHorizon = self { true } else { false } }
}
