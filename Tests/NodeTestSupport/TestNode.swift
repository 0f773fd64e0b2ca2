import GrepvineDistCore
import GrepvineScripting
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineScan

/// One node without a world: time moves by hand, and what it wants lies in `node.effects`.
final class TestNode {
    let commandLog = CommandStats()
    var node: Node
    private(set) var now: EventTime
    /// Those that the node has begun, and how many it has cancelled.
    private var searches = SearchScheduler()
    private(set) var cancelledSearches = 0

    /// When tests begin: well behind 0, so that times before it exist, too.
    static let start = WallTime(milliseconds: 1_767_323_045_000)

    init(
        id: NodeID = NodeID(high: 1, low: 1),
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) {
        var configuration = NodeConfiguration()
        configuration.name = "n\(id.high)"
        configuration.scriptEngine = .lua
        configure(&configuration)
        now = EventTime(instant: Instant(nanoseconds: 1_000_000_000), wall: Self.start)
        node = Node(
            configuration: configuration,
            state: PersistentState(id: id, bootEpoch: 7), seed: 42, now: now)
    }

    /// Has a part of the node do something with its context, and the others what follows from it.
    func change<Result>(_ body: (inout Node) -> Result) -> Result {
        defer { node.dispatchEvents() }
        return body(&node)
    }

    /// Lets time pass, and wakes the node whenever it wants to be woken on the way.
    func advance(_ time: Duration) {
        let end = now.instant + time
        while node.nextWake < end {
            let step = max(Duration.milliseconds(1), node.nextWake - now.instant)
            guard now.instant + step < end else { break }
            move(step)
        }
        move(end - now.instant)
    }

    private func move(_ step: Duration) {
        now = EventTime(instant: now.instant + step, wall: now.wall + step)
        node.handle(.wake, at: now)
    }

    // `#expect` wants to copy what it looks at, and a node cannot be copied.
    var topology: Topology? { node.topology }
    var unreadiness: String? { node.notReadyReason }
    var metrics: NodeMetrics { node.metrics }
    var members: [MemberStatus] { node.members() }
    var effects: [Effect] { node.effects }
    var hasOpenGreps: Bool { !node.greps.streams.isEmpty || !node.greps.localSearches.isEmpty }

    /// What the search thread does with an effect, at once; false for effects of other kinds.
    func search(_ effect: Effect) -> Bool {
        switch effect {
        case .search(let task): searches.submit(task, now: now.instant)
        case .searchNext(let id): searches.requestBatch(id)
        case .searchCancel(let id):
            guard let report = searches.cancel(id) else { return true }
            cancelledSearches += 1
            node.handle(.searched(report), at: now)
        default: return false
        }
        let time = now.instant
        while searches.hasWork {
            for report in searches.advance(clock: { time }) {
                node.handle(.searched(report), at: now)
            }
        }
        return true
    }

    /// A frame from some other node.
    func receive(kind: UInt8, _ body: [UInt8]) {
        let header = FrameHeader(kind: kind, requestID: 3)
        body.withUnsafeBytes {
            node.handle(.frame(header, body: $0, from: NodeID(high: 5, low: 5)), at: now)
        }
        node.effects = []
    }

    /// Another member tells it the time.
    func learnTime() {
        node.context.time.recordReading(
            ClusterTime.ClockReading(wall: now.wall, clusterTime: now.wall),
            of: NodeID(high: 2, low: 1),
            sentAt: now.instant, at: now.instant)
    }

    /// The wall clock is set, as an operator may do.
    func setWall(_ time: WallTime) { now = EventTime(instant: now.instant, wall: time) }
}

/// A Redis client's connection to a test node.
final class TestFace {
    let test: TestNode
    let session: RedisConnection
    private var input = IOBuffer()
    private var output = IOBuffer()

    init(_ test: TestNode, id: UInt64 = 9) {
        self.test = test
        session = RedisConnection(
            id: id, address: "test", limits: test.node.configuration.limits,
            commandStats: test.commandLog, now: test.now)
    }

    /// Hands bytes over, and gives back what is answered at once.
    func send(_ bytes: some Collection<UInt8>) -> String {
        input.append(Array(bytes))
        return proceed()
    }

    /// Looks at the input again, as after answers have left.
    func proceed() -> String {
        session.receive(&input, node: &test.node, output: &output)
        deliver()
        let text = String(decoding: output.bytes, as: UTF8.self)
        output.removeAll()
        return text
    }

    /// What MONITOR would show, to whomever, of what is done meanwhile.
    private var lines: [String] = []

    func lines(_ body: () -> Void) -> [String] {
        lines = []
        body()
        return lines
    }

    var unread: Int { input.count }

    /// One command, which may take more than one look, and its reply.
    func complete(_ words: [String]) -> String {
        var reply = send(Self.command(words))
        while unread > 0 || !session.isIdle { reply += proceed() }
        return reply
    }

    private func deliver() {
        while !test.node.context.isDrained {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects { carryOut(effect) }
            var replies = FastPathReplies()
            swap(&replies, &test.node.context.replies.fastPath)
            for reply in replies.replies {
                session.deliver(reply, of: replies, node: &test.node, output: &output)
            }
        }
    }

    private func carryOut(_ effect: Effect) {
        switch effect {
        case .reply(let response, let id):
            session.deliver(response, id.number, node: &test.node, output: &output)
        case .keys(let page, let id):
            session.deliver(page, id.number, node: &test.node, output: &output)
        case .message(let message, let client) where client == session.id:
            session.deliver(message, output: &output)
        case .monitorLine(let line, _): lines.append(String(decoding: line, as: UTF8.self))
        case .listKeys(let pattern, let id):
            session.scanKeys(pattern, for: id.number, node: &test.node)
        case .listClients(let filter, let id):
            let line =
                filter.accepts(session.id, "test")
                ? session.clientListLine(test.node.pubSub.subscriptions, now: test.now.instant) : ""
            session.deliver(line, id.number, node: &test.node, output: &output)
        default: _ = test.search(effect)
        }
    }

    /// One command as clients send it, and its reply.
    func call(_ words: String...) -> String { send(Self.command(words)) }

    static func command(_ words: [String]) -> [UInt8] {
        var bytes = Array("*\(words.count)\r\n".utf8)
        for word in words { bytes += Array("$\(word.utf8.count)\r\n\(word)\r\n".utf8) }
        return bytes
    }

    /// One line of words without quotes, and its reply decoded.
    func value(_ line: String) throws -> RESPValue {
        let words = line.split(separator: " ").map(String.init)
        let text = send(Self.command(words))
        var decoder = RESPReplyDecoder()
        let outcome = Array(text.utf8).withUnsafeBytes { decoder.next($0) }
        guard case .reply(let value, let length) = outcome, length == text.utf8.count else {
            throw NotOneReply(command: line, text: text)
        }
        return value
    }
}

struct NotOneReply: Error {
    let command: String
    let text: String
}
