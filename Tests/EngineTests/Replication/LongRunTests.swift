import GrepvineDataTypes
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Without a clock, a Lua instruction counts as 25 ns.
@Suite("Long runs of scripts (C12)")
struct LongRunTests {
    private static let long = "for i = 1, 1e6 do end"

    /// Starts a script that sets `a` and `b` and then runs `tail`, as session 100.
    private func start(_ tail: String, on test: TestNode) {
        let text = "redis.call('mset', KEYS[1], 'new', KEYS[2], 'new') \(tail) return 7"
        let script = Transaction(script: text, keys: ["a", "b"])
        test.node.run(script, RequestID(session: 100, number: 0))
    }

    /// Starts a script as session 101.
    private func read(_ key: String, on test: TestNode) {
        let script = Transaction(script: "return redis.call('get', KEYS[1])", keys: [key])
        test.node.run(script, RequestID(session: 101, number: 0))
    }

    private func responses(_ session: UInt64, on test: TestNode) -> [Response] {
        test.effects.compactMap {
            if case .reply(let response, let id) = $0, id.session == session {
                response
            } else {
                nil
            }
        }
    }

    private func pass(_ milliseconds: Int, in cluster: ThreeNodeCluster) {
        for _ in 0..<milliseconds / 10 {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(10))
        }
    }

    @Test("C12 a run that outlasts a promise keeps its locks, while other keys are served")
    func locksAreKept() {
        let cluster = ThreeNodeCluster()
        cluster.runsTransactions = false
        start(Self.long, on: cluster.nodes[0])
        pass(20, in: cluster)
        read("other", on: cluster.nodes[0])
        read("a", on: cluster.nodes[1])
        pass(3000, in: cluster)
        #expect(responses(101, on: cluster.nodes[0]) == [.atomic(.null, .zero)])
        #expect(responses(101, on: cluster.nodes[1]).isEmpty)
        cluster.runsTransactions = true
        pass(600, in: cluster)
        #expect(responses(100, on: cluster.nodes[0]) == [.atomic(.integer(7), .zero)])
        #expect(responses(101, on: cluster.nodes[1]) == [.atomic(.text("new"), .zero)])
        #expect(cluster.nodes[0].metrics.longTransactionRuns == 1)
    }

    @Test("C12 an endless script is stopped, writes nothing and releases its keys")
    func endless() {
        let cluster = ThreeNodeCluster { $0.timeouts.script = .milliseconds(50) }
        start("while true do end", on: cluster.nodes[0])
        pass(50, in: cluster)
        #expect("\(responses(100, on: cluster.nodes[0]))".contains("50 ms (script-time-limit)"))
        #expect(cluster.value(of: "a", at: 0) == nil)
        let isUnlocked = cluster.nodes.allSatisfy { $0.node.replica.promises.isEmpty }
        #expect(isUnlocked)
    }

    @Test("a transaction that waits for the worker holds no locks")
    func waiting() {
        let cluster = ThreeNodeCluster()
        cluster.runsTransactions = false
        let first = Transaction(script: Self.long, keys: ["c"])
        cluster.nodes[0].node.run(first, RequestID(session: 99, number: 0))
        pass(20, in: cluster)
        start(Self.long, on: cluster.nodes[0])
        pass(6000, in: cluster)
        read("a", on: cluster.nodes[1])
        pass(20, in: cluster)
        #expect(responses(101, on: cluster.nodes[1]) == [.atomic(.null, .zero)])
        cluster.runsTransactions = true
        pass(200, in: cluster)
        #expect(responses(100, on: cluster.nodes[0]) == [.atomic(.integer(7), .zero)])
    }

    @Test("a long script that only reads takes locks after a conflict, however late")
    func starvedReader() {
        let cluster = ThreeNodeCluster()
        cluster.runsTransactions = false
        let text = "\(Self.long) return redis.call('get', KEYS[1])"
        var script = Transaction(script: text, keys: ["a", "b"])
        script.isReadOnly = true
        cluster.nodes[0].node.run(script, RequestID(session: 100, number: 0))
        pass(6000, in: cluster)
        _ = TestRedisClient(cluster.nodes[1]).call("SET", "a", "new")
        pass(20, in: cluster)
        cluster.runsTransactions = true
        pass(200, in: cluster)
        #expect(responses(100, on: cluster.nodes[0]) == [.atomic(.text("new"), .zero)])
        #expect(cluster.nodes[0].metrics.longTransactionRuns == 2)
    }

    @Test("a script is stopped as soon as it has accessed too many keys", .long)
    func undeclaredKeys() {
        let test = TestNode { $0.limits.maxClientMemory = 64 << 20 }
        start("local i = 0 while true do i = i + 1 redis.call('get', i) end", on: test)
        for _ in 0..<10 where !test.runTransactions() { test.advance(.milliseconds(10)) }
        #expect("\(responses(100, on: test))".contains("accesses 131073 keys, the limit is 131072"))
    }

    @Test("the result of a run is discarded if its client has disconnected")
    func disconnect() {
        let cluster = ThreeNodeCluster()
        cluster.runsTransactions = false
        start(Self.long, on: cluster.nodes[0])
        pass(20, in: cluster)
        cluster.nodes[0].change { $0.transactions.sessionClosed(100, $0.context, $0.replica) }
        cluster.runsTransactions = true
        pass(50, in: cluster)
        #expect(cluster.nodes[0].metrics.longTransactionRuns == 1)
        #expect(cluster.value(of: "a", at: 0) == nil)
    }

    @Test("C12 a single node locks the keys of a long run, and then is the sole owner again")
    func singleNode() {
        let test = TestNode()
        start(Self.long, on: test)
        read("a", on: test)
        test.advance(.seconds(2))
        #expect(responses(101, on: test).isEmpty)
        #expect(test.runTransactions())
        test.advance(.seconds(1))
        #expect(responses(100, on: test) == [.atomic(.integer(7), .zero)])
        #expect(responses(101, on: test) == [.atomic(.text("new"), .zero)])
        let isSoleOwner = test.node.context.isSoleOwner
        #expect(isSoleOwner)
    }
}
