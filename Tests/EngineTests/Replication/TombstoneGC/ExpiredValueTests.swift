import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineStorage
@testable import NodeTestSupport

@Suite("Expired values")
struct ExpiredValueTests {
    /// Counter-example: All owners have a value without an expiry. A and B store a newer one that
    /// expires, and C misses it. If A and B then dropped the record, repair would copy C's old
    /// value back to them.
    @Test("an expired value hides the older value of an owner that has missed it (T1)")
    func hidesOlderValue() {
        let cluster = ThreeNodeCluster()
        #expect(cluster.call([["SET", "k", "old"]]).reply == "+OK\r\n")
        cluster.isolated = [2]
        #expect(cluster.call([["SET", "k", "new", "PX", "100"]]).reply == "+OK\r\n")
        for _ in 0..<40 {
            cluster.advance(.milliseconds(100))
            _ = cluster.exchange()
        }
        #expect(cluster.value(of: "k", at: 2) == "old")
        #expect(cluster.nodes[0].node.store.find("k")?.isTombstone == true)
        cluster.isolated = [1]
        var reply = cluster.call([["GET", "k"]]).reply
        for _ in 0..<30 where reply.isEmpty {
            cluster.advance(.milliseconds(100))
            reply = cluster.call([]).reply
        }
        #expect(reply == "$-1\r\n")
    }
}
