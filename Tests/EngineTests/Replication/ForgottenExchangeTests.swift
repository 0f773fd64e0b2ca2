import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("An anti-entropy exchange that the peer has forgotten", .long)
struct ForgottenExchangeTests {
    private let cluster = ThreeNodeCluster { $0.repair.gracePeriod = .milliseconds(10) }

    @Test("its partitions count as reconciled only once their records have arrived (A2)")
    func reconciled() throws {
        let source = cluster.nodes[0].node
        let target = cluster.nodes[1].node
        cluster.nodes[0].change { node in
            for number in 0..<10_000 {
                let version = node.context.clock.next(at: node.context.now.wall)
                let record = Record(key: GrepvineKey("k\(number)"), version: version, value: [1])
                _ = node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
            }
        }
        for index in [0, 2] { cluster.nodes[index].node.antiEntropy.peerStates = [:] }
        let before = try #require(target.antiEntropy.peerStates[source.id]?.reconciledAt)
        // A client's writes make the copy slow.
        func step() {
            cluster.advance(.milliseconds(1))
            _ = cluster.call([["SET", "k0", "v"]])
        }
        func reconciled() -> [Partition] {
            let times = target.antiEntropy.peerStates[source.id]?.reconciledAt ?? []
            return Partition.all.filter { times[Int($0.number)] > before[Int($0.number)] }
        }
        for _ in 0..<500 where target.store.liveKeys < 100 { step() }
        let interrupted = target.antiEntropy.exchanges.filter(\.value.isFetching).keys
        try #require(!interrupted.isEmpty)
        source.antiEntropy.linkDown(target.id, source.context, source.replica)
        for _ in 0..<100
        where interrupted.contains(where: target.antiEntropy.exchanges.keys.contains) {
            step()
        }
        try #require(target.store.liveKeys < 10_000)
        #expect(reconciled().allSatisfy { target.store.keys(in: $0) == source.store.keys(in: $0) })
        for _ in 0..<3000 where target.store.liveKeys < 10_000 { step() }
        for _ in 0..<50 { step() }
        #expect(target.store.liveKeys == 10_000 && !reconciled().isEmpty)
    }
}
