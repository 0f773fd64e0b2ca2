import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Blocked clients on distant nodes (C11)")
struct BlockedClientTests {
    private static let commands = ["BRPOP q 0", "BRPOP other q 0", "BLMOVE q done RIGHT LEFT 0"]

    @Test(
        "clients of all nodes are served in the order in which they blocked", .long,
        arguments: commands)
    func order(_ command: String) throws {
        let cluster = DistantCluster("aabc")
        let workers = try [3, 1, 1, 0, 2, 3, 0].map { try cluster.connect(to: $0) }
        for worker in workers {
            worker.send([command])
            cluster.advance(.milliseconds(500))
        }
        let producer = try cluster.connect(to: 0)
        for (number, worker) in workers.enumerated() {
            producer.call("LPUSH q job\(number)")
            cluster.advance(.seconds(2))
            let reply = worker.takeReplies()?.first ?? "no reply"
            #expect(reply.contains("job\(number)"), "worker \(number)")
        }
    }

    @Test("one push of many elements serves all blocked clients", .long, arguments: commands)
    func burst(_ command: String) throws {
        let cluster = DistantCluster("abc")
        let workers = try (0..<60).map { try cluster.connect(to: $0 % 3) }
        for worker in workers { worker.send([command]) }
        cluster.advance(.seconds(1))
        try cluster.connect(to: 0).call(
            "LPUSH q " + (0..<60).map { "\($0)" }.joined(separator: " "))
        cluster.advance(.seconds(5))
        #expect(Set(workers.compactMap { $0.takeReplies()?.first }).count == 60)
    }

    @Test("waiting clients do not poll, and time out on time")
    func idle() throws {
        let cluster = DistantCluster("abc")
        let workers = try (0..<30).map { try cluster.connect(to: $0 % 3) }
        for (number, worker) in workers.enumerated() { worker.send(["BRPOP a\(number) q 10"]) }
        cluster.advance(.milliseconds(9_990))
        #expect(cluster.sum(\.blockedClientWakeUps) == 0)
        #expect(cluster.node(0) { $0.blockedClients } == 10)
        cluster.advance(.milliseconds(20))
        #expect(workers.allSatisfy { $0.takeReplies() == ["nil"] })
    }

    @Test(
        "a client that leaves at any moment before its reply takes nothing", .long,
        arguments: [
            ("RPUSH q a b c", "BLPOP q 0"), ("RPUSH q a b c", "BRPOP other q 0"),
            ("RPUSH q a b c", "BLMPOP 0 1 q LEFT COUNT 2"),
            ("ZADD q 1.5 a 2 b inf c", "BZPOPMAX q 0"),
            ("ZADD q 1.5 a 2 b inf c", "BZMPOP 0 2 other q MIN COUNT 2"),
        ])
    func departure(_ fill: String, _ command: String) throws {
        let cluster = DistantCluster("abc")
        let producer = try cluster.connect(to: 0)
        let list = fill.hasPrefix("Z") ? "ZRANGE q 0 -1 WITHSCORES" : "LRANGE q 0 -1"
        let expected = producer.call([fill, list]).last
        for milliseconds in stride(from: 0, to: 160, by: 30) {
            let worker = try cluster.connect(to: 1)
            worker.send([command])
            cluster.advance(.milliseconds(milliseconds))
            let wasServed = worker.takeReplies() != nil
            worker.close()
            cluster.advance(.seconds(1))
            // A pop on one key is complete after one round trip.
            #expect(!wasServed || milliseconds >= 80)
            if wasServed { producer.call(["DEL q", fill]) }
            #expect(producer.call(list) == expected, "after \(milliseconds) ms")
        }
    }

    @Test("an element that is put back does not undo a later change of its score")
    func laterScore() throws {
        let cluster = DistantCluster("abc")
        let key = try cluster.tag { $0[0] == 0 }
        let producer = try cluster.connect(to: 0)
        let worker = try cluster.connect(to: 1)
        producer.call("ZADD \(key) 1 job")
        worker.send(["BZPOPMIN \(key) 0"])
        cluster.advance(.milliseconds(60))
        worker.close()
        #expect(producer.call("ZADD \(key) 500 job") == "1")
        cluster.advance(.seconds(1))
        #expect(producer.call("ZSCORE \(key) job") == "500")
    }

    @Test("a full cluster serves pops and takes elements back, but delivers to no group", .long)
    func fullMemory() throws {
        let cluster = DistantCluster("abc", maxMemory: 16 << 20)
        let client = try cluster.connect(to: 0)
        let value = String(repeating: "v", count: 2000)
        client.call(["XGROUP CREATE s g 0 MKSTREAM", "XADD s * f v"])
        client.call((0..<3).map { "RPUSH q \($0)\(value)" })
        var random = SeededGenerator(testSeed: 1)
        var count = 0
        for size in [20_000, 500, 10] {
            var replies: [String] = []
            while !replies.contains(where: { $0.hasPrefix("-OOM") }), count < 50_000 {
                let commands = (count..<count + 100).map { number in
                    let bytes = (0..<size).map { _ in UInt8.random(in: 33...125, using: &random) }
                    return "SET k\(number) " + String(decoding: bytes, as: UTF8.self)
                }
                replies = client.call(commands)
                count += 100
            }
        }
        #expect(client.call("RPUSH other \(value)").hasPrefix("-OOM"))
        #expect(client.call("XREADGROUP GROUP g c BLOCK 1 STREAMS s >").hasPrefix("-OOM"))
        let worker = try cluster.connect(to: 1)
        worker.send(["BLPOP q 0"])
        cluster.advance(.milliseconds(60))
        worker.close()
        cluster.advance(.seconds(2))
        #expect(client.call(["LLEN q", "BLPOP q 1"]) == ["3", "[q 0\(value)]"])
    }

    @Test("an entry wakes every reader of a stream and one consumer of each group")
    func streams() throws {
        let cluster = DistantCluster("abc")
        let producer = try cluster.connect(to: 0)
        producer.call(["XGROUP CREATE s g1 $ MKSTREAM", "XGROUP CREATE s g2 $"])
        let commands =
            [
                "XREAD BLOCK 0 STREAMS s $", "XREAD BLOCK 0 STREAMS s 9-0",
                "XREAD BLOCK 0 STREAMS s $",
            ]
            + ["g1 a", "g1 b", "g2 a"].map { "XREADGROUP GROUP \($0) BLOCK 0 STREAMS s >" }
        let clients = try commands.map { command in
            let client = try cluster.connect(to: 1)
            client.send([command])
            cluster.advance(.seconds(1))
            return client
        }
        producer.call("XADD s 1-0 f v")
        cluster.advance(.seconds(2))
        #expect(clients.map { $0.takeReplies() != nil } == [true, false, true, true, false, true])
        producer.call("DEL s")
        #expect(clients[4].awaitReplies().first?.hasPrefix("-") == true)
    }

    /// Counter-example: An attempt finds the list empty. A push arrives before the registration
    /// does. If the owner waited for the next change, and did not compare versions, the client
    /// would stay blocked beside an element.
    @Test("a push in the round of an empty attempt wakes its client")
    func sameRound() throws {
        let cluster = DistantCluster("abc")
        let key = try cluster.tag { $0[0] == 2 }
        let worker = try cluster.connect(to: 0)
        let producer = try cluster.connect(to: 0)
        producer.send(["DEL \(key)"])
        cluster.advance(.milliseconds(10))
        worker.send(["BRPOP \(key) 0"])
        try cluster.connect(to: 0).send(["LPUSH \(key) job"])
        #expect(worker.awaitReplies() == ["[\(key) job]"])
    }

    @Test("a client is woken although the key's first owner has failed while it waited")
    func failedOwner() throws {
        let cluster = DistantCluster("aabc")
        let key = try cluster.tag { !$0.contains(0) }
        let worker = try cluster.connect(to: 0)
        worker.send(["BRPOP \(key) 0"])
        cluster.advance(.seconds(1))
        cluster.simulator.crash(cluster.owners(of: key)[0])
        cluster.advance(.seconds(5))
        try cluster.connect(to: 0).call("LPUSH \(key) job")
        #expect(worker.awaitReplies() == ["[\(key) job]"])
    }
}
