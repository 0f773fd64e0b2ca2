import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A node without a script engine")
struct DisabledScriptingTests {
    private let client = TestRedisClient(TestNode { $0.scriptEngine = nil })

    @Test("the default configuration has no script engine")
    func disabledByDefault() { #expect(NodeConfiguration().scriptEngine == nil) }

    @Test(
        "script commands reply with an error that says how to enable scripts",
        arguments: [
            ["EVAL", "return 1", "0"], ["EVAL", "return 1", "1", "k"],
            ["EVAL_RO", "return 1", "0"],
            ["EVALSHA", String(repeating: "0", count: 40), "0"], ["SCRIPT", "LOAD", "return 1"],
        ])
    func rejected(_ command: [String]) {
        let reply = client.complete(command)
        #expect(reply.hasPrefix("-ERR scripting is not enabled"))
        #expect(reply.contains("GrepvineScripting") && reply.contains("--scripting on"))
    }

    @Test("a script in a transaction fails and the other commands are applied")
    func inTransaction() {
        _ = client.call("MULTI")
        _ = client.call("SET", "k", "v")
        _ = client.call("EVAL", "return redis.call('del', KEYS[1])", "1", "k")
        #expect(client.call("EXEC") == "*2\r\n+OK\r\n-\(ScriptError.noEngine)\r\n")
        #expect(client.call("GET", "k") == "$1\r\nv\r\n")
    }

    @Test("EVALSHA in a transaction does not ask the client for the script's source")
    func digestInTransaction() {
        _ = client.call("MULTI")
        _ = client.call("EVALSHA", String(repeating: "0", count: 40), "0")
        #expect(client.call("EXEC") == "*1\r\n-\(ScriptError.noEngine)\r\n")
    }

    private static let increment = "return redis.call('incr', KEYS[1])"

    @Test("a script sent as an atomic command is refused, although its proposer has an engine")
    func atomicCommand() {
        let cluster = ThreeNodeCluster(owners: 2) { if $0.name == "n1" { $0.scriptEngine = nil } }
        let test = cluster.nodes[0]
        let command = AtomicCommand(["eval", Self.increment].map { Array($0.utf8) })
        let id = RequestID(session: 1, number: 1)
        test.node.effects = []
        test.node.handle(
            .request(.atomic(GrepvineKey("a"), command), id, deadline: nil), at: test.now)
        _ = cluster.exchange()
        let responses = test.effects.compactMap { effect -> Response? in
            if case .reply(let response, id) = effect { response } else { nil }
        }
        #expect(responses == [.atomic(.error(ScriptError.noEngine), .zero)])
        #expect(cluster.value(of: "a", at: 1) == nil)
    }

    @Test("a node with an engine runs a script itself if the key's owners have none")
    func mixedCluster() {
        let cluster = ThreeNodeCluster(owners: 2) { if $0.name != "n1" { $0.scriptEngine = nil } }
        #expect(cluster.call([["EVAL", Self.increment, "1", "a"]]).reply == ":1\r\n")
        #expect(cluster.value(of: "a", at: 1) == "1")
    }
}
