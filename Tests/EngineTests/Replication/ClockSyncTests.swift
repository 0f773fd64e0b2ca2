import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Clock synchronisation")
struct ClockSyncTests {
    @Test("a clock reply is matched to its own request, however late it arrives (V3)")
    func lateReply() {
        let test = TestNode()
        let peer = NodeID(high: 2, low: 1)
        let early = ClockReplyMessage(
            reading: ClusterTime.ClockReading(wall: test.now.wall, clusterTime: test.now.wall))
        func skewAfterReply(to number: UInt64) -> Duration? {
            test.change {
                let header = $0.context.header(of: .clockReply, request: number)
                let envelope = MessageEnvelope(header: header, sender: peer, deadline: nil)
                $0.clockSync.handleClockReply(early, envelope, $0.context, $0.replica)
                return $0.context.time.skew(of: peer)
            }
        }
        test.change { $0.clockSync.requestTime(from: peer, $0.context) }
        let first = test.change { $0.clockSync.pending[peer]?.last?.number ?? 0 }
        test.advance(.seconds(3))
        test.change { $0.clockSync.requestTime(from: peer, $0.context) }
        #expect(skewAfterReply(to: first) == nil, "the reply is too late to be a valid reading")
        let second = test.change { $0.clockSync.pending[peer]?.last?.number ?? 0 }
        #expect(skewAfterReply(to: second)?.wholeMilliseconds == -3000)
    }
}
