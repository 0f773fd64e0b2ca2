import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The epoch check at replicas", .long)
struct EpochCheckTests {
    private let cluster = ThreeNodeCluster()

    /// Puts the second node in epoch 7. Only the partition of `moved` has changed, in epoch 5.
    init() throws {
        let old = try #require(cluster.nodes[1].topology)
        var state = RebalanceState()
        state.changedAt = Partition.all.map { $0 == Partition(of: "moved") ? 5 : 0 }
        cluster.nodes[1].node.context.route(
            by: Topology(
                cluster: old.cluster, clusterID: old.clusterID, epoch: 7, replicas: old.replicas,
                members: old.members, owners: old.owners, rebalance: state))
    }

    /// Delivers a request from the first node, and returns the bodies of the frames sent to it.
    private func replies(to body: [UInt8], _ kind: PeerMessageKind, epoch: UInt64) -> [[UInt8]] {
        let sender = cluster.nodes[0].node.id
        let test = cluster.nodes[1]
        let header = FrameHeader(kind: kind.rawValue, requestID: 9, epoch: epoch)
        body.withUnsafeBytes {
            test.node.handle(.frame(header, body: $0, from: sender), at: test.now)
        }
        var bodies: [[UInt8]] = []
        test.node.peers[sender]?.outbox.drain { bytes in
            var rest = bytes
            while case .frame(_, let body, let length) = FrameDecoder().decode(rest) {
                bodies.append(Array(body))
                rest = UnsafeRawBufferPointer(rebasing: rest[length...])
            }
        }
        return bodies
    }

    @Test(
        "a replica serves only epochs from the partition's last change to its own (M1)",
        arguments: ["write", "read", "version", "pull"],
        [
            (key: "moved", epoch: 4, isServed: false), ("moved", 5, true), ("moved", 7, true),
            ("moved", 8, false), ("other", 1, true), ("other", 8, false),
        ])
    func check(kind: String, request: (key: String, epoch: Int, isServed: Bool)) throws {
        let test = cluster.nodes[1]
        let sender = cluster.nodes[0].node.id
        let key = GrepvineKey(request.key)
        let epoch = UInt64(request.epoch)
        switch kind {
        case "write":
            let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 4)
            test.receive(
                write: Record(key: key, version: version, value: [65]), from: sender, epoch: epoch)
            #expect(
                test.takeItems().writeReplies == [
                    request.isServed ? .accepted : .notOwner(epoch: 7)
                ])
        case "pull":
            let pull = RecoveryPullMessage(
                partition: Partition(of: key), cursor: 0, digest: .empty, horizon: .none)
            let rejection = RecoveryPullReplyMessage(status: .notOwner, horizon: .none).encoded()
            let replies = replies(to: pull.encoded(), .pull, epoch: epoch)
            #expect(!replies.isEmpty && replies.contains(rejection) != request.isServed)
        default:
            test.receive(read: key, wantsValue: kind == "read", from: sender, epoch: epoch)
            #expect(test.takeItems().readReplies.map { $0 != nil } == [request.isServed])
        }
        let isStored = cluster.value(of: request.key, at: 1) != nil
        #expect(isStored == (request.isServed && kind == "write"))
    }
}
