import GrepvineNodeCore
import TestSupport
import Testing

@testable import NodeTestSupport

/// Tests the sandbox's guards (docs/design/data-types.md). Every script here is harmless without
/// its guard too.
@Suite("The Lua sandbox")
struct SandboxTests {
    private let client = TestRedisClient(TestNode())

    private func run(_ script: String) -> String { client.call("EVAL", script, "0") }

    @Test("scripts see only the listed globals")
    func globals() {
        let names = """
            ARGV KEYS _G _VERSION assert bit cjson cmsgpack coroutine error getmetatable ipairs \
            loadstring math next os pairs pcall rawequal rawget rawset redis select server \
            setmetatable string struct table tonumber tostring type unpack xpcall
            """
        let script = """
            local names = {}
            for name in pairs(_G) do names[#names + 1] = name end
            table.sort(names)
            return {ok = table.concat(names, ' ')}
            """
        #expect(run(script) == "+\(names)\r\n")
    }

    @Test(
        "guarded functions keep their results",
        arguments: [
            ("{unpack({1, 2, 3}, 2)}", "*2\r\n:2\r\n:3\r\n"),
            ("select('#', unpack({}, -1, 1))", ":3\r\n"),
            ("{('a-b'):find('%-(b)')}", "*3\r\n:2\r\n:3\r\n$1\r\nb\r\n"),
            ("(('aXb'):gsub('%u+', '.'))", "$3\r\na.b\r\n"),
            ("('x 12'):gmatch('%d+')()", "$2\r\n12\r\n"),
            ("('-'):rep(2000):find(('-'):rep(2000), 1, true)", ":1\r\n"),
            ("{xpcall(function() return 4, 5 end, error)}", "*3\r\n:1\r\n:4\r\n:5\r\n"),
            (
                "{xpcall(function() error({7}) end, function(e) return e[1] + 1 end)}",
                "*2\r\n$-1\r\n:8\r\n"
            ),
            ("math.random(5, 5) + math.random(1) + math.floor(math.random())", ":6\r\n"),
            ("select(2, loadstring('(', '=name')):sub(1, 5)", "$5\r\nname:\r\n"),
        ])
    func results(_ expression: String, _ reply: String) {
        #expect(run("return \(expression)") == reply)
    }

    @Test(
        "arguments beyond a guard's limit are errors",
        arguments: [
            ("unpack({}, 1e9, 1e9)", "index of unpack is out of range"),
            ("unpack({}, -1e9, -1e9)", "index of unpack is out of range"),
            ("math.random(2, 1)", "interval is empty"),
            ("redis.call('exists', s, s, s, s, s, s, s, s, s)", "exceeds the size"),
        ]
            + ["find", "match", "gmatch"].map {
                ("string.\($0)('', ('a?'):rep(1001))", "pattern too complex")
            } + [("string.gsub('', ('a?'):rep(1001), '')", "pattern too complex")])
    func limits(_ expression: String, _ message: String) {
        let reply = run("local s = ('x'):rep(4096):rep(1024) return \(expression)")
        #expect(reply.hasPrefix("-ERR") && reply.contains(message), "\(reply.prefix(200))")
    }

    @Test("an error handler runs once, after the stack has unwound")
    func errorHandler() {
        let script = "return select(2, xpcall(error, function() error('second', 0) end))"
        #expect(run(script) == "$6\r\nsecond\r\n")
    }

    @Test("the memory limit stays in force when the arguments alone exceed it", .long)
    func memoryLimit() {
        let arguments = (0..<5).map { String(repeating: "\($0)", count: 7 << 20) }
        let reply = client.complete(["EVAL", "return {}", "0"] + arguments)
        #expect(reply.hasPrefix("-"), "\(reply.prefix(200))")
    }

    @Test("a reply that repeats one string is bounded, and its script writes nothing")
    func replySize() {
        let client = TestRedisClient(TestNode { $0.limits.maxClientMemory = 64 << 20 })
        let script = """
            redis.call('set', 'k', 'v')
            local s, t = ('x'):rep(1024):rep(1024), {}
            for i = 1, 65 do t[i] = s end
            return t
            """
        let reply = client.call("EVAL", script, "0")
        #expect(reply.hasPrefix("-ERR script reply exceeds the limit of 67108864 bytes"))
        #expect(client.call("EXISTS", "k") == ":0\r\n")
    }

    /// Describes everything that a script can reach from its globals and from strings.
    private static let snapshot = """
        local lines, seen = {}, {}
        local function visit(path, value)
          lines[#lines + 1] = path .. ':' .. type(value)
          if type(value) ~= 'table' or seen[value] then return end
          seen[value] = true
          for key, item in pairs(value) do visit(path .. '.' .. tostring(key), item) end
          lines[#lines + 1] = path .. tostring(select(2, pcall(function() return value[1] end)))
        end
        visit('', _G)
        visit('meta', getmetatable(''))
        table.sort(lines)
        return {redis.sha1hex(table.concat(lines)), ('a'):len(), cjson.encode(1.23456),
          tostring(pcall(cjson.encode, 1/0)), type(redis.call('get', 'none')), #KEYS, #ARGV}
        """

    @Test(
        "a script's changes to libraries and metatables do not reach the next script",
        arguments: [
            "getmetatable('').__index = {}", "getmetatable('').__index.len = nil",
            "redis.sha1hex = nil", "server.extra = 1", "rawset(_G, 'left', 1)", "type = nil",
            "_G._G.string = 1", "rawset(math, 'pi', 'x').e = 1", "table.insert(table, 1)",
            "table.insert(_G, 1)", "pcall(setmetatable, bit, {})", "KEYS[1], ARGV[1] = 'a', 'b'",
            "select(2, pairs(os)).clock = nil", "rawget(_G, 'struct').pack = nil",
            "for _, t in next, _G do if type(t) == 'table' then rawset(t, 'x', 1) end end",
            "loadstring('cmsgpack.pack = nil')()", "cjson.encode_number_precision(2)",
            "coroutine.wrap(function() coroutine.yield = 1 end)()", "redis.setresp(3)",
            "cjson.encode_invalid_numbers(true)",
        ])
    func isolation(_ change: String) {
        let before = run(Self.snapshot)
        #expect(before.hasPrefix("*7"), "\(before)")
        #expect(run(change) == "$-1\r\n")
        #expect(run(Self.snapshot) == before)
    }

    @Test("a script sees its own changes to a library")
    func ownChanges() {
        #expect(
            run("string.twice = function(s) return #s * 2 end return ('ab'):twice()") == ":4\r\n")
    }

    @Test("each run gets the full limits, whatever earlier runs have used")
    func limitsPerRun() {
        let script = "local s = ('x'):rep(1024):rep(2048) for i = 1, 6e6 do end return #s"
        for _ in 0..<5 { #expect(run(script) == ":2097152\r\n") }
    }

    @Test("a script's seed does not determine the random numbers of the next script")
    func randomNumbers() {
        let draw = "return {math.random(1e9), math.random(1e9)}"
        #expect(run("math.randomseed(1) \(draw)") == run("math.randomseed(1) \(draw)"))
        let draws = (0..<2).map { _ in
            _ = run("math.randomseed(1)")
            return run(draw)
        }
        #expect(draws[0] != draws[1])
    }
}
