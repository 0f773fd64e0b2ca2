import Testing

@testable import NodeTestSupport

@Suite("No name in one database reaches a key of another")
struct DatabaseIsolationTests {
    private let client = TestRedisClient(TestNode())

    init() {
        _ = client.run("SELECT 1", "SET a kept", "SET @db2/a own", "SELECT 0", "RPUSH l @db1/a")
    }

    @Test(
        "database 0 refuses the stored names of other databases",
        arguments: [
            "GET @db1/a", "SET @db1/a x", "SETEX @db1/a 9 x", "DEL @db1/a", "APPEND @db1/a x",
            "MGET l @db1/a", "MSET b 1 @db1/a x", "RENAME l @db1/a", "WATCH @db1/a",
            "SORT l ALPHA STORE @db1/a", "BLPOP @db1/a 1", "XREAD STREAMS @db1/a 0",
            "ZUNIONSTORE b 1 @db1/a", "OBJECT ENCODING @db1/a",
            "EVAL return(redis.call('del',KEYS[1])) 1 @db1/a",
            "EVAL return(redis.call('get','@db'..'1/a')) 0",
        ])
    func refusal(_ line: String) {
        #expect(client.run(line).hasPrefix("-ERR in database 0"))
        #expect(client.run("MULTI", line, "EXEC").contains("-ERR"))
        #expect(client.run("SELECT 1", "GET a") == "+OK\r\n$4\r\nkept\r\n")
    }

    @Test(
        "a key cannot be moved or copied to such a name",
        arguments: ["MOVE @db2/a 0", "COPY a @db2/a DB 0"])
    func move(_ line: String) {
        #expect(client.run("SELECT 1", line).hasPrefix("+OK\r\n-ERR in database 0"))
        #expect(client.run("SELECT 2", "DBSIZE") == "+OK\r\n:0\r\n")
    }

    @Test("the patterns of SORT find no key of another database")
    func patterns() {
        #expect(client.run("SORT l ALPHA GET *") == "*1\r\n$-1\r\n")
    }

    @Test("only the names of keys lose their prefix in a reply")
    func replies() {
        _ = client.run("SELECT 1", "RPUSH l @db1/a @db1/b", "SET s @db1/a")
        let value = "*1\r\n$6\r\n@db1/a\r\n"
        #expect(client.run("EVAL return(redis.call('mget','s')) 0") == value)
        #expect(client.run("MULTI", "MGET s", "GET none", "EXEC").contains(value))
        #expect(client.run("LPOP l 1") == value)
        #expect(client.run("BLPOP l 1") == "*2\r\n$1\r\nl\r\n$6\r\n@db1/b\r\n")
    }
}
