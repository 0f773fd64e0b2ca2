import GrepvineDistCore
import GrepvineReports
import GrepvineScripting
import GrepvineStorage
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineScan
@testable import GrepvineServices

/// A node without I/O. The test advances time and reads the node's output from `node.effects`.
final class TestNode {
    let commandStats = CommandMonitoring()
    var node: Node
    private(set) var now: MonotonicAndWallTime
    /// The searches that the node has started; `cancelledSearches` counts those it cancelled.
    private var searches = SearchScheduler()
    private let matcher = ChangeMatcher()
    private(set) var cancelledSearches = 0

    /// The wall time at which tests start, far enough from the epoch that earlier times exist.
    static let start = GrepvineTime(milliseconds: 1_767_323_045_000)

    init(
        id: NodeID = NodeID(high: 1, low: 1),
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) {
        var configuration = NodeConfiguration()
        configuration.name = "n\(id.high)"
        configuration.scriptEngine = .lua
        configuration.limits.valueCompression = .off
        configure(&configuration)
        now = MonotonicAndWallTime(instant: Instant(nanoseconds: 1_000_000_000), wall: Self.start)
        node = Node(
            configuration: configuration,
            state: PersistedNodeState(id: id, bootEpoch: 7), seed: 42, now: now)
    }

    /// Runs `body` on the node, then dispatches the resulting events to its components.
    func change<Result>(_ body: (Node) -> Result) -> Result {
        defer { node.dispatchEvents() }
        return body(node)
    }

    /// Advances time, waking the node at each of its deadlines and running its compression jobs.
    func advance(_ time: Duration) {
        let end = now.instant + time
        while node.nextWake < end {
            let step = max(Duration.milliseconds(1), node.nextWake - now.instant)
            guard now.instant + step < end else { break }
            move(step)
        }
        move(end - now.instant)
    }

    /// Advances time in one step, as for a process that was suspended.
    func pause(for time: Duration) { move(time) }

    private func move(_ step: Duration) {
        now = MonotonicAndWallTime(instant: now.instant + step, wall: now.wall + step)
        node.handle(.wake, at: now)
        guard node.configuration.limits.valueCompression != .off else { return }
        while let index = effects.firstIndex(where: Self.isCompression) {
            let effect = node.effects.remove(at: index)
            _ = search(effect)
        }
    }

    /// Runs the transactions that the node has handed to its worker. Returns false for none.
    func runTransactions() -> Bool {
        let index = effects.firstIndex { if case .execute = $0 { true } else { false } }
        return index.map { search(node.effects.remove(at: $0)) } ?? false
    }

    private static func isCompression(_ effect: NodeEffect) -> Bool {
        if case .compress = effect { true } else { false }
    }

    // These accessors exist because `#expect` copies its operands and `Node` is noncopyable.
    var topology: Topology? { node.topology }
    var notReadyReason: String? { node.notReadyReason }
    var metrics: NodeMetrics { node.metrics }
    var members: [MemberStatus] { node.members() }
    var effects: [NodeEffect] { node.effects }
    /// The values of the samples in `/metrics`, by their names and labels without `grepvine_`.
    var samples: [String: String] {
        let lines = PrometheusRenderer.text(node).split(separator: "\n")
        return Dictionary(
            uniqueKeysWithValues: lines.filter { $0.hasPrefix("grepvine_") }.map { line in
                let parts = line.dropFirst("grepvine_".count).split(separator: " ")
                return (parts.dropLast().joined(separator: " "), String(parts[parts.count - 1]))
            })
    }
    var hasOpenGreps: Bool { !node.greps.streams.isEmpty || node.searches.count > 0 }

    /// Executes the task of a worker thread synchronously. Returns false for other effects.
    func search(_ effect: NodeEffect) -> Bool {
        switch effect {
        case .search(let task): searches.submit(task, now: now.instant)
        case .credentials(let task): node.handle(.credentials(task.run()), at: now)
        case .decode(let task, let id): node.context.perform(.reply(task(), id))
        case .compress(let job): node.handle(.compressed(job.run()), at: now)
        case .execute(let task):
            let execution = task.perform(clock: nil) {
                node.replica.localValue(of: $0, node.context)
            }
            node.handle(.executed(execution, task.id), at: now)
        case .cancelExecution, .discard: break
        case .match(let command): matcher.submit(command)
        case .searchNext(let id, let allowance): searches.requestBatch(id, allowance: allowance)
        case .searchCancel(let id):
            guard let report = searches.cancel(id) else { return true }
            cancelledSearches += 1
            node.handle(.searched(report), at: now)
        default: return false
        }
        let time = now.instant
        while matcher.hasWork {
            var reports: [ChangeMatchReport] = []
            matcher.advance(clock: { time }, exchange: { reports += $0 })
            if !reports.isEmpty { node.handle(.matched(reports), at: now) }
        }
        while searches.hasWork {
            for report in searches.advance(clock: { time }) {
                node.handle(.searched(report), at: now)
            }
        }
        return true
    }

    /// Delivers a frame from an unknown peer and discards the resulting effects.
    func receive(kind: UInt8, _ body: [UInt8]) {
        let header = FrameHeader(kind: kind, requestID: 3)
        body.withUnsafeBytes {
            node.handle(.frame(header, body: $0, from: NodeID(high: 5, low: 5)), at: now)
        }
        node.effects = []
    }

    /// Records a peer's clock reading, so that the node knows the cluster time.
    func learnTime() {
        let reading = ClusterTime.ClockReading(wall: now.wall, clusterTime: now.wall)
        node.context.updateTime { time, _ in
            time.recordReading(
                reading, of: NodeID(high: 2, low: 1), sentAt: now.instant, at: now.instant)
        }
    }

    /// Steps the wall clock without changing the monotonic clock.
    func setWall(_ time: GrepvineTime) {
        now = MonotonicAndWallTime(instant: now.instant, wall: time)
    }
}

/// A Redis client's connection to a test node.
final class TestRedisClient {
    let test: TestNode
    let session: RedisConnection
    private var input = IOBuffer()
    private var output = IOBuffer()
    /// The time that the node seems to need from its latest event to the write of the replies.
    var writeDelay = Duration.zero
    /// Whether the node has closed the connection because it may have missed messages.
    private(set) var isClosed = false

    init(_ test: TestNode, id: UInt64 = 9) {
        self.test = test
        session = RedisConnection(
            id: id, address: "test", commandStats: test.commandStats, now: test.now)
    }

    /// Sends bytes and returns the output that is available immediately.
    func send(_ bytes: some Collection<UInt8>) -> String {
        input.append(Array(bytes))
        return proceed()
    }

    /// Resumes processing buffered input and returns the new output.
    func proceed() -> String {
        session.receive(&input, node: test.node, output: &output)
        deliver()
        session.answered.record(
            in: &test.node.metrics.operations, at: test.now.instant + writeDelay)
        let text = String(decoding: output.bytes, as: UTF8.self)
        output.removeAll()
        return text
    }

    /// The MONITOR lines collected for any monitoring client.
    private var lines: [String] = []

    func lines(_ body: () -> Void) -> [String] {
        lines = []
        body()
        return lines
    }

    var unread: Int { input.count }

    /// Sends a command, polls until it completes and returns its reply.
    func complete(_ arguments: [String]) -> String {
        var reply = send(Self.command(arguments))
        while unread > 0 || !session.isIdle { reply += proceed() }
        return reply
    }

    private func deliver() {
        while !test.node.context.isDrained || test.node.context.budget.canGrant {
            test.node.grantMemory()
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects { perform(effect) }
            var replies = ConnectionReplies()
            swap(&replies, &test.node.context.replies.connections)
            for reply in replies.replies {
                session.deliver(reply, of: replies, node: test.node, output: &output)
            }
        }
        _ = session.refill(&output, node: test.node)
    }

    private func perform(_ effect: NodeEffect) {
        switch effect {
        case .reply(let response, let id):
            session.deliver(response, id.number, node: test.node, output: &output)
        case .keys(let page, let id):
            session.deliver(page, id.number, node: test.node, output: &output)
        case .message(let message, let client) where client == session.id:
            session.deliver(message, test.node.context.budget.shared, output: &output)
        case .invalidation(let message, let client) where client == session.id:
            session.deliver(message, output: &output)
        case .closeSubscriber(session.id): isClosed = true
        case .monitorLine(let line, _): lines.append(String(decoding: line, as: UTF8.self))
        case .listClients(let filter, let id):
            let line =
                filter.accepts(session.id, "test", test.node.pubSub.subscriptions)
                ? session.clientListLine(test.node.pubSub.subscriptions, now: test.now.instant) : ""
            session.deliver(line, id.number, node: test.node, output: &output)
        default: _ = test.search(effect)
        }
    }

    /// Sends a command as a RESP array and returns the immediate output.
    func call(_ arguments: String...) -> String { send(Self.command(arguments)) }

    static func command(_ arguments: [String]) -> [UInt8] {
        var bytes = Array("*\(arguments.count)\r\n".utf8)
        for word in arguments { bytes += Array("$\(word.utf8.count)\r\n\(word)\r\n".utf8) }
        return bytes
    }

    /// Sends a space-separated command line (no quoting) and returns its decoded reply.
    func value(_ line: String) throws -> RESPValue {
        let arguments = line.split(separator: " ").map(String.init)
        let text = send(Self.command(arguments))
        var decoder = RESPReplyDecoder()
        let outcome = Array(text.utf8).withUnsafeBytes { decoder.next($0) }
        guard case .reply(let value, let length) = outcome, length == text.utf8.count else {
            throw ExpectedSingleReply(command: line, text: text)
        }
        return value
    }
}

struct ExpectedSingleReply: Error {
    let command: String
    let text: String
}

extension NodeContext {
    /// Routes by the result of `Topology`'s failable initialiser, without adopting it.
    func route(by topology: Topology?) {
        guard let topology else { preconditionFailure("the test's topology is invalid") }
        route(by: topology)
    }
}

extension Node {
    /// Calls `body` with the replica and the context, and dispatches no events.
    func withReplica<Value>(_ body: (LocalReplica, NodeContext) -> Value) -> Value {
        body(replica, context)
    }
}
