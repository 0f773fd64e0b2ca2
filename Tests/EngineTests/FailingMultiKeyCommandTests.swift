import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Multi-key commands that fail")
struct FailingMultiKeyCommandTests {
    private static let element = String(repeating: "e", count: 600)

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
        let client = TestRedisClient(TestNode { $0.limits.maxValueSize = 1000 })
        for setup in [
            ["RPUSH", "list", Self.element], ["RPUSH", "full list", Self.element],
            ["SADD", "set", Self.element], ["SADD", "full set", Self.element + "2"],
            ["XADD", "stream", "1-1", "f", "v"], ["XGROUP", "CREATE", "stream", "g", "0"],
        ] {
            #expect(!client.complete(setup).hasPrefix("-"))
        }
        func contents() -> [String] {
            ["list", "full list", "set", "full set", "new"].map { client.complete(["DUMP", $0]) }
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
