import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Only the third node stores a write of the key, which then loses to a fence of the other two. A
/// read at ONE could return its value, so the request must not end with "nothing was written".
@Suite("Failures after an attempt that has lost (W4)")
struct LostAttemptTests {
    private let cluster = ThreeNodeCluster()

    init() { _ = cluster.call([["SET", "k", "1"]]) }

    private var values: [String?] { (0..<3).map { cluster.value(of: "k", at: $0) } }

    private func takeFrames(from sender: Int, to target: Int) -> [UInt8] {
        var frames: [UInt8] = []
        cluster.nodes[sender].node.peers[cluster.nodes[target].node.id]?.outbox.drain {
            frames = Array($0)
        }
        return frames
    }

    private func deliver(_ frames: [UInt8], from sender: Int, to target: Int) {
        _ = cluster.deliver(frames, from: cluster.nodes[sender].node.id, to: cluster.nodes[target])
    }

    private func pass(from sender: Int, to target: Int) {
        deliver(takeFrames(from: sender, to: target), from: sender, to: target)
    }

    /// Lets the write that the first or second node has just sent lose.
    ///
    /// - Parameter prepare: What happens before the writer learns of its loss.
    private func loseWrite(of writer: Int, _ prepare: () -> Void = {}) {
        let rival = 1 - writer
        let late = takeFrames(from: writer, to: rival)
        pass(from: writer, to: 2)
        let acknowledgement = takeFrames(from: 2, to: writer)
        #expect(values[..<2] == ["1", "1"] && values[2] != "1")

        cluster.isolated = [2]
        cluster.advance(.milliseconds(2))
        // An intent cannot be preempted. It would end with the recovery of a slow transaction.
        for node in cluster.nodes[...1].map(\.node) {
            guard let ballot = node.replica.promisedBallot(for: "k") else { continue }
            node.replica.release(PromiseReleaseMessage(ballot: ballot, key: "k"), node.context)
        }
        let node = cluster.nodes[rival].node
        node.context.peers.all[1].health.isSilent = true
        let fence = QueuedCommand(.fence(), for: .none, until: node.context.operationDeadline)
        node.atomicCommands.proposer.propose(fence, on: "k", node.context, node.replica)
        cluster.advance(.milliseconds(2))
        _ = cluster.exchange()
        cluster.isolated = []

        prepare()
        deliver(late, from: writer, to: rival)
        deliver(acknowledgement, from: 2, to: writer)
        _ = cluster.exchange()
    }

    private func refuseCommands(at index: Int) {
        cluster.nodes[index].node.context.reconfigure { $0.limits.maxPendingOperations = 0 }
    }

    private func send(_ commands: [[String]]) {
        _ = cluster.client.send(commands.flatMap { TestRedisClient.command($0) })
    }

    /// Counter-example: Only C stores the result of an `INCR`, and a change feed delivers it. A
    /// fence on A and B overtakes the round, and the command times out before its next one. Its
    /// client must not be told that nothing was written.
    @Test("a command's failure is indefinite")
    func command() {
        send([["INCR", "k"]])
        loseWrite(of: 0) { refuseCommands(at: 0) }
        #expect(cluster.client.proceed().hasPrefix("-INDETERMINATE too many commands"))
    }

    @Test("it stays definite if all other owners have refused the attempt")
    func refusedCommand() {
        cluster.isolated = [0]
        _ = TestRedisClient(cluster.nodes[1]).send(TestRedisClient.command(["SET", "k", "7"]))
        _ = cluster.exchange()
        cluster.isolated = []
        send([["INCR", "k"]])
        refuseCommands(at: 0)
        _ = cluster.exchange()
        #expect(cluster.nodes[0].metrics.onePhaseConflicts == 1)
        #expect(cluster.client.proceed().hasSuffix("nothing was written\r\n"))
    }

    @Test("a command that has lost still runs again")
    func repetition() {
        send([["INCR", "k"]])
        loseWrite(of: 0)
        #expect(cluster.client.proceed() == ":2\r\n")
    }

    @Test("the sender learns that a forwarded command has lost", arguments: [true, false])
    func forwardedCommand(isRefused: Bool) {
        cluster.recordConflict(on: "k")
        send([["INCR", "k"]])
        pass(from: 0, to: 1)
        loseWrite(of: 1) {
            // The proposer may take no further ballot for the command.
            cluster.advance(.milliseconds(300))
            if isRefused { refuseCommands(at: 0) }
        }
        #expect(cluster.client.proceed().hasPrefix(isRefused ? "-INDETERMINATE" : ":2\r\n"))
    }

    @Test("a script that then needs a transaction keeps its lost attempt")
    func declinedScript() {
        let script = """
            if redis.call('GET', KEYS[1]) == '1' then return redis.call('INCR', KEYS[1]) end
            return redis.call('INCR', 'other')
            """
        send([["EVAL", script, "1", "k"]])
        loseWrite(of: 0) {
            _ = TestRedisClient(cluster.nodes[1]).send(TestRedisClient.command(["SET", "k", "7"]))
            _ = cluster.exchange()
        }
        disconnectFirstNode()
        let replies = cluster.client.proceed() + cluster.client.proceed()
        #expect(replies.hasPrefix("-INDETERMINATE"))
    }

    @Test("a repeatable command is indefinite once its proposer has failed")
    func repeatableCommand() {
        let first = cluster.nodes[0]
        let id = RequestID(session: 99, number: 1)
        let request = Request.atomic(TagKey.named("t"), AtomicCommand(.invalidateTag))
        first.node.handle(.request(request, id, deadline: nil), at: first.now)
        pass(from: 0, to: 1)
        disconnectFirstNode()
        let outcomes = first.node.effects.compactMap { effect -> GrepvineError.Outcome? in
            if case .reply(.failure(let failure), id) = effect { failure.outcome } else { nil }
        }
        #expect(outcomes == [.unknown])
    }

    /// Starts a pipeline of transactions at the first node, and lets their common write lose.
    private func loseTransactions(count: Int) {
        // A block on one key would run as a round.
        send((0..<count).flatMap { _ in [["MULTI"], ["GET", "other"], ["INCR", "k"], ["EXEC"]] })
        for peer in 1...2 { pass(from: 0, to: peer) }
        for peer in 1...2 { pass(from: peer, to: 0) }
        loseWrite(of: 0)
    }

    private func disconnectFirstNode() {
        let first = cluster.nodes[0]
        for peer in cluster.nodes[1...].reversed() {
            first.node.handle(.linkDown(peer.node.id), at: first.now)
        }
        cluster.isolated = [0]
    }

    @Test("a transaction's failure is indefinite")
    func transaction() {
        loseTransactions(count: 1)
        disconnectFirstNode()
        cluster.advance(.milliseconds(100))
        #expect(cluster.client.proceed().contains("-INDETERMINATE"))
    }

    @Test("so is that of the next transaction of its pipeline, which is submitted again")
    func pipeline() {
        loseTransactions(count: 2)
        for run in cluster.nodes[0].node.transactions.transactions.values {
            run.history.runsAlone = true
        }
        cluster.advance(.milliseconds(100))
        _ = cluster.exchange()
        disconnectFirstNode()
        let replies = cluster.client.proceed() + cluster.client.proceed()
        #expect(replies.contains(":2\r\n") && replies.contains("-INDETERMINATE"))
    }
}
