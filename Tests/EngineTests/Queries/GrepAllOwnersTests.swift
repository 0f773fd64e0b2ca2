import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The key listing of a backup")
struct GrepAllOwnersTests {
    @Test("a key that one owner has not received is listed once", arguments: 0..<3)
    func laggingOwner(index: Int) { expectListed(lagging: index, silentSteps: 0) }

    @Test("hedged searches on a lagging owner do not replace both of its slow peers")
    func slowPeers() { expectListed(lagging: 0, silentSteps: 12) }

    /// - Parameter silentSteps: The number of 100 ms steps before the first frame is delivered.
    private func expectListed(lagging index: Int, silentSteps: Int) {
        let cluster = ThreeNodeCluster()
        let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 8)
        let record = Record(key: "k", version: version, value: [1]).encoded()
        for test in cluster.nodes where test !== cluster.nodes[index] {
            _ = test.node.withReplica { $0.mergeEncoded(record, expected: nil, $1) }
        }
        var query = GrepQuery("")
        query.options.inverted = true
        query.options.searchesAllOwners = true
        query.output = .keysWithoutMatch
        let id = RequestID(session: 1, number: 1)
        let coordinator = cluster.nodes[0]
        coordinator.node.handle(.request(.grep(query), id, deadline: nil), at: coordinator.now)
        var keys: [GrepvineKey] = []
        var summary: GrepSummary? = nil
        for step in 0..<100 where summary == nil {
            if step < silentSteps {
                cluster.advance(.milliseconds(100))
            } else {
                _ = cluster.exchange()
            }
            for test in cluster.nodes {
                let effects = test.node.effects
                test.node.effects = []
                for effect in effects {
                    _ = test.search(effect)
                    guard case .reply(.hits(let batch), id) = effect else { continue }
                    keys += batch.hits.map(\.key)
                    summary = batch.summary
                    guard summary == nil else { continue }
                    let next = Request.grepNext(stream: batch.stream)
                    test.node.handle(.request(next, id, deadline: nil), at: test.now)
                }
            }
        }
        #expect(keys == ["k"])
        #expect(summary?.isComplete == true)
    }
}
