import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("A node without a script engine")
struct DisabledScriptingTests {
    private let client = TestRedisClient(TestNode { $0.scriptEngine = nil })

    @Test("the default configuration has no script engine")
    func disabledByDefault() { #expect(NodeConfiguration().scriptEngine == nil) }

    @Test(
        "script commands reply with an error that names the module to add",
        arguments: [
            ["EVAL", "return 1", "0"], ["EVAL", "return 1", "1", "k"],
            ["EVAL_RO", "return 1", "0"],
            ["EVALSHA", String(repeating: "0", count: 40), "0"], ["SCRIPT", "LOAD", "return 1"],
        ])
    func rejected(_ command: [String]) {
        let reply = client.complete(command)
        #expect(reply.hasPrefix("-ERR scripting is not enabled"))
        #expect(reply.contains("GrepvineScripting"))
    }

    @Test("a script in a transaction fails and the other commands are applied")
    func inTransaction() {
        _ = client.call("MULTI")
        _ = client.call("SET", "k", "v")
        _ = client.call("EVAL", "return redis.call('del', KEYS[1])", "1", "k")
        #expect(client.call("EXEC") == "*2\r\n+OK\r\n-\(ScriptError.noEngine)\r\n")
        #expect(client.call("GET", "k") == "$1\r\nv\r\n")
    }
}
