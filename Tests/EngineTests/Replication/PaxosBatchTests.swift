import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// The client is connected to the first node, and the second node is the proposer of every key.
@Suite("Atomic commands in batches")
struct PaxosBatchTests {
    private let cluster = ThreeNodeCluster()
    private static let keys = (0..<30).map { "k\($0)" }
    private static let singleFrames: [PeerMessageKind] = [
        .forwardReply, .promiseRelease,
    ]

    private func callForEachKey(_ words: [String]) -> (
        reply: String, frames: [PeerMessageKind: Int]
    ) {
        cluster.call(Self.keys.map { [words[0], $0] + words.dropFirst() })
    }

    private func repeated(_ reply: String) -> String {
        String(repeating: reply, count: Self.keys.count)
    }

    private var isIdle: Bool {
        cluster.nodes.allSatisfy {
            $0.node.replica.promises.isEmpty && $0.node.writes.count + $0.node.reads.count == 0
                && $0.node.atomicCommands.count == 0
                && $0.node.atomicCommands.proposer.localCopyBytes == 0
        }
    }

    @Test(
        "commands on different keys share one frame per step and peer",
        arguments: [
            (["INCR"], ":1\r\n"), (["SET", "v", "NX", "PX", "9000"], "+OK\r\n"),
            (["HSET", "f", "v"], ":1\r\n"), (["LPUSH", "v"], ":1\r\n"),
            (["XADD", "1-1", "f", "v"], "$3\r\n1-1\r\n"),
            (["BITFIELD", "SET", "u8", "0", "7"], "*1\r\n:0\r\n"),
        ])
    func sharesFrames(_ words: [String], _ expected: String) {
        let (reply, frames) = callForEachKey(words)
        #expect(reply == repeated(expected))
        #expect(frames[.forwardBatch] == nil && frames[.prepareBatch] == nil)
        #expect(frames[.acceptBatch] == 2 && frames[.writeBatchReply] == 2)
        #expect(Self.singleFrames.allSatisfy { frames[$0] == nil }, "\(frames)")
        #expect((0..<3).allSatisfy { cluster.value(of: "k7", at: $0) != nil })
        #expect(isIdle)
    }

    @Test("the commands of a node that is not an owner share one frame per step")
    func forwarded() {
        let cluster = ThreeNodeCluster(owners: 2)
        let (reply, frames) = cluster.call(Self.keys.map { ["INCR", $0] })
        #expect(reply == repeated(":1\r\n"))
        #expect(frames[.forwardBatch] == 1 && frames[.forwardBatchReply] == 1)
        #expect(frames[.prepareBatch] == nil && frames[.acceptBatch] == 1)
    }

    @Test("commands that write and commands that change nothing do not split each other's frames")
    func mixed() {
        _ = cluster.call(stride(from: 0, to: 30, by: 2).map { ["SET", "k\($0)", "v"] })
        let (reply, frames) = callForEachKey(["EXPIRE", "100"])
        #expect(reply == String(repeating: ":1\r\n:0\r\n", count: 15))
        #expect(frames[.prepareBatch] == nil && frames[.versionBatch] == 1)
        #expect(frames[.acceptBatch] == 2 && frames[.promiseRelease] == nil)
        #expect(isIdle)
    }

    @Test("deletes share frames and report whether the key had a value", arguments: [3, 2])
    func deletes(owners: Int) {
        let cluster = ThreeNodeCluster(owners: owners)
        _ = cluster.call([["SET", "k1", "v"], ["SET", "k2", "v"], ["GET", "k2"]])
        let (reply, frames) = cluster.call((0..<4).map { ["DEL", "k\($0)"] })
        #expect(reply == ":0\r\n:1\r\n:1\r\n:0\r\n")
        #expect(
            frames[.forwardBatch, default: 0] == 3 - owners && frames[.acceptBatch] == owners - 1)
        #expect(Self.singleFrames.allSatisfy { frames[$0] == nil }, "\(frames)")
        #expect(cluster.call([["GET", "k1"]]).reply == "$-1\r\n")
    }

    @Test("a pipeline on one key is one Paxos round")
    func oneKey() {
        let (reply, frames) = cluster.call(Array(repeating: ["INCR", "k"], count: 16))
        #expect(reply == (1...16).map { ":\($0)\r\n" }.joined())
        #expect(frames[.acceptBatch] == 2)
    }

    @Test("a result from a stale local copy is discarded", arguments: [1, 2])
    func staleReplica(stale: Int) {
        _ = cluster.call([["SET", "k", "1"]])
        cluster.isolated = [stale]
        #expect(cluster.call([["SET", "k", "10"]]).reply == "+OK\r\n")
        cluster.isolated = []
        cluster.recordConflict(on: "k")
        #expect(cluster.call([["INCR", "k"]]).reply == ":11\r\n")
        cluster.run(for: .milliseconds(20))
        #expect((0..<3).allSatisfy { cluster.value(of: "k", at: $0) == "11" })
    }

    @Test("a lock that has expired is taken without a prepare")
    func expired() {
        let lock = ["SET", "k", "v", "NX", "PX", "20"]
        #expect(cluster.call([lock, lock]).reply == "+OK\r\n$-1\r\n")
        cluster.advance(.milliseconds(30))
        let (reply, frames) = cluster.call([lock])
        #expect(reply == "+OK\r\n" && frames[.prepareBatch] == nil)
    }

    @Test("the reply to a batched command is recovered from the replicas")
    func recoversOutcome() {
        _ = cluster.call([["SET", "k", "41"]])
        cluster.recordConflict(on: "k")
        cluster.delayed = (from: 1, to: 0)
        #expect(cluster.call([["INCR", "k"]]).reply == "")
        #expect(cluster.value(of: "k", at: 2) == "42")
        cluster.isolated = [1]
        let first = cluster.nodes[0]
        first.node.handle(.linkDown(cluster.nodes[1].node.id), at: first.now)
        #expect(cluster.call([]).reply == "", "the fence waits for the command's window")
        cluster.run(for: .milliseconds(400))
        #expect(cluster.call([]).reply == ":42\r\n")
        #expect(cluster.value(of: "k", at: 0) == "42")
    }

    @Test("a command that was forwarded to a silent proposer is applied once within a second")
    func silentProposer() {
        _ = cluster.call([["SET", "k", "41"]])
        cluster.recordConflict(on: "k")
        cluster.isolated = [1]
        var reply = cluster.call([["INCR", "k"]]).reply
        for _ in 0..<9 {
            cluster.advance(.milliseconds(100))
            reply += cluster.call([]).reply
        }
        #expect(reply == ":42\r\n")
        #expect(cluster.value(of: "k", at: 2) == "42")
    }

    /// Counter-example: A forwarded command is delayed. The sender fences the key, finds nothing
    /// and runs the command again. Without `maxBallot`, the proposer then receives it, and takes a
    /// ballot above the fence.
    @Test("a command that reaches its proposer late is forwarded again and applied once (C6)")
    func lateCommand() {
        cluster.recordConflict(on: "k")
        cluster.delayed = (from: 0, to: 1)
        #expect(cluster.call([["INCR", "k"]]).reply == "")
        cluster.advance(.milliseconds(260))
        cluster.delayed = nil
        let (reply, frames) = cluster.call([])
        #expect(reply == ":1\r\n" && frames[.forwardBatch] == 2)
        #expect(cluster.nodes[0].samples["atomic_commands_late_total"] == "1")
        #expect(cluster.call([["INCR", "k"]]).reply == ":2\r\n")
    }

    @Test("the watermark stays below a ballot that is older than the writes before it")
    func watermark() {
        cluster.delayed = (from: 0, to: 2)
        let node = cluster.nodes[0]
        let ballot = node.node.withReplica { $1.clock.nextBallot(at: $1.now.wall) }
        _ = cluster.call([["SET", "a", "v"]])
        node.change {
            $0.context.write(Record(key: GrepvineKey("b"), version: ballot), for: .cleanup)
            $0.dispatchEvents()
        }
        #expect(node.node.writes.count == 2)
        #expect(node.node.watermark < ballot.clock)
    }

    @Test("the releases of a transaction share one frame per peer")
    func releases() {
        let reads = Self.keys.map { ["GET", $0] }
        let (reply, frames) = cluster.call([["MULTI"], ["SET", "a", "v"]] + reads + [["EXEC"]])
        #expect(reply.hasSuffix("*31\r\n+OK\r\n" + repeated("$-1\r\n")))
        #expect(frames[.promiseRelease] == 2)
        #expect(isIdle)
    }

    @Test("a release neither overtakes an item of another kind nor is overtaken by one")
    func releaseOrder() {
        func bytes(of frames: [[PeerMessageKind]]) -> [UInt8] {
            let outbox = Outbox(limit: 1 << 20)
            for kinds in frames {
                for kind in kinds {
                    outbox.add(FrameHeader(kind: kind.rawValue, requestID: 0, epoch: 2), kind, 1)
                }
                outbox.closeFrame()
            }
            var bytes: [UInt8] = []
            outbox.drain { bytes += $0 }
            return bytes
        }
        let frames: [[PeerMessageKind]] = [
            [.promiseRelease], [.prepareBatch], [.promiseRelease, .promiseRelease], [.prepareBatch],
        ]
        #expect(bytes(of: [frames.flatMap { $0 }]) == bytes(of: frames))
    }

    @Test(
        "a truncated batch frame is counted as invalid",
        arguments: [71, 113, 114, 115, 116] as [UInt8])
    func truncated(kind: UInt8) {
        let test = cluster.nodes[0]
        let peer = cluster.nodes[1].node.id
        for count in 1..<12 {
            let header = FrameHeader(kind: kind, requestID: 0, epoch: 2)
            [UInt8](repeating: UInt8(count), count: count).withUnsafeBytes {
                test.node.handle(.frame(header, body: $0, from: peer), at: test.now)
            }
        }
        #expect(test.metrics.invalidFrames == 11)
    }
}
