import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Pending entries of consumer groups")
struct PendingEntryTests {
    /// Returns a client whose stream `s` has the entries `1-1` to `count-1` and the groups `g` and
    /// `h`.
    private static func client(entries count: Int, chunkSize: Int) -> TestRedisClient {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = chunkSize })
        for start in stride(from: 1, through: count, by: 200) {
            let commands = (start...min(count, start + 199)).flatMap {
                TestRedisClient.command(["XADD", "s", "\($0)-1", "f", "v"])
            }
            _ = client.finish(commands)
        }
        for group in ["g", "h"] { _ = client.complete(["XGROUP", "CREATE", "s", group, "0"]) }
        return client
    }

    private static func read(_ count: Int, as consumer: String, in group: String = "g") -> [String]
    {
        ["XREADGROUP", "GROUP", group, consumer, "COUNT", "\(count)", "STREAMS", "s", ">"]
    }

    /// Applies a command to a value and returns the reply.
    private static func apply(_ command: [String], to value: inout StoredValue?) -> CommandReply {
        AtomicCommand(command.map { Array($0.utf8) }).apply(
            to: &value, .init(now: .init(milliseconds: 900), maxValueSize: 1 << 20))
    }

    @Test("the root record stays small however many entries are pending", .long)
    func smallRoot() {
        let client = Self.client(entries: 6000, chunkSize: 32 << 10)
        let key = GrepvineKey("s")
        func rootSize() -> Int { client.test.node.replica.valueLength(of: key, Partition(of: key)) }
        let size = rootSize()
        let chunks = client.test.chunks
        for _ in 0..<40 { _ = client.finish(TestRedisClient.command(Self.read(150, as: "me"))) }
        #expect(client.complete(["XPENDING", "s", "g"]).hasPrefix("*4\r\n:6000\r\n$3\r\n1-1\r\n"))
        #expect(rootSize() < size + 10_000)
        #expect(client.complete(["XACK", "s", "g", "1-1", "3000-1", "3000-2"]) == ":2\r\n")
        #expect(client.complete(["XGROUP", "DELCONSUMER", "s", "g", "me"]) == ":5998\r\n")
        client.test.advance(.seconds(120))
        #expect(client.test.chunks == chunks)
    }

    @Test(
        "chunked and unchunked pending entries give the same replies", .long, arguments: [64, 4096])
    func sameReplies(chunkSize: Int) {
        var random = SeededGenerator(testSeed: UInt64(chunkSize))
        let plain = Self.client(entries: 1200, chunkSize: 1 << 20)
        let chunked = Self.client(entries: 1200, chunkSize: chunkSize)
        func number(_ bound: Int) -> Int { Int.random(in: 1...bound, using: &random) }
        func id() -> String { "\(number(1200))-1" }
        for step in 0..<150 {
            let group = number(4) == 1 ? "h" : "g"
            let consumer = "worker \(number(3))\t"
            let start = number(1200)
            let choices = [
                Self.read(number(400), as: consumer, in: group),
                Self.read(number(9), as: consumer, in: group),
                ["XREADGROUP", "GROUP", group, consumer, "COUNT", "9", "STREAMS", "s", id()],
                ["XACK", "s", group] + (start...start + number(150)).map { "\($0)-1" },
                ["XACK", "s", group, id(), id(), id()], ["XDEL", "s", id(), id()],
                ["XPENDING", "s", group], ["XINFO", "GROUPS", "s"],
                ["XCLAIM", "s", group, consumer, "0", id(), id(), "FORCE"],
                ["XAUTOCLAIM", "s", group, consumer, "0", id(), "COUNT", "30", "JUSTID"],
                number(4) > 1
                    ? ["XGROUP", "SETID", "s", group, id()]
                    : ["XGROUP", "DELCONSUMER", "s", group, consumer],
            ]
            let command = choices[number(choices.count) - 1]
            let bytes = TestRedisClient.command(command)
            guard plain.finish(bytes) == chunked.finish(bytes) else {
                Issue.record("step \(step): \(command)")
                return
            }
        }
        #expect(chunked.test.chunks > 0 && plain.test.chunks == 0)
    }

    @Test("XPENDING in a pipeline does not see the XACK that follows it")
    func pipelineOrder() {
        let cluster = ThreeNodeCluster()
        _ = cluster.call([["XGROUP", "CREATE", "s", "g", "0", "MKSTREAM"]])
        _ = cluster.call((1...100).map { ["XADD", "s", "\($0)-1", "f", "v"] })
        _ = cluster.call([Self.read(100, as: String(repeating: "w", count: 200))])
        let reply = cluster.call([["XPENDING", "s", "g"], ["XACK", "s", "g", "1-1"]]).reply
        #expect(reply.hasPrefix("*4\r\n:100\r\n") && reply.hasSuffix(":1\r\n"))
    }

    @Test("the pages of a chunked stream add up to the stream with all its pending entries")
    func pages() throws {
        let pending = (1...300).map { "@\($0)-1\t800 1 me\n" }.joined()
        let text = Array(
            ("@group\t" + #"g\t300-1\n@me\t700 300 1-1 300-1\n"# + "\n" + pending + "300-1\ta\n")
                .utf8)
        let split = try #require(
            ChunkedWrite(
                StoredValue(text, .stream), of: GrepvineKey("s"), under: .zero, size: 64))
        #expect(
            split.chunks.count > 1 && split.chunks.allSatisfy { $0.contentType == .chunkByName })
        let layout = try #require(CollectionTextLayout(.init(.chunkedStream, split.value.bytes)))
        let range = layout.range(from: 0, maxBytes: 1 << 20, minCount: 1)
        let chunks = Dictionary(
            uniqueKeysWithValues: zip(layout.chunkNames(in: range), split.chunks.map(\.text)))
        #expect(layout.page(range) { chunks[$0] }?.bytes == text)
    }

    @Test("XAUTOCLAIM examines ten entries per entry that it may claim, and returns a cursor")
    func autoClaimCursor() {
        let client = Self.client(entries: 30, chunkSize: 1 << 20)
        _ = client.complete(Self.read(30, as: "me"))
        let reply = client.complete(["XAUTOCLAIM", "s", "g", "you", "999999", "-", "COUNT", "2"])
        #expect(reply == "*3\r\n$4\r\n21-1\r\n*0\r\n*0\r\n")
    }

    @Test("approximate trimming removes at most LIMIT entries")
    func trimLimit() {
        let client = Self.client(entries: 30, chunkSize: 1 << 20)
        #expect(client.complete(["XTRIM", "s", "MAXLEN", "~", "0", "LIMIT", "4"]) == ":4\r\n")
        #expect(client.complete(["XTRIM", "s", "MINID", "~", "20", "LIMIT", "5"]) == ":5\r\n")
        #expect(client.complete(["XTRIM", "s", "MINID", "~", "20", "LIMIT", "0"]) == ":10\r\n")
        #expect(client.complete(["XTRIM", "s", "MAXLEN", "~", "0", "LIMIT", "-1"]).hasPrefix("-"))
    }
}
