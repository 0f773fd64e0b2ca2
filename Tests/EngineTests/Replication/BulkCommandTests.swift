import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Commands on many elements of a chunked collection")
struct BulkCommandTests {
    @Test("the forwarding node decodes a reply with more values than a request may have", .long)
    func longReply() {
        let count = MsgpackValidator.defaultLimit / 2
        let reply = CommandReply.array(Array(repeating: .integer(1), count: count))
        let body = ForwardCommandReplyMessage(.atomic(reply, .zero)).encoded()
        let isDecoded = body.withUnsafeBytes {
            ForwardCommandReplyMessage(decoding: $0.bytes) != nil
        }
        #expect(isDecoded)
    }

    @Test("a command with more arguments than a request may have is not forwarded")
    func manyArguments() {
        let command = AtomicCommand(
            Array(repeating: [120], count: MsgpackValidator.defaultLimit + 1))
        let time = HybridTimestamp(TestNode.start)
        let fits = ForwardBatchMessage.Item(
            sentAt: time, maxBallot: time, timeout: 1, key: "k", command: command
        ).fitsInFrame
        #expect(!fits)
    }

    @Test("they give the same replies as on an unchunked collection")
    func sameReplies() {
        let plain = TestRedisClient(TestNode { $0.limits.chunkSize = 1 << 20 })
        let chunked = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        func names(every step: Int, below end: Int) -> [String] {
            [""] + stride(from: 0, to: end, by: step).map { $0 % 7 == 0 ? "\($0)\t\n" : "\($0)" }
        }
        func scored(_ names: [String], modulo: Int) -> [String] {
            names.enumerated().flatMap { ["\(Double($0.offset % modulo) / 4)", $0.element] }
        }
        let first = names(every: 2, below: 1200)
        let second = names(every: 3, below: 1800)
        let removed = names(every: 5, below: 2000)
        var commands: [[String]] = []
        commands.append(["ZADD", "z"] + scored(first, modulo: 50))
        commands.append(["ZADD", "z", "CH"] + scored(second, modulo: 77))
        commands.append(["ZREM", "z"] + removed)
        commands.append(["ZMSCORE", "z"] + second)
        commands.append(["ZRANGE", "z", "0", "-1", "WITHSCORES"])
        commands.append(["SADD", "s"] + first)
        commands.append(["SADD", "s"] + second)
        commands.append(["SREM", "s"] + removed)
        commands.append(["SMISMEMBER", "s"] + first)
        for command in commands {
            let bytes = TestRedisClient.command(command)
            let isSame = plain.finish(bytes) == chunked.finish(bytes)
            #expect(isSame, "\(command[0])")
        }
        #expect(chunked.test.chunks > 0 && plain.test.chunks == 0)
    }
}
