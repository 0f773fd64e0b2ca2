import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

@Suite("Extreme numbers and malformed stored values")
struct ExtremeValueTests {
    private static let context = AtomicCommand.Context(
        now: GrepvineTime(milliseconds: 1), maxValueSize: 1 << 20)

    @Test(
        "numbers at the limits of 64 bits are answered",
        arguments: [
            ("set 2;incrbyfloat 1e-9223372036854775808", "2"),
            ("hset f 0e-9223372036854775808;hincrbyfloat f 2", "2"),
            ("set v pxat 9223372036854775807;expiretime", "9223372036854776"),
            ("set v pxat 9223372036854775807;ttl", "9223372036854776"),
        ])
    func numbers(_ commands: String, _ expected: String) {
        var value: StoredValue?
        var reply = CommandReply.null
        for command in commands.split(separator: ";") {
            let arguments = command.split(separator: " ").map { Array($0.utf8) }
            reply = AtomicCommand(arguments).apply(to: &value, Self.context)
        }
        #expect(reply.text() == expected)
    }

    @Test("the estimate of a HyperLogLog with full registers saturates")
    func fullRegisters() throws {
        var bytes = Array("HYLL".utf8) + [UInt8](repeating: 0, count: 12)
        bytes += [UInt8](repeating: 255, count: 12_288)
        let histogram = try HyperLogLogEncoding.histogram(of: bytes.span.bytes)
        #expect(HyperLogLog.estimate(histogram) == Int64.max)
    }

    @Test("a member that a large sorted set lists twice can be removed")
    func repeatedMember() {
        var value: StoredValue? = StoredValue(Array("m\t1\nm\t2\nn\t3\n".utf8), .sortedSet)
        var context = Self.context
        context.chunkSize = 2
        _ = AtomicCommand("zadd", "4", "o").apply(to: &value, context)
        #expect(value?.contentType == .chunkedSortedSet)
        let reply = AtomicCommand("zremrangebyrank", "0", "1").apply(to: &value, context)
        #expect(reply == .integer(2))
    }

    @Test("a long element that begins with a tab is not taken for the name of a chunk")
    func longName() {
        let root = "\t1\n\tc.0\t1\t2\n\t\(String(repeating: "x", count: 70_000))\n"
        let names = RootRecord.chunkNames(in: Array(root.utf8))
        #expect(names == [Array("c.0".utf8)])
    }

    @Test("an upload creates no chunks under a key that is too long for them")
    func uploadToLongKey() {
        let context = Self.context.on(
            GrepvineKey([UInt8](repeating: 107, count: GrepvineKey.maxLength)))
        var value: StoredValue? = StoredValue(Array("m\t1\n".utf8), .sortedSet)
        let words = [KeyOperation.upload.rawValue, "appendByScore", "19", "2", "", "n\t2\n"]
        let reply = AtomicCommand(words.map { Array($0.utf8) }).apply(to: &value, context)
        #expect(reply == .error("ERR the key is too long for an upload in parts"))
        #expect(value?.contentType == GrepvineContentType.sortedSet)
    }

    @Test(
        "commands and grep accept any text as a collection",
        arguments: [
            "", "\n", "\\", "a\\\nb\n", "\t\t\t\n", "b\t2\na\tnan\nb\t1",
            "@\n@1\n@group\n9-9\n1-1\n",
            "a\t1\t-9223372036854775808\nb\t1\t9223372036854775807\n",
        ])
    func malformedText(_ text: String) {
        let scripts: [(GrepvineContentType, String)] = [
            (.list, "dump;lrange 0 -1;lpos a;lindex -1;rpop;ltrim 1 2;rpush a"),
            (.hash, "dump;hgetall;httl fields 2 a b;hrandfield -3;hdel a;hset a 1"),
            (.set, "dump;smembers;srandmember -3;spop;srem a;sadd a"),
            (.sortedSet, "dump;zrevrange 0 1;zcount 1 2;zrank b;zincrby 1 b;zpopmax;zadd 1 a"),
            (.stream, "xrange - +;xrevrange 9 1;xdel 1-1;xtrim minid 5;xadd * a 1"),
        ]
        for (type, script) in scripts {
            let bytes = Array(text.utf8)
            #expect(DecodedElements(bytes, of: type).elements.count <= bytes.count)
            var value: StoredValue? = StoredValue(bytes, type)
            for command in script.split(separator: ";") {
                let arguments = command.split(separator: " ").map { Array($0.utf8) }
                _ = AtomicCommand(arguments).apply(to: &value, Self.context)
            }
            #expect(value?.contentType == type)
        }
    }

    @Test(
        "a transaction does not fetch an invalid key",
        arguments: ["pfcount", "zunion 1", "sintercard 1"], [0, 70_000])
    func invalidKey(_ command: String, _ length: Int) {
        var arguments: [[UInt8]] = command.split(separator: " ").map { Array($0.utf8) }
        arguments.append([UInt8](repeating: 107, count: length))
        var transaction = TransactionContext(TransactionInputs(), Self.context)
        let reply = transaction.perform(ArgumentVector(arguments))
        #expect(reply == .error("ERR key is \(length) bytes, the length must be 1 to 65535 bytes"))
        #expect(!transaction.isIncomplete)
    }

    @Test("SORT refuses patterns whose keys would exhaust the memory")
    func longSortPattern() {
        let list = StoredValue([UInt8](repeating: 10, count: 5000), .list)
        var transaction = TransactionContext(
            TransactionInputs([GrepvineKey(Array("l".utf8)): list]), Self.context)
        let words = ["sort", "l", "by", String(repeating: "*", count: 60_000)]
        let reply = transaction.perform(ArgumentVector(words.map { Array($0.utf8) }))
        let text = "ERR SORT would look up 300000000 bytes of keys, the limit is 268435456"
        #expect(reply == .error(text))
    }
}
