import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Reads with lost or duplicated replies")
struct LostReplyTests {
    private static let other = NodeID(high: 2, low: 2)
    private let test: TestNode

    /// Sets up two connected nodes that own every partition.
    init() {
        test = TestNode {
            $0.replicas = 2
        }
        let members = [test.node.id, Self.other].map { id in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1),
                respPort: 0, httpPort: 0, bootEpoch: 7, zone: "", host: "", weight: 100,
                state: .active)
        }
        test.node.context.route(
            by: Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 1, replicas: 2,
                members: members, ownerTable: (0..<Partition.count).flatMap { _ in [0, 1] }))
        test.node.context.updatePeers()
        test.node.handle(.linkUp(Self.other), at: test.now)
        _ = sentReads()
    }

    /// Returns the request ID and `wantsValue` flag of each read sent to the peer since the last
    /// call.
    private func sentReads() -> [(number: UInt64, wantsValue: Bool)] {
        test.takeItems().reads.map { ($0.id, $0.wantsValue) }
    }

    private func answer(_ number: UInt64, _ answer: ReplicaReadReply) {
        test.answer(read: number, with: answer, from: Self.other)
    }

    @Test("a duplicate version reply does not cancel the request for the value (R1)")
    func repeatedVersion() throws {
        let record = Record(
            key: "k", version: GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 5),
            kind: .value, expiry: nil, contentType: .bytes, value: [7])
        let version = ReplicaReadReply(record, at: TestNode.start, withValue: false)
        let id = RequestID(session: 1, number: 2)
        test.node.handle(.request(.get("k", .quorum), id, deadline: nil), at: test.now)
        let first = try #require(sentReads().first)
        #expect(!first.wantsValue)
        answer(first.number, version)
        #expect(sentReads().map(\.wantsValue) == [true])
        // The network duplicates the version reply and loses the value reply.
        answer(first.number, version)
        test.advance(.milliseconds(600))
        let again = try #require(sentReads().first)
        #expect(again.wantsValue)
        test.node.effects = []
        answer(again.number, ReplicaReadReply(record, at: TestNode.start))
        let found = test.effects.contains {
            guard case .reply(.entry(let entry?), id) = $0 else { return false }
            return entry.value == [7]
        }
        // Read repair runs before the reply; it is local here and completes immediately.
        #expect(found)
    }
}
