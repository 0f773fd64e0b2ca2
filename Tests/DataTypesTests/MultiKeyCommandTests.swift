import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

/// Checks the replies and stored values of multi-key commands against Redis's behaviour.
@Suite("Multi-key commands")
struct MultiKeyCommandTests {
    private static let now = GrepvineTime(milliseconds: 1_000_000)

    /// Runs semicolon-separated commands, one second apart, on the initially absent keys `a` to `e`
    /// and returns the replies.
    private static func replies(_ commands: String) -> [String] {
        var values: [GrepvineKey: StoredValue?] = [:]
        for key in ["a", "b", "c", "d", "e"] as [GrepvineKey] { values[key] = .some(nil) }
        var time = now
        return commands.split(separator: ";").map { command in
            var transaction = TransactionContext(
                TransactionInputs(values), AtomicCommand.Context(now: time, maxValueSize: 10_000))
            let reply = transaction.perform(
                ArgumentVector(command.split(separator: " ").map { Array($0.utf8) }))
            #expect(transaction.missingInput == nil)
            values = transaction.values(after: values)
            time = time + .seconds(1)
            return reply.text()
        }
    }

    /// Returns the moves of a block on the strings `a` and `b`, the set `s` and absent keys.
    private static func moves(of commands: String) -> [String] {
        var values: [GrepvineKey: StoredValue?] = [
            "a": StoredValue(Array("1".utf8)), "b": StoredValue(Array("1".utf8)),
            "s": StoredValue(Array("1\n".utf8), .set),
        ]
        for name in ["c", "d"] + (100..<400).map({ "k\($0)" }) {
            values[GrepvineKey(Array(name.utf8))] = .some(nil)
        }
        var transaction = TransactionContext(
            TransactionInputs(values), AtomicCommand.Context(now: now, maxValueSize: 10_000))
        _ = transaction.inferringMoves { block in
            for command in commands.split(separator: ";") {
                _ = block.perform(
                    ArgumentVector(command.split(separator: " ").map { Array($0.utf8) }))
            }
            return .ok
        }
        #expect(transaction.missingInput == nil)
        return transaction.moves.map {
            String(decoding: $0.source.bytes + $0.destination.bytes, as: UTF8.self)
        }
    }

    @Test(
        "a key that a block deletes has moved to the keys that it fills with such a value",
        arguments: [
            ("SET c 1;DEL a", "ac"), ("GETDEL a;SET d 1;SADD c 1", "ad"), ("COPY a c", "ac"),
            ("SUNIONSTORE c s;DEL s;SET d 1", "sc"), ("RENAME a c;RENAME b d", "ac bd"),
            ("RENAME a c;SET d 1;DEL c", "ac cd"), ("DEL a b;MSET c 1 d 1", "ac ad bc bd"),
            ("DEL a;SET a 1;SET c 1", ""), ("DEL c;SET d 1", ""), ("DEL a;SET c 2", ""),
            ("SADD c 1;DEL c;SADD s 2", ""),
        ])
    func inferredMoves(_ commands: String, _ expected: String) {
        #expect(Self.moves(of: commands).joined(separator: " ") == expected)
    }

    @Test("the moves of a block with many keys are linear in their number")
    func manyInferredMoves() {
        let writes = (100..<400).map { "SET k\($0) 1" }.joined(separator: ";")
        let expected = (101..<400).map { "k100k\($0)" } + ["ak100", "bk100"]
        #expect(Self.moves(of: writes + ";DEL a b") == expected)
    }

    @Test(
        "each command may process a limited number of elements, counting repeated keys",
        arguments: [
            ("SUNION a a", "SUNION a a a"), ("ZINTER 2 a a", "ZINTER 3 a a a"),
            ("BITOP OR c b b", "BITOP OR c b b b"), ("SORT a GET #", "SORT a GET # GET #"),
        ])
    func inputLimit(_ allowed: String, _ refused: String) {
        let values: [GrepvineKey: StoredValue?] = [
            "a": StoredValue(Array("1\n2\n".utf8), .set),
            "b": StoredValue([UInt8](repeating: 1, count: 2048)), "c": nil,
        ]
        var transaction = TransactionContext(
            TransactionInputs(values), AtomicCommand.Context(now: Self.now, maxValueSize: 10_000))
        transaction.maxInputCount = 4
        for command in [refused, allowed] {
            let reply = transaction.perform(
                ArgumentVector(command.split(separator: " ").map { Array($0.utf8) }))
            #expect(reply.text().contains("the limit is 4") == (command == refused))
        }
    }

    @Test(
        "a member's line is the same with and without an intermediate element",
        arguments: ["", "a", "a\tb\\"], [0, 7, -7, 0.5, 1e15, Double.infinity])
    func memberLine(_ name: String, _ score: Double) {
        let member = ScoredMember(member: Array(name.utf8), score: score)
        let text = CollectionTextCodec.line(member.element)
        #expect(member.element.value == Array(score.shortestText.utf8))
        #expect(ScoredMember(line: text.indices, in: text) == member)
        #expect(NameHashSortKey(line: text.indices, in: text) == NameHashSortKey(member.member))
    }

    @Test("RPOPLPUSH, RENAME and COPY transfer values between keys")
    func moves() {
        let commands = "RPUSH a 1 2;RPOPLPUSH a b;RENAME b c;COPY c b;EXISTS a b c;DEL a b c"
        #expect(Self.replies(commands) == ["2", "2", "OK", "1", "3", "3"])
    }

    @Test(
        "a JSON document whose bytes are edited is no longer declared as JSON",
        arguments: ["append x", "setrange 0 x", "setbit 0 1", "bitfield SET u8 0 1"])
    func editOfJSON(_ text: String) {
        var value: StoredValue? = StoredValue(Array("{}".utf8), .json)
        let words: [[UInt8]] = text.split(separator: " ").map { Array($0.utf8) }
        let context = AtomicCommand.Context(now: Self.now, maxValueSize: 100)
        _ = AtomicCommand(words).apply(to: &value, context)
        #expect(value?.contentType == GrepvineContentType.bytes)
    }

    @Test("data above a lowered size limit can be read, expired and renamed, but not added")
    func loweredLimit() {
        var values: [GrepvineKey: StoredValue?] = [:]
        for key in ["a", "b", "c"] as [GrepvineKey] { values[key] = .some(nil) }
        func run(_ command: String, limit: Int) -> String {
            var transaction = TransactionContext(
                TransactionInputs(values), AtomicCommand.Context(now: Self.now, maxValueSize: limit)
            )
            let reply = transaction.perform(
                ArgumentVector(command.split(separator: " ").map { Array($0.utf8) }))
            values = transaction.values(after: values)
            return reply.text()
        }
        let long = String(repeating: "x", count: 50)
        for command in ["APPEND a \(long)", "RPUSH b s \(long)"] { _ = run(command, limit: 100) }
        let commands = [
            "EXPIRE a 9", "PERSIST a", "RENAME a c", "STRLEN c", "EXPIRE b 9", "LPOP b",
        ]
        let replies = commands.map { run($0, limit: 20) }
        #expect(replies == ["1", "1", "OK", "50", "1", "s"])
        for command in ["APPEND c y", "RPUSH b y\(long)"] {
            let reply = run(command, limit: 20)
            #expect(reply.contains("max-value-size"))
        }
        let moved = run("LMOVE b a LEFT LEFT", limit: 20)
        #expect(moved == long)
        _ = run("HSET b f \(long)", limit: 100)
        let expired = run("HEXPIRE b 9 FIELDS 1 f", limit: 20)
        #expect(expired.contains("1") && !expired.contains("ERR"))
    }

    @Test("a command reports the keys that it needs and that have not been read yet")
    func missingKeys() {
        let context = AtomicCommand.Context(now: Self.now, maxValueSize: 100)
        var transaction = TransactionContext(TransactionInputs(), context)
        _ = transaction.perform(
            ArgumentVector(["zunionstore", "a", "2", "b", "c"].map { Array($0.utf8) }))
        #expect(transaction.missingInput == .keys(["b", "c"]))
    }

    @Test(
        "unions, intersections and differences of sets and sorted sets match Redis",
        arguments: [
            ("ZUNION 2 a b WITHSCORES", "[x 1 z 5 y 12]"), ("ZINTER 2 a b WITHSCORES", "[y 12]"),
            ("ZINTER 2 a b WEIGHTS 2 1 WITHSCORES", "[y 14]"), ("ZDIFF 2 a b", "[x]"),
            ("ZUNION 2 a b AGGREGATE MAX WITHSCORES", "[x 1 z 5 y 10]"),
            ("ZUNION 3 a b c WITHSCORES", "[w 1 x 2 z 5 y 12]"), ("ZINTERCARD 2 a b", "1"),
            ("ZUNIONSTORE d 2 a b", "3"), ("ZDIFFSTORE a 2 a b", "1"), ("SINTERCARD 1 c", "2"),
            ("SINTERCARD 1 c LIMIT 1", "1"), ("ZRANGESTORE d b 0 0", "1"),
            ("ZRANGESTORE c b 0 20 BYSCORE LIMIT -1 1;EXISTS c", "0"),
            ("SINTERCARD 2 c a", CommandFailure.wrongType.text),
            ("ZMPOP 2 e b MAX", "[b [[y 10]]]"), ("ZMPOP 1 e MIN", "-"),
            ("ZUNION 0 a", "ERR at least 1 input key is needed for 'zunion' command"),
            ("ZUNION 9 a", "ERR syntax error"),
            ("ZUNION 1 a WEIGHTS", "ERR wrong number of arguments"),
        ])
    func combinations(_ command: String, _ reply: String) {
        let before = "ZADD a 1 x 2 y;ZADD b 10 y 5 z;SADD c w x;"
        #expect(Self.replies(before + command).last == reply)
    }

    @Test(
        "SORT, LMPOP and key introspection commands reply as in Redis",
        arguments: [
            ("SORT a", "[1 2 10]"), ("SORT a DESC LIMIT 0 2", "[10 2]"),
            ("SORT a ALPHA", "[1 10 2]"),
            ("SORT b", "ERR One or more scores can't be converted into double"),
            ("SORT b ALPHA GET # GET nowhere", "[x - y -]"), ("SORT a STORE d", "3"),
            ("SORT a BY nosort", "[10 1 2]"), ("SORT_RO a STORE d", "ERR syntax error"),
            ("LMPOP 2 e a LEFT COUNT 2", "[a [10 1]]"), ("LMPOP 1 e LEFT", "-"),
            ("BLMPOP 0 2 e a RIGHT", "[a [2]]"), ("OBJECT ENCODING a", "listpack"),
            ("OBJECT ENCODING e", "-"), ("MEMORY USAGE e", "-"),
        ])
    func lists(_ command: String, _ reply: String) {
        #expect(Self.replies("RPUSH a 10 1 2;RPUSH b y x;" + command).last == reply)
    }

    @Test("SORT BY and GET look up weights and values in other keys")
    func sortByPattern() {
        let commands = "RPUSH e a b;HSET a n 2 v x;HSET b n 1 v y;SORT e BY *->n GET *->v GET #"
        #expect(Self.replies(commands).last == "[y b x a]")
    }

    @Test("SET with an expiry time in the past leaves no value for later commands")
    func setExpired() {
        #expect(Self.replies("SET a 1;SET a 5 PXAT 1;INCR a;TTL a") == ["OK", "OK", "1", "-1"])
    }

    @Test("BITOP combines the bits of several values")
    func bits() {
        let commands =
            "SET a abc;SET b ab;BITOP AND c a b;GET c;BITOP XOR c a a;GET c;BITOP NOT d e"
        #expect(
            Self.replies(commands)
                == ["OK", "OK", "3", "ab\0", "3", "\0\0\0", "0"])
    }

    @Test("a consumer group delivers each entry to one consumer and tracks it until XACK")
    func consumerGroups() {
        let replies = Self.replies(
            """
            XGROUP CREATE a g $ MKSTREAM;XADD a 1-1 f 1;XADD a 1-2 f 2;XADD a 1-3 f 3;\
            XREADGROUP GROUP g ann COUNT 2 STREAMS a >;XREADGROUP GROUP g bob STREAMS a >;\
            XREADGROUP GROUP g bob STREAMS a >;XACK a g 1-1 9-9;XPENDING a g;\
            XREADGROUP GROUP g ann STREAMS a 0;XCLAIM a g bob 0 1-2;XPENDING a g - + 9 bob;\
            XAUTOCLAIM a g ann 3000 0;XDEL a 1-2;XREADGROUP GROUP g bob STREAMS a 0;\
            XAUTOCLAIM a g ann 0 0;XINFO CONSUMERS a g;XGROUP DELCONSUMER a g ann;XGROUP DESTROY a g
            """)
        #expect(
            replies == [
                "OK", "1-1", "1-2", "1-3", "[a [[1-1 [f 1]] [1-2 [f 2]]]]", "[a [[1-3 [f 3]]]]",
                "-",
                "1", "[2 1-2 1-3 [[ann 1] [bob 1]]]", "[a [[1-2 [f 2]]]]", "[[1-2 [f 2]]]",
                "[[1-2 bob 1000 3] [1-3 bob 6000 1]]", "[0-0 [[1-3 [f 3]]] []]", "1",
                "[a [[1-2 -]]]", "[0-0 [[1-3 [f 3]]] [1-2]]",
                "[[name ann pending 1 idle 1000 inactive 1000]"
                    + " [name bob pending 0 idle 6000 inactive 6000]]",
                "1", "1",
            ])
    }

    @Test("a stream tracks added and deleted entries and can be read from either end")
    func streamMetadata() {
        let replies = Self.replies(
            """
            XADD a 1-1 f 1;XADD a 1-2 f 2;XADD a 2-0 f 3;XADD a 3-0 f 4;XDEL a 1-2 9-9;\
            XTRIM a MAXLEN 2;XINFO STREAM a;XREVRANGE a + - COUNT 1;XRANGE a (2-0 +;\
            XREAD STREAMS a +;XDEL a 3-0;XADD a 3-* f 5;XTRIM a MINID 3-1;XLEN a;\
            XSETID a 5-0 ENTRIESADDED 9 MAXDELETEDID 4-0;XINFO STREAM a FULL
            """)
        let expected = """
            1;1;[length 2 radix-tree-keys 1 radix-tree-nodes 2 last-generated-id 3-0 \
            max-deleted-entry-id 1-2 entries-added 4 recorded-first-entry-id 2-0 groups 0 \
            first-entry [2-0 [f 3]] last-entry [3-0 [f 4]]];[[3-0 [f 4]]];[[3-0 [f 4]]];\
            [a [[3-0 [f 4]]]];1;3-1;1;1;OK;\
            [length 1 radix-tree-keys 1 radix-tree-nodes 2 last-generated-id 5-0 \
            max-deleted-entry-id 4-0 entries-added 9 recorded-first-entry-id 3-1 \
            entries [[3-1 [f 5]]] groups []]
            """
        #expect(replies.dropFirst(4).joined(separator: ";") == expected)
    }

    @Test(
        "invalid stream and consumer group commands return the expected errors",
        arguments: [
            ("XGROUP CREATE a g 0", "ERR The XGROUP subcommand requires the key to exist."),
            ("XREADGROUP GROUP g r STREAMS b >", "NOGROUP No such key or consumer group 'g'"),
            ("XGROUP CREATE b h 0", "BUSYGROUP Consumer Group name already exists"),
            ("XREAD STREAMS b 0 0", "ERR Unbalanced 'xread' list of streams"),
            ("XREAD STREAMS b x", "ERR Invalid stream ID"), ("XINFO STREAM a", "ERR no such key"),
        ])
    func streamErrors(_ command: String, _ reply: String) {
        let text = Self.replies("XGROUP CREATE b h 0 MKSTREAM;" + command).last ?? ""
        #expect(text.hasPrefix(reply), "\(text)")
    }

    @Test("key positions are correct when a group or key is named like an option")
    func keyPositions() throws {
        let keyPositions = { (command: String) throws -> [Int] in
            let arguments = command.split(separator: " ").map { Array($0.utf8) }
            let name = String(decoding: arguments[0], as: UTF8.self)
            let spec = try #require(TransactionContext.commands.first { $0.name == name })
            return Array(spec.keys.movable.positions(in: arguments.count) { arguments[$0] })
        }
        #expect(try keyPositions("xreadgroup GROUP streams me STREAMS a b > >") == [5, 6])
        #expect(try keyPositions("xread BLOCK 0 streams a b 0 0") == [4, 5])
        #expect(try keyPositions("sort store DESC") == [])
        #expect(try keyPositions("sort store DESC store b") == [4])
        #expect(try keyPositions("zunion 2 a b WITHSCORES") == [2, 3])
        #expect(try keyPositions("zunion 9 a b") == [2, 3])
    }

    @Test("a blocking XREAD resolves $ to the last entry ID at the time of the first call")
    func latest() {
        let context = AtomicCommand.Context(now: Self.now, maxValueSize: 1000)
        let nothing: StoredValue? = nil
        var transaction = TransactionContext(TransactionInputs(["a": nothing]), context)
        _ = transaction.perform(
            ArgumentVector(["xadd", "a", "5-1", "f", "1"].map { Array($0.utf8) }))
        let command = ["xread", "BLOCK", "0", "STREAMS", "a", "$"].map { Array($0.utf8) }
        #expect(transaction.perform(ArgumentVector(command)) == .null)
        #expect(
            transaction.rewrittenCommand
                == ArgumentVector(Array(command.dropLast()) + [Array("5-1".utf8)]))
        _ = transaction.perform(
            ArgumentVector(["xadd", "a", "5-2", "f", "2"].map { Array($0.utf8) }))
        #expect(
            transaction.perform(transaction.rewrittenCommand ?? []).text() == "[a [[5-2 [f 2]]]]")
    }
}
