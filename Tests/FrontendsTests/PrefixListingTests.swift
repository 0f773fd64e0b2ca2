import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("KEYS and SCAN with a prefix", .long)
struct PrefixListingTests {
    private static let names = (0..<20_000).map { "t\($0 % 10):\($0)" }

    /// Three nodes, of which each partition has one or two owners, or all three.
    private final class Fixture {
        let cluster = ThreeNodeCluster()
        private var clock = HybridTimestamp(TestNode.start).rawValue

        init(replicas: Int = 3, rules: String? = nil) throws {
            let base = try #require(cluster.nodes[0].topology)
            let owners = (0..<Partition.count).flatMap { partition in
                (0..<replicas).map { UInt16((partition + $0) % 3) }
            }
            let spread = Topology(
                cluster: base.cluster, clusterID: base.clusterID, epoch: base.epoch,
                replicas: replicas, members: base.members, ownerTable: owners)
            var draft = TopologyDraft(try #require(spread as Topology?))
            draft.settings.version = 1
            if let rules {
                var user = Account(name: "ann")
                for rule in ("on +@all " + rules).split(separator: " ") {
                    try user.apply(String(rule)) { _ in true }
                }
                draft.settings.accounts["ann"] = user.encoded
                cluster.client.session.origin.certificate = .user("ann")
                let topology = draft.build()
                for test in cluster.nodes { test.change { $0.adopt(topology) } }
                _ = cluster.exchange()
            } else {
                cluster.install(draft.build())
            }
            store(PrefixListingTests.names)
        }

        func store(_ names: [String], change: (inout Record) -> Void = { _ in }) {
            clock += 1
            let version = GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 8)
            for name in names {
                var record = Record(key: GrepvineKey(name), version: version, value: [1])
                change(&record)
                let bytes = record.encoded()
                let partition = Partition(of: record.key)
                for test in cluster.nodes
                where test.topology?.isOwner(test.node.id, of: partition) == true {
                    _ = test.node.withReplica { $0.mergeEncoded(bytes, expected: nil, $1) }
                }
            }
        }

        /// Builds all indexes that become due on idle nodes.
        func index() {
            for test in cluster.nodes {
                for _ in 0..<40 {
                    test.change { $0.maintenance.beginCycle($0.context, $0.replica) }
                    test.change { $0.indexer.tick($0.context, $0.replica) }
                    let effects = test.effects
                    test.node.effects = []
                    for case .index(let task) in effects {
                        test.node.handle(.indexed(task.run()), at: test.now)
                    }
                }
            }
        }

        /// The number of records that all nodes have read for listings.
        var visited: UInt64 { cluster.nodes.reduce(0) { $0 + $1.metrics.listedRecords } }

        /// Runs a command, and returns the words of its reply without the headers of RESP.
        func call(_ line: String, through client: TestRedisClient? = nil) -> [String] {
            let client = client ?? cluster.client
            var reply = client.send(
                TestRedisClient.command(line.split(separator: " ").map(String.init)))
            for _ in 0..<5000 where !client.session.isIdle {
                _ = cluster.exchange()
                reply += client.proceed()
            }
            return reply.split(separator: "\r\n").filter { $0.first != "$" && $0.first != "*" }
                .map(String.init)
        }

        /// Runs a whole SCAN, which sends each call to the next node, and returns its pages.
        func scan(_ options: String, between: (Int) -> Void = { _ in }) throws -> [[String]] {
            let clients = cluster.nodes.map { TestRedisClient($0, id: 20) }
            var cursor = "0"
            var pages = [[String]]()
            repeat {
                let reply = call("SCAN \(cursor) \(options)", through: clients[pages.count % 3])
                cursor = try #require(reply.first)
                try #require(UInt64(cursor) != nil && pages.count < 2000, "\(cursor)")
                pages.append(Array(reply.dropFirst()))
                between(pages.count)
            } while cursor != "0"
            return pages
        }
    }

    private static func names(with prefixes: String...) -> [String] {
        names.filter { name in prefixes.contains { name.hasPrefix($0) } }.sorted()
    }

    @Test("SCAN in a script reads its page, and its pages have each key once", arguments: [1, 3])
    func pagesOfScripts(replicas: Int) throws {
        let fixture = try Fixture(replicas: replicas)
        var cursor = "0"
        var found: [String] = []
        repeat {
            let before = fixture.visited
            let reply = fixture.call("EVAL return(redis.call('scan',ARGV[1])) 0 \(cursor)")
            #expect(fixture.visited - before < 8000)
            cursor = try #require(reply.first)
            try #require(reply.count == 1001, "\(cursor)")
            found += reply.dropFirst()
        } while cursor != "0"
        #expect(found.sorted() == Self.names.sorted())
    }

    @Test("a loop of SCAN in one script sees its own writes, and lists each key a few times")
    func loopOfScript() throws {
        let fixture = try Fixture(replicas: 1)
        let script = """
            redis.call('set','new',1) redis.call('del','t0:0','t1:1') local c,n='0',0
            repeat local page=redis.call('scan',c) c,n=page[1],n+#page[2] until c=='0' return n
            """
        #expect(fixture.call("EVAL \(script.replacing(" ", with: "\t")) 0") == [":19999"])
        #expect(fixture.visited < 100_000)
    }

    @Test("a narrow prefix reads its own records and the new ones", arguments: 1...3)
    func narrow(replicas: Int) throws {
        let fixture = try Fixture(replicas: replicas)
        let expected = Self.names(with: "t7:77")
        let unindexed = fixture.call("KEYS t7:77*")
        #expect(unindexed.sorted() == expected && fixture.visited >= 20_000)
        fixture.index()
        let before = fixture.visited
        #expect(fixture.call("KEYS t7:77*") == unindexed, "the order is the same")
        #expect(fixture.visited - before < 400)
        fixture.store(Array(Self.names[..<300]) + ["t7:77new", "t7:777"])
        fixture.store(["t7:7707"]) { $0 = .tombstone($0.key, $0.version) }
        let changed = (expected.filter { $0 != "t7:7707" } + ["t7:77new"]).sorted()
        #expect(try fixture.scan("MATCH t7:77*").map { $0.sorted() } == [changed])
        #expect(fixture.visited - before < 2000)
    }

    @Test(
        "SCAN returns each key once, on any node and for a prefix of any width",
        arguments: [("t7:1", 5), ("t7:", 300), ("t", 700), ("u", 1)], [false, true])
    func widths(query: (prefix: String, count: Int), isIndexed: Bool) throws {
        let fixture = try Fixture(replicas: 1)
        if isIndexed { fixture.index() }
        let pages = try fixture.scan("MATCH \(query.prefix)* COUNT \(query.count)")
        #expect(pages.joined().sorted() == Self.names(with: query.prefix))
        #expect(pages.count <= 2 + Self.names(with: query.prefix).count / query.count)
    }

    @Test("a lookup fills every page with a thousand keys, even if COUNT is lower")
    func largePages() throws {
        let fixture = try Fixture()
        fixture.index()
        let pages = try fixture.scan("MATCH t7:* COUNT 10")
        #expect(pages.count <= 3 && pages.joined().sorted() == Self.names(with: "t7:"))
    }

    @Test("a wide prefix reads hardly more records than there are, and obeys COUNT")
    func wide() throws {
        let fixture = try Fixture()
        fixture.index()
        let pages = try fixture.scan("MATCH t* COUNT 500")
        #expect(pages.allSatisfy { $0.count < 600 } && fixture.visited < 24_000)
    }

    @Test("one call reads a bounded number of records, even if none matches")
    func bounded() throws {
        let fixture = try Fixture()
        fixture.store((0..<15_000).map { "more:\($0)" })
        #expect(fixture.call("SCAN 0 MATCH none*") != ["0"])
        #expect(fixture.visited < 34_000)
    }

    @Test("a partition with more keys than a page holds is returned in several pages")
    func hashTag() throws {
        let fixture = try Fixture()
        let tagged = (0..<1500).map { "{tag}\($0)" }
        fixture.store(tagged)
        fixture.index()
        let page = fixture.call("SCAN 0 MATCH {tag}*")
        #expect((1000..<1500).contains(page.count))
        let rest = fixture.call("SCAN \(page[0]) MATCH {tag}* COUNT 1000")
        #expect(Set(page.dropFirst() + rest.dropFirst()) == Set(tagged))
    }

    @Test("expired, hidden and other types of keys are left out", arguments: [false, true])
    func filters(isIndexed: Bool) throws {
        let fixture = try Fixture(replicas: 2)
        fixture.store(["x:string"])
        fixture.store(["x:large"]) { $0.value = Array(repeating: 10, count: 100_000) }
        fixture.store(["x:set"]) { $0.contentType = .set }
        fixture.store(["x:commit"]) { $0.contentType = .commit }
        fixture.store(["x:expired"]) { $0.expiry = TestNode.start + .seconds(1) }
        if isIndexed { fixture.index() }
        for test in fixture.cluster.nodes { test.setWall(TestNode.start + .seconds(2)) }
        #expect(fixture.call("KEYS x:*").sorted() == ["x:large", "x:set", "x:string"])
        #expect(try fixture.scan("MATCH x:* TYPE set") == [["x:set"]])
    }

    @Test("a scan omits no key when an owner fails or the partitions move", arguments: 0...1)
    func changes(kind: Int) throws {
        let fixture = try Fixture(replicas: 2)
        let cluster = fixture.cluster
        var cursor = "0"
        var keys = [String]()
        for number in 0..<200 where number == 0 || cursor != "0" {
            if number == 3, kind == 0 {
                // One of two owners is no quorum.
                #expect(cluster.call([["CONSISTENCY", "ONE"]]).reply == "+OK\r\n")
                cluster.isolated = [1]
                cluster.nodes[0].node.handle(
                    .linkDown(cluster.nodes[1].node.id), at: cluster.nodes[0].now)
            } else if number == 3 {
                cluster.install(cluster.topology(ownedBy: [1, 2]))
                fixture.store(Self.names)
            }
            let reply = fixture.call("SCAN \(cursor) MATCH t7:* COUNT 100")
            cursor = try #require(reply.first)
            keys += reply.dropFirst()
        }
        #expect(cursor == "0" && keys.sorted() == Self.names(with: "t7:"))
    }

    @Test("a user's listing reads only the records with the user's prefixes")
    func scoped() throws {
        let fixture = try Fixture(rules: "~t1:11* ~t2:22* db=0")
        fixture.index()
        let expected = Self.names(with: "t1:11", "t2:22")
        #expect(fixture.call("KEYS *").sorted() == expected)
        #expect(fixture.call("DBSIZE") == [":\(expected.count)"])
        #expect(fixture.visited < 1000)
    }

    @Test(
        "the prefixes follow from the pattern, the database and the scope",
        arguments: [
            ("a*b", 0, [], ["a"]), ("a?", 0, [], ["a"]), ("a[bc]", 0, [], ["a"]),
            (#"a\*b\"#, 0, [], [#"a*b\"#]), ("*a", 0, [], nil), ("*", 3, [], ["@db3/"]),
            ("*", 0, ["b*", "a?", "ab*"], ["a", "b"]), ("ab*", 1, ["a*", "c*"], ["@db1/ab"]),
            ("c*", 0, ["a*"], []), ("*", 0, ["a*", "*b"], nil),
            ("k*", 0, (10..<30).map { "k\($0)*" }, ["k"]),
        ] as [(String, Int, [String], [String]?)])
    func prefixes(pattern: String, database: Int, globs: [String], expected: [String]?) {
        let entries = globs.map {
            KeyScope.Entry(pattern: KeyPattern(Array($0.utf8)), databases: .all)
        }
        let filter = KeyFilter(
            pattern: Array(pattern.utf8), database: database,
            scope: globs.isEmpty ? nil : KeyScope(entries))
        #expect(filter.prefixes?.elements == expected?.map { Array($0.utf8) })
    }
}
