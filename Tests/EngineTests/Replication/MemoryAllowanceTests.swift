import GrepvineDistCore
import GrepvineSimulation
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The sharing of a container's memory")
struct MemoryAllowanceTests {
    private static let third = NodeID(high: 3, low: 1)

    @Test(
        "large uses share what small ones leave, and one share stays free",
        arguments: [([0, 0], 120), ([100, 0], 60), ([100, 100, 0], 40), ([100, 30, 100], 30)])
    func share(sizes: [Int], expected: Int) {
        let share = MemoryAllowance.share(of: 120 << 20, among: sizes.map { $0 << 20 })
        #expect(share == expected << 20)
    }

    @Test("a larger container never has less for data or for the allowance")
    func monotonic() {
        let sizes = (32...4096).map { $0 << 20 }
        let limits = sizes.map { MemoryAllowance.storeLimit(inContainer: $0, clientMemory: nil) }
        let rests = zip(sizes, limits).map { $0 - $1 }
        #expect(limits == limits.sorted() && rests == rests.sorted())
    }

    @Test("the share falls as clients take memory, but not below its minimum")
    func clients() {
        let test = TestNode {
            $0.limits.maxTotalMemory = 128 << 20
            $0.limits.maxClientMemory = 32 << 20
        }
        let shares = [0, 32, 48, 96].map { (mebibytes: Int) in
            test.node.context.budget.hold(mebibytes << 20, for: MemoryHolder(.feeds, session: 9))
            test.node.shareMemory(peerBuffers: 0)
            return test.node.context.memoryShare
        }
        #expect(shares[0] == shares[1] && shares[1] - shares[2] == 32 << 20)
        #expect(shares[3] == MemoryAllowance.minShare)
    }

    @Test("hints above the share are left to anti-entropy (H1)")
    func hints() {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        cluster.isolated = [2]
        test.node.handle(.linkDown(Self.third), at: test.now)
        _ = cluster.call([["SET", "a", "1"]])
        #expect(test.node.pendingWork.hints == 1)
        test.node.context.setMemoryShare(1)
        test.advance(.milliseconds(200))
        #expect(test.node.pendingWork.hints == 0)
        let dirty = test.node.antiEntropy.peerStates[Self.third]?.dirty
        #expect(dirty?.contains(Partition(of: GrepvineKey("a"))) == true)
    }

    @Test("the share limits an outbox only while its connection is backed up (W6)")
    func outbox() throws {
        let context = ThreeNodeCluster().nodes[0].node.context
        let outbox = try #require(context.peers[Self.third]?.outbox)
        func send() -> Bool {
            context.send(.evict, context.nextID(), Array(repeating: 0, count: 600), to: Self.third)
        }
        context.setMemoryShare(1000)
        #expect([send(), send(), send()] == [true, true, true])
        outbox.drain { _ in }
        outbox.markBlocked()
        #expect([send(), send(), send()] == [true, true, false])
    }
}
