import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Reads and writes that share frames")
struct OrdinaryWorkTests {
    private let trio = Trio()
    private static let keys = (0..<30).map { "key\($0)" }

    @Test("all of a pipeline goes to each owner in one frame, and is answered in one")
    func together() {
        let (written, writes) = trio.call(Self.keys.map { ["SET", $0, "value of \($0)"] })
        #expect(written == String(repeating: "+OK\r\n", count: 30))
        #expect(writes[.writeBatch] == 2 && writes[.writeBatchReply] == 2 && writes[.write] == nil)
        for index in 0..<3 {
            #expect(Self.keys.allSatisfy { trio.value(of: $0, at: index) == "value of \($0)" })
        }
        let (read, reads) = trio.call((Self.keys + ["none"]).map { ["GET", $0] })
        let values = Self.keys.map { "$\($0.count + 9)\r\nvalue of \($0)\r\n" }
        #expect(read == values.joined() + "$-1\r\n")
        #expect(reads[.versionBatch] == 1 && reads[.versionBatchReply] == 1 && reads[.read] == nil)
        #expect(trio.nodes[0].node.pendingWork == PendingWork())
    }

    @Test("nothing is left of writes for others whose owners must all have them")
    func foreign() {
        let trio = Trio(owners: 2)
        let (reply, frames) = trio.call(Self.keys.map { ["SET", $0, "v"] })
        #expect(reply == String(repeating: "+OK\r\n", count: 30) && frames[.writeBatch] == 2)
        #expect(trio.value(of: "key1", at: 0) == nil && trio.value(of: "key1", at: 2) == "v")
        #expect(trio.nodes[0].node.pendingWork == PendingWork())
    }

    @Test("a node that owns nothing asks one owner for the values and one for their versions")
    func foreignReads() {
        let trio = Trio(owners: 2)
        _ = trio.call(Self.keys.map { ["SET", $0, "value of \($0)"] } + [["DEL", "key3"]])
        let (reply, frames) = trio.call((Self.keys + ["none"]).map { ["GET", $0] })
        let values = Self.keys.map {
            $0 == "key3" ? "$-1\r\n" : "$\($0.count + 9)\r\nvalue of \($0)\r\n"
        }
        #expect(reply == values.joined() + "$-1\r\n")
        #expect(frames[.readBatch] == 1 && frames[.versionBatch] == 1 && frames[.read] == nil)
        #expect(
            frames[.readBatchReply, default: 0] > 0 && frames[.versionBatchReply, default: 0] > 0)
        #expect(trio.nodes[0].node.pendingWork == PendingWork())
    }

    @Test("owners that have different versions are asked one by one (R2)", arguments: [1, 2])
    func foreignAndBehind(ahead: Int) {
        let trio = Trio(owners: 2)
        _ = trio.call([["SET", "k", "old"], ["SET", "l", "same"]])
        let key = Key("k")
        trio.nodes[ahead].change { node in
            key.bytes.withUnsafeBytes { bytes in
                let hash = node.replica.store.hash(of: bytes, partition: Partition(of: key))
                let value = Array("newer".utf8)
                value.withUnsafeBytes {
                    _ = node.replica.mergeAsSoleOwner(
                        bytes, hash, value: $0, expiry: nil, &node.context)
                }
            }
        }
        let (reply, frames) = trio.call([["GET", "k"], ["GET", "l"]])
        #expect(reply == "$5\r\nnewer\r\n$4\r\nsame\r\n")
        #expect(frames[.readBatch] == 1 && frames[.read, default: 0] > 0)
        #expect(trio.value(of: "k", at: 3 - ahead) == "newer", "and the read repairs it")
    }

    @Test("long values of others come one by one")
    func foreignAndLong() {
        let trio = Trio(owners: 2)
        let long = String(repeating: "x", count: 100_000)
        _ = trio.call([["SET", "long", long], ["SET", "short", "v"]])
        for _ in 0..<2 {
            let (reply, _) = trio.call([["GET", "long"], ["GET", "short"]])
            #expect(reply == "$100000\r\n\(long)\r\n$1\r\nv\r\n")
        }
        #expect(trio.nodes[0].node.pendingWork == PendingWork())
    }

    @Test("equal reads that wait together share one answer")
    func equalReads() {
        _ = trio.call([["SET", "k", "v"]])
        let (reply, frames) = trio.call(Array(repeating: ["GET", "k"], count: 50))
        #expect(reply == String(repeating: "$1\r\nv\r\n", count: 50))
        #expect(frames[.versionBatch] == 1 && frames[.read] == 1)
    }

    @Test("commands about one key keep their order (W2)")
    func order() {
        let (reply, frames) = trio.call([
            ["SET", "k", "1"], ["GET", "k"], ["SET", "k", "2"], ["SET", "k", "3"], ["GET", "k"],
            ["GET", "other"],
        ])
        #expect(reply == "+OK\r\n$1\r\n1\r\n+OK\r\n+OK\r\n$1\r\n3\r\n$-1\r\n")
        #expect(frames[.writeBatch] == 6, "each write begins when the one before is answered")
    }

    @Test("an owner that was left out takes no answer away, and gets what it missed (W1, H1)")
    func silence() {
        trio.deaf = [2]
        let (reply, _) = trio.call(Self.keys.map { ["SET", $0, "new"] })
        #expect(reply == String(repeating: "+OK\r\n", count: 30))
        #expect(trio.value(of: "key7", at: 2) == nil)
        #expect(trio.nodes[0].node.pendingWork.writes == 30)
        trio.deaf = []
        trio.advance(.milliseconds(600))
        let frames = trio.exchange()
        #expect(frames[.write] == 30, "each for itself")
        #expect(Self.keys.allSatisfy { trio.value(of: $0, at: 2) == "new" })
        #expect(trio.nodes[0].node.pendingWork.writes == 0)
    }

    @Test("what breaks with a connection is kept for the owner (H1)")
    func brokenLink() {
        trio.deaf = [2]
        _ = trio.call(Self.keys.map { ["SET", $0, "new"] })
        trio.nodes[0].node.handle(.linkDown(NodeID(high: 3, low: 1)), at: trio.nodes[0].now)
        #expect(trio.nodes[0].node.pendingWork.hints == 30)
        #expect(trio.nodes[0].node.pendingWork.writes == 0)
    }

    @Test("without a majority nobody is told that it was written (W1)")
    func alone() {
        trio.deaf = [1, 2]
        #expect(trio.call([["SET", "k", "v"], ["GET", "k"]]).reply == "")
        #expect(trio.value(of: "k", at: 0) == nil, "this node takes it last (W2)")
        trio.advance(.seconds(6))
        let reply = trio.face.proceed()
        #expect(reply.hasPrefix("-NOREPLICAS QUORUM needs 2 of 3 replicas, 0 replied"), "\(reply)")
    }

    @Test("a read finds what others have and this node missed (R2)")
    func behind() {
        _ = trio.call([["SET", "k", "old"]])
        trio.deaf = [0]
        let other = TestFace(trio.nodes[1])
        #expect(other.call("SET", "k", "newer") == "")
        _ = trio.exchange()
        #expect(other.proceed() == "+OK\r\n")
        trio.deaf = []
        #expect(trio.value(of: "k", at: 0) == "old")
        #expect(trio.call([["GET", "k"]]).reply == "$5\r\nnewer\r\n")
    }

    @Test("a write that owners refuse is written above what they have (W2)")
    func above() {
        // Half a second ahead is still believed.
        let other = trio.nodes[1]
        other.setWall(other.now.wall + .milliseconds(400))
        let face = TestFace(other)
        trio.deaf = [0]
        _ = face.call("SET", "k", "from the future")
        _ = trio.exchange()
        #expect(face.proceed() == "+OK\r\n")
        trio.deaf = []
        let (reply, _) = trio.call([["SET", "k", "present"], ["SET", "l", "v"]])
        #expect(reply == "+OK\r\n+OK\r\n")
        for index in 0..<3 { #expect(trio.value(of: "k", at: index) == "present") }
    }

    @Test(
        "an owner asks the next one for versions, but the preferred one when that evicts (R1, E1)",
        arguments: [(false, [2, 3, 1]), (true, [2, 3, 2])] as [(Bool, [UInt64])])
    func whoIsAsked(evicts: Bool, expected: [UInt64]) {
        let trio = Trio { if evicts { $0.limits.eviction = .s3fifo } }
        let asked = trio.nodes.flatMap { test in
            _ = TestFace(test).send(Self.keys.flatMap { TestFace.command(["GET", $0]) })
            return test.node.peers.all.filter { !$0.outbox.isEmpty }.map(\.id.high)
        }
        #expect(asked == expected)
    }

    @Test(
        "a SET with a lifetime is answered like a plain one, and the key expires",
        arguments: ["SET k v EX 90", "set k v px 90000", "SETEX k 90 v"])
    func lifetime(command: String) {
        _ = trio.face.send(TestFace.command(command.split(separator: " ").map(String.init)))
        _ = trio.exchange()
        let plain = trio.nodes[0].node.context.replies.fastPath.replies.count
        #expect(plain == 1 && trio.face.proceed() == "+OK\r\n")
        #expect(trio.call([["PTTL", "k"], ["GET", "k"]]).reply == ":90000\r\n$1\r\nv\r\n")
    }

    @Test(
        "a lifetime that is no positive number is refused, and nothing is written",
        arguments: ["0", "-1", "", "1.5", "9223372036854775807"])
    func badLifetime(seconds: String) {
        for command in [["SET", "k", "v", "EX", seconds], ["SETEX", "k", seconds, "v"]] {
            #expect(trio.call([command]).reply.hasPrefix("-ERR"))
        }
        #expect(trio.value(of: "k", at: 1) == nil)
    }
}
