import GrepvineDistCore
import GrepvineReports
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A keyspace event names the command that ran")
struct KeyspaceEventTests {
    private let subscriber = TestRedisClient(TestNode())
    private let writer: TestRedisClient

    init() { writer = TestRedisClient(subscriber.test, id: 10) }

    /// Runs commands, and returns their events as `key:event`, ordered by key.
    private func events(of lines: [String]) -> [String] {
        _ = subscriber.call("PSUBSCRIBE", "__keyspace@*")
        let commands = lines.map { $0.split(separator: " ").map(String.init) }
        _ = writer.send(commands.flatMap(TestRedisClient.command))
        for _ in 0..<20 where writer.unread > 0 || !writer.session.isIdle { _ = writer.proceed() }
        subscriber.test.advance(.milliseconds(100))
        let words = subscriber.proceed().split(separator: "\r\n")
        return Self.byKey(
            words.indices.filter { words[$0].contains("__:") }.map {
                "\(words[$0].split(separator: ":")[1]):\(words[$0 + 2])"
            })
    }

    private static func byKey(_ events: [String]) -> [String] {
        let groups = Dictionary(grouping: events) { $0.prefix { $0 != ":" } }
        return groups.keys.sorted().flatMap { groups[$0] ?? [] }
    }

    @Test(
        "each write has the events of Valkey, alone and in a transaction", arguments: [false, true])
    func names(isInBlock: Bool) {
        for row in Self.valkeyEvents.split(separator: "\n") {
            let parts = row.split(separator: " =>", omittingEmptySubsequences: false)
            let line = String(parts[0])
            let expected = Self.byKey(parts[1].split(separator: " ").map(String.init))
            let found = events(of: isInBlock ? ["MULTI", "GET other", line, "EXEC"] : [line])
            // The two keys of MOVE have one name.
            #expect(
                line.hasPrefix("MOVE") ? found.sorted() == expected : found == expected, "\(line)")
        }
    }

    @Test(
        "commands that share a write have their own events, and undone ones have none",
        arguments: [
            (["RPUSH l a", "LPOP l", "LPUSH l b"], ["l:rpush", "l:lpop", "l:del", "l:lpush"]),
            (["MULTI", "SADD s a", "SREM s a", "EXEC"], ["s:sadd", "s:srem", "s:del"]),
            (["EVAL redis.call('incr',KEYS[1]) 1 n"], ["n:incrby"]),
            (
                ["EVAL redis.call('incr',KEYS[1]);redis.call('incr','m') 1 n"],
                ["m:incrby", "n:incrby"]
            ),
            (["EVAL redis.call('incr',KEYS[1]);error('no') 1 n"], []),
            (["INCR n", "SELECT 1", "INCR m", "FLUSHDB"], ["m:incrby", "n:incrby"]),
            (["JSON.SET j $ 1", "JSON.DEL j $"], ["j:json.set", "j:json.del", "j:del"]),
        ] as [([String], [String])])
    func sharedWrites(_ lines: [String], _ expected: [String]) {
        #expect(events(of: lines) == expected)
    }

    @Test("a rewrite that changes nothing has no event")
    func fence() {
        #expect(events(of: ["RPUSH l a"]) == ["l:rpush"])
        subscriber.test.advance(.seconds(5))
        subscriber.test.change { $0.context.execute(.fence(), on: "l") }
        subscriber.test.node.endBatch()
        #expect(events(of: []) == [] && !subscriber.isClosed)
    }

    /// Commands, and the events that Valkey 9.1 sends for them in this order.
    private static let valkeyEvents = """
        SET s 1 => s:set
        SET s 1 => s:set
        SET s 1 NX =>
        SET s 2 EX 100 => s:set s:expire
        SET s 3 XX EX 100 => s:set s:expire
        SET s 3 GET => s:set
        SET s 3 NX GET =>
        SET s 4 KEEPTTL => s:set
        SET s 4 XX PXAT 1 => s:expired
        SETEX s 100 1 => s:set s:expire
        PSETEX s 100000 1 => s:set s:expire
        SETNX s 1 =>
        SETNX s2 1 => s2:set
        GETSET s 5 => s:set
        INCR s => s:incrby
        DECR s => s:incrby
        INCRBY s 0 => s:incrby
        DECRBY s 5 => s:incrby
        INCRBYFLOAT s 1.5 => s:incrbyfloat
        APPEND s x => s:append
        SETRANGE s 0 y => s:setrange
        SETBIT s 0 1 => s:setbit
        SETBIT s 0 1 =>
        BITFIELD s SET u8 0 7 => s:setbit
        BITOP NOT s3 s => s3:set
        BITOP NOT s3 none => s3:del
        EXPIRE s 100 => s:expire
        PEXPIRE s 100000 NX =>
        PERSIST s => s:persist
        PERSIST s =>
        GETEX s =>
        GETEX s EX 100 => s:expire
        GETEX s PERSIST => s:persist
        EXPIRE s -1 => s:expired
        GETEX s2 PXAT 1 => s2:expired
        MSET a 1 b 2 => a:set b:set
        MSETNX c 1 d 2 => c:set d:set
        GETDEL a => a:del
        DELIFEQ b 2 => b:del
        UNLINK c d none => c:del d:del
        PFADD p a => p:pfadd
        PFADD p a =>
        PFMERGE p2 p => p2:pfadd
        RENAME p q => p:rename_from q:rename_to
        RENAME q q =>
        RENAMENX q p => q:rename_from p:rename_to
        COPY p q => q:copy_to
        MOVE q 1 => q:move_from q:move_to
        LPUSH l a b c d e f g h => l:lpush
        RPUSHX l z => l:rpush
        LPUSHX l y => l:lpush
        LINSERT l BEFORE a x => l:linsert
        LINSERT l BEFORE none x =>
        LSET l 0 y => l:lset
        LREM l 0 y => l:lrem
        LREM l 0 y =>
        LTRIM l 0 -1 => l:ltrim
        LTRIM none 0 -1 =>
        LPOP l => l:lpop
        RPOP l 2 => l:rpop
        BLPOP l 1 => l:lpop
        LMPOP 1 l RIGHT => l:rpop
        LMOVE l m LEFT RIGHT => m:rpush l:lpop
        RPOPLPUSH m m => m:lpush m:rpop
        RPOPLPUSH m l => l:lpush m:rpop m:del
        SORT l ALPHA STORE m => m:sortstore
        LTRIM l 1 0 => l:ltrim l:del
        HSET h a 1 b 2 c 3 d 4 => h:hset
        HSET h a 1 => h:hset
        HMSET h a 1 => h:hset
        HSETNX h a 1 =>
        HSETNX h e 1 => h:hset
        HINCRBY h a 1 => h:hincrby
        HINCRBYFLOAT h a 1 => h:hincrbyfloat
        HDEL h none =>
        HDEL h a => h:hdel
        HEXPIRE h 100 FIELDS 1 b => h:hexpire
        HPERSIST h FIELDS 1 b => h:hpersist
        HPEXPIREAT h 1 FIELDS 1 b => h:hexpired
        HSETEX h EX 100 FIELDS 1 f 1 => h:hset h:hexpire
        HSETEX h FIELDS 1 g 1 => h:hset
        HGETEX h EX 100 FIELDS 1 g => h:hexpire
        HGETEX h PERSIST FIELDS 1 g => h:hpersist
        HGETEX h FIELDS 1 g =>
        HGETEX h PXAT 1 FIELDS 1 g => h:hexpired
        HGETDEL h FIELDS 1 c => h:hdel
        HDEL h d e f => h:hdel h:del
        SADD t a b c => t:sadd
        SADD t a =>
        SREM t a => t:srem
        SMOVE t u b => t:srem u:sadd
        SUNIONSTORE v t u => v:sunionstore
        SDIFFSTORE w t u => w:sdiffstore
        SINTERSTORE v t u => v:del
        SPOP t => t:spop t:del
        ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i => z:zadd
        ZADD z 1 a =>
        ZADD z INCR 1 a => z:zincr
        ZINCRBY z 1 a => z:zincr
        ZREM z a => z:zrem
        ZPOPMIN z => z:zpopmin
        BZPOPMAX z 1 => z:zpopmax
        ZMPOP 1 z MIN => z:zpopmin
        ZUNIONSTORE y 1 z => y:zunionstore
        ZINTERSTORE y 1 z => y:zinterstore
        ZDIFFSTORE y 1 z => y:zdiffstore
        ZRANGESTORE y z 0 1 => y:zrangestore
        ZREMRANGEBYRANK z 0 0 => z:zremrangebyrank
        ZREMRANGEBYSCORE z 5 5 => z:zremrangebyscore
        ZREMRANGEBYLEX z - + => z:zremrangebylex z:del
        GEOADD g 1 1 a => g:zadd
        GEOSEARCHSTORE g2 g FROMMEMBER a BYRADIUS 1 km => g2:geosearchstore
        GEORADIUS g 1 1 1 km STORE g2 => g2:georadiusstore
        XADD x 1 a b => x:xadd
        XADD x 2 a b => x:xadd
        XADD x MAXLEN 2 3 a b => x:xadd x:xtrim
        XADD x MAXLEN 9 4 a b => x:xadd
        XDEL x 2 => x:xdel
        XTRIM x MAXLEN 1 => x:xtrim
        XTRIM x MAXLEN 1 =>
        XSETID x 9 => x:xsetid
        XGROUP CREATE x g 0 => x:xgroup-create
        XGROUP CREATECONSUMER x g c => x:xgroup-createconsumer
        XGROUP CREATECONSUMER x g c =>
        XREADGROUP GROUP g c STREAMS x > =>
        XCLAIM x g c 0 4 =>
        XACK x g 4 =>
        XGROUP SETID x g 0 => x:xgroup-setid
        XGROUP DELCONSUMER x g c => x:xgroup-delconsumer
        XGROUP DESTROY x g => x:xgroup-destroy
        XGROUP DESTROY x g =>
        """
}
