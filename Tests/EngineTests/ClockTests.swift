import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Comparing clocks")
struct ClockTests {
    @Test("an answer counts for the question that it was given to, however late it comes (V3)")
    func lateAnswer() {
        let test = TestNode()
        let peer = NodeID(high: 2, low: 1)
        let early = ClockReplyMessage(
            ClusterTime.ClockReading(wall: test.now.wall, clusterTime: test.now.wall))
        func answer(to number: UInt64) -> Duration? {
            test.change {
                $0.clockSync.onClockReply(
                    early, to: number, timestamp: HybridClock(rawValue: 0), from: peer, &$0.context,
                    &$0.replica)
                return $0.context.time.skew(of: peer)
            }
        }
        test.change { $0.clockSync.requestTime(from: peer, &$0.context) }
        let first = test.change { $0.clockSync.pending[peer]?.last?.number ?? 0 }
        test.advance(.seconds(3))
        test.change { $0.clockSync.requestTime(from: peer, &$0.context) }
        #expect(answer(to: first) == nil, "too late to tell the time")
        let second = test.change { $0.clockSync.pending[peer]?.last?.number ?? 0 }
        #expect(answer(to: second)?.wholeMilliseconds == -3000)
    }
}
