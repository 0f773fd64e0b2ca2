import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Returns the RESP3 message that invalidates the keys.
private func push(_ keys: String...) -> String {
    ">2\r\n$10\r\ninvalidate\r\n*\(keys.count)\r\n"
        + keys.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
}

private let pushAll = ">2\r\n$10\r\ninvalidate\r\n_\r\n"
private let ok = "+OK\r\n"

extension ThreeNodeCluster {
    /// Creates a cluster whose client has turned tracking on with these options.
    fileprivate static func tracking(_ options: String = "", owners: Int = 3) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: owners) { $0.limits.chunkSize = 256 }
        _ = cluster.send("HELLO 3")
        #expect(cluster.send("CLIENT TRACKING ON " + options) == ok)
        return cluster
    }

    /// Sends commands that semicolons separate as one pipeline, and returns the client's output.
    @discardableResult
    fileprivate func send(_ lines: String) -> String {
        let commands = lines.split(separator: ";").map { $0.split(separator: " ").map(String.init) }
        return call(commands).reply + call([]).reply
    }

    /// Runs a command on another node, and returns the messages that the client then receives.
    @discardableResult
    fileprivate func change(_ line: String) -> String {
        #expect(!runElsewhere(line).hasPrefix("-"), "\(line)")
        return client.proceed()
    }

    fileprivate func wait(_ time: Duration) -> String {
        run(for: time)
        return client.proceed()
    }
}

@Suite("CLIENT TRACKING")
struct ClientTrackingTests {
    private static let fields = (0..<200).map { "field\($0) value" }.joined(separator: " ")

    /// A command that creates `k`, commands that read it, and a command that changes it.
    private static let reads: [[String]] = [
        ["SET k 1", "GET k", "APPEND k 1"], ["SET j 1", "MGET j k", "SET k 1"],
        ["SET j 1", "EXISTS k", "LPUSH k 1"], ["SET k 1", "TTL k", "EXPIRE k 100"],
        ["HSET k f 1", "HGETALL k", "HSET k g 1"], ["RPUSH k 1", "LRANGE k 0 -1", "LPOP k"],
        ["SADD k 1", "SINTER j k", "SADD k 2"], ["ZADD k 1 a", "ZSCORE k a", "ZINCRBY k 1 a"],
        ["XADD k 1 f v", "XREAD STREAMS k 0", "XADD k 2 f v"], ["PFADD k a", "PFCOUNT k", "DEL k"],
        ["HSET k " + fields, "HGET k field7", "HSET k field7 new"],
        ["SET k 1", "MULTI; PTTL k; GET k; EXEC", "SET k 2"],
        ["SET k 1", "MULTI; GET j; GET k; EXEC", "SET k 2"],
        ["SET k 1", "EVAL return(redis.call('get','k')) 0", "SET k 2"],
        ["SET k 1", "EVAL return(redis.call('get',KEYS[1])) 1 k", "SET k 2"],
    ]

    @Test(
        "a read is invalidated once, by the next change of its key", .long, arguments: reads,
        [2, 3])
    func read(_ commands: [String], owners: Int) {
        let cluster = ThreeNodeCluster.tracking(owners: owners)
        #expect(cluster.change(commands[0]) + cluster.wait(.milliseconds(50)) == "")
        let reply = cluster.send(commands[1])
        #expect(!reply.isEmpty && !reply.hasPrefix("-") && !reply.contains("invalidate"))
        #expect(cluster.wait(.milliseconds(300)) == "" && cluster.change("SET other 1") == "")
        #expect(cluster.change(commands[2]) == push("k"))
        #expect(cluster.change("DEL k") == "")
    }

    @Test("a client's own write is followed directly by its invalidation", arguments: [2, 3])
    func ownWrite(owners: Int) {
        let cluster = ThreeNodeCluster.tracking(owners: owners)
        cluster.send("GET k")
        #expect(cluster.send("SET k 1; PING") == ok + push("k") + "+PONG\r\n")
        cluster.send("GET k")
        #expect(cluster.send("INCR k; PING") == ":2\r\n" + push("k") + "+PONG\r\n")
        cluster.send("GET k")
        #expect(cluster.send("MSET k 3 j 3") == ok + push("k"))
        #expect(cluster.send("SET k 4") == ok)
    }

    @Test("an invalidation follows the reply of a read between two pipelined writes")
    func pipeline() {
        let client = TestRedisClient(TestNode())
        _ = client.run("HELLO 3", "CLIENT TRACKING ON")
        let replies = client.run("SET k 1", "GET k", "SET k 2")
        #expect(replies.hasSuffix(push("k")) && replies.contains("$1\r\n1\r\n"))
    }

    @Test("NOLOOP leaves out only the client's own writes", arguments: ["NOLOOP", "NOLOOP BCAST"])
    func noLoop(_ options: String) {
        let cluster = ThreeNodeCluster.tracking(options)
        #expect(cluster.send("GET k") + cluster.send("SET k 1") == "_\r\n" + ok)
        #expect(cluster.send("GET k") + cluster.send("INCR k") == "$1\r\n1\r\n:2\r\n")
        #expect(cluster.send("GET k") + cluster.send("SETNX k 5") == "$1\r\n2\r\n:0\r\n")
        #expect(cluster.wait(.milliseconds(300)) + cluster.change("SET k 3") == push("k"))
    }

    @Test("CLIENT CACHING applies to the next command or MULTI block")
    func caching() {
        let optIn = ThreeNodeCluster.tracking("OPTIN")
        optIn.send("GET a; CLIENT CACHING YES; GET b; GET c")
        optIn.send("CLIENT CACHING YES; MULTI; PTTL d; GET d; EXEC; GET e")
        #expect(
            ["a", "b", "c", "d", "e"].map { optIn.change("SET \($0) 1") }
                == ["", push("b"), "", push("d"), ""])
        let optOut = ThreeNodeCluster.tracking("OPTOUT")
        optOut.send("CLIENT CACHING NO; GET a; GET b")
        #expect(optOut.change("MSET a 1 b 1") == push("b"))
        #expect(optOut.send("CLIENT CACHING YES").hasPrefix("-ERR"))
    }

    @Test("BCAST announces each change under a prefix once", .long, arguments: [2, 3])
    func broadcast(owners: Int) {
        let cluster = ThreeNodeCluster.tracking("BCAST PREFIX a: PREFIX b:", owners: owners)
        #expect(cluster.change("SET a:1 1") == push("a:1") && cluster.change("SET c:1 1") == "")
        #expect(cluster.change("DEL a:1") == push("a:1"))
        #expect(cluster.send("SET b:1 1") == ok + push("b:1"))
        #expect(cluster.wait(.milliseconds(1200)) == "")
        cluster.isolated = [1, 2]
        #expect(cluster.wait(.milliseconds(1200)) == pushAll)
    }

    @Test(
        "a tag that another client tracks is not announced", .long,
        arguments: ["CLIENT TRACKING ON BCAST", "PSUBSCRIBE __key*"])
    func tags(_ subscription: String) {
        let cluster = ThreeNodeCluster()
        let tag = TagKey.named("t")
        cluster.send("HELLO 3;" + subscription)
        _ = cluster.wait(.seconds(1))
        let requests: [Request] = [
            .trackedGet(tag), .atomic(tag, AtomicCommand(.createTag)),
            .trackedGet(tag), .atomic(tag, AtomicCommand(.invalidateTag)),
        ]
        for (number, request) in requests.enumerated() {
            let test = cluster.nodes[2]
            let id = RequestID(session: 5, number: UInt64(number))
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
            #expect(cluster.wait(.milliseconds(200)) == "")
        }
        #expect(cluster.change("SET a 1") + cluster.wait(.milliseconds(200)) != "")
    }

    @Test("BCAST in cluster mode announces a change once, also for another master's key", .long)
    func broadcastInClusterMode() {
        let cluster = ThreeNodeCluster(owners: 2) { $0.respMode = .cluster }
        cluster.send("HELLO 3")
        #expect(cluster.send("CLIENT TRACKING ON BCAST") == ok)
        #expect(cluster.change("SET a 1") == push("a"))
        #expect(cluster.wait(.milliseconds(1200)) == "")
    }

    @Test(
        "BCAST waits for a quorum of reports, but does not count one from another topology", .long)
    func broadcastQuorum() {
        let cluster = ThreeNodeCluster.tracking("BCAST")
        func report(_ key: GrepvineKey, from index: Int) -> String {
            cluster.store(key, on: [index])
            cluster.nodes[index].node.publishChanges()
            _ = cluster.exchange()
            return cluster.client.proceed()
        }
        #expect([1, 2, 0].map { report("a", from: $0) } == ["", push("a"), ""])
        cluster.install(cluster.topology(ownedBy: [0, 1, 2]), on: [0])
        #expect([1, 2, 0].map { report("b", from: $0) } == [push("b"), push("b"), ""])
    }

    @Test("keys are invalidated by their names in their own database")
    func databases() {
        let cluster = ThreeNodeCluster.tracking()
        cluster.send("SELECT 3; GET k")
        #expect(cluster.change("SET k 1") == "" && cluster.change("MOVE k 3") == push("k"))
        #expect(cluster.change("FLUSHALL") == pushAll)
    }

    @Test("a hash is invalidated when a field expires", arguments: ["field1 1 field2 2", fields])
    func fieldExpiry(_ fields: String) {
        let cluster = ThreeNodeCluster.tracking()
        cluster.change("HSET k " + fields)
        cluster.change("HPEXPIRE k 400 FIELDS 1 field1")
        cluster.send("HGET k field1")
        #expect(cluster.wait(.milliseconds(350)) == "")
        #expect(cluster.wait(.milliseconds(200)) == push("k"))
    }

    @Test("REDIRECT sends the messages to a RESP2 subscriber, and reports its end")
    func redirect() {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        let target = TestRedisClient(cluster.nodes[0], id: 4)
        _ = target.call("SUBSCRIBE", "__redis__:invalidate")
        cluster.send("HELLO 3; CLIENT TRACKING ON REDIRECT 4; GET k")
        cluster.runElsewhere("SET k 1")
        #expect(
            target.proceed()
                == "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n")
        // The null is in the receiver's protocol. Valkey 9.1.0 uses that of the tracking client.
        cluster.runElsewhere("FLUSHALL")
        #expect(target.proceed().hasSuffix("__redis__:invalidate\r\n$-1\r\n"))
        test.node.handle(.sessionClosed(4), at: test.now)
        #expect(cluster.client.proceed() == ">2\r\n$21\r\ntracking-redir-broken\r\n:4\r\n")
        #expect(cluster.send("CLIENT TRACKINGINFO").contains("broken_redirect"))
    }

    @Test("a blocked client receives invalidations, and a long reply is not interrupted", .long)
    func replyBoundaries() {
        let cluster = ThreeNodeCluster.tracking()
        cluster.send("GET k; BLPOP list 0")
        #expect(cluster.change("SET k 1") == push("k"))
        cluster.change("RPUSH list 1")
        _ = cluster.wait(.milliseconds(50)) + cluster.send("GET k")
        var reply = cluster.client.send(
            TestRedisClient.command(["MGET"] + (0..<1500).map { "\($0)" }))
        reply += cluster.change("SET k 2") + cluster.send("")
        #expect(reply == "*1500\r\n" + String(repeating: "_\r\n", count: 1500) + push("k"))
    }

    @Test("HELLO reports a server and version with which redis-py enables its cache")
    func hello() {
        let reply = TestRedisClient(TestNode()).run("HELLO 3")
        #expect(reply.contains("server\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n7.4.0\r\n"))
    }

    @Test("OFF and RESET end tracking", arguments: ["CLIENT TRACKING OFF", "RESET"])
    func off(_ command: String) {
        let cluster = ThreeNodeCluster.tracking()
        cluster.send("GET k;" + command)
        let clients = cluster.nodes[0].node.trackingClientCount
        #expect(cluster.change("SET k 1") == "" && clients == 0)
    }

    @Test(
        "contradictory options are rejected",
        arguments: [
            "PREFIX a", "BCAST OPTIN", "OPTIN OPTOUT", "BCAST PREFIX a PREFIX ab", "REDIRECT 99",
            "REDIRECT", "LOUDLY",
        ])
    func invalidOptions(_ options: String) {
        let client = TestRedisClient(TestNode())
        #expect(client.run("CLIENT TRACKING ON").hasPrefix("-ERR"))
        _ = client.run("HELLO 3")
        #expect(client.run("CLIENT TRACKING ON " + options).hasPrefix("-ERR"))
        #expect(client.run("CLIENT GETREDIR") == ":-1\r\n")
    }

    @Test("a user receives only the names of keys that it may read (U1)")
    func permissions() {
        let node = SecureRedisNode()
        let user = node.user("+@all ~mine:*")
        func write(_ key: GrepvineKey) -> String {
            let request = Request.set(key, value: [1], .bytes, .never, nil)
            let id = RequestID(session: 99, number: .max)
            node.test.node.handle(.request(request, id, deadline: nil), at: node.test.now)
            return user.proceed()
        }
        _ = user.run("HELLO 3", "CLIENT TRACKING ON BCAST")
        #expect(write("secret") == "" && write("mine:1") == push("mine:1"))
        _ = node.admin.run("ACL SETUSER u resetkeys ~new:*")
        #expect(user.revalidate() && user.proceed() == pushAll && write("mine:2") == "")
        _ = user.run("CLIENT TRACKING OFF")
        _ = node.admin.run("CLIENT TRACKING ON REDIRECT \(user.session.id)", "GET secret")
        #expect(write("secret") == pushAll)
    }
}
