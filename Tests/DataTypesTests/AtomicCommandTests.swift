import GrepvineDataTypes
import GrepvineDistCore
import Testing

/// Checks the reply and resulting value of atomic commands against Redis's behaviour.
@Suite("Atomic commands on one value")
struct AtomicCommandTests {
    private static let now = GrepvineTime(milliseconds: 1_000_000)

    /// Applies the commands in order and returns the last reply and the resulting value.
    private static func apply(
        _ commands: String..., to text: String? = nil, limit: Int = 100
    ) -> (reply: CommandReply, value: StoredValue?) {
        var value = text.map { StoredValue(Array($0.utf8)) }
        var reply = CommandReply.null
        for command in commands {
            let arguments = command.split(separator: " ").map { Array($0.utf8) }
            reply = AtomicCommand(arguments).apply(
                to: &value, AtomicCommand.Context(now: now, maxValueSize: limit))
        }
        return (reply, value)
    }

    @Test("pushes to a parsed or unparsed list keep their order and respect the size limit")
    func growsInPlace() {
        for isParsed in [false, true] {
            var value = Self.apply("rpush a b").value
            let context = AtomicCommand.Context(now: Self.now, maxValueSize: 40)
            var replies: [CommandReply] = []
            for line in ["rpush c d", "lpush e f", "rpush \(String(repeating: "x", count: 40))"] {
                if isParsed { value?.parse(context) }
                let command = AtomicCommand(line.split(separator: " ").map { Array($0.utf8) })
                replies.append(command.apply(to: &value, context))
            }
            #expect(replies.prefix(2) == [.integer(4), .integer(6)])
            guard case .error = replies[2] else {
                Issue.record("\(replies[2])")
                return
            }
            let all = AtomicCommand("lrange", "0", "-1").apply(to: &value, context)
            #expect(all == .array("feabcd".map { .text(String($0)) }))
        }
        var text: StoredValue? = StoredValue(Array("x".utf8))
        let reply = AtomicCommand("rpush", "a").apply(
            to: &text, AtomicCommand.Context(now: Self.now, maxValueSize: 40))
        guard case .error = reply else {
            Issue.record("RPUSH on a string did not fail")
            return
        }
    }

    @Test(
        "counter commands reply with the new value and store it",
        arguments: [
            ("incr", nil, CommandReply.integer(1), "1"), ("incr", "41", .integer(42), "42"),
            ("decrby 5", "3", .integer(-2), "-2"), ("incrby -7", "7", .integer(0), "0"),
            ("incrbyfloat 0.1", "10.5", .text("10.6"), "10.6"),
            ("incrbyfloat 0.2", "0.1", .text("0.3"), "0.3"),
            ("incrbyfloat 0.5", "1e17", .text("100000000000000000.5"), "100000000000000000.5"),
            (
                "incrbyfloat 1", "9223372036854775807", .text("9223372036854776000"),
                "9223372036854776000"
            ),
            ("incrbyfloat 200", "3.0e3", .text("3200"), "3200"),
            ("incrbyfloat 1e20", "0", .text("100000000000000000000"), "100000000000000000000"),
            ("incrbyfloat -0.00001", "0", .text("-0.00001"), "-0.00001"),
        ])
    func counters(_ command: String, _ before: String?, _ reply: CommandReply, _ after: String) {
        let result = Self.apply(command, to: before)
        #expect(result.reply == reply)
        #expect(result.value?.bytes == Array(after.utf8))
    }

    @Test(
        "an invalid number or an overflow fails and leaves the value unchanged",
        arguments: [
            ("incr", "ten"), ("incr", " 1"), ("incr", "01"), ("incr", "+1"), ("incr", "1.0"),
            ("incr", "9223372036854775807"), ("decrby 1", "-9223372036854775808"),
            ("incrby x", "1"),
            ("decrby -9223372036854775808", "0"), ("incrbyfloat nan", "1"),
            ("incrbyfloat inf", "1"),
            ("incrbyfloat 1e308", "1.7e308"), ("incrby", "1"),
        ])
    func badNumbers(_ command: String, _ before: String) {
        let result = Self.apply(command, to: before)
        guard case .error = result.reply else {
            Issue.record("\(command) on \(before) answered \(result.reply)")
            return
        }
        #expect(result.value?.bytes == Array(before.utf8))
    }

    @Test(
        "conditional SET and its variants write only if the condition holds",
        arguments: [
            ("set new NX", nil as String?, CommandReply.ok, "new" as String?),
            ("set new NX", "old", .null, "old"),
            ("set new XX", nil, .null, nil), ("set new xx", "old", .ok, "new"),
            ("set new IFEQ old", "old", .ok, "new"), ("set new IFEQ other", "old", .null, "old"),
            ("set new IFEQ old", nil, .null, nil), ("set new GET", "old", .text("old"), "new"),
            ("set new GET", nil, .null, "new"), ("set new NX GET", "old", .text("old"), "old"),
            ("setnx new", "old", .integer(0), "old"), ("setnx new", nil, .integer(1), "new"),
            ("getset new", "old", .text("old"), "new"), ("getdel", "old", .text("old"), nil),
            ("delifeq old", "old", .integer(1), nil), ("delifeq other", "old", .integer(0), "old"),
        ])
    func conditions(_ command: String, _ before: String?, _ reply: CommandReply, _ after: String?) {
        let result = Self.apply(command, to: before)
        #expect(result.reply == reply)
        #expect(result.value?.bytes == after.map { Array($0.utf8) })
    }

    @Test(
        "invalid or conflicting options fail and leave the value unchanged",
        arguments: [
            "set new NX XX", "set new NX IFEQ old", "set new EX 1 PX 1", "set new KEEPTTL EX 1",
            "set new EX", "set new EX 0", "set new EX -1", "set new PX 9223372036854775807",
            "set new EX 9223372036854775807", "set new IFEQ", "set new FOO", "expire 1 NX GT",
            "expire 1 GT LT", "expire 1 SOON", "expire x", "getex EX", "getex PERSIST 1",
            "getex EX 1 EX", "getex EX 1 PX 2", "getex EX 1 PERSIST", "setrange -1 x",
            "setrange 4000000000 x", "setrange 99 xx", "getrange 0", "nonsense",
        ])
    func badOptions(_ command: String) {
        let result = Self.apply(command, to: "old")
        guard case .error = result.reply else {
            Issue.record("\(command) answered \(result.reply)")
            return
        }
        #expect(result.value?.bytes == Array("old".utf8))
    }

    @Test(
        "expiry commands and options set the expected expiry time",
        arguments: [
            ("expire 10", CommandReply.integer(1), 1_010_000 as Int64?),
            ("pexpire 10 NX", .integer(1), 1_000_010), ("expire 10 XX", .integer(0), nil),
            ("expire 10 GT", .integer(0), nil), ("expire 10 LT", .integer(1), 1_010_000),
            ("expireat 2000", .integer(1), 2_000_000),
            ("pexpireat 1000001", .integer(1), 1_000_001),
            ("persist", .integer(0), nil), ("getex PX 5", .text("old"), 1_000_005),
            ("getex EX 1 EX 20", .text("old"), 1_020_000),
            ("getex PERSIST PERSIST", .text("old"), nil),
            ("set new EX 1 EX 2", .ok, 1_002_000), ("set new EX x EX 2", .ok, 1_002_000),
            ("set new EX 2", .ok, 1_002_000), ("setex 2 new", .ok, 1_002_000),
            ("psetex 2 new", .ok, 1_000_002), ("set new NX PX 30000", .null, nil),
        ])
    func expiration(_ command: String, _ reply: CommandReply, _ expiry: Int64?) {
        let result = Self.apply(command, to: "old")
        #expect(result.reply == reply)
        #expect(result.value?.expiry == expiry.map { GrepvineTime(milliseconds: $0) })
    }

    @Test("INCR, APPEND and KEEPTTL preserve the TTL; SET and GETSET clear it")
    func preservesTTL() {
        let end = GrepvineTime(milliseconds: 1_010_000)
        #expect(Self.apply("expire 10", "incr", to: "1").value?.expiry == end)
        #expect(Self.apply("expire 10", "append x", to: "1").value?.expiry == end)
        #expect(Self.apply("expire 10", "set 2 KEEPTTL", to: "1").value?.expiry == end)
        #expect(Self.apply("expire 10", "set 2", to: "1").value?.expiry == nil)
        #expect(Self.apply("expire 10", "getset 2", to: "1").value?.expiry == nil)
        #expect(Self.apply("expire 10", "persist", to: "1").value?.expiry == nil)
        #expect(Self.apply("expire 10", "expire 20 LT", to: "1").value?.expiry == end)
        #expect(Self.apply("expire 10", "ttl", to: "1").reply == .integer(10))
        #expect(Self.apply("expire 0", to: "1").value == nil)
        #expect(Self.apply("expireat 1", to: "1").reply == .integer(1))
    }

    @Test(
        "GETRANGE clamps its offsets to the value",
        arguments: [
            ("getrange 0 2", "hel"), ("getrange -3 -1", "llo"), ("getrange 3 100", "lo"),
            ("getrange 4 2", ""), ("getrange -100 0", "h"), ("getrange 9 12", ""),
            ("getrange 0 -100", "h"), ("getrange -100 -100", "h"), ("getrange -100 -101", ""),
            ("getrange -9223372036854775808 9223372036854775807", "hello"),
        ])
    func ranges(_ command: String, _ part: String) {
        #expect(Self.apply(command, to: "hello").reply == .text(part))
    }

    @Test("SETRANGE and APPEND grow a value up to the size limit")
    func growth() {
        let zeroes = Self.apply("setrange 3 x", to: "a")
        #expect(zeroes.reply == .integer(4))
        #expect(zeroes.value?.bytes == [97, 0, 0, 120])
        #expect(Self.apply("append lo", to: "hel").reply == .integer(5))
        let long = Self.apply("append lo", to: "hel", limit: 4)
        #expect(long.value?.bytes == Array("hel".utf8))
        guard case .error(let text, .tooLarge) = long.reply else {
            Issue.record("\(long.reply)")
            return
        }
        #expect(text.contains("the limit is 4"))
    }
}
