import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

@Suite("Publishing")
struct PublishingTests {
    private let face = TestFace(TestNode())

    private func publish(_ text: String, to channel: String) {
        face.test.change {
            $0.pubSub.publish(Array(text.utf8), to: Array(channel.utf8), nil, &$0.context)
        }
    }

    @Test("who has subscribed hears of channels and patterns, and of nothing more afterwards")
    func subscriptions() {
        #expect(face.call("SUBSCRIBE", "a") == "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(face.call("PSUBSCRIBE", "n*") == "*3\r\n$10\r\npsubscribe\r\n$2\r\nn*\r\n:2\r\n")
        publish("x", to: "a")
        publish("y", to: "news")
        publish("z", to: "other")
        #expect(
            face.proceed() == "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n"
                + "*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\ny\r\n")
        #expect(face.call("GET", "k").hasPrefix("-ERR Can't execute 'get'"))
        #expect(face.call("PING") == "*2\r\n$4\r\npong\r\n$0\r\n\r\n")
        #expect(face.call("UNSUBSCRIBE") == "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(face.call("PUNSUBSCRIBE", "n*").hasSuffix(":0\r\n"))
        publish("x", to: "a")
        #expect(face.proceed() == "")
        #expect(face.call("GET", "k") == "$-1\r\n")
        #expect(face.call("UNSUBSCRIBE") == "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n")
    }

    @Test("channels of SPUBLISH are apart from others")
    func shards() {
        _ = face.call("HELLO", "3")
        #expect(face.call("SSUBSCRIBE", "a") == ">3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1\r\n")
        #expect(face.call("PSUBSCRIBE", "*").hasSuffix(":1\r\n"))
        #expect(face.call("PUBLISH", "a", "x").contains("pmessage"))
        let message = face.call("SPUBLISH", "a", "y")
        #expect(message.contains("$8\r\nsmessage\r\n$1\r\na\r\n$1\r\ny\r\n"))
        #expect(!message.contains("pmessage") && message.contains(":1\r\n"))
        #expect(face.call("PUBSUB", "CHANNELS") == "*0\r\n")
        #expect(face.call("PUBSUB", "SHARDCHANNELS") == "*1\r\n$1\r\na\r\n")
        #expect(face.call("PUBSUB", "SHARDNUMSUB", "a") == "*2\r\n$1\r\na\r\n:1\r\n")
        #expect(face.call("SUNSUBSCRIBE").hasSuffix(":0\r\n"))
    }

    @Test("with RESP3 a client that listens goes on with its work")
    func pushes() {
        _ = face.call("HELLO", "3")
        _ = face.call("SUBSCRIBE", "a")
        #expect(face.call("SET", "k", "v") == "+OK\r\n")
        #expect(face.call("PUBLISH", "a", "x").contains(":1\r\n"))
        #expect(
            face.call("PUBSUB", "NUMSUB", "a", "b") == "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:0\r\n")
        #expect(face.call("PUBSUB", "CHANNELS") == "*1\r\n$1\r\na\r\n")
        face.test.node.handle(.sessionClosed(face.session.id), at: face.test.now)
        #expect(face.test.node.pubSub.subscriptions.count(of: face.session.id) == 0)
    }

    @Test("who listens to keys hears which were written, deleted or have expired, once each")
    func keys() {
        let other = TestFace(face.test, id: 10)
        _ = other.call("SET", "early", "v")
        _ = other.call("DEL", "early")
        _ = face.call("PSUBSCRIBE", "__keyevent@*__:*", "__keyspace@0__:a")
        for command in [["SET", "a", "v"], ["DEL", "a", "none"], ["SET", "b", "v", "PX", "50"]] {
            _ = other.send(TestFace.command(command))
        }
        _ = other.call("SELECT", "1")
        _ = other.call("SET", "c", "v", "PX", "60")
        face.test.advance(.milliseconds(1500))
        let heard = face.proceed().split(separator: "\r\n").map(String.init)
        let told = heard.indices.filter { heard[$0].hasPrefix("__key") && heard[$0].last != "*" }
            .map { "\(heard[$0]) \(heard[$0 + 2])" }
        #expect(
            told == [
                "__keyspace@0__:a __keyspace@0__:a", "__keyspace@0__:a set",
                "__keyevent@0__:set a", "__keyspace@0__:a __keyspace@0__:a", "__keyspace@0__:a del",
                "__keyevent@0__:del a",
                "__keyevent@0__:set b", "__keyevent@1__:set c", "__keyevent@0__:expired b",
                "__keyevent@1__:expired c",
            ])
        _ = face.call("PUNSUBSCRIBE")
        #expect(face.call("CONFIG", "SET", "notify-keyspace-events", "Ex") == "+OK\r\n")
        #expect(face.call("CONFIG", "SET", "notify-keyspace-events", "KEA") == "+OK\r\n")
        #expect(face.call("CONFIG", "SET", "notify-keyspace-events", "KEm").hasPrefix("-ERR"))
    }

    @Test("a client that waits is served as soon as something has come")
    func arrivals() {
        #expect(face.call("BLPOP", "jobs", "60") == "")
        // By now it looks ten times a second.
        face.test.advance(.seconds(9))
        #expect(face.proceed() == "")
        let push = Request.atomic("jobs", AtomicCommand("rpush", "first"))
        face.test.node.handle(
            .request(push, RequestID(session: 77, number: 999), deadline: nil), at: face.test.now)
        face.test.advance(.milliseconds(4))
        #expect(face.proceed() == "*2\r\n$4\r\njobs\r\n$5\r\nfirst\r\n")
    }

    @Test("a client that keeps values is told to forget them")
    func tracking() {
        #expect(face.call("CLIENT", "TRACKING", "ON").hasPrefix("-ERR"))
        _ = face.call("HELLO", "3")
        #expect(face.call("CLIENT", "TRACKING", "ON") == "+OK\r\n")
        face.test.change { $0.pubSub.invalidateCaches(&$0.context) }
        #expect(face.proceed() == ">2\r\n$10\r\ninvalidate\r\n_\r\n")
        #expect(face.call("CLIENT", "TRACKING", "OFF") == "+OK\r\n")
        face.test.node.now = EventTime(
            instant: face.test.now.instant + .seconds(1), wall: face.test.now.wall)
        face.test.change { $0.pubSub.invalidateCaches(&$0.context) }
        #expect(face.proceed() == "")
    }
}
