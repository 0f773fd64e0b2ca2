import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

@Suite("Extreme numbers and malformed stored values")
struct ExtremeValueTests {
    private static let context = AtomicCommand.Context(
        now: WallTime(milliseconds: 1), maxValueSize: 1 << 20)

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
    func fullRegisters() {
        var bytes = Array("HYLL".utf8) + [UInt8](repeating: 0, count: 12)
        bytes += [UInt8](repeating: 255, count: 12_288)
        #expect(HyperLogLog(decoding: bytes)?.estimate == Int64.max)
    }

    @Test("a member that a large sorted set lists twice can be removed")
    func repeatedMember() {
        let table = ChunkedTable(.sortedSet, Array("m\t1\nm\t2\nn\t3\n".utf8))
        var value: StoredValue? = StoredValue(.table(table), .chunkedSortedSet, expiry: nil)
        let reply = AtomicCommand("zremrangebyrank", "0", "1").apply(to: &value, Self.context)
        #expect(reply == .integer(2))
    }

    @Test("a long element that begins with a tab is not taken for the name of a chunk")
    func longName() {
        let root = "\t1\n\tc.0\t1\t2\n\t\(String(repeating: "x", count: 70_000))\n"
        let names = ChunkedList.names(in: Array(root.utf8))
        #expect(names == [Array("c.0".utf8)])
    }
}
