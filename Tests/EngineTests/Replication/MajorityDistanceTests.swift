import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("The distance to a majority")
struct MajorityDistanceTests {
    @Test("the warning ends as soon as the times are good, although the node stays distant")
    func warning() {
        let peer = NodeID(high: 1, low: 1)
        var distance = MajorityDistance()
        func measure(_ roundTrip: Duration) {
            distance.record(roundTrip, of: peer, reporting: .milliseconds(1))
            distance.update(peers: [peer], members: 3)
        }
        for _ in 0..<2 { measure(.milliseconds(50)) }
        #expect(distance.warning?.contains("in 50 ms") == true)
        measure(.milliseconds(1))
        #expect(distance.isDistant)
        #expect(distance.warning == nil)
    }
}
