import GrepvineDistCore
import GrepvineFrontends
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSessions
@testable import NodeTestSupport

@Suite("The table of sessions")
struct SessionTableTests {
    private let test = TestNode { $0.limits.maxClientMemory = 8 << 20 }
    private let table: SessionTable

    init() { table = SessionTable(test.node, clientTimeout: .seconds(3)) }

    private func connect(_ id: UInt64) -> ServerSession {
        let resp = RedisConnection(
            id: id, address: "test", commandStats: table.commandStats,
            now: test.now)
        let stream = StreamBuffers(inputLimit: 64 << 20, outputLimit: .max)
        let session = ServerSession(id: id, .resp(resp), stream: stream, address: "test")
        table.add(session)
        return session
    }

    private func send(_ text: String, to session: ServerSession) {
        var socket = IOBuffer()
        socket.append(Array(text.utf8))
        table.handleInput(session.stream.receive(from: &socket, atMost: .max), of: session)
    }

    private func send(_ commands: [[String]], to session: ServerSession) {
        send(
            String(decoding: commands.flatMap(TestRedisClient.command), as: UTF8.self), to: session)
    }

    /// Runs a turn in which the sockets take `capacity` bytes in all, and returns these.
    @discardableResult
    private func turn(capacity: Int = .max) -> String {
        var socket = IOBuffer()
        func flush(_ session: ServerSession) {
            _ = table.beginFlush(of: session)
            session.closeWithReplyIfDrained()
            let outcome = session.stream.send(to: &socket, capacity: capacity)
            _ = table.finishFlush(of: session, outcome, at: test.now.instant)
        }
        table.beginTurn()
        table.executePrepared(repliesEarly: true, flush: flush)
        table.resumeRunnable()
        repeat {
            table.performEffects {
                if case .reply(let response, let id) = $0 { table.reply(response, to: id) }
            }
            table.flushDirty(flush)
        } while table.needsAnotherPass
        return String(decoding: socket.bytes, as: UTF8.self)
    }

    @Test("a client that does not read is paused, and gets every reply once it reads")
    func backpressure() {
        let session = connect(1)
        let value = String(repeating: "v", count: 100_000)
        send([["SET", "k", value]] + Array(repeating: ["GET", "k"], count: 100), to: session)
        turn(capacity: 0)
        #expect(session.isPaused && !session.stream.input.isEmpty)
        var received = turn(capacity: 0).utf8.count
        table.markDirty(session)
        for _ in 0..<200 { received += turn().utf8.count }
        #expect(received == "+OK\r\n".utf8.count + 100 * "$100000\r\n\(value)\r\n".utf8.count)
        #expect(!session.isPaused && !table.hasWork)
    }

    @Test("an incomplete command times out, and an idle connection does not")
    func requestTimeout() {
        let slow = connect(1)
        let idle = connect(2)
        send("*2\r\n$3\r\nGET", to: slow)
        turn()
        test.advance(.seconds(4))
        for session in table.inOrder { table.inspect(session) }
        #expect(table.takeClosed() === slow && table.takeClosed() == nil)
        #expect(idle.isOpen && table.count == 1)
    }

    @Test("a client that holds the budget and does not read is evicted (W6)")
    func eviction() {
        let value = String(repeating: "v", count: 3 << 20)
        let sessions = (1...6).map { connect($0) }
        for session in sessions { send([["ECHO", value]], to: session) }
        turn(capacity: 0)
        #expect(test.node.context.budget.bytes > 16 << 20)
        #expect(table.balanceMemory {})
        #expect(test.node.metrics.evictedClients > 0)
        #expect(sessions.count(where: \.isOpen) == 6 - Int(test.node.metrics.evictedClients))
        for session in sessions { table.close(session) }
        #expect(test.node.context.budget.bytes == 0)
    }

    @Test("a drain closes a busy connection with its reply, and an idle one after a second")
    func drain() {
        let busy = connect(1)
        let idle = connect(2)
        var drain = RedisDrain(of: test.node)
        drain.begin(in: table)
        send([["SET", "k", "v"]], to: busy)
        #expect(turn() == "+OK\r\n")
        #expect(busy.lingerDeadline != nil)
        #expect(drain.advance(in: table) == .waiting && idle.isOpen)
        test.advance(.milliseconds(1100))
        #expect(drain.advance(in: table) == .finished && !idle.isOpen)
    }
}
