import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The order of commands on different keys")
struct PipelineOrderTests {
    private let cluster = ThreeNodeCluster()

    /// Sends commands that are separated by semicolons. No frame is delivered.
    private func send(_ line: String) -> String {
        let commands = line.split(separator: ";").map { $0.split(separator: " ").map(String.init) }
        return cluster.client.send(commands.flatMap(TestRedisClient.command))
    }

    /// Returns the remaining replies, and how often the connection had to wait for other nodes.
    private func finish() -> (reply: String, waits: Int) {
        var reply = ""
        var waits = 0
        while cluster.client.unread > 0 || !cluster.client.session.isIdle, waits < 200 {
            _ = cluster.exchange()
            reply += cluster.client.proceed() + cluster.client.proceed()
            waits += 1
        }
        return (reply, waits)
    }

    @Test(
        "a push starts only when the earlier commands have finished",
        arguments: ["SET job 1", "HSET job f 1", "DEL job; GET other"],
        [
            "RPUSH q 1", "LPUSH q 1", "ZADD q 1 a", "ZINCRBY q 1 a", "GEOADD q 1 1 a",
            "XADD q * f 1", "MULTI; RPUSH q 1; EXEC",
        ])
    func push(after earlier: String, _ push: String) {
        _ = send(earlier + ";" + push)
        _ = cluster.exchange()
        #expect((0..<3).allSatisfy { cluster.value(of: "q", at: $0) == nil })
        #expect(!finish().reply.contains("-ERR"))
        #expect(cluster.value(of: "q", at: 0) != nil)
    }

    @Test(
        "a pipeline with pushes does not wait once for each of them",
        arguments: [
            ("RPUSH q# a", 1), ("RPUSH q a; LTRIM q 0 9", 1), ("HSET job# f 1; RPUSH q a", 2),
            ("SET job# 1; ZADD q# 1 a", 2), ("DEL q#; RPUSH q# a; EXPIRE q# 90", 6),
        ])
    func overlap(_ commands: String, _ maxWaits: Int) {
        let lines = (0..<40).map {
            commands.split(separator: "#", omittingEmptySubsequences: false).joined(
                separator: "\($0)")
        }
        _ = send(lines.joined(separator: ";"))
        let (reply, waits) = finish()
        #expect(!reply.contains("-") && waits <= maxWaits)
        #expect(reply.split(separator: "\r\n").count == 40 * commands.split(separator: ";").count)
    }

    @Test("no command overtakes a waiting push to its key")
    func sameKey() {
        _ = send("SET job 1; RPUSH q a; RPUSH q b; LPOP q; LLEN q; DEL q; EXISTS q job")
        #expect(finish().reply == "+OK\r\n:1\r\n:2\r\n$1\r\na\r\n:1\r\n:1\r\n:1\r\n")
    }

    @Test(
        "a read of several keys sees all of an MSET or none",
        arguments: [("MGET x y", "*2\r\n$1\r\n1\r\n$1\r\n1\r\n"), ("EXISTS x y", ":2\r\n")])
    func snapshot(_ read: String, _ expected: String) {
        // The read of x finishes before the MSET, and that of y is held back until after it.
        let node = cluster.nodes[0].node
        let queue = node.context.replies.order.queueID(
            of: cluster.client.session.id, GrepvineKey("y"))
        _ = send("MGET y z")
        _ = cluster.exchange()
        node.context.replies.order.markBusy(queue)
        var reply = send(read)
        _ = cluster.exchange()
        #expect(cluster.runElsewhere("MSET x 1 y 1") == "+OK\r\n")
        node.context.replies.order.complete(queue, wrote: .zero)
        node.endBatch()
        reply += finish().reply
        #expect(reply == "*2\r\n$-1\r\n$-1\r\n" + expected)
    }

    @Test("a read that is repeated does not see the later writes of its connection")
    func repeatedRead() {
        _ = send("MGET x y; MGET y x; SET x 2; GET x")
        cluster.store("x", on: [0, 1, 2])
        let reads = "*2\r\n$1\r\nv\r\n$-1\r\n*2\r\n$-1\r\n$1\r\nv\r\n"
        #expect(finish().reply == reads + "+OK\r\n$1\r\n2\r\n")
    }

    @Test(
        "a pop whose reply could exceed a frame is not forwarded",
        arguments: ["LPOP q 3000000", "SPOP q 3000000", "BLMPOP 1 1 q LEFT COUNT 3000000"])
    func largePop(_ line: String) {
        cluster.runElsewhere(line.hasPrefix("S") ? "SADD q a" : "RPUSH q a")
        cluster.recordConflict(on: "q")
        let (reply, frames) = cluster.call([line.split(separator: " ").map(String.init)])
        #expect(reply.hasSuffix("*1\r\n$1\r\na\r\n") && frames[.forwardBatch] == nil, "\(reply)")
    }

    @Test("an MGET of keys that do not change takes one round trip")
    func quietRead() {
        cluster.store("x", on: [0, 1, 2])
        let (reply, frames) = cluster.call([["MGET", "x", "y"], ["MGET", "z", "w"]])
        #expect(reply == "*2\r\n$1\r\nv\r\n$-1\r\n*2\r\n$-1\r\n$-1\r\n")
        #expect(frames == [.versionBatch: 1, .readBatchReply: 1])
    }
}
