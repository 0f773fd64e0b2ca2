import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Grep at QUORUM (G5)")
struct QuorumGrepTests {
    private let test = QuorumGrepCluster { $0.limits.searchBatchSize = 64 }

    @Test(
        "the newest version decides, whichever replica has missed it",
        arguments: [0, 1, 2], ["new needle", "hay", nil])
    func newestVersionDecides(stale: Int, newest: String?) {
        test.store("k", "old needle", 1, on: [0, 1, 2])
        test.store("k", newest, 2, on: [0, 1, 2].filter { $0 != stale })
        let result = test.grep()
        #expect(result.isComplete)
        #expect(result.lines == (newest == "new needle" ? ["new needle"] : []))
        #expect(!test.cluster.nodes.contains { $0.hasOpenGreps })
    }

    @Test("an unreadable value is counted once, on one page, unless it is superseded")
    func unreadableValues() {
        let xzInBase64 = "/Td6WFoAAATm1rRGAgAhARYAAAB0L+Wj"
        for number in 100..<400 {
            let text = number % 140 == 0 ? "needle" : xzInBase64
            test.store(GrepvineKey("k\(number)"), text, 1, on: [0, 1, 2])
        }
        test.store("k101", "hay", 2, on: [0, 2])
        test.store("k102", xzInBase64, 2, on: [0, 2])
        let first = test.grep { $0.limit = 1 }
        #expect(first.keys == ["k140"] && first.summary?.reasons == [.unreadable])
        #expect(first.summary?.unreadableValues == 178)
        let second = test.grep {
            $0.limit = 1
            $0.cursor = first.summary?.cursor
        }
        #expect(second.keys == ["k280"] && second.summary?.unreadableValues == 119)
    }

    @Test("owners that agree compare no versions")
    func agreement() {
        test.store("k", "needle", 1, on: [0, 1, 2])
        #expect(test.grep().keys == ["k"])
        #expect(test.cluster.nodes.allSatisfy { $0.metrics.grep.listedPartitions == 0 })
    }

    @Test("a stale hit is withdrawn if the newer version has expired")
    func expiry() {
        test.store("k", "needle", 1, on: [0, 1, 2])
        test.store("k", "needle", 2, expiry: TestNode.start + .milliseconds(50), on: [0, 2])
        test.cluster.advance(.milliseconds(60))
        let result = test.grep()
        #expect(result.isComplete && result.hits.isEmpty)
    }

    @Test("a stale hit is withdrawn after a flush or an eviction", arguments: [true, false])
    func removalWithoutTombstone(isFlush: Bool) {
        let test = QuorumGrepCluster {
            $0.limits.eviction = .s3fifo
            $0.limits.maxMemory = 1 << 24
        }
        test.store("k", "needle", 1, on: [0, 1, 2])
        let version = QuorumGrepCluster.version(2)
        for index in [0, 2] {
            test.cluster.nodes[index].node.withReplica { replica, context in
                if isFlush {
                    _ = replica.flush(upTo: version.clock, 1, for: context.id, context)
                } else {
                    GrepvineKey("k").bytes.withUnsafeBytes {
                        let hash = replica.store.hash(of: $0, partition: Partition(of: "k"))
                        replica.evict($0, hash, upTo: version)
                    }
                }
            }
        }
        let result = test.grep()
        #expect(result.isComplete && result.hits.isEmpty)
    }

    @Test(
        "every output reflects the newest version",
        arguments: [.lineCounts, .keys, .matchCounts, .keysWithoutMatch] as [GrepQuery.Output],
        [false, true])
    func outputs(_ output: GrepQuery.Output, isInverted: Bool) {
        for (key, old, new) in [("a", "needle", "hay"), ("b", "hay", "needle")] {
            test.store(GrepvineKey(key), old, 1, on: [0, 1, 2])
            test.store(GrepvineKey(key), new, 2, on: [0, 2])
        }
        let result = test.grep {
            $0.output = output
            $0.options.inverted = isInverted
        }
        #expect(result.keys == (isInverted == (output == .keysWithoutMatch) ? ["b"] : ["a"]))
    }

    @Test("deleted keys do not count towards the limit of a page")
    func pages() {
        let keys = (100..<200).map { GrepvineKey("k\($0)") }
        for key in keys { test.store(key, "needle", 1, on: [0, 1]) }
        for key in keys.prefix(95) { test.store(key, nil, 2, on: [0, 2]) }
        let first = test.grep { $0.limit = 3 }
        #expect(first.isComplete && first.keys == Array(keys[95..<98]))
        let second = test.grep {
            $0.limit = 3
            $0.cursor = first.summary?.cursor
        }
        #expect(second.keys == Array(keys[98...]) && second.summary?.cursor == nil)
    }

    @Test("another owner completes the quorum when one is silent", arguments: [1, 2])
    func silentOwner(_ silent: Int) {
        test.store("a", "needle", 1, on: [0, 1, 2])
        test.store("a", nil, 2, on: [0, silent])
        test.store("b", "needle", 1, on: [0, silent])
        test.cluster.isolated = [silent]
        let result = test.grep()
        #expect(result.isComplete && result.keys == ["b"])
    }

    @Test("without a quorum the result is incomplete and has no unconfirmed hit")
    func noQuorum() {
        test.store("k", "needle", 1, on: [0, 1, 2])
        test.cluster.isolated = [1, 2]
        let result = test.grep()
        #expect(result.hits.isEmpty && result.summary?.missing.count == Partition.count)
    }

    @Test("the destination of a move takes part in the joint quorum")
    func jointQuorum() {
        let test = QuorumGrepCluster(owners: 2)
        test.store("k", "needle", 1, on: [1, 2])
        test.cluster.install(test.cluster.jointTopology(moving: Partition(of: "k")))
        test.store("k", "hay", 2, on: [0])
        let result = test.grep()
        #expect(result.isComplete && result.hits.isEmpty)
    }

    @Test("a grep searches only its partitions and its user's keys")
    func restrictions() {
        for key in ["a1", "a2", "b1"] as [GrepvineKey] { test.store(key, "needle", 1, on: [0, 1]) }
        let scope = KeyScope([.init(pattern: KeyPattern(Array("a*".utf8)), databases: .all)])
        let result = test.grep {
            $0.partitions = PartitionSet([Partition(of: "a1"), Partition(of: "b1")])
            $0.restriction = GrepRestriction(scope: scope, user: "u", maxConcurrent: 1)
        }
        #expect(result.isComplete && result.keys == ["a1"])
    }

    @Test("a chunked collection that one replica lacks is found until it is deleted")
    func collection() {
        let test = QuorumGrepCluster { $0.limits.chunkSize = 64 }
        let elements = (0..<40).map { "element \($0)" }
        let reply = test.cluster.call([["RPUSH", "list"] + elements + ["needle"]]).reply
        #expect(reply == ":41\r\n")
        #expect(test.cluster.nodes[2].change { $0.replica.drop(Partition(of: "list")) } > 1)
        #expect(test.grep().lines == ["needle"])
        test.store("list", nil, 500, on: [0, 2])
        let result = test.grep()
        #expect(result.isComplete && result.hits.isEmpty)
    }
}
