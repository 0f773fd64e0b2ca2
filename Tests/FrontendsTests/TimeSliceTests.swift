import GrepvineDistCore
import GrepvineQueries
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Time slices")
struct TimeSliceTests {
    private let test = TestNode()

    @Test(
        "a slow command waits for a slice without timing out, and small commands do not wait",
        arguments: [
            ("SETRANGE k 9000 x", ":9001"), ("SETBIT k 90000 1", ":0"), ("SORT k", "*0"),
            ("BITFIELD k SET u8 #9000 1", "*1\r\n:0"), ("PUBLISH c m", ":0"),
        ])
    func waits(_ command: String, _ reply: String) {
        let slow = TestRedisClient(test)
        let quick = TestRedisClient(test, id: 10)
        test.node.context.slice.finish()
        #expect(slow.send(Array("\(command)\r\n".utf8)).isEmpty)
        #expect(quick.send(Array("SET n 1\r\nINCR n\r\n".utf8)) == "+OK\r\n:2\r\n")
        test.advance(.seconds(6))
        test.node.context.slice.begin()
        #expect(slow.proceed() == reply + "\r\n")
    }

    @Test("the node postpones a slow round until the next slice")
    func postponedRound() {
        let client = TestRedisClient(test)
        let request = Request.atomic(
            GrepvineKey(Array("k".utf8)), AtomicCommand("setrange", "9000", "x"))
        test.node.context.slice.finish()
        test.node.handle(
            .request(request, RequestID(session: 1, number: 99), deadline: nil), at: test.now)
        #expect(client.run("STRLEN k") == ":0\r\n")
        test.node.context.slice.begin()
        test.advance(.milliseconds(1))
        #expect(client.run("STRLEN k") == ":9001\r\n")
    }

    @Test("a blocked command that has been woken waits for a slice")
    func postponedProbe() {
        let blocked = TestRedisClient(test)
        #expect(blocked.call("BLPOP", "l", "other", "0").isEmpty)
        let push = Request.atomic(GrepvineKey(Array("l".utf8)), AtomicCommand("rpush", "a"))
        test.node.handle(
            .request(push, RequestID(session: 1, number: 9), deadline: nil), at: test.now)
        test.node.context.slice.finish()
        test.advance(.milliseconds(20))
        #expect(blocked.proceed().isEmpty)
        test.node.context.slice.begin()
        test.advance(.milliseconds(1))
        #expect(blocked.proceed().hasPrefix("*2\r\n"))
    }

    @Test("a listing waits for a slice between its pages")
    func postponedPage() {
        let client = TestRedisClient(test)
        #expect(client.run("SET k v") == "+OK\r\n")
        let request = RequestID(session: 1, number: 9)
        func pages() -> Int {
            test.node.effects.count { if case .keys(_, request) = $0 { true } else { false } }
        }
        test.node.context.slice.finish()
        test.node.scanKeys(KeyScan(.page(cursor: 0, limit: 10), KeyFilter(), at: nil), request)
        #expect(pages() == 0)
        test.node.context.slice.begin()
        test.node.handle(.wake, at: test.now)
        #expect(pages() == 1)
    }

    @Test("FLUSHDB waits for a slice between its steps, also on a single node")
    func postponedFlush() {
        let client = TestRedisClient(test)
        #expect(client.run("SET kept v") == "+OK\r\n")
        #expect(client.run("SELECT 1") == "+OK\r\n")
        #expect(client.run("MSET a 1 b 2") == "+OK\r\n")
        // Each slice is over as soon as a key has been deleted.
        let node = test.node
        node.context.slice.clock = { [unowned node] in node.store.liveKeys < 3 ? .max / 2 : 0 }
        node.context.slice.begin()
        #expect(client.call("FLUSHDB").isEmpty)
        #expect(node.databaseFlushes.count == 1)
        node.context.slice.begin()
        node.handle(.wake, at: test.now)
        #expect(client.proceed() == "+OK\r\n")
        #expect(node.databaseFlushes.count == 0 && node.store.liveKeys == 1)
    }

    @Test("a closed connection leaves no listing behind")
    func abandonedListing() {
        let client = TestRedisClient(test)
        #expect(client.run("SET k v") == "+OK\r\n")
        test.node.context.slice.finish()
        let request = RequestID(session: 1, number: 9)
        test.node.scanKeys(KeyScan(.allKeys, KeyFilter(), at: nil), request)
        #expect(test.node.listings.count == 1)
        test.node.handle(.sessionClosed(1), at: test.now)
        #expect(test.node.listings.count == 0)
    }

    @Test("the clients of many keys are woken over several turns, and all get their element")
    func manyWakeUps() {
        let clients = (0..<300).map { TestRedisClient(test, id: 100 + $0) }
        for (number, client) in clients.enumerated() {
            #expect(client.call("BLPOP", "l\(number)", "0").isEmpty)
        }
        for number in clients.indices {
            let push = Request.atomic(GrepvineKey("l\(number)"), AtomicCommand("rpush", "a"))
            let id = RequestID(session: 1, number: UInt64(number))
            test.node.handle(.request(push, id, deadline: nil), at: test.now)
        }
        test.node.handle(.wake, at: test.now)
        #expect((1..<300).contains(test.metrics.blockedClientWakeUps))
        #expect(test.node.nextWake <= test.now.instant)
        test.advance(.milliseconds(5))
        var served: Set<UInt64> = []
        for case .reply(.atomic(.array, _), let id) in test.node.effects {
            served.insert(id.session)
        }
        #expect(served.count == 300)
    }

    @Test("a burst of messages to many subscribers is delivered in order over several turns")
    func fanOut() {
        func publish(on node: Node) {
            for client in UInt64(1)...1000 {
                node.pubSub.subscribe(client, to: .channel, [1], node.context, node.replica)
            }
            for number in UInt8(0)..<53 {
                node.pubSub.publish([number], to: [1], nil, node.context)
            }
        }
        func received() -> [UInt8] {
            var bytes: [UInt8] = []
            for case .message(let message, to: 1) in test.node.effects { bytes += message.payload }
            test.node.effects = []
            return bytes
        }
        publish(on: test.node)
        let first = received()
        test.advance(.milliseconds(1))
        let all = first + received()
        #expect(first.count < 53 && all == Array(UInt8(0)..<53))
    }

    @Test("a string that cannot be stored is refused without a round")
    func refusal() {
        let client = TestRedisClient(TestNode { $0.limits.maxMemory = 8 << 20 })
        #expect(client.run("SETRANGE k 8000000 x").hasPrefix("-OOM"))
        #expect(client.test.metrics.atomicCommands == 0)
    }
}
