import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Peer health for routing (S4)")
struct PeerHealthTests {
    private static func at(_ milliseconds: Int64) -> Instant {
        .start + .milliseconds(milliseconds)
    }

    @Test("three timeouts open the circuit breaker and each further one doubles its delay")
    func breaker() {
        var route = PeerHealth()
        let opened = (0..<PeerHealth.failureThreshold).map { _ in route.recordTimeout(at: .start) }
        #expect(opened == [false, false, true])
        #expect(route.isAvoided(at: Self.at(499)) && !route.isAvoided(at: Self.at(500)))
        #expect(route.isBreakerOpen)
        // The trial request also times out.
        let again = route.recordTimeout(at: Self.at(600))
        #expect(again && route.isAvoided(at: Self.at(1599)) && !route.isAvoided(at: Self.at(1600)))
        route.recordReply(after: .milliseconds(3))
        #expect(!route.isBreakerOpen && !route.isAvoided(at: Self.at(601)))
        let once = route.recordTimeout(at: Self.at(700))
        #expect(!once)
    }

    @Test("latency is smoothed and peers are ranked by its power of two")
    func rank() {
        var fast = PeerHealth()
        var slow = PeerHealth()
        #expect(fast.rank(at: .start) == slow.rank(at: .start))
        fast.recordReply(after: .microseconds(200))
        slow.recordReply(after: .microseconds(900))
        #expect(fast.rank(at: .start) == slow.rank(at: .start))
        for _ in 0..<40 { slow.recordReply(after: .milliseconds(40)) }
        #expect(slow.latency.map { $0 > .milliseconds(35) && $0 <= .milliseconds(40) } == true)
        #expect(fast.rank(at: .start) < slow.rank(at: .start))
        for _ in 0..<PeerHealth.failureThreshold { _ = fast.recordTimeout(at: .start) }
        #expect(fast.rank(at: .start) > slow.rank(at: .start))
    }

    @Test("a node that serves clients avoids a silent peer within a second, until it answers")
    func silentPeer() {
        let cluster = ThreeNodeCluster()
        let node = cluster.nodes[0]
        func avoidedPeers(after steps: Int, isDelivering: Bool) -> Int {
            for _ in 0..<steps {
                node.node.antiEntropy.lastServed = node.now.instant
                cluster.advance(.milliseconds(100))
                if isDelivering { _ = cluster.exchange() }
            }
            return node.members.count(where: \.isAvoided)
        }
        #expect(avoidedPeers(after: 3, isDelivering: true) == 0)
        #expect(avoidedPeers(after: 8, isDelivering: false) == 2)
        #expect(avoidedPeers(after: 3, isDelivering: true) == 0)
    }
}
