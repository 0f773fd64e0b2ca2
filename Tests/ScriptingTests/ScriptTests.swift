import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Tests Lua scripts of the kinds that client libraries send.
@Suite("Lua scripts")
struct ScriptTests {
    private let client = TestRedisClient(TestNode())

    @Test("a lock release script deletes the key only if the token matches")
    func release() {
        let text = """
            local token = redis.call('get', KEYS[1])
            if not token or token ~= ARGV[1] then return 0 end
            redis.call('del', KEYS[1])
            return 1
            """
        _ = client.call("SET", "lock", "me")
        #expect(client.call("EVAL", text, "1", "lock", "you") == ":0\r\n")
        let name = SHA1.hexDigest(of: Array(text.utf8))
        #expect(client.call("EVALSHA", name, "1", "lock", "me") == ":1\r\n")
        #expect(client.call("GET", "lock") == "$-1\r\n")
        #expect(client.call("SCRIPT", "EXISTS", name, "x") == "*2\r\n:1\r\n:0\r\n")
        #expect(client.call("SCRIPT", "FLUSH") == "+OK\r\n")
        #expect(client.call("EVALSHA", name, "1", "lock", "me").hasPrefix("-NOSCRIPT"))
        #expect(client.call("SCRIPT", "LOAD", text) == "$40\r\n\(name)\r\n")
    }

    @Test("script errors keep their error code, and invalid Lua is rejected")
    func errors() {
        let text = "return redis.call('xreadgroup', 'group', 'g', 'me', 'streams', KEYS[1], '>')"
        #expect(client.call("EVAL", text, "1", "k").hasPrefix("-NOGROUP "))
        #expect(client.call("EVAL", "error('odd')", "1", "k").hasPrefix("-ERR "))
        #expect(client.call("EVAL", "error({err = 'MINE x'})", "1", "k") == "-MINE x\r\n")
        let strict = "#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 1)"
        #expect(client.call("EVAL", strict, "1", "k").hasPrefix("-ERR Write commands"))
        let rejection = client.call("SCRIPT", "LOAD", "return (")
        #expect(
            rejection.hasPrefix("-ERR Error compiling script")
                && rejection.contains("user_script:1"))
    }

    @Test("DBSIZE and KEYS in a script see the script's own writes")
    func names() {
        _ = client.call("SET", "old", "1")
        _ = client.call("SET", "kept", "1")
        let text = """
            redis.call('set', 'new', 1)
            redis.call('del', 'old')
            return {redis.call('dbsize'), redis.call('keys', '*'), redis.call('keys', 'n*')}
            """
        #expect(
            client.call("EVAL", text, "0")
                == "*3\r\n:2\r\n*2\r\n$4\r\nkept\r\n$3\r\nnew\r\n*1\r\n$3\r\nnew\r\n")
    }

    @Test("a fixed-window rate limiter sets the expiry only on the first hit")
    func window() {
        let text = """
            local hits = redis.call('INCRBY', KEYS[1], tonumber(ARGV[1]))
            if tonumber(hits) == tonumber(ARGV[1]) then redis.call('EXPIRE', KEYS[1], ARGV[2]) end
            return hits
            """
        #expect(client.call("EVAL", text, "1", "limit", "2", "60") == ":2\r\n")
        #expect(client.call("EVAL", text, "1", "limit", "2", "90") == ":4\r\n")
        #expect(client.call("TTL", "limit") == ":60\r\n")
    }

    @Test(
        "values convert between Lua and RESP as in Redis",
        arguments: [
            ("return 3.99", ":3\r\n"), ("return -3.99", ":-3\r\n"), ("return 'x'", "$1\r\nx\r\n"),
            ("return nil", "$-1\r\n"), ("return false", "$-1\r\n"), ("return true", ":1\r\n"),
            ("return {1, 'a', nil, 2}", "*2\r\n:1\r\n$1\r\na\r\n"),
            ("return {ok='fine'}", "+fine\r\n"),
            ("return {err='ERR my own'}", "-ERR my own\r\n"), ("return {}", "*0\r\n"),
            ("return redis.call('set', KEYS[1], 'v')", "+OK\r\n"),
            ("return redis.call('get', KEYS[1]) == false", ":1\r\n"),
            ("return redis.status_reply('hi')", "+hi\r\n"), ("return #ARGV", ":1\r\n"),
            ("return redis.replicate_commands()", ":1\r\n"),
            (
                "return redis.pcall('incr', KEYS[1], 'x', 'y')",
                "-ERR wrong number of arguments for 'incr' command\r\n"
            ),
            ("#!lua flags=no-writes\nreturn 5", ":5\r\n"),
            ("return redis.REDIS_VERSION_NUM >= 0x070000", ":1\r\n"),
            ("return loadstring('return 2 + 3')()", ":5\r\n"),
            ("return loadstring('\\27Lua')", "$-1\r\n"),
            ("return redis.sha1hex('')", "$40\r\nda39a3ee5e6b4b0d3255bfef95601890afd80709\r\n"),
            ("return cjson.encode({a={1,2.5,'x'}})", "$17\r\n{\"a\":[1,2.5,\"x\"]}\r\n"),
            ("return cjson.decode('[1,{\"b\":\"y\"}]')[2].b", "$1\r\ny\r\n"),
            (
                "return cmsgpack.pack(1, 'a', {1}, {b=2})",
                "$9\r\n\u{1}\u{fffd}a\u{fffd}\u{1}\u{fffd}\u{fffd}b\u{2}\r\n"
            ),
            (
                "return {cmsgpack.unpack(cmsgpack.pack(1, 'a', {3}, {b=2}))}",
                "*4\r\n:1\r\n$1\r\na\r\n*1\r\n:3\r\n*0\r\n"
            ),
            ("return cmsgpack.unpack(cmsgpack.pack({a={b={1,2}}})).a.b[2]", ":2\r\n"),
            ("return cmsgpack.unpack('\\221')", "-ERR cmsgpack.unpack: msgpack is truncated\r\n"),
            (
                "redis.call('set', KEYS[1], 1700000000123456) return redis.call('get', KEYS[1])",
                "$16\r\n1700000000123456\r\n"
            ),
            ("return KEYS[1] .. ARGV[1]", "$2\r\nka\r\n"), ("return ARGV[2]", "$-1\r\n"),
            ("return redis.call('set', KEYS[1], 'v', 'NX')['ok']", "$2\r\nOK\r\n"),
        ])
    func conversions(_ text: String, _ reply: String) {
        #expect(client.call("EVAL", text, "1", "k", "a") == reply)
    }

    @Test(
        "RESP3 types and partial unpacking work as in Valkey",
        arguments: [
            ("return {double=1.5}", "$3\r\n1.5\r\n"), ("return {big_number='12'}", "$2\r\n12\r\n"),
            ("return {double=0/0}", "$3\r\nnan\r\n"),
            ("return {map={a=1}}", "*2\r\n$1\r\na\r\n:1\r\n"),
            ("return {set={a=true}}", "*1\r\n$1\r\na\r\n"),
            ("return {verbatim_string={format='txt', string='hi'}}", "$2\r\nhi\r\n"),
            ("redis.setresp(3) return type(redis.call('get', 'none'))", "$3\r\nnil\r\n"),
            ("redis.setresp(3) return redis.call('hgetall', 'h').map.a", "$1\r\nb\r\n"),
            ("redis.setresp(3) return redis.call('smembers', 's').set.a", ":1\r\n"),
            ("redis.setresp(3) return redis.call('zscore', 'z', 'a').double * 2", ":3\r\n"),
            ("redis.setresp(3) return #redis.call('zrange', 'z', 0, 0, 'withscores')", ":1\r\n"),
            ("redis.setresp(3) return false", ":0\r\n"),
            ("redis.setresp(4)", "-ERR RESP version must be 2 or 3.\r\n"),
            ("return {cmsgpack.unpack_one(cmsgpack.pack(7, 8))}", "*2\r\n:1\r\n:7\r\n"),
            ("return {cmsgpack.unpack_one(cmsgpack.pack(7, 8), 1)}", "*2\r\n:-1\r\n:8\r\n"),
            ("return {cmsgpack.unpack_one(cmsgpack.pack(7, 8), 2)}", "*1\r\n:-1\r\n"),
            ("return (cmsgpack.unpack_limit(cmsgpack.pack({1}, 'a', 9), 2))", ":4\r\n"),
        ])
    func typedValues(_ text: String, _ reply: String) {
        for command in [["HSET", "h", "a", "b"], ["SADD", "s", "a"], ["ZADD", "z", "1.5", "a"]] {
            _ = client.complete(command)
        }
        #expect(client.complete(["EVAL", text, "0"]) == reply)
    }

    @Test("an undefined global is an error", arguments: ["return typo", "typo = 1"])
    func globals(_ text: String) {
        let reply = client.call("EVAL", text, "0")
        #expect(reply.hasPrefix("-ERR") && reply.contains("global variable 'typo'"))
    }

    @Test(
        "numbers reach commands in the form that Valkey 9.1 gives them",
        arguments: [
            ("0.005", "0.005"), ("0.1 + 0.2", "0.30000000000000004"), ("1e-6", "0.000001"),
            ("1e-7", "1e-7"), ("1.234e-5", "1.234e-5"), ("4e18", "4000000000000000000"),
            ("5e18", "5e+18"), ("2^63", "9223372036854776000"), ("1.5e300", "1.5e+300"),
            ("-0.0", "0"), ("-2.5", "-2.5"), ("-1/0", "-inf"), ("'1.50'", "1.50"),
        ])
    func numbers(_ number: String, _ text: String) {
        #expect(
            client.call("EVAL", "return redis.call('echo', \(number))", "0")
                == "$\(text.count)\r\n\(text)\r\n")
    }

    @Test(
        "a failing or runaway script terminates and changes nothing", .long,
        arguments: [
            "redis.call('set', KEYS[1], 'x') error('stop')", "while true do end",
            "while true do pcall(function() while true do end end) end",
            "while true do coroutine.wrap(function() for i = 1, 1e9 do end end)() end",
            "local t = {} for i = 1, 9 do t[i] = t end return cmsgpack.pack(t)",
            "local t, s = {}, ('x'):rep(1e6) for i = 1, 1e5 do t[i] = s end return cjson.encode(t)",
            "redis.call('set', KEYS[1], 'x') redis.call('nonsense', KEYS[1])",
            "redis.call('set', 'other', 'x') error('stop')", "redis.call()",
            "redis.call({})", "return (",
            "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1000) .. i end", "os.exit()",
            "io.open('x')",
            "return require('os')", "string.dump(function() end)",
            "local t = {} t[1] = t t[2] = t t[3] = t t[4] = t return t", "\u{1b}Lua",
            "local function f() return f() + 1 end return f()", "return ('x'):rep(1e9)",
        ])
    func failures(_ text: String) {
        _ = client.call("SET", "k", "old")
        let reply = client.call("EVAL", text, "1", "k")
        #expect(reply.hasPrefix("-") || reply.hasPrefix("*"), "\(reply.prefix(80))")
        #expect(client.call("GET", "k") == "$3\r\nold\r\n")
    }

    @Test(
        "a script that returns an error reply writes exactly once",
        arguments: [
            "redis.error_reply('BUSY later')", "redis.pcall('nonsense')",
            "{err = 'ERR the script needs a transaction'}",
        ], [["0"], ["1", "n"], ["2", "n", "other"]])
    func errorReplyKeepsWrites(_ result: String, _ keys: [String]) {
        let command = ["EVAL", "redis.call('incr', 'n') return \(result)"] + keys
        #expect(client.complete(command).hasPrefix("-"))
        #expect(client.call("GET", "n") == "$1\r\n1\r\n")
        for queued in [["WATCH", "n"], ["MULTI"], command] { _ = client.complete(queued) }
        #expect(client.complete(["EXEC"]).hasPrefix("*1\r\n-"))
        #expect(client.call("GET", "n") == "$1\r\n2\r\n")
    }

    @Test(
        "PUBLISH in a script counts the subscribers of all nodes and is sent once",
        arguments: [["0"], ["1", "n"], ["2", "n", "other"]])
    func publishCounts(_ keys: [String]) {
        let cluster = ThreeNodeCluster()
        _ = TestRedisClient(cluster.nodes[0], id: 10).call("SUBSCRIBE", "news")
        _ = TestRedisClient(cluster.nodes[1]).call("SUBSCRIBE", "news", "sport")
        _ = TestRedisClient(cluster.nodes[2]).call("PSUBSCRIBE", "n*", "x*")
        let text = "return redis.call('incrby', 'n', redis.call('publish', 'news', 'x'))"
        let (reply, frames) = cluster.call([["EVAL", text] + keys])
        #expect(reply == ":3\r\n")
        #expect(frames[.publish] == 2)
    }

    @Test("a script whose channel depends on the subscriber counts terminates")
    func changingChannels() {
        _ = TestRedisClient(client.test, id: 10).call("PSUBSCRIBE", "*")
        let text = "local n = 0 while redis.call('publish', n, 'x') > 0 do n = n + 1 end return n"
        #expect(client.call("EVAL", text, "0") == ":3\r\n")
    }

    @Test("a script with thousands of undeclared keys needs only a few reruns", .long)
    func manyKeys() {
        _ = client.call("SET", "n1", "5")
        let text = """
            local sum = 0
            for i = 1, 3000 do
              local old = redis.call('get', 'n' .. i)
              redis.call('set', 'n' .. i, (old or 0) + i)
              sum = sum + i
            end
            return sum
            """
        #expect(client.complete(["EVAL", text, "0"]) == ":4501500\r\n")
        #expect(client.complete(["MGET", "n1", "n3000"]) == "*2\r\n$1\r\n6\r\n$4\r\n3000\r\n")
    }

    @Test("a failed multi-key command has no effect")
    func failedCommand() {
        _ = client.complete(["XGROUP", "CREATE", "s1", "g", "0", "MKSTREAM"])
        _ = client.call("XADD", "s1", "1-0", "a", "b")
        let read = ["XREADGROUP", "GROUP", "g", "me", "STREAMS", "s1"]
        #expect(client.complete(read + ["s2", ">", ">"]).hasPrefix("-NOGROUP"))
        #expect(client.complete(read + [">"]).contains("1-0"))
    }

    @Test("a script can run in a transaction with WATCH")
    func watched() {
        _ = client.complete(["WATCH", "a"])
        _ = client.call("MULTI")
        _ = client.call("SET", "a", "5")
        _ = client.call("EVAL", "return redis.call('incr', KEYS[1])", "1", "a")
        #expect(client.complete(["EXEC"]) == "*2\r\n+OK\r\n:6\r\n")
    }

    @Test("a script can access several keys, including undeclared ones")
    func severalKeys() {
        #expect(client.call("EVAL", "return 1", "0") == ":1\r\n")
        _ = client.call("MSET", "a", "1", "b", "2")
        let sum = "return redis.call('get', KEYS[1]) + redis.call('get', KEYS[2])"
        #expect(client.call("EVAL", sum, "2", "a", "b") == ":3\r\n")
        #expect(client.call("EVAL", "return redis.call('get', 'b')", "1", "a") == "$1\r\n2\r\n")
        let clear = "for _, key in ipairs(redis.call('keys', '*')) do redis.call('del', key) end"
        #expect(client.complete(["EVAL", clear, "0"]) == "$-1\r\n")
        #expect(client.call("EXISTS", "a", "b") == ":0\r\n")
    }

    @Test("SCAN in a script returns 1,000 keys per call and a cursor", .long)
    func scans() {
        for start in stride(from: 0, to: 2500, by: 500) {
            let pairs = (start..<start + 500).flatMap { ["job:\($0)", "x"] }
            _ = client.complete(["MSET"] + pairs)
        }
        var cursor = "0"
        var found = Set<String>()
        var calls = 0
        repeat {
            let scan = "return redis.call('scan', ARGV[1], 'COUNT', 10)"
            let lines = client.complete(["EVAL", scan, "0", cursor]).split(separator: "\r\n")
                .map(String.init)
            cursor = lines[2]
            found.formUnion(lines.filter { $0.hasPrefix("job:") })
            calls += 1
        } while cursor != "0"
        #expect(found.count == 2500)
        #expect(calls == 3)
    }

    @Test("a script resolves key names in the selected database, including computed names")
    func databases() {
        _ = client.call("SET", "a", "0")
        _ = client.call("SELECT", "1")
        let own = "redis.call('set', KEYS[1] .. ':job', ARGV[1]) return KEYS[1]"
        #expect(client.call("EVAL", own, "1", "a", "x") == "$1\r\na\r\n")
        #expect(client.call("GET", "a:job") == "$1\r\nx\r\n")
        #expect(client.call("GET", "a") == "$-1\r\n")
        let listed = "$5\r\na:job\r\n"
        #expect(
            client.complete(["EVAL", "return redis.call('keys', '*')", "0"]) == "*1\r\n" + listed)
        #expect(
            client.complete(["EVAL", "return redis.call('scan', 0, 'MATCH', 'a*')[2]", "0"])
                == "*1\r\n" + listed)
        #expect(client.complete(["EVAL", "return redis.call('randomkey')", "0"]) == listed)
        _ = client.call("RPUSH", "list", "x")
        #expect(
            client.complete(["EVAL", "return redis.call('blpop', 'list', 0)", "0"])
                == "*2\r\n$4\r\nlist\r\n$1\r\nx\r\n")
        // A script queued by MULTI keeps its database.
        _ = client.call("MULTI")
        _ = client.call("EVAL", own, "1", "b", "y")
        _ = client.call("GET", "b:job")
        #expect(client.complete(["EXEC"]) == "*2\r\n$1\r\nb\r\n$1\r\ny\r\n")
        _ = client.call("SELECT", "0")
        #expect(client.complete(["EVAL", "return redis.call('dbsize')", "0"]) == ":1\r\n")
        #expect(client.call("GET", "a") == "$1\r\n0\r\n")
    }

    @Test(
        "EVAL_RO rejects write commands",
        arguments: ["redis.call('set', KEYS[1], 'x')", "redis.call('del', 'k')"])
    func readOnly(_ text: String) {
        _ = client.call("SET", "k", "old")
        #expect(client.call("EVAL_RO", text, "1", "k").hasPrefix("-ERR Write commands are not"))
        #expect(
            client.call("EVAL_RO", "return redis.call('get', KEYS[1])", "1", "k").hasSuffix(
                "old\r\n")
        )
    }

    @Test("EVAL validates the number of keys")
    func keyCount() {
        #expect(client.call("EVAL", "return 1", "2", "a").hasPrefix("-ERR Number of keys"))
        #expect(client.call("EVAL", "return 1", "x", "a").hasPrefix("-ERR value is not"))
    }
}
