import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Anti-entropy pacing", .long)
struct AntiEntropyPacingTests {
    private let cluster = ThreeNodeCluster { $0.repair.gracePeriod = .milliseconds(10) }
    private let count = 10_000

    /// Stores keys on the first node only, and lets only that node start comparisons.
    init() {
        cluster.nodes[0].change { node in
            for number in 0..<count {
                let version = node.context.clock.next(at: node.context.now.wall)
                let record = Record(key: GrepvineKey("k\(number)"), version: version, value: [1])
                _ = node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
            }
        }
        for test in cluster.nodes.dropFirst() { test.node.antiEntropy.peerStates = [:] }
        cluster.advance(.milliseconds(20))
    }

    private func keys(at index: Int) -> Int { cluster.nodes[index].node.store.liveKeys }

    private func step(withClient: Bool) {
        cluster.advance(.milliseconds(1))
        _ = cluster.call(withClient ? [["SET", "k0", "v"]] : [])
    }

    @Test(
        "anti-entropy is throttled only under client load, and completes (A2)",
        arguments: [true, false])
    func paced(hasClients: Bool) {
        var largest = 0
        for _ in 0..<500 where keys(at: 1) < count {
            let before = keys(at: 1)
            step(withClient: hasClients)
            largest = max(largest, keys(at: 1) - before)
        }
        #expect(keys(at: 1) == count)
        #expect(keys(at: 2) > count / 2, "both peers make progress")
        #expect((largest <= AntiEntropy.limitsUnderLoad.entries) == hasClients, "\(largest)")
    }

    @Test("anti-entropy continues when the peer that held all exchange slots is lost (A2)")
    func lostPeer() {
        for _ in 0..<500 where keys(at: 2) < 100 { step(withClient: true) }
        cluster.isolated = [1]
        for _ in 0..<50 { step(withClient: true) }
        #expect(keys(at: 2) < count)
        cluster.nodes[0].node.handle(.linkDown(cluster.nodes[1].node.id), at: cluster.nodes[0].now)
        for _ in 0..<200 { step(withClient: false) }
        #expect(keys(at: 2) == count)
    }
}
