import GrepvineDataTypes
import GrepvineDistCore
import Testing

@testable import NodeTestSupport

@Suite("Permissions in Lua scripts")
struct ScriptPermissionTests {
    private let node = SecureRedisNode()

    @Test(
        "each call of a script is checked, also inside MULTI",
        arguments: [
            "'get','secret'", "'set','secret','x'", "'rename','secret','a'", "'flushall'",
            "'flushdb'", "'sort','a','get','*'", "'publish','news','x'", "'incr',KEYS[1]",
            "'get','@db1/a'",
        ])
    func call(_ arguments: String) {
        _ = node.admin.run("SET secret 1")
        let client = node.user("+@all -incr ~a* db=0")
        let line = "EVAL return(redis.call(\(arguments))) 1 a"
        #expect(client.run(line).hasPrefix("-ERR ACL failure in script: "))
        #expect(client.run("MULTI", line, "EXEC").contains("*1\r\n-ERR ACL failure in script: "))
        #expect(node.admin.run("GET secret", "DBSIZE") == "$1\r\n1\r\n:1\r\n")
    }

    @Test("a script uses and lists the keys of its user")
    func allowed() {
        _ = node.admin.run("SET secret 1")
        let client = node.user("+@all ~a*")
        #expect(client.run("EVAL return(redis.call('incr',KEYS[1])) 1 a") == ":1\r\n")
        #expect(client.run("EVAL return(redis.call('keys','*')) 0") == "*1\r\n$1\r\na\r\n")
        #expect(client.run("EVAL return(1) 1 secret").hasPrefix("-NOPERM"))
        #expect(client.run("EVAL return(redis.call('together','secret')) 0").hasPrefix("-ERR"))
    }
}
