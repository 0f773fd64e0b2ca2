import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Compares a node that splits a collection into chunks with one that stores it in one record.
@Suite("Commands on chunked collections")
struct ChunkedCommandTests {
    /// The arguments of the commands that do not accept the key `k` followed by ones.
    private static let examples = [
        "httl hpttl hexpiretime hpexpiretime hpersist hgetex hgetdel": "k FIELDS 1 1",
        "hexpire hpexpire hexpireat hpexpireat": "k 1 FIELDS 1 1",
        "hsetex": "k FIELDS 1 1 1",
        "linsert": "k BEFORE 1 1",
        "lmove": "k 1 LEFT LEFT",
        "blmove": "k 1 LEFT LEFT 1",
        "lmpop": "1 k LEFT",
        "blmpop": "1 1 k LEFT",
        "zmpop": "1 k MIN",
        "bzmpop": "1 1 k MIN",
        "zlexcount zrangebylex zrevrangebylex zremrangebylex": "k [1 [1",
        "zunion zinter zdiff zintercard sintercard sunionstore sinterstore sdiffstore": "1 k",
        "zunionstore zinterstore zdiffstore": "1 1 k",
        "zrangestore": "1 k 0 1",
        "sort sort_ro": "k ALPHA",
        "georadius georadius_ro": "k 1 1 1 m",
        "georadiusbymember georadiusbymember_ro": "k 1 1 m",
        "geosearch": "k FROMMEMBER 1 BYRADIUS 1 m",
        "geosearchstore": "1 k FROMMEMBER 1 BYRADIUS 1 m",
        "xadd": "k 99 1 1",
        "xsetid": "k 99",
        "xtrim": "k MAXLEN 1",
        "xread": "STREAMS k 0",
        "xreadgroup": "GROUP 1 1 STREAMS k >",
        "xgroup": "SETID k 1 1",
        "xinfo": "STREAM k",
        "object": "ENCODING k",
        "memory": "USAGE k",
    ]

    private let node = TestNode { $0.limits.chunkSize = 256 }
    private let plain = TestRedisClient(TestNode())
    private let chunked: TestRedisClient

    init() { chunked = TestRedisClient(node) }

    private func run(_ line: String) -> (plain: String, chunked: String) {
        let command = line.split(separator: " ").map(String.init)
        return (plain.complete(command), chunked.complete(command))
    }

    /// Creates `k` on both nodes with a command that adds the element `@`.
    private func fill(_ add: String) throws {
        for key in ["k", "1"] { _ = run("DEL \(key)") }
        let elements = ["1"] + (2...9).map { String(repeating: "\($0)", count: 120) }
        for element in elements { _ = run(add.replacing("@", with: element)) }
        if add.hasPrefix("XADD") { _ = run("XGROUP CREATE k 1 0") }
        let type = node.node.store.find(GrepvineKey("k"))?.contentType
        try #require(type?.isChunked == true)
    }

    @Test(
        "chunks cause no error in any command of the table", .long,
        arguments: [
            ("list", "RPUSH k @"), ("set", "SADD k @"), ("hash", "HSET k @ 1"),
            ("sortedset geo", "GEOADD k 1 1 @"), ("stream", "XADD k 1-* f @"),
        ])
    func everyCommand(_ groups: String, _ add: String) throws {
        for spec in RESPCommandSpec.table
        where spec.keys != KeySpec() && spec.definition.runsInTransaction {
            try fill(add)
            let example = Self.examples.first {
                $0.key.split(separator: " ").contains(spec.name[...])
            }
            let ones = String(repeating: " 1", count: abs(spec.arity) - 2)
            let line = spec.name + " " + (example?.value ?? "k" + ones)
            let replies = run(line)
            guard replies.plain.hasPrefix("-") || replies.chunked.hasPrefix("-") else { continue }
            #expect(replies.chunked == replies.plain, "\(line)")
            let isForType = groups.split(separator: " ").contains(spec.definition.group[...])
            #expect(!isForType, "\(line) needs an example: \(replies.plain)")
        }
    }

    @Test("geospatial commands find and update the members in chunks")
    func geo() throws {
        try fill("GEOADD k 1 1 @")
        for line in [
            "GEOADD k 2 3 a 4 5 b", "GEOADD k XX CH 6 7 a 8 9 1 3 3 c", "GEOADD k NX 1 2 b",
            "GEODIST k a b km", "GEOPOS k 1 c a", "GEOHASH k b c", "ZRANGE k 0 -1 WITHSCORES",
        ] {
            let replies = run(line)
            #expect(replies.chunked == replies.plain && !replies.plain.hasPrefix("-"), "\(line)")
        }
    }
}
