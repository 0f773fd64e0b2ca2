import GrepvineDataTypes
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Each test sends its transactions to the first node at once. The first leads the others.
@Suite("Group commit of transactions")
struct GroupCommitTests {
    private let cluster = ThreeNodeCluster()

    private static func script(_ text: String, _ keys: String...) -> Transaction {
        Transaction(script: text, keys: keys)
    }

    /// A script that increments `hot` and copies the result to `key`, after running `prelude`.
    private static func increment(_ key: String, after prelude: String = "") -> Transaction {
        let text = "local n = redis.call('incr', 'hot') redis.call('set', KEYS[2], n)"
        return script("\(text) \(prelude) return n", "hot", key)
    }

    private func start(_ transactions: [Transaction]) {
        for (index, transaction) in transactions.enumerated() {
            cluster.nodes[0].node.run(
                transaction, RequestID(session: UInt64(100 + index), number: 0))
        }
    }

    /// Delivers frames for 20 ms, and returns the responses in the order of the transactions.
    private func finish() -> [Response] {
        for _ in 0..<20 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
        }
        return responses
    }

    private var responses: [Response] {
        cluster.nodes[0].effects.compactMap { effect -> (UInt64, Response)? in
            if case .reply(let response, let id) = effect { (id.session, response) } else { nil }
        }.sorted { $0.0 < $1.0 }.map(\.1)
    }

    /// Delivers replies one round at a time until the running group satisfies `condition`.
    private func step(until condition: (RunningTransaction) -> Bool) throws {
        func isReached() -> Bool {
            cluster.nodes[0].node.transactions.transactions.values.contains {
                !$0.attempt.group.followers.isEmpty && condition($0)
            }
        }
        cluster.isolated = [2]
        for round in 0..<100 where !isReached() {
            cluster.delayed = round % 2 == 0 ? (1, 0) : (0, 1)
            _ = cluster.exchange()
        }
        try #require(isReached())
        cluster.delayed = nil
    }

    private static func integers(_ numbers: some Sequence<Int64>) -> [Response] {
        numbers.map { .atomic(.integer($0), .zero) }
    }

    private var grouped: UInt64 { cluster.nodes[0].metrics.transactionsGrouped }

    @Test("queued transactions on one key commit together, in the order of their arrival")
    func order() {
        start((1...20).map { Self.increment("k\($0)") })
        #expect(finish() == Self.integers(1...20))
        #expect(grouped == 19)
        for number in 1...20 { #expect(cluster.value(of: "k\(number)", at: 1) == "\(number)") }
    }

    @Test("a script that raises an error loses only its own writes", arguments: 1...3)
    func scriptError(_ position: Int) {
        start((0...3).map { Self.increment("k\($0)", after: $0 == position ? "error('no')" : "") })
        var replies = finish()
        if case .atomic(.error, _) = replies[position] { replies.remove(at: position) }
        #expect(replies == Self.integers(1...3))
        #expect(cluster.value(of: "k\(position)", at: 1) == nil)
        #expect(grouped == 3)
    }

    @Test(
        "a transaction may compute keys or publish in a group, but not run for long", .long,
        arguments: [
            "redis.call('incr', 'undeclared')", "redis.call('publish', 'news', n)",
            "for i = 1, 2e6 do end",
        ], 1...3)
    func shortGroup(_ prelude: String, _ position: Int) {
        start((0...4).map { Self.increment("k\($0)", after: $0 == position ? prelude : "") })
        #expect(finish() == Self.integers(1...5))
        #expect((grouped == 4) == prelude.hasPrefix("redis"))
        #expect(cluster.value(of: "undeclared", at: 1) == (prelude.contains("incr") ? "1" : nil))
    }

    @Test("a value counts towards the size of a group once for each member that accesses it")
    func sharedValue() {
        _ = cluster.call([["SETRANGE", "hot", "199999", "x"]])
        cluster.nodes[0].node.effects = []
        start((0..<40).map { _ in Self.script("return #redis.call('get', 'hot')", "hot") })
        #expect(finish() == Self.integers(repeatElement(200_000, count: 40)))
        #expect(grouped == 38)
    }

    @Test("a group ends once its members have produced large values")
    func largeResults() {
        let prelude = "redis.call('setrange', KEYS[2], 199999, 'x')"
        start((1...25).map { Self.increment("k\($0)", after: prelude) })
        #expect(finish() == Self.integers(1...25))
        #expect(grouped == 23)
    }

    @Test("a follower keeps its own restrictions")
    func readOnly() {
        var restricted = Self.increment("c")
        restricted.isReadOnly = true
        start([Self.increment("a"), Self.increment("b"), restricted, Self.increment("d")])
        let error = CommandReply.error("ERR Write commands are not allowed from read-only scripts.")
        #expect(finish() == Self.integers(1...2) + [.atomic(error, .zero)] + Self.integers([3]))
    }

    @Test("WATCH notices changes of a group that cancel out")
    func watch() {
        _ = cluster.call([["SET", "hot", "5"], ["WATCH", "hot"]])
        start(
            ["get", "incr", "decr"].map { Self.script("return redis.call('\($0)', 'hot')", "hot") })
        #expect(finish().suffix(2) == Self.integers([6, 5]))
        #expect(grouped == 2)
        cluster.nodes[0].node.effects = []
        #expect(
            cluster.call([["MULTI"], ["SET", "hot", "0"], ["EXEC"]]).reply.hasSuffix("*-1\r\n"))
    }

    @Test("the followers of a leader whose client has disconnected run once")
    func cancelledLeader() throws {
        start((0...3).map { Self.increment("k\($0)") })
        try step { if case .reading = $0.stage { true } else { false } }
        cluster.nodes[0].node.handle(.sessionClosed(101), at: cluster.nodes[0].now)
        #expect(finish() == Self.integers(1...3))
        #expect(cluster.value(of: "k1", at: 1) == nil)
    }

    @Test("a newcomer uses the locks that a departed follower has left to its group")
    func departedFollower() {
        start([Self.increment("a"), Self.increment("b")])
        cluster.nodes[0].node.handle(.sessionClosed(101), at: cluster.nodes[0].now)
        cluster.nodes[0].node.run(Self.increment("b"), RequestID(session: 102, number: 0))
        #expect(finish() == Self.integers(1...2))
        #expect(grouped == 1 && cluster.nodes[0].metrics.atomicCommandRetries == 0)
    }

    @Test("the followers share an unknown outcome, and do not run again")
    func unknownOutcome() throws {
        start((0...3).map { Self.increment("k\($0)") })
        try step { if case .writing(.commitRecord, _, _) = $0.stage { true } else { false } }
        cluster.isolated = [1, 2]
        cluster.advance(.seconds(10))
        try #require(responses.count == 4)
        for response in responses.dropFirst() {
            guard case .failure(let failure) = response, !failure.isDefinite else {
                Issue.record("\(response)")
                continue
            }
        }
    }

    @Test("after a definite failure, the transactions of a group run one at a time")
    func definiteFailure() throws {
        start([Self.increment("a"), Self.increment("b"), Self.increment("c"), Self.increment("d")])
        try step { if case .reading = $0.stage { true } else { false } }
        for leader in cluster.nodes[0].node.transactions.transactions.values {
            guard case .reading(var progress) = leader.stage else { continue }
            progress.failure = GrepvineError(
                .overloaded, cause: "the owners are full", outcome: .notApplied)
            leader.stage = .reading(progress)
        }
        #expect(finish() == Self.integers(1...4))
        #expect(grouped == 0)
    }
}
