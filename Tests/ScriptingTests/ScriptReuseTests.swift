import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScripting
@testable import NodeTestSupport

/// A Lua engine that counts its runs.
private final class CountingEngine: ScriptEngine {
    let lua = LuaEngine()
    var runs = 0

    func run(
        _ script: ArraySlice<UInt8>, keys: Slice<ArgumentVector>, arguments: Slice<ArgumentVector>,
        in transaction: inout TransactionContext
    ) -> CommandReply {
        runs += 1
        return lua.run(script, keys: keys, arguments: arguments, in: &transaction)
    }

    func compileError(in script: [UInt8]) -> String? { lua.compileError(in: script) }
}

@Suite("Runs and interpreters of scripts")
struct ScriptReuseTests {
    private static func configure(_ configuration: inout NodeConfiguration) {
        configuration.scriptEngine = NodeScriptEngine { CountingEngine() }
    }

    private static func engine(of test: TestNode) throws -> CountingEngine {
        let engine = test.node.context.scriptEngine
        return try #require(engine as? CountingEngine)
    }

    @Test(
        "a script with declared keys runs once in the cluster", .long,
        arguments: [
            ["return redis.call('incr', KEYS[1])", "1", "n"],
            ["return redis.call('exists', KEYS[1]) + 1", "1", "n"],
            ["redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])", "2", "n", "m"],
            ["return redis.call('hdel', KEYS[1], 'field7')", "1", "large"],
            [
                "redis.call('incr', KEYS[1]) return redis.call('hdel', KEYS[2], 'field7')", "2",
                "n", "large",
            ],
        ])
    func runsOnce(_ call: [String]) throws {
        let cluster = ThreeNodeCluster(Self.configure)
        let fields = (0..<2000).flatMap { ["field\($0)", String(repeating: "v", count: 60)] }
        #expect(cluster.call([["HSET", "large"] + fields]).reply == ":2000\r\n")
        let chunks = cluster.nodes[0].node.store.chunks
        try #require(chunks > 0)
        #expect(cluster.call([["EVAL"] + call]).reply == ":1\r\n")
        #expect(try cluster.nodes.map { try Self.engine(of: $0).runs }.reduce(0, +) == 1)
        let length = call.contains("large") ? 1999 : 2000
        #expect(cluster.call([["HLEN", "large"]]).reply == ":\(length)\r\n")
    }

    @Test("a script runs again only if it has used an old local copy", arguments: [true, false])
    func undeclaredKey(isCurrent: Bool) throws {
        let cluster = ThreeNodeCluster(Self.configure)
        _ = cluster.call([["SET", "n", "1"]])
        if !isCurrent { cluster.isolated = [0] }
        _ = TestRedisClient(cluster.nodes[1]).call("SET", "n", "5")
        _ = cluster.exchange()
        cluster.isolated = []
        var reply = cluster.call([["EVAL", "return redis.call('incr', 'n')", "0"]]).reply
        for _ in 0..<100 where reply.isEmpty {
            cluster.advance(.milliseconds(1))
            reply = cluster.call([]).reply
        }
        #expect(reply == ":6\r\n")
        let runs = try Self.engine(of: cluster.nodes[0]).runs
        #expect((runs == 1) == isCurrent)
    }

    @Test(
        "the interpreter is replaced only after a change to shared state or a limit", .long,
        arguments: [
            ("return redis.call('incr', 'n')", 1), ("error('no')", 1), ("return (", 1),
            ("for _ in pairs(_G) do end return cjson.encode({math.random()})", 1),
            ("math.e = 2.7", 2), ("while true do end", 2), ("pcall(string.rep, 'xxxx', 1e8)", 2),
            ("KEYS[1] = ('x'):rep(1024):rep(9000)", 2),
        ])
    func replacement(_ script: String, _ interpreters: Int) throws {
        let client = TestRedisClient(TestNode(Self.configure))
        _ = client.complete(["EVAL", script, "0"])
        #expect(client.complete(["EVAL", "return 1", "0"]) == ":1\r\n")
        #expect(try Self.engine(of: client.test).lua.interpreterCount == interpreters)
    }

    @Test("the number of compiled scripts is bounded, and a repeated script counts once")
    func compiledScripts() throws {
        let client = TestRedisClient(TestNode(Self.configure))
        for _ in 0..<1100 { _ = client.call("EVAL", "return 0", "0") }
        #expect(try Self.engine(of: client.test).lua.interpreterCount == 1)
        for number in 0..<1100 {
            #expect(client.call("EVAL", "return \(number)", "0") == ":\(number)\r\n")
        }
        #expect(try Self.engine(of: client.test).lua.interpreterCount == 2)
    }

    @Test("restricted users share no interpreter, and only the most recent ones keep theirs")
    func users() throws {
        let admin = TestRedisClient(TestNode(Self.configure))
        func interpreters(afterScriptsOf users: some Sequence<Int>) throws -> Int {
            for user in users {
                var context = TransactionContext(
                    TransactionInputs(),
                    AtomicCommand.Context(now: admin.test.now.wall, maxValueSize: 1024))
                context.permissions = TransactionPermissions(user: "u\(user)", rights: .none)
                let none: ArgumentVector = []
                let reply = try Self.engine(of: admin.test).run(
                    ArraySlice("return 1".utf8), keys: none[...], arguments: none[...], in: &context
                )
                #expect(reply == .integer(1))
            }
            return try Self.engine(of: admin.test).lua.interpreterCount
        }
        #expect(admin.call("EVAL", "return 1", "0") == ":1\r\n")
        #expect(try interpreters(afterScriptsOf: [1, 2, 1, 2]) == 3)
        #expect(try interpreters(afterScriptsOf: 1...9) == 10)
        #expect(try interpreters(afterScriptsOf: [2, 1, 2]) == 11)
    }

    @Test("EVAL adds its script to the cache again after SCRIPT FLUSH")
    func flush() {
        let client = TestRedisClient(TestNode())
        let digest = String(client.call("SCRIPT", "LOAD", "return 1").dropFirst(4).prefix(40))
        for _ in 0..<2 {
            _ = client.call("SCRIPT", "FLUSH")
            #expect(client.call("EVAL", "return 1", "0") == ":1\r\n")
            #expect(client.call("EVALSHA", digest.uppercased(), "0") == ":1\r\n")
        }
    }
}
