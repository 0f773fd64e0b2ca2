import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Commands on small and on chunked collections")
struct CollectionFormTests {
    private static let collections = ["hash", "list", "set", "zset", "names", "places", "stream"]

    /// Commands whose replies and effects are the same for both forms.
    private static let examples = """
        hset hash f1 x new y; hmset hash f1 x; hsetnx hash f1 x; hsetnx hash new x; hget hash f70
        hmget hash f1 none f70; hlen hash; hexists hash f9; hstrlen hash f70; hdel hash f1 f70 f1
        hincrby hash f70 2; hincrbyfloat hash f70 0.5; hpersist hash fields 1 f1
        httl hash fields 2 f1 none; hpttl hash fields 1 f1; hexpiretime hash fields 1 f1
        hpexpiretime hash fields 1 f1; hexpire hash 9 fields 2 f1 f70; hpexpire hash 0 fields 1 f1
        hexpireat hash 9 nx fields 1 f1; hpexpireat hash 9 fields 1 f1
        hsetex hash ex 9 fields 2 f1 x new y; hgetex hash ex 9 fields 2 f1 f70
        hgetdel hash fields 2 f1 f70
        lpush list a b; rpush list a b; lpushx list a; rpushx list a; lpop list 40; rpop list 40
        lpop list; llen list; lrange list 30 -30; lindex list 70; lindex list -70
        lpos list 20 rank -2; lpos list 20 count 0 maxlen 100; lset list 70 a
        linsert list after 45 a; lrem list 0 20; lrem list -2 20; ltrim list 33 -33; ltrim list 9 8
        rpoplpush list list; lmove list other left right; brpoplpush list other 0
        blmove list other right left 0; blpop none list 0; brpop list 0; lmpop 1 list left count 40
        blmpop 0 1 list right; sort list limit 9 30 desc; sort set alpha store other
        sort_ro few by nosort get hash->f1; sort_ro zset alpha
        sadd set m1 new; srem set m1 m70 none; scard set; sismember set m70; smismember set m1 none
        smove set few m9; sinter few set; sdiff few set; sintercard 2 set few
        sinterstore other set few; sunionstore other few set; sdiffstore other set few
        spop set 0; srandmember set 0; hrandfield hash 0; zrandmember zset 0
        zadd zset 70 m1 1 m70 3 new 4 new; zadd zset gt ch 9 m1 9 m70; zincrby zset 30 m9
        zrem zset m1 m70; zremrangebyscore zset (9 40; zremrangebyrank zset 9 -30
        zremrangebylex names [m2 (m5; zpopmin zset 30; zpopmax zset; bzpopmin zset 0
        bzpopmax zset 0
        zmpop 1 zset max count 30; bzmpop 0 1 zset min; zscore zset m70; zmscore zset m1 none
        zcard zset; zcount zset 9 (40; zlexcount names (m2 +; zrank zset m70 withscore
        zrevrank zset m70; zrange zset 9 70 rev withscores; zrange names [m5 - bylex rev limit 3 30
        zrevrange zset 9 70; zrangebyscore zset 9 +inf limit 30 9; zrevrangebyscore zset 40 9
        zrangebylex names [m5 + limit 0 30; zrevrangebylex names (m5 -; zrangestore other zset 9 70
        zunion 2 zset few withscores; zinter 2 zset zfew weights 2 3 withscores; zdiff 2 zfew zset
        zunionstore other 2 zset names; zinterstore other 2 zset set; zdiffstore other 2 zset zfew
        zintercard 2 zset names limit 9
        geoadd places 1 1 m1 2 2 new; geodist places m1 m70; geohash places m70; geopos places m70
        geosearch places frommember m70 byradius 90 km asc
        geosearchstore other places fromlonlat 3 0 bybox 90 90 km
        georadius places 3 0 90 km store other; georadius_ro places 3 0 9000 km count 9
        georadiusbymember places m70 90 km; georadiusbymember_ro places m70 90 km withdist
        xadd stream maxlen 30 * a b; xadd stream minid 30 * a b; xdel stream 9-0; xlen stream
        xtrim stream minid 30; xsetid stream 99-0; xrange stream 9 40; xrevrange stream + - count 30
        xack stream group 9-0; xpending stream group - + 30; xclaim stream group you 0 9-0
        xautoclaim stream group you 0 9; xread streams stream 9; xgroup destroy stream group
        xreadgroup group group me streams stream >; xinfo groups stream; dump list; dump zset
        """

    /// Commands whose replies have the same elements in another order.
    private static let unorderedExamples = """
        hgetall hash; hkeys hash; hvals hash; smembers set; sunion few set; sdiff set few
        hscan hash 0 count 999; sscan set 0 match m1* count 999; zscan zset 0 count 999
        spop set 999; srandmember set 999; hrandfield hash 999 withvalues; zrandmember zset 999
        """

    /// Commands that are run with each collection, and with a string, in place of `KEY`.
    private static let genericExamples = """
        get KEY; strlen KEY; getrange KEY 0 1; substr KEY 0 1; exists KEY; type KEY; set KEY a
        setnx KEY a; setex KEY 9 a; psetex KEY 9 a; getset KEY a; getdel KEY; getex KEY ex 9
        touch KEY
        del KEY; unlink KEY; delifeq KEY 10; incr KEY; decr KEY; incrby KEY 2; decrby KEY 2
        incrbyfloat KEY 2; append KEY a; setrange KEY 1 a; setbit KEY 1 1; getbit KEY 1
        bitcount KEY; bitpos KEY 1; bitfield KEY incrby u8 0 1; bitfield_ro KEY get u8 0
        bitop not other KEY; pfadd KEY a; pfcount KEY; pfmerge counter KEY; lcs text KEY
        object refcount KEY; memory usage none; msetnx KEY a; rename KEY other; renamenx KEY other
        copy KEY other; move KEY 1; expire KEY 9; pexpire KEY 9; expireat KEY 9; pexpireat KEY 9
        persist KEY; ttl KEY; pttl KEY; expiretime KEY; pexpiretime KEY; restore KEY 0 a
        restore-asking KEY 0 a; json.get KEY; json.set KEY $ 1; json.del KEY; json.forget KEY
        json.merge KEY $ 1; json.numincrby KEY $ 1; json.mget KEY $
        """

    private static func commands(_ text: String) -> [String] {
        text.split { $0 == ";" || $0 == "\n" }.map { String($0.drop { $0 == " " }) }
    }

    private static let forms = [1 << 20, 64].map { size in
        var keyspace = Keyspace(chunkSize: size)
        keyspace.fill(count: 150)
        return keyspace
    }

    @Test("every command of the registry has an example")
    func coverage() {
        let all = Self.commands(
            Self.examples + ";" + Self.unorderedExamples + ";" + Self.genericExamples)
        let covered = Set(all.map { String($0.prefix { $0 != " " }) })
        let names = (AtomicCommand.commands + TransactionContext.commands).map(\.name)
        #expect(names.filter { !covered.contains($0) } == [])
        for key in Self.collections {
            #expect(
                Self.forms.map { $0.records[GrepvineKey(key)]?.contentType.isChunked } == [
                    false, true,
                ])
        }
        for key in ["hash", "set", "zset", "names", "places"] {
            let root = Self.forms[1].records[GrepvineKey(key)]?.bytes ?? []
            #expect(!RootRecord.patches(in: root).isEmpty, "\(key)")
        }
    }

    @Test(
        "a command has the same reply and effect on both forms",
        arguments: commands(examples + ";" + unorderedExamples))
    func sameResult(_ command: String) {
        var small = Self.forms[0]
        var chunked = Self.forms[1]
        var replies = [small.run(command), chunked.run(command)].map { $0.text(brackets: false) }
        #expect(!replies[0].hasPrefix("ERR") && !replies[0].hasPrefix("WRONGTYPE"))
        if Self.unorderedExamples.contains(command) {
            replies = replies.map { $0.split(separator: " ").sorted().joined(separator: " ") }
        }
        #expect(replies[0] == replies[1])
        #expect(small.contents == chunked.contents)
    }

    @Test(
        "a command for any type, or for strings, treats both forms alike", .long,
        arguments: commands(genericExamples))
    func genericCommand(_ example: String) {
        for key in Self.collections + ["text"] {
            var small = Self.forms[0]
            var chunked = Self.forms[1]
            let command = example.replacing("KEY", with: key)
            #expect(small.run(command) == chunked.run(command), "\(key)")
            #expect(small.contents == chunked.contents, "\(key)")
        }
    }

    @Test("a block of all examples has the same effect as the examples one by one", .long)
    func block() {
        let commands = Self.commands(Self.examples).filter { $0 != "ltrim list 9 8" }
        var single = Self.forms[0]
        var block = Self.forms[1]
        let replies = block.run(commands.map { $0.split(separator: " ").map { Array($0.utf8) } })
        for (command, reply) in zip(commands, replies) {
            #expect(single.run(command) == reply, "\(command)")
        }
        #expect(single.contents == block.contents)
    }

    private static let large = {
        var keyspace = Keyspace(chunkSize: 64)
        keyspace.fill(count: 4000)
        return keyspace
    }()

    @Test(
        "a command with a small answer loads few chunks of a large collection", .long,
        arguments: commands(
            """
            zrangebylex names [m5 + limit 0 10; zlexcount names [m2 (m8
            zremrangebylex names [m50 [m500
            sinter set few; sdiff few set; sintercard 2 set few; zinter 2 zset zfew
            zdiff 2 zfew zset
            geosearch places fromlonlat 5 2 byradius 1 km; zrank zset m2000; lindex list 2000
            zrangestore other zset 2000 2005; sort few by nosort get hash->f1; srandmember set -3
            """))
    func fewChunks(_ command: String) {
        var keyspace = Self.large
        #expect(!keyspace.run(command).text().hasPrefix("ERR"))
        #expect(keyspace.loadedChunks <= 9 && keyspace.records.count > 400)
    }

    @Test(
        "most changes of a large table write no chunk, and a batch writes few bytes for each",
        .long,
        arguments: [("hset", 1), ("sadd", 1), ("zadd", 3)])
    func writtenBytes(_ name: String, chunksChanged: Int) {
        var keyspace = Keyspace(chunkSize: ChunkedWrite.defaultChunkSize)
        var random = SeededGenerator(testSeed: 7)
        func change(_ number: Int) -> [[UInt8]] {
            let value = "\(Int.random(in: 100_000..<200_000, using: &random))"
            let member = "member:\(100_000 + number)"
            let words =
                ["hset": [member, value], "zadd": [value, member]][name] ?? [member + value]
            return words.map { Array($0.utf8) }
        }
        let command = [Array(name.utf8), Array("key".utf8)]
        _ = keyspace.run([command + (0..<10_000).flatMap(change)])
        for (batch, count, maxBytes) in [(1, 600, 14_000), (50, 20, 1200)] {
            let before = keyspace.written
            for _ in 0..<count {
                let numbers = (0..<batch).map { _ in Int.random(in: 0..<10_000, using: &random) }
                _ = keyspace.run(numbers.map { command + change($0) })
            }
            let changes = batch * count * chunksChanged
            #expect((1...changes / 6).contains(keyspace.written.chunks - before.chunks))
            #expect(keyspace.written.bytes - before.bytes < changes * maxBytes)
        }
    }

    @Test("most changes of a large hash keep the size of its root", .long)
    func rootSize() {
        var keyspace = Keyspace(chunkSize: ChunkedWrite.defaultChunkSize)
        let fields = (0..<10_000).map { "member:\(100_000 + $0) before" }
        _ = keyspace.run("hset hash " + fields.joined(separator: " "))
        var sizes: [Int] = []
        for number in 0..<400 {
            #expect(keyspace.run("hset hash member:\(100_000 + number) after") == .integer(0))
            sizes.append(keyspace.records["hash"]?.bytes.count ?? 0)
        }
        #expect(Set(sizes.suffix(200)).count < 20)
    }

    @Test("a field with an empty name is not taken for a dropped chunk")
    func emptyName() {
        var keyspace = Self.forms[1]
        let roots = ["a", "b"].map { value in
            _ = keyspace.run([["hset", "hash", "", value].map { Array($0.utf8) }])
            return keyspace.records["hash"]?.bytes ?? []
        }
        let dropped = RootRecord.chunkNames(in: roots[0], missingFrom: roots[1])
        let old = RootRecord.chunkNames(in: roots[0])
        let new = RootRecord.chunkNames(in: roots[1])
        #expect(dropped == old.filter { !new.contains($0) })
    }

    @Test("a removal frees its line at once only on a full node", arguments: [false, true])
    func removal(isShortOfSpace: Bool) throws {
        var keyspace = Self.forms[1]
        var value = keyspace.records["hash"]
        let before = RootRecord.chunkNames(in: try #require(value).bytes)
        value?.chunks = ChunkCache { [records = keyspace.records] in
            records[InternalKey.chunk($0, of: "hash")]?.bytes
        }
        var context = AtomicCommand.Context.inspection
        context.chunkSize = keyspace.chunkSize
        context.isShortOfSpace = isShortOfSpace
        #expect(AtomicCommand("hdel", "f40").apply(to: &value, context) == .integer(1))
        keyspace.write(value, to: "hash")
        let after = RootRecord.chunkNames(in: try #require(keyspace.records["hash"]).bytes)
        #expect((after != before) == isShortOfSpace)
    }

    @Test("rewriting a chunk drops the lines that its patch removes", arguments: ["hash", "zset"])
    func rewrite(_ key: String) throws {
        var keyspace = Self.forms[1]
        var root = try #require(keyspace.records[GrepvineKey(key)])
        let names = root.chunksToRewrite(at: GrepvineTime(milliseconds: 0))
        root.chunks = ChunkCache { [records = keyspace.records] in
            records[InternalKey.chunk($0, of: GrepvineKey(key))]?.bytes
        }
        var value: StoredValue? = root
        var context = AtomicCommand.Context.inspection
        context.chunkSize = keyspace.chunkSize
        for name in names {
            #expect(AtomicCommand.rewrite(ofChunk: name).apply(to: &value, context) == .ok)
        }
        keyspace.write(value, to: GrepvineKey(key))
        let new = try #require(keyspace.records[GrepvineKey(key)])
        #expect(!names.isEmpty && new.chunksToRewrite(at: GrepvineTime(milliseconds: 0)) == [])
        #expect(RootRecord.chunkNames(in: root.bytes, missingFrom: new.bytes) == names)
        #expect(keyspace.contents == Self.forms[1].contents)
    }

    @Test("the cells of a geospatial search contain every point of its shape", .long)
    func cells() throws {
        var random = SeededGenerator(testSeed: 3)
        for _ in 0..<20_000 {
            let longitude = Double.random(in: -180...180, using: &random)
            let latitude = Double.random(in: -85...85, using: &random)
            let spread = [0.001, 0.1, 5, 180].randomElement(using: &random)!
            var east = longitude + Double.random(in: -spread...spread, using: &random)
            if abs(east) > 180 { east -= east > 0 ? 360 : -360 }
            let north = max(
                -85, min(85, latitude + Double.random(in: -spread...spread, using: &random)))
            let centre = try #require(GeoPoint(longitude: longitude, latitude: latitude))
            let score = Double(try #require(GeoPoint(longitude: east, latitude: north)).score)
            let radius = centre.distance(to: GeoPoint(score: score))
            let cells = centre.cells(east: radius, north: radius)
            #expect(cells.count <= 9 && cells.contains { $0.contains(score) }, "\(centre) \(score)")
        }
    }
}
