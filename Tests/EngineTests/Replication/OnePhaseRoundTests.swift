import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// All three nodes own every key, and the second is its proposer.
@Suite("One-phase rounds (C14)")
struct OnePhaseRoundTests {
    private let cluster = ThreeNodeCluster()

    private var values: [String?] { (0..<3).map { cluster.value(of: "k", at: $0) } }
    private var hasPromises: Bool { cluster.nodes.contains { !$0.node.replica.promises.isEmpty } }

    /// Sends a command through a node, without delivering the frames that it causes.
    private func start(_ words: [String], at index: Int) -> TestRedisClient {
        let client = index == 0 ? cluster.client : TestRedisClient(cluster.nodes[index])
        #expect(client.send(TestRedisClient.command(words)) == "")
        return client
    }

    /// Lets time pass in steps that are short enough for the backoffs of writes and rounds.
    private func run(milliseconds: Int) {
        for _ in 0..<milliseconds {
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
        }
    }

    /// Stores a value on the second and third node only.
    private func setBehindFirstNode(_ value: String) {
        cluster.isolated = [0]
        let client = start(["SET", "k", value], at: 1)
        _ = cluster.exchange()
        #expect(client.proceed() == "+OK\r\n")
        cluster.isolated = []
    }

    @Test(
        "an owner's command takes one accept and one reply for each peer",
        arguments: [
            (["INCR", "k"], ":8\r\n"), (["DEL", "k"], ":1\r\n"), (["EXPIRE", "k", "9"], ":1\r\n"),
            (["GETDEL", "k"], "$1\r\n7\r\n"), (["SET", "new", "v", "NX"], "+OK\r\n"),
        ])
    func oneRoundTrip(_ command: [String], _ expected: String) {
        _ = cluster.call([["SET", "k", "7"]])
        let (reply, frames) = cluster.call([command])
        #expect(reply == expected)
        #expect(frames == [.acceptBatch: 2, .writeBatchReply: 2])
        #expect(!hasPromises)
    }

    @Test("the proposer holds its promise, and stores nothing, until a peer has accepted")
    func storesLast() {
        let client = start(["INCR", "k"], at: 0)
        #expect(cluster.nodes[0].node.replica.promisedBallot(for: "k") != nil)
        #expect(values == [nil, nil, nil])
        _ = cluster.exchange()
        #expect(client.proceed() == ":1\r\n" && values == ["1", "1", "1"])
    }

    @Test("a result from a stale copy is refused, and the key is forwarded for a while")
    func staleProposer() {
        _ = cluster.call([["SET", "k", "1"]])
        setBehindFirstNode("10")
        let (reply, frames) = cluster.call([["INCR", "k"]])
        #expect(reply == ":11\r\n" && frames[.forwardBatch] == 1)
        #expect(cluster.nodes[0].samples["one_phase_conflicts_total"] == "1")
        run(milliseconds: 10)
        #expect(values == ["11", "11", "11"] && !hasPromises)
        #expect(cluster.call([["INCR", "k"]]).frames[.forwardBatch] == 1)
        run(milliseconds: 200)
        let later = cluster.call([["INCR", "k"]])
        #expect(later.reply == ":13\r\n" && later.frames[.forwardBatch] == nil)
    }

    @Test("a peer that lacks the base gets the result at once")
    func stalePeer() {
        cluster.isolated = [2]
        #expect(cluster.call([["SET", "k", "1"]]).reply == "+OK\r\n")
        cluster.isolated = []
        #expect(cluster.call([["INCR", "k"]]).reply == ":2\r\n" && values == ["2", "2", "2"])
        #expect(cluster.call([["INCR", "k"]]).frames == [.acceptBatch: 2, .writeBatchReply: 2])
    }

    @Test("of concurrent deletes through all owners, exactly one counts the key")
    func concurrentDeletes() {
        _ = cluster.call([["SET", "k", "token"]])
        let clients = (0..<3).map { start(["DEL", "k"], at: $0) }
        run(milliseconds: 100)
        #expect(clients.map { $0.proceed() }.sorted() == [":0\r\n", ":0\r\n", ":1\r\n"])
        #expect(!hasPromises)
    }

    /// Counter-example: C is paused. A and B each start an `INCR`, and refuse the other's because
    /// of their own promise. If their fences waited for these rounds, both clients would time out
    /// with an unknown outcome.
    @Test("two owners that refuse each other beside a silent third both get definite outcomes")
    func silentThirdOwner() {
        _ = cluster.call([["SET", "k", "0"]])
        cluster.isolated = [2]
        let clients = [0, 1].map { start(["INCR", "k"], at: $0) }
        run(milliseconds: 1500)
        #expect(clients.map { $0.proceed() }.sorted() == [":1\r\n", ":2\r\n"])
        #expect(values == ["2", "2", "0"])
    }

    @Test("an owner that knows of a silent peer leaves its commands to the proposer")
    func knownSilentOwner() {
        _ = cluster.call([["SET", "k", "0"]])
        cluster.isolated = [2]
        cluster.nodes[0].node.context.peers.all[1].health.isSilent = true
        let (reply, frames) = cluster.call([["INCR", "k"]])
        #expect(reply == ":1\r\n" && frames[.forwardBatch] == 1)
    }

    @Test("a copy of a refused accept is refused, although the replica has its base by then")
    func refusalIsFinal() {
        let proposer = cluster.nodes[0].node
        let peer = cluster.nodes[2]
        func takeFrames() -> [UInt8] {
            var frames: [UInt8] = []
            proposer.peers[peer.node.id]?.outbox.drain { frames = Array($0) }
            return frames
        }
        cluster.delayed = (from: 0, to: 2)
        #expect(cluster.call([["SET", "k", "1"]]).reply == "+OK\r\n")
        let set = takeFrames()
        _ = start(["INCR", "k"], at: 0)
        let accept = takeFrames()
        for frames in [accept, set, accept] {
            _ = cluster.deliver(frames, from: proposer.id, to: peer)
        }
        #expect(cluster.value(of: "k", at: 2) == "1")
    }

    @Test("a lost accept is not sent again, but refused, and the command is applied once")
    func lostAccepts() {
        cluster.isolated = [0]
        let client = start(["INCR", "k"], at: 0)
        _ = cluster.exchange()
        cluster.isolated = []
        run(milliseconds: 600)
        #expect(client.proceed() == ":1\r\n" && values == ["1", "1", "1"])
        #expect(cluster.nodes[0].metrics.onePhaseConflicts == 1)
    }

    @Test("a lost acknowledgement is asked for again, and the command is applied once")
    func lostAcknowledgements() {
        cluster.isolated = [2]
        cluster.delayed = (from: 1, to: 0)
        #expect(cluster.call([["INCR", "k"]]).reply == "")
        cluster.nodes[1].node.peers[cluster.nodes[0].node.id]?.outbox.removeAll()
        cluster.isolated = []
        cluster.delayed = nil
        run(milliseconds: 600)
        #expect(cluster.client.proceed() == ":1\r\n" && values == ["1", "1", "1"])
        #expect(cluster.nodes[0].metrics.onePhaseConflicts == 0)
    }

    @Test(
        "a DEL of several keys is a transaction, except in a cache",
        arguments: [NodeEviction.noeviction, .volatileS3fifo, .s3fifo])
    func severalKeys(_ eviction: NodeEviction) {
        let cluster = ThreeNodeCluster { $0.limits.eviction = eviction }
        _ = cluster.call([["SET", "a", "1"], ["SET", "b", "1"]])
        let (reply, frames) = cluster.call([["DEL", "a", "b", "c", "a"]])
        #expect(reply == ":2\r\n")
        #expect((frames[.prepareBatch] == nil) == (eviction == .s3fifo))
    }
}
