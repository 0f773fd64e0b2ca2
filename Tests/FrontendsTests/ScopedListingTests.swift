import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

@Suite("What a restricted Redis client can list, count and grep", .long)
struct ScopedListingTests {
    private static let own = ["team/1", "team/2", "team/{x}3", "team/{x}4"]
    /// Includes keys in the same slots as the user's, and one of the same name in another database.
    private static let others =
        (0..<40).map { "other/\($0)" } + ["{x}", "{team/1}", "{team/2}", "@db1/team/5"]

    /// Three nodes, and the connection of a user to the first.
    private struct Fixture {
        let cluster: ThreeNodeCluster

        init(_ keys: [String], owners: Int = 3, rules: String = "+@all ~team/* db=0") throws {
            cluster = ThreeNodeCluster(owners: owners)
            for key in keys {
                cluster.store(GrepvineKey(key), on: Array([1, 2, 0].prefix(owners)))
            }
            var user = Account(name: "ann")
            for rule in ("on " + rules).split(separator: " ") {
                try user.apply(String(rule)) { _ in true }
            }
            var draft = TopologyDraft(try #require(cluster.nodes[0].topology))
            draft.settings.accounts["ann"] = user.encoded
            let topology = draft.build()
            for test in cluster.nodes { test.change { $0.adopt(topology) } }
            _ = cluster.exchange()
            cluster.client.session.origin.certificate = .user("ann")
        }

        /// Sends commands that are separated by semicolons, and returns all replies.
        func call(_ line: String) -> String {
            let commands = line.split(separator: ";").map { $0.split(separator: " ") }
            let client = cluster.client
            var reply = client.send(
                commands.flatMap { TestRedisClient.command($0.map(String.init)) })
            for _ in 0..<5000 where client.unread > 0 || !client.session.isIdle {
                _ = cluster.exchange()
                for peer in cluster.nodes.dropFirst() {
                    let effects = peer.effects
                    peer.node.effects = []
                    for effect in effects { _ = peer.search(effect) }
                }
                reply += client.proceed()
            }
            return reply
        }
    }

    private static let slot = Slot(of: GrepvineKey("{x}").bytes.span.bytes).number

    @Test(
        "the reply is the same whether or not other keys exist",
        arguments: [
            ("KEYS *", "*4\r\n"), ("KEYS other*", "*0\r\n"), ("DBSIZE", ":4\r\n"),
            ("GREP v FILES", "*2\r\n*4\r\n"), ("GREP v COUNT LIMIT 3", "*2\r\n*3\r\n"),
            ("GREP v PREFIX other/", "*2\r\n*0\r\n"), ("MULTI;GREP v FILES;EXEC", "*2\r\n*4\r\n"),
            ("MULTI;KEYS *;EXEC", "*1\r\n*4\r\n"), ("MULTI;DBSIZE;EXEC", "*1\r\n:4\r\n"),
            ("MULTI;SCAN 0;EXEC", "0\r\n*4\r\n"),
            ("EVAL return#redis.call('keys','*') 0", ":4\r\n"),
            ("EVAL return(redis.call('dbsize')) 1 team/1", ":4\r\n"),
            ("CLUSTER COUNTKEYSINSLOT \(slot)", ":2\r\n"),
            ("CLUSTER GETKEYSINSLOT \(slot) 2", "*2\r\n"), ("INFO all", "maxmemory_policy"),
        ])
    func differential(command: String, part: String) throws {
        let reply = try Fixture(Self.own + Self.others).call(command)
        #expect(try reply == Fixture(Self.own).call(command))
        #expect(reply.contains(part))
    }

    @Test("keys on other nodes are filtered too", arguments: ["KEYS *", "DBSIZE", "GREP v FILES"])
    func remoteOwners(command: String) throws {
        let reply = try Fixture(Self.own + Self.others, owners: 2).call(command)
        #expect(try reply == Fixture(Self.own, owners: 2).call(command))
        #expect(reply.contains("4\r\n"))
    }

    @Test("SCAN returns each key once, in pages that other keys do not change", arguments: [2, 3])
    func scan(owners: Int) throws {
        let alone = try Fixture(Self.own, owners: owners)
        let shared = try Fixture(Self.own + Self.others, owners: owners)
        var cursor = "0"
        var keys = [String]()
        repeat {
            let reply = shared.call("SCAN \(cursor) COUNT 1")
            try #require(reply == alone.call("SCAN \(cursor) COUNT 1"))
            let lines = reply.split(separator: "\r\n").map(String.init)
            try #require(lines.count >= 4, "\(reply)")
            cursor = lines[2]
            keys += lines.dropFirst(4).filter { !$0.hasPrefix("$") }
        } while cursor != "0"
        #expect(keys.sorted() == Self.own)
    }

    @Test(
        "a user without keys finds none",
        arguments: [("RANDOMKEY", "$-1\r\n"), ("MULTI;RANDOMKEY;EXEC", "*1\r\n$-1\r\n")])
    func noKeys(command: String, reply: String) throws {
        #expect(try Fixture(Self.others).call(command).hasSuffix(reply))
    }

    @Test(
        "a listing covers the readable keys of the selectors that allow it",
        arguments: [("+@all %W~team/*", 0), ("+get ~team/*", nil), ("+@all ~*", 47)])
    func selectors(rules: String, count: Int?) throws {
        let reply = try Fixture(Self.own + Self.others, rules: rules).call("DBSIZE")
        #expect(reply.hasPrefix(count.map { ":\($0)\r\n" } ?? "-NOPERM"))
    }

    @Test("INFO counts the keys of the databases that the user may read entirely")
    func info() throws {
        let reply = try Fixture(Self.own + Self.others, rules: "+@all ~* db=0").call(
            "INFO keyspace")
        #expect(reply.contains("db0:keys=47,") && !reply.contains("db1"))
    }
}
