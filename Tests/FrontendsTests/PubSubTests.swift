import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Pub/Sub")
struct PubSubTests {
    private let client = TestRedisClient(TestNode())

    private func publish(_ text: String, to channel: String) {
        client.test.change {
            $0.pubSub.publish(Array(text.utf8), to: Array(channel.utf8), nil, $0.context)
        }
    }

    @Test("a subscriber receives channel and pattern messages until it unsubscribes")
    func subscriptions() {
        #expect(client.call("SUBSCRIBE", "a") == "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(client.call("PSUBSCRIBE", "n*") == "*3\r\n$10\r\npsubscribe\r\n$2\r\nn*\r\n:2\r\n")
        publish("x", to: "a")
        publish("y", to: "news")
        publish("z", to: "other")
        #expect(
            client.proceed() == "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n"
                + "*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\ny\r\n")
        #expect(client.call("GET", "k").hasPrefix("-ERR Can't execute 'get'"))
        #expect(client.call("PING") == "*2\r\n$4\r\npong\r\n$0\r\n\r\n")
        #expect(client.call("UNSUBSCRIBE") == "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(client.call("PUNSUBSCRIBE", "n*").hasSuffix(":0\r\n"))
        publish("x", to: "a")
        #expect(client.proceed() == "")
        #expect(client.call("GET", "k") == "$-1\r\n")
        #expect(client.call("UNSUBSCRIBE") == "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n")
    }

    @Test(
        "a message is sent only after the write before it has completed", .long,
        arguments: ["SET k v", "HSET k f v", "DEL k"], ["PUBLISH", "SPUBLISH", "\r\nPUBLISH"])
    func followsWrite(_ write: String, _ publish: String) {
        let cluster = ThreeNodeCluster()
        var reply = cluster.client.send("\(write)\r\n\(publish) news x\r\n".utf8)
        #expect(cluster.exchange()[.publish] == nil)
        var messages = 0
        for _ in 0..<4 {
            reply += cluster.client.proceed()
            messages += cluster.exchange()[.publish] ?? 0
        }
        #expect(messages == 2)
        #expect(reply.split(separator: "\r\n").dropFirst() == [":0"])
        #expect(cluster.client.unread == 0)
    }

    @Test("consecutive messages do not wait for each other's replies")
    func pipelinedMessages() {
        let cluster = ThreeNodeCluster()
        _ = cluster.client.send("PUBLISH a 1\r\nSPUBLISH a 2\r\nPUBLISH b 3\r\n".utf8)
        #expect(cluster.exchange()[.publish] == 6)
    }

    @Test("shard channels are separate from regular channels")
    func shards() {
        _ = client.call("HELLO", "3")
        #expect(client.call("SSUBSCRIBE", "a") == ">3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(client.call("PSUBSCRIBE", "*").hasSuffix(":1\r\n"))
        #expect(client.call("PUBLISH", "a", "x").contains("pmessage"))
        let message = client.call("SPUBLISH", "a", "y")
        #expect(message.contains("$8\r\nsmessage\r\n$1\r\na\r\n$1\r\ny\r\n"))
        #expect(!message.contains("pmessage") && message.contains(":1\r\n"))
        #expect(client.call("PUBSUB", "CHANNELS") == "*0\r\n")
        #expect(client.call("PUBSUB", "SHARDCHANNELS") == "*1\r\n$1\r\na\r\n")
        #expect(client.call("PUBSUB", "SHARDNUMSUB", "a") == "*2\r\n$1\r\na\r\n:1\r\n")
        #expect(client.call("SUNSUBSCRIBE").hasSuffix(":0\r\n"))
    }

    @Test("a RESP3 subscriber can still run other commands")
    func pushes() {
        _ = client.call("HELLO", "3")
        _ = client.call("SUBSCRIBE", "a")
        #expect(client.call("SET", "k", "v") == "+OK\r\n")
        #expect(client.call("PUBLISH", "a", "x").contains(":1\r\n"))
        #expect(
            client.call("PUBSUB", "NUMSUB", "a", "b") == "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:0\r\n")
        #expect(client.call("PUBSUB", "CHANNELS") == "*1\r\n$1\r\na\r\n")
        client.test.node.handle(.sessionClosed(client.session.id), at: client.test.now)
        #expect(client.test.node.pubSub.subscriptions.count(of: client.session.id) == 0)
    }

    @Test("keyspace notifications report each set, delete and expiry once")
    func keys() {
        let other = TestRedisClient(client.test, id: 10)
        _ = other.call("SET", "early", "v")
        _ = other.call("DEL", "early")
        _ = client.call("PSUBSCRIBE", "__keyevent@*__:*", "__keyspace@0__:a")
        for command in [["SET", "a", "v"], ["DEL", "a", "none"], ["SET", "b", "v", "PX", "50"]] {
            _ = other.send(TestRedisClient.command(command))
        }
        _ = other.call("SELECT", "1")
        _ = other.call("SET", "c", "v", "PX", "60")
        client.test.advance(.milliseconds(1500))
        let lines = client.proceed().split(separator: "\r\n").map(String.init)
        let notifications = lines.indices.filter {
            lines[$0].hasPrefix("__key") && lines[$0].last != "*"
        }
        .map { "\(lines[$0]) \(lines[$0 + 2])" }
        #expect(
            notifications == [
                "__keyspace@0__:a __keyspace@0__:a", "__keyspace@0__:a set",
                "__keyevent@0__:set a", "__keyspace@0__:a __keyspace@0__:a", "__keyspace@0__:a del",
                "__keyevent@0__:del a",
                "__keyevent@0__:set b", "__keyevent@0__:expire b", "__keyevent@1__:set c",
                "__keyevent@1__:expire c", "__keyevent@0__:expired b",
                "__keyevent@1__:expired c",
            ])
        _ = client.call("PUNSUBSCRIBE")
        #expect(client.call("CONFIG", "SET", "notify-keyspace-events", "Ex") == "+OK\r\n")
        #expect(client.call("CONFIG", "SET", "notify-keyspace-events", "KEA") == "+OK\r\n")
        #expect(client.call("CONFIG", "SET", "notify-keyspace-events", "KEm").hasPrefix("-ERR"))
    }

    @Test("a blocked client is served as soon as an element is pushed")
    func arrivals() {
        #expect(client.call("BLPOP", "jobs", "60") == "")
        // By now the blocked client polls only ten times a second.
        client.test.advance(.seconds(9))
        #expect(client.proceed() == "")
        let push = Request.atomic("jobs", AtomicCommand("rpush", "first"))
        client.test.node.handle(
            .request(push, RequestID(session: 77, number: 999), deadline: nil), at: client.test.now)
        client.test.advance(.milliseconds(4))
        #expect(client.proceed() == "*2\r\n$4\r\njobs\r\n$5\r\nfirst\r\n")
    }
}
