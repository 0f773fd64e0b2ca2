import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Read repair below a preempted promise")
struct PreemptedPromiseTests {
    private let key = GrepvineKey("k")
    private let cluster = ThreeNodeCluster()

    private func record(_ value: String) -> Record {
        cluster.advance(.milliseconds(2))
        let ballot = cluster.nodes[2].node.withReplica { _, context in
            context.clock.nextBallot(at: context.now.wall)
        }
        return Record(key: key, version: ballot, value: Array(value.utf8))
    }

    private func accept(_ record: Record, at index: Int) -> WriteCoordinator.Reply {
        cluster.nodes[index].node.withReplica { replica, context in
            replica.mergeEncoded(record.encoded(), expected: nil, ballot: record.version, context)
        }
    }

    private func promise(_ ballot: GrepvineVersion, at index: Int) -> Bool {
        cluster.nodes[index].node.withReplica { replica, context in
            key.bytes.withUnsafeBytes {
                replica.handlePrepare(
                    PaxosPrepareMessage(ballot), on: $0, Partition(of: key), context)
            }
        }
    }

    /// Whether the reply contains the value within two seconds.
    private func returns(_ value: String, _ commands: [[String]]) -> Bool {
        var reply = cluster.call(commands).reply
        for _ in 0..<400 where !reply.contains(value) {
            cluster.advance(.milliseconds(5))
            reply += cluster.call([]).reply
        }
        return reply.contains(value)
    }

    /// Counter-example: A and B promise ballot 10, and the round reads version 5. Only C has
    /// version 7. A round with ballot 20 preempts B, finds 7 on C and copies it to B, so 7 is
    /// chosen. That round fails. The first one then writes 10 without having seen 7.
    @Test(
        "a value that a command has returned survives a proposer that has not read it (C2)",
        arguments: [
            [["MULTI"], ["GET", "k"], ["GET", "other"], ["EXEC"]],
            [["SET", "k", "unused", "IFEQ", "old", "GET"]],
        ], [true, false])
    func returnedValueStays(_ commands: [[String]], closesLinks: Bool) {
        _ = cluster.call([["SET", "k", "old"]])
        cluster.isolated = [2]
        let stopped = cluster.nodes[2].node.id
        for test in cluster.nodes[..<2] where closesLinks {
            test.node.handle(.linkDown(stopped), at: test.now)
        }
        let unacknowledged = record("unacknowledged")
        let late = record("late")
        #expect(accept(unacknowledged, at: 0) == .accepted)
        #expect(promise(late.version, at: 1) && promise(late.version, at: 2))
        cluster.advance(.milliseconds(2))
        #expect(returns("unacknowledged", commands))

        #expect(accept(late, at: 0) != .accepted)
        cluster.run(for: .seconds(3))
        #expect(returns("unacknowledged", [["GET", "k"]]))
        if case .superseded = accept(unacknowledged, at: 1) {
            Issue.record("the first proposer may apply its command again (W2)")
        }
    }

    /// Makes node 1 copy `record` during recovery, below an old promise for `ballot`.
    private func recover(_ record: Record, below ballot: GrepvineVersion) throws {
        #expect(promise(ballot, at: 1))
        let partition = Partition(of: key)
        let peers = [0, 2].map { cluster.nodes[$0].node.id }
        func copy() -> Bool? {
            cluster.nodes[1].node.withReplica { replica, context in
                record.encoded().withUnsafeBytes {
                    replica.mergeCopies(
                        $0, from: HorizonList(partition, replica.horizons[partition]),
                        accepts: { _ in true }, context)?.isComplete
                }
            }
        }
        let topology = try #require(cluster.nodes[1].topology)
        let id = cluster.nodes[1].node.id
        cluster.nodes[1].node.replica.partitions.beginRecovery(ofAllIn: topology, as: id)
        #expect(copy() == false, "the proposer may still be running")
        cluster.run(for: cluster.nodes[1].node.context.timeouts.operation)
        #expect(copy() == true)
        for peer in peers {
            cluster.nodes[1].node.replica.partitions.recordCopy(
                partition, from: peer, peerIsInSync: true)
        }
    }

    private func readReply(on test: TestNode) -> ReplicaReadStatus {
        test.node.withReplica { replica, context in
            key.bytes.withUnsafeBytes { replica.readReply($0, Partition(of: key), context) }
        }
    }

    @Test("a record that recovery stores below a promise counts only after a rewrite (C2)")
    func provisionalRecord() throws {
        cluster.isolated = [2]
        let stopped = cluster.nodes[2].node.id
        for test in cluster.nodes[..<2] { test.node.handle(.linkDown(stopped), at: test.now) }
        let unacknowledged = record("unacknowledged")
        let late = record("late")
        #expect(accept(unacknowledged, at: 0) == .accepted)
        try recover(unacknowledged, below: late.version)
        #expect(readReply(on: cluster.nodes[1]).isRecovering)
        #expect(accept(unacknowledged, at: 1) == .acceptedWhileRecovering)
        #expect(!cluster.call([["GET", "k"]]).reply.contains("unacknowledged"))

        let checkpoint = cluster.nodes[1].node.withReplica { $0.makeCheckpoint($1).checkpoint }
        let restored = TestNode().node.withReplica { replica, context in
            var checkpoint = checkpoint
            checkpoint.owner = context.id
            replica.restoreLog(
                PersistedLogContents(segments: [], checkpoint: checkpoint, isIntact: true), context
            )
            return replica.promises.provisionalKeys
        }
        #expect(restored == [key])

        #expect(returns("unacknowledged", [["SET", "k", "unused", "IFEQ", "old", "GET"]]))
        #expect(readReply(on: cluster.nodes[1]).version > late.version)
        #expect(accept(unacknowledged, at: 1) != .accepted, "the history must not count it either")
        #expect(returns("unacknowledged", [["GET", "k"]]))
    }

    @Test("after a restart, a replica does not deny a version below a logged promise (W2)")
    func restart() {
        let earlier = record("a").version
        let ballot = record("b").version
        let restarted = TestNode()
        let logged = MetadataRecord.promise(ballot, key, transaction: nil).encoded
        let checkpoint = Checkpoint(owner: restarted.node.id, metadataRecords: [logged])
        let log = PersistedLogContents(segments: [], checkpoint: checkpoint, isIntact: true)
        let wasStored = restarted.node.withReplica { replica, context in
            replica.restoreLog(log, context)
            replica.startHistoryAfterRestart(context)
            return replica.store.wasStored(earlier)
        }
        #expect(wasStored == nil)
    }
}
