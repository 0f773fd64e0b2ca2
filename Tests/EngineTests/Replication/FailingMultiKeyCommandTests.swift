import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Multi-key commands that fail", .long)
struct FailingMultiKeyCommandTests {
    private static let element = String(repeating: "e", count: 600)

    /// A key that is too long to have chunks, so the maximum value size limits its collection.
    private static let fullList = String(repeating: "l", count: 65_500)
    private static let fullSet = String(repeating: "s", count: 65_500)

    /// Commands whose last write fails: the destination would exceed the maximum value size, its
    /// name is empty, or it has the wrong type.
    private static let commands = [
        ["LMOVE", "list", "full list", "LEFT", "RIGHT"], ["RPOPLPUSH", "list", "full list"],
        ["BLMOVE", "list", "full list", "LEFT", "LEFT", "1"],
        ["SMOVE", "set", "full set", element],
        ["RENAME", "list", ""],
        ["MSETNX", "new", "1", "", "2"],
        ["XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", "list", ">", ">"],
    ]

    enum Caller: CaseIterable { case client, multi, script }

    @Test(
        "a multi-key command that fails reports the error and changes nothing",
        arguments: commands, Caller.allCases)
    func changesNothing(_ command: [String], _ caller: Caller) {
        let command = command.map {
            ["full list": Self.fullList, "full set": Self.fullSet][$0] ?? $0
        }
        let client = TestRedisClient(TestNode { $0.limits.maxValueSize = 1000 })
        for setup in [
            ["RPUSH", "list", Self.element], ["RPUSH", Self.fullList, Self.element],
            ["SADD", "set", Self.element], ["SADD", Self.fullSet, Self.element + "2"],
            ["XADD", "stream", "1-1", "f", "v"], ["XGROUP", "CREATE", "stream", "g", "0"],
        ] {
            #expect(!client.complete(setup).hasPrefix("-"))
        }
        func contents() -> [String] {
            ["list", Self.fullList, "set", Self.fullSet, "new"].map {
                client.complete(["DUMP", $0])
            }
                + [client.complete(["XPENDING", "stream", "g"])]
        }
        let before = contents()
        switch caller {
        case .client: #expect(client.complete(command).hasPrefix("-"))
        case .multi:
            for step in [["WATCH", "list"], ["MULTI"], command] { _ = client.complete(step) }
            let reply = client.complete(["EXEC"])
            #expect(reply.hasPrefix("*1\r\n-") || reply.hasPrefix("-"))
        case .script:
            let script = "return redis.pcall(unpack(ARGV)).err and 1"
            #expect(client.complete(["EVAL", script, "0"] + command) == ":1\r\n")
        }
        #expect(contents() == before)
    }
}
