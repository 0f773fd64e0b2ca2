import CMsgpack
import Glibc
import GrepvineDistCore
import GrepvineSimulation
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Checks that one event can complete thousands of operations without recursion. The tests run on a
/// 256 KiB stack, so recursing once per operation crashes the process.
@Suite("Stack depth when thousands of operations complete at once")
struct StackDepthTests {
    private static let other = NodeID(high: 2, low: 2)
    private static let count: UInt64 = 4000

    /// A node that owns every partition together with one connected peer.
    private final class Pair: @unchecked Sendable {
        // Sendable because only the test's thread uses it.
        let test = TestNode {
            $0.replicas = 2
        }

        init() {
            let members = [test.node.id, other].map { id in
                Member(
                    id: id, name: "n\(id.high)",
                    address: GrepvineAddress(host: "h\(id.high)", port: 1))
            }
            test.node.context.route(
                by: Topology(
                    cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 1, replicas: 2,
                    members: members, ownerTable: (0..<Partition.count).flatMap { _ in [0, 1] }))
            test.node.context.updatePeers()
            test.node.handle(.linkUp(other), at: test.now)
            test.takeItems()
        }

        /// Sends a request on its own session, so that it does not wait for other requests.
        func send(_ request: Request, _ number: UInt64) {
            let id = RequestID(session: number, number: number)
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
        }

        var replies: Int {
            test.effects.count { if case .reply = $0 { true } else { false } }
        }
    }

    /// Runs `body` on a thread with a small stack.
    private func onSmallStack(_ body: @escaping (Pair) -> Void) throws {
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        defer { pthread_attr_destroy(&attributes) }
        try #require(pthread_attr_setstacksize(&attributes, 256 << 10) == 0)
        var thread = pthread_t()
        let argument = Unmanaged.passRetained(Body(body))
        let code = pthread_create(
            &thread, &attributes,
            { argument in
                Unmanaged<Body>.fromOpaque(argument!).takeRetainedValue().run(Pair())
                return nil
            }, argument.toOpaque())
        try #require(code == 0)
        pthread_join(thread, nil)
    }

    private final class Body {
        let run: (Pair) -> Void

        init(_ run: @escaping (Pair) -> Void) { self.run = run }
    }

    @Test("a broken connection fails all pending writes and reads", .long)
    func brokenLink() throws {
        try onSmallStack { pair in
            for number in 0..<Self.count {
                let key = GrepvineKey("k\(number)")
                pair.send(.set(key, value: [1], .bytes, .never, .quorum), number * 2)
                pair.send(.get(key, .quorum), number * 2 + 1)
            }
            #expect(pair.replies == 0)
            pair.test.node.handle(.linkDown(Self.other), at: pair.test.now)
            #expect(pair.replies == 2 * Int(Self.count))
        }
    }

    @Test("one read repair completes all reads that wait for it", .long, arguments: [true, false])
    func sharedRepair(isDone: Bool) throws {
        try onSmallStack { pair in
            let record = Record(
                key: "k",
                version: GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 5),
                value: [7])
            _ = pair.test.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
            for number in 0..<Self.count { pair.send(.get("k", .quorum), number) }
            for read in pair.test.takeItems().reads {
                pair.test.answer(read: read.id, with: .absent(), from: Self.other)
            }
            let repairs = pair.test.takeItems().writes
            #expect(repairs.count == 1 && pair.replies == 0)
            let reply: WriteCoordinator.Reply = isDone ? .accepted : .refused(.tooLarge)
            for repair in repairs {
                pair.test.answer(write: repair.id, with: reply, from: Self.other)
            }
            #expect(pair.replies == Int(Self.count))
        }
    }

    @Test("all hints are replayed when their owner reconnects")
    func hints() throws {
        try onSmallStack { pair in
            pair.test.node.handle(.linkDown(Self.other), at: pair.test.now)
            for number in 0..<Self.count {
                pair.send(.set(GrepvineKey("k\(number)"), value: [1], .bytes, .never, .one), number)
            }
            #expect(pair.test.node.pendingWork.hints == Int(Self.count))
            pair.test.node.handle(.linkUp(Self.other), at: pair.test.now)
            var rounds = 0
            while pair.test.node.pendingWork.hints > 0, rounds < 1000 {
                rounds += 1
                for write in pair.test.takeItems().writes {
                    pair.test.answer(write: write.id, with: .accepted, from: Self.other)
                }
            }
            #expect(pair.test.node.pendingWork.hints == 0)
        }
    }
}
