import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Repair beside clients")
struct RepairPacingTests {
    private let trio = Trio { $0.repair.gracePeriod = .milliseconds(10) }
    private let count = 10_000

    /// Only the first node has any keys, and only it begins to compare.
    init() {
        trio.nodes[0].change { node in
            for number in 0..<count {
                let version = node.context.clock.next(at: node.context.now.wall)
                let record = Record(key: Key("k\(number)"), version: version, value: [1])
                _ = node.withReplica { $0.merge(record.encoded(), expected: nil, &$1) }
            }
        }
        for test in trio.nodes.dropFirst() { test.node.antiEntropy.peerStates = [:] }
        trio.advance(.milliseconds(20))
    }

    private func keys(at index: Int) -> Int { trio.nodes[index].node.store.liveKeys }

    private func step(withClient: Bool) {
        trio.advance(.milliseconds(1))
        _ = trio.call(withClient ? [["SET", "k0", "v"]] : [])
    }

    @Test(
        "comes in small steps while clients are served, at once otherwise, and ends (A2)",
        arguments: [true, false])
    func paced(hasClients: Bool) {
        var largest = 0
        for _ in 0..<500 where keys(at: 1) < count {
            let before = keys(at: 1)
            step(withClient: hasClients)
            largest = max(largest, keys(at: 1) - before)
        }
        #expect(keys(at: 1) == count)
        #expect(keys(at: 2) > count / 2, "peers take turns")
        #expect((largest <= AntiEntropy.limitsUnderLoad.entries) == hasClients, "\(largest)")
    }

    @Test("goes on with one peer when another, which held all exchanges, is gone (A2)")
    func lostPeer() {
        for _ in 0..<500 where keys(at: 2) < 100 { step(withClient: true) }
        trio.deaf = [1]
        for _ in 0..<50 { step(withClient: true) }
        #expect(keys(at: 2) < count)
        trio.nodes[0].node.handle(.linkDown(trio.nodes[1].node.id), at: trio.nodes[0].now)
        for _ in 0..<200 { step(withClient: false) }
        #expect(keys(at: 2) == count)
    }
}
