import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

/// Checks the replies and stored values of collection commands against Redis's behaviour.
@Suite("Collection commands")
struct CollectionTests {
    private static let now = GrepvineTime(milliseconds: 1_000_000)

    /// Runs semicolon-separated commands on one value and returns the last reply as text.
    private static func replies(_ commands: String) -> String {
        var value: StoredValue?
        var reply = CommandReply.null
        for command in commands.split(separator: ";") {
            let arguments = command.split(separator: " ").map { Array($0.utf8) }
            reply = AtomicCommand(arguments).apply(
                to: &value, AtomicCommand.Context(now: now, maxValueSize: 10_000))
        }
        return reply.text(brackets: false)
    }

    @Test(
        "hash commands reply as in Redis",
        arguments: [
            ("hset a 1 b 2", "2"), ("hset a 1;hset a 2 b 3", "1"), ("hset a 1;hget a", "1"),
            ("hget a", "-"), ("hset a 1 b 2;hgetall", "a 1 b 2"), ("hset a 1;hmget a x", "1 -"),
            ("hset a 1 b 2;hdel a x", "1"), ("hset a 1;hdel a;type", "none"),
            ("hset a 1;type", "hash"), ("hincrby n 5;hincrby n -2", "3"),
            ("hset n x;hincrby n 1", "ERR hash value is not an integer"),
            ("hincrbyfloat n 0.5;hincrbyfloat n 1", "1.5"),
            ("hincrbyfloat n 0.1;hincrbyfloat n 0.2", "0.3"), ("hsetnx a 1;hsetnx a 2;hget a", "1"),
            ("hset a 1 b 2;hkeys", "a b"), ("hset a 1 b 2;hvals", "1 2"), ("hset a 1;hlen", "1"),
            ("hset a 1 b 2;hscan 0 match b", "0 b 2"), ("hset a 1;hexists a", "1"),
            ("hset a 1 b", "ERR wrong number of arguments for 'hset' command"),
            ("hset a 1;hexpire 10 fields 2 a x", "1 -2"), ("hset a 1;httl fields 1 a", "-1"),
            ("hset a 1;hexpire 0 fields 2 a a", "2 -2"),
            ("hset a 1;hexpire 10 fields 1 a;httl fields 1 a", "10"),
            ("hset a 1;hexpire 10 fields 1 a;hpersist fields 1 a", "1"),
            ("hsetex ex 10 fields 2 a 1 b 2;httl fields 3 a b c", "10 10 -2"),
            ("hset a 1;hsetex fnx fields 1 a 2", "0"), ("hset a 1;hsetex fxx fields 1 b 2", "0"),
            ("hsetex ex 9 fields 1 a 1;hsetex keepttl fields 1 a 2;httl fields 1 a", "9"),
            ("hset a 1;hgetex ex 9 fields 2 a b;httl fields 1 a", "9"),
            ("hsetex ex 9 fields 1 a 1;hgetex persist fields 1 a;httl fields 1 a", "-1"),
            ("hset a 1 b 2;hgetex ex 0 fields 1 a", "1"),
            ("hset a 1 b 2;hgetex px 0 fields 1 a;hkeys", "b"),
            ("hset a 1;hgetex exat 0 fields 1 a;type", "none"),
            ("hsetex ex 0 fields 1 a 1", "1"), ("hsetex pxat 5 fields 1 a 1;type", "none"),
            ("hsetex ex -1 fields 1 a 1", "ERR invalid expire time in 'hsetex' command"),
            ("hset a 1;hexpire -1 fields 1 a", "ERR invalid expire time in 'hexpire' command"),
            ("hset a 1 b 2;hgetdel fields 2 a x", "1 -"),
            ("hset a 1;hgetdel fields 1 a;type", "none"),
            ("hset a 1;hpexpire 0 fields 1 a", "2"), ("hset a 1;hpexpire 0 fields 1 a;hlen", "0"),
        ])
    func hashes(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    @Test(
        "list commands reply as in Redis",
        arguments: [
            ("rpush a b c", "3"), ("rpush a b;lpush x y;lrange 0 -1", "y x a b"),
            ("rpush a b c;lpop", "a"), ("rpush a b c;rpop 2", "c b"), ("lpop", "-"),
            ("rpush a;lpop;type", "none"), ("lpushx a", "0"), ("rpush a b c;lindex -1", "c"),
            ("rpush a;lindex 5", "-"), ("rpush a b c;lrange 1 1", "b"), ("lrange 0 -1", ""),
            ("rpush a b c;ltrim 1 -1;lrange 0 -1", "b c"), ("rpush a;ltrim 5 6;type", "none"),
            ("rpush a b a c a;lrem -2 a;lrange 0 -1", "a b c"), ("rpush a b;lset 0 x;lpop", "x"),
            ("rpush a b a;lrem 0 a", "2"), ("lset 0 x", "ERR no such key"),
            ("rpush a b;linsert after a x;lrange 0 -1", "a x b"),
            ("rpush a;linsert before q x", "-1"),
            ("rpush a b a;lpos a rank 2", "2"), ("rpush a b a;lpos a count 0", "0 2"),
            ("rpush a b a;lpos a rank -1", "2"), ("rpush a;lpos x", "-"), ("rpush a;llen", "1"),
        ])
    func lists(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    @Test(
        "set commands reply as in Redis",
        arguments: [
            ("sadd a b a", "2"), ("sadd a b;sadd a", "0"), ("sadd a b;smembers", "a b"),
            ("sadd a b;srem a x", "1"), ("sadd a;srem a;type", "none"), ("sadd a;sismember a", "1"),
            ("sadd a;smismember a x", "1 0"), ("sadd a b c;scard", "3"), ("sadd a;spop", "a"),
            ("sadd a b c;spop 9;scard", "0"), ("sadd a b c;spop;scard", "2"), ("spop", "-"),
            ("sadd a;srandmember -3", "a a a"), ("sadd a b;sscan 0 match a*", "0 a"),
        ])
    func sets(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    @Test(
        "sorted set commands reply as in Redis",
        arguments: [
            ("zadd 2 b 1 a", "2"), ("zadd 2 b 1 a;zrange 0 -1", "a b"), ("zadd 1 a;zadd 2 a", "0"),
            ("zadd 1 a;zadd ch 2 a", "1"), ("zadd 1 a;zadd nx 2 a;zscore a", "1"),
            ("zadd xx 1 a", "0"), ("zadd 5 a;zadd gt 3 a;zscore a", "5"), ("zadd incr 5 a", "5"),
            ("zadd 1 a;zincrby 0.5 a", "1.5"), ("zadd 1 a 2 b;zrange 0 0 rev withscores", "b 2"),
            ("zadd 1 a 2 b 3 c;zrangebyscore (1 +inf", "b c"), ("zadd 1 a;zscore x", "-"),
            ("zadd 1 a 2 b 3 c;zrange 1 3 byscore limit 1 1", "b"), ("zadd 1 a 1 b;zrank b", "1"),
            ("zadd 1 a 2 b;zrevrank b", "0"), ("zadd 0 a 0 b 0 c;zrange [b + bylex", "b c"),
            ("zadd 0 a 0 b 0 c;zlexcount - (c", "2"), ("zadd 1 a 2 b 3 c;zcount 2 3", "2"),
            ("zadd 1 a 2 b;zremrangebyscore -inf 1", "1"), ("zadd 1 a 2 b;zpopmin", "a 1"),
            ("zadd 1 a 2 b;zremrangebyrank 0 -1;type", "none"), ("zadd 1 a;type", "zset"),
            ("zadd x a", "ERR value is not a valid float"), ("zadd inf a;zscore a", "inf"),
            ("zadd 1e300 a;zadd 1e-300 b;zscore a", "1e+300"), ("zadd 5e-324 a;zscore a", "5e-324"),
            ("zadd 1e17 a;zscore a", "100000000000000000"),
            ("zadd -0.00001 a;zscore a", "-0.00001"),
            ("zadd 1.5e-7 a;zscore a", "1.5e-7"), ("zadd 1 a;zrandmember -9999999", tooMany),
            ("zadd 1 a 2 b;zrevrangebyscore +inf -inf", "b a"), ("zadd 1 a;zmscore a x", "1 -"),
        ])
    func sortedSets(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    private static let tooMany = "ERR value is out of range, the minimum is -1048576"

    @Test(
        "stream commands reply as in Redis",
        arguments: [
            ("xadd * a 1", "1000000-0"), ("xadd * a 1;xadd * b 2", "1000000-1"),
            ("xadd 5-1 a 1;xadd 5-2 b 2 c 3;xrange - +", "5-1 a 1 5-2 b 2 c 3"),
            ("xadd 5 a 1;xadd 6 b 2;xrevrange + - count 1", "6-0 b 2"), ("xadd 5 a 1;xlen", "1"),
            ("xadd 5 a 1;xadd maxlen ~ 1 6 b 2;xlen", "1"), ("xadd 5 a 1;xrange (5 +", ""),
            ("xadd 5 a 1;xadd 6 b 2;xtrim minid 6", "1"), ("xadd 5 a 1;xdel 5-0;xlen", "0"),
            ("xadd 5 a 1;xdel 5;xadd 5-* b 2", "5-1"), ("xadd 5 a 1;xadd 5-* b 2", "5-1"),
            ("xadd nomkstream * a 1", "-"), ("xadd 5 a 1;type", "stream"),
            ("xadd x a 1", "ERR Invalid stream ID specified as stream command argument"),
            ("xadd 5-\(UInt64.max) a 1;xadd 5-* b 2;xlen", "1"),
            ("xadd \(UInt64.max)-\(UInt64.max) a 1;xadd * b 2", exhausted),
            ("xadd \(UInt64.max)-\(UInt64.max) a 1;xadd \(UInt64.max)-* b 2", exhausted),
        ])
    func streams(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    private static let exhausted =
        "ERR The stream has exhausted the last possible ID, unable to add more items"

    @Test("commands give the same results on a cached parsed value as on a re-encoded one", .long)
    func together() {
        let names = [
            "hset hdel hincrby hget hgetall", "rpush lpush lpop lrem linsert lset ltrim lrange",
            "sadd srem spop smembers", "zadd zincrby zrem zpopmin zpopmax zrangebyscore zscore",
            "xadd xadd xdel xtrim xrange xlen",
        ].map { $0.split(separator: " ") }
        let argumentPool = [
            "a", "b", "1", "2", "-1", "0", "*", "*", "before", "maxlen", "incr", "\t\n\\",
        ]
        var generator = SeededGenerator(testSeed: 12)
        for names in names {
            var cached = StoredValue?.none
            var reencoded = StoredValue?.none
            var changes = 0
            for time in 0..<3_000 {
                let name = String(names.randomElement(using: &generator)!)
                let count = Int.random(in: 0...4, using: &generator)
                let arguments =
                    [name] + (0..<count).map { _ in argumentPool.randomElement(using: &generator)! }
                let command = AtomicCommand(arguments.map { Array($0.utf8) })
                let context = AtomicCommand.Context(
                    now: Self.now + .milliseconds(time), maxValueSize: 400)
                let before = cached
                let reply = command.apply(to: &cached, context)
                #expect(command.apply(to: &reencoded, context) == reply)
                if cached != before { changes += 1 }
                #expect(cached == reencoded)
                reencoded = reencoded.map {
                    StoredValue($0.bytes, $0.contentType, expiry: $0.expiry)
                }
                #expect(cached == reencoded && cached?.bytes == reencoded?.bytes)
                let size = cached?.bytes.count ?? 0
                #expect(cached?.sizeBound ?? 0 >= size)
            }
            #expect(changes > 20)
        }
    }

    @Test(
        "a command on a value of another type fails with WRONGTYPE",
        arguments: [
            "set x;hget a", "set x;lpush a", "rpush a;sadd b", "sadd a;zadd 1 b", "hset a 1;get",
            "hset a 1;incr", "hset a 1;append x", "zadd 1 a;lrange 0 -1",
        ])
    func wrongType(_ commands: String) {
        #expect(Self.replies(commands).hasPrefix("WRONGTYPE"))
    }

    @Test("the text encoding of a collection round-trips arbitrary bytes")
    func text() {
        let elements = [
            CollectionElement([9, 10, 92, 0, 255], [92, 116]), CollectionElement([], []),
            CollectionElement([97]),
            CollectionElement([98], [99], expiry: Self.now),
        ]
        let text = CollectionTextCodec.encode(elements)
        #expect(text.count { $0 == 10 } == 4)
        #expect(CollectionTextCodec.decode(text) == elements)
        var random = SeededGenerator(testSeed: 7)
        for _ in 0..<2_000 {
            let bytes = (0..<Int.random(in: 0..<40, using: &random)).map { _ in
                [9, 10, 92, 97, 116, 48].randomElement(using: &random)! as UInt8
            }
            let once = CollectionTextCodec.decode(bytes)
            #expect(CollectionTextCodec.decode(CollectionTextCodec.encode(once)) == once)
        }
    }

    @Test(
        "bitmap and BITFIELD commands reply as in Redis",
        arguments: [
            ("setbit 7 1;get", "\u{1}"), ("setbit 100 1;strlen", "13"),
            ("setbit 7 1;setbit 7 0", "1"),
            ("getbit 7", "0"), ("setbit 3 2", "ERR bit is not an integer or out of range"),
            ("setbit -1 1", "ERR bit offset is not an integer or out of range"),
            ("setbit -1 1", "ERR bit offset is not an integer or out of range"),
            (
                "setbit 90000 1",
                "ERR the value would have 11251 bytes, the limit is 10000 (max-value-size); nothing"
                    + " was written"
            ),
            ("set foobar;bitcount", "26"), ("set foobar;bitcount 0 0", "4"),
            ("set foobar;bitcount 1 1", "6"), ("set foobar;bitcount 5 30 bit", "17"),
            ("set foobar;bitcount 1", "22"), ("bitcount", "0"),
            ("setbit 12 1;bitpos 1", "12"), ("setbit 12 1;bitpos 1 2", "-1"),
            ("setbit 7 1;bitcount 0 -5", "1"), ("setbit 7 1;bitpos 1 -5 -6", "7"),
            ("setbit 12 1;bitpos 0", "0"), ("setbit 7 1;bitpos 1 0 -1 bit", "7"),
            ("bitfield set u8 0 255 get u4 0", "0 15"), ("bitfield set u8 #1 7;strlen", "2"),
            ("bitfield incrby i5 100 1 get u4 0", "1 0"),
            ("bitfield set u2 0 3 incrby u2 0 1", "0 0"),
            ("bitfield set u2 0 3 overflow sat incrby u2 0 1", "0 3"),
            ("bitfield set u2 0 3 overflow fail incrby u2 0 1", "0 -"),
            ("bitfield overflow fail incrby u2 16 9;strlen", "3"),
            ("bitfield set i8 0 -128 overflow sat incrby i8 0 -1", "0 -128"),
            ("bitfield set i64 0 -1 get i64 0", "0 -1"), ("bitfield get i65 0", badType),
            ("bitfield_ro get u8 0", "0"),
            ("bitfield_ro set u8 0 1", "ERR BITFIELD_RO only supports the GET subcommand"),
        ])
    func bits(_ commands: String, _ reply: String) {
        #expect(Self.replies(commands) == reply)
    }

    private static let badType =
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but"
        + " i64 is."

    @Test("SRANDMEMBER picks every member with roughly equal frequency")
    func random() {
        let members = (0..<20).map { "m\($0)" }
        var value = StoredValue?.none
        let context = AtomicCommand.Context(now: Self.now, maxValueSize: 10_000)
        _ = AtomicCommand(["sadd"].map { Array($0.utf8) } + members.map { Array($0.utf8) })
            .apply(to: &value, context)
        var seen: [CommandReply: Int] = [:]
        for time in 0..<2_000 {
            let context = AtomicCommand.Context(
                now: Self.now, microseconds: Int64(time), maxValueSize: 10_000)
            seen[AtomicCommand("srandmember").apply(to: &value, context), default: 0] += 1
        }
        #expect(seen.count == 20)
        #expect(seen.values.allSatisfy { (40...200).contains($0) })
    }
}
