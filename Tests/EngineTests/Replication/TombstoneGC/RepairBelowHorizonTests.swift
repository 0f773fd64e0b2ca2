import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Read repair below the purge horizon")
struct RepairBelowHorizonTests {
    private let key = GrepvineKey("k")

    /// Only the second node has the new value, which is below every horizon. The third is down.
    private func divergedCluster() -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster()
        _ = cluster.call([["SET", "k", "old"]])
        cluster.isolated = [2]
        let version = cluster.nodes[1].node.withReplica { replica, context in
            let version = context.clock.next(at: context.now.wall)
            let record = Record(key: key, version: version, value: Array("new".utf8))
            _ = replica.mergeEncoded(record.encoded(), expected: nil, context)
            return version
        }
        for test in cluster.nodes {
            test.node.replica.raiseHorizon(of: Partition(of: key), to: version.clock)
        }
        cluster.advance(.milliseconds(10))
        return cluster
    }

    @Test("a read waits until a majority stores the value (R2)")
    func readWaits() {
        let cluster = divergedCluster()
        cluster.isolated = []
        var reply = cluster.call([["GET", "k"]]).reply
        #expect(reply == "")
        cluster.run(for: .seconds(4)) { reply += cluster.call([]).reply }
        #expect(reply == "$3\r\nnew\r\n")
        #expect((0..<3).count { cluster.value(of: "k", at: $0) == "new" } >= 2)
    }

    private func abandonPromise(on test: TestNode) {
        let promised = test.node.withReplica { replica, context in
            let prepare = PaxosPrepareMessage(context.clock.nextBallot(at: context.now.wall))
            return key.bytes.withUnsafeBytes { bytes in
                let hash = replica.store.hash(of: bytes, partition: Partition(of: key))
                return replica.promise(prepare, on: bytes, hash, context)
            }
        }
        #expect(promised != nil)
    }

    @Test("commands that are retried on the key do not keep its promise open (C4)")
    func promiseEndsUnderLoad() {
        let cluster = divergedCluster()
        let stopped = cluster.nodes[2].node.id
        for test in cluster.nodes[..<2] { test.node.handle(.linkDown(stopped), at: test.now) }
        abandonPromise(on: cluster.nodes[0])
        var replies: [String] = []
        cluster.run(for: .seconds(7)) {
            replies.append(cluster.call([["APPEND", "k", "."]]).reply)
        }
        #expect(!replies.contains { $0.contains("-") }, "\(Set(replies))")
        #expect(cluster.value(of: "k", at: 0)?.hasPrefix("new.") == true)
    }

    @Test("an abandoned promise ends, and its replica receives the value (C2)")
    func promiseEnds() {
        let cluster = divergedCluster()
        abandonPromise(on: cluster.nodes[0])
        cluster.run(for: .seconds(4))
        let hasEnded = cluster.nodes[0].node.replica.promises.isEmpty
        #expect(hasEnded)
        #expect(cluster.value(of: "k", at: 0) == "new")
    }
}
