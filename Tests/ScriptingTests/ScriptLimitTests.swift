import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Limits of scripts and transactions")
struct ScriptLimitTests {
    private let client = TestRedisClient(
        TestNode {
            $0.timeouts.script = .milliseconds(10)
            $0.limits.maxClientMemory = 4 << 20
            $0.limits.maxValueSize = 1 << 20
        })

    @Test(
        "a script that exceeds a limit writes nothing, even if it catches the error",
        arguments: [
            ("for i = 1, 2e4 do redis.pcall('ping') end", "script-time-limit"),
            ("('a'):rep(1e6):find('%d')", "script-time-limit"),
            ("('a'):rep(1e6):find(('b'):rep(99), 1, true)", "script-time-limit"),
            ("local t = {} for i = 1, 3e4 do t[i] = -i end table.sort(t)", "script-time-limit"),
            ("for i = 1, 1e3 do redis.call('setrange', i, 1e6, 'x') end", "of writes"),
            ("for i = 1, 1e3 do redis.call('publish', 'c', ('x'):rep(1e6)) end", "of writes"),
        ])
    func stopped(_ work: String, _ message: String) {
        let script = "redis.call('set', KEYS[1], 1) return pcall(function() \(work) end)"
        let reply = client.complete(["EVAL", script, "1", "k"])
        #expect(reply.contains(message) && reply.contains("nothing was written"), "\(reply)")
        #expect(client.call("EXISTS", "k") == ":0\r\n")
    }

    @Test("the scripts of a block share one time limit, even if they fail")
    func block() {
        _ = client.call("MULTI")
        for _ in 0..<5 { _ = client.call("EVAL", "for i = 1, 2e5 do end error()", "0") }
        #expect(client.complete(["EXEC"]).hasPrefix("-"))
    }

    @Test("only a large script waits for memory, and it writes once")
    func waiting() {
        let other = MemoryHolder(.replies, session: 999)
        client.test.node.context.budget.hold(4 << 20, for: other)
        #expect(client.call("EVAL", "return redis.call('incr', 'n')", "0") == ":1\r\n")
        let script = "local n = redis.call('incr', 'n') redis.call('setrange', n, 1e6, 1) return n"
        #expect(client.call("EVAL", script, "0") == "")
        client.test.node.context.budget.release(other)
        client.test.node.grantMemory()
        #expect(client.proceed() == ":2\r\n")
        let held = client.test.node.context.budget.bytes(for: .transactions)
        #expect(held == 0)
    }

    @Test("listings follow the writes of a loop")
    func listings() {
        _ = client.complete(["MSET"] + (0..<1100).flatMap { ["k\($0)", "v"] })
        let script = """
            local cursor, left = '0', redis.call('dbsize')
            repeat
              local page = redis.call('scan', cursor)
              cursor, left = page[1], left - redis.call('del', unpack(page[2]))
            until cursor == '0'
            redis.call('set', 'new', 1)
            return {left, redis.call('dbsize'), redis.call('scan', 0)[2][1]}
            """
        #expect(client.complete(["EVAL", script, "0"]) == "*3\r\n:0\r\n:1\r\n$3\r\nnew\r\n")
    }
}
