import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import NodeTestSupport

/// The second node is the holder of every partition. The client uses the first.
@Suite("Commands on witnesses")
struct WitnessTests {
    private static let value = String(repeating: "x", count: 600)
    private static let hit = "$600\r\n\(value)\r\n"
    private static let miss = "$-1\r\n"

    /// Returns a cluster in which the given nodes have only a witness of the key `k`.
    private func makeCluster(owners: Int = 3, witnesses: [Int] = [0, 2]) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: owners) {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .s3fifo
        }
        cluster.run(for: .seconds(2))
        _ = cluster.call([["SET", "k", Self.value, "EX", "1000"]])
        for index in witnesses { cluster.nodes[index].node.withReplica(Self.demote) }
        #expect(self.witnesses(in: cluster) == witnesses)
        return cluster
    }

    private static func demote(_ replica: LocalReplica, _ context: NodeContext) {
        var bytes: [UInt8] = []
        guard let stored = replica.store.find("k"),
            replica.store.appendWitness(of: stored, to: &bytes)
        else { return }
        replica.removeWithoutTombstone(stored.record, replica.store.hash(of: stored))
        bytes.withUnsafeBytes {
            var merged = RepairMergeResult()
            replica.merge(copy: RecordView(start: $0.baseAddress!), from: .none, &merged, context)
        }
    }

    private func witnesses(in cluster: ThreeNodeCluster) -> [Int] {
        (0..<3).filter { cluster.nodes[$0].node.store.find("k")?.isWitness == true }
    }

    private func setHolder(isConnected: Bool, in cluster: ThreeNodeCluster) {
        cluster.isolated = isConnected ? [] : [1]
        for test in [cluster.nodes[0], cluster.nodes[2]] {
            let holder = cluster.nodes[1].node.id
            test.node.handle(isConnected ? .linkUp(holder) : .linkDown(holder), at: test.now)
        }
    }

    @Test("a reset of the partition up to an earlier time does not forget an eviction (E1)")
    func evictionSurvivesReset() throws {
        let node = makeCluster().nodes[0].node
        let (key, clock) = (GrepvineKey("k"), try #require(node.store.find("k")?.clock))
        node.withReplica { replica, context in
            replica.evict(LostValueMessage(key: key, limit: clock), context)
            replica.reset(Partition(of: key), upTo: HybridTimestamp(rawValue: clock.rawValue - 1))
        }
        let limit = key.bytes.withUnsafeBytes {
            node.store.evictionLimit(of: $0, Partition(of: key))
        }
        #expect(limit == clock)
    }

    @Test("a read through a witness takes one batched request to the holder (E3)")
    func fastPath() {
        let (reply, frames) = makeCluster().call([["GET", "k"]])
        #expect(reply == Self.hit)
        #expect(frames[.readBatch] == 1 && frames[.read] == nil && frames[.versionBatch] == nil)
    }

    @Test(
        "a command sees the value of a witness",
        arguments: [
            ("STRLEN k", ":600"), ("APPEND k y", ":601"), ("SETNX k y", ":0"), ("DEL k", ":1"),
            ("PERSIST k", ":1"), ("COPY k other", ":1"), ("TYPE k", "+string"),
        ], [2, 3])
    func commands(command: (line: String, reply: String), owners: Int) {
        let cluster = makeCluster(owners: owners, witnesses: owners == 3 ? [0, 2] : [2])
        let reply = cluster.call([command.line.split(separator: " ").map(String.init)]).reply
        #expect(reply == command.reply + "\r\n")
    }

    @Test("a read at ONE through a witness returns the holder's value")
    func levelOne() {
        let reply = makeCluster().call([["CONSISTENCY", "ONE"], ["GET", "k"]]).reply
        #expect(reply == "+OK\r\n" + Self.hit)
    }

    @Test(
        "a value whose holder is lost stays absent when the holder returns (E4)",
        arguments: [("GET k", miss), ("STRLEN k", ":0\r\n"), ("PERSIST k", ":0\r\n")])
    func lostHolder(line: String, reply: String) {
        let cluster = makeCluster()
        setHolder(isConnected: false, in: cluster)
        #expect(cluster.call([line.split(separator: " ").map(String.init)]).reply == reply)
        #expect(witnesses(in: cluster).isEmpty)
        setHolder(isConnected: true, in: cluster)
        #expect(cluster.value(of: "k", at: 1) == Self.value)
        #expect(cluster.call([["GET", "k"]]).reply == Self.miss)
    }

    @Test("a read misses within two seconds if the holder has stopped answering")
    func silentHolder() {
        let cluster = makeCluster()
        cluster.isolated = [1]
        var reply = cluster.call([["GET", "k"]]).reply
        cluster.run(for: .seconds(2))
        reply += cluster.client.proceed()
        #expect(reply == Self.miss)
    }

    @Test("a value that becomes popular returns to all owners", arguments: [(6, [0, 2]), (7, [])])
    func popular(reads: Int, remaining: [Int]) {
        let cluster = makeCluster()
        for _ in 0..<reads {
            _ = cluster.call([["GET", "k"]])
            cluster.run(for: .milliseconds(200))
        }
        cluster.run(for: .milliseconds(500))
        #expect(witnesses(in: cluster) == remaining)
        #expect(cluster.call([["GET", "k"]]).reply == Self.hit)
    }

    @Test("a holder fetches the value from whichever owner has it (E5)", arguments: [0, 2])
    func handover(other: Int) {
        let cluster = makeCluster(witnesses: [1, other].sorted())
        cluster.run(for: .seconds(1))
        #expect(witnesses(in: cluster) == [other])
        #expect(cluster.value(of: "k", at: 1) == Self.value)
    }

    @Test("a search that outlasts its topology evicts nothing, because the value may have moved")
    func changedTopology() throws {
        let cluster = makeCluster(witnesses: [0, 1, 2])
        let holder = cluster.nodes[1].node
        cluster.delayed = (1, 2)
        cluster.run(for: .milliseconds(500))
        #expect(holder.restorer.pendingCount == 1)
        let next = TopologyDraft(try #require(holder.context.topology)).build()
        for test in cluster.nodes { test.node.context.route(by: next) }
        cluster.delayed = nil
        _ = cluster.exchange()
        #expect(holder.restorer.pendingCount == 0 && witnesses(in: cluster) == [0, 1, 2])
    }

    @Test("a holder evicts a value that no owner has, but not while one cannot be asked")
    func lostEverywhere() {
        let cluster = makeCluster(witnesses: [0, 1, 2])
        cluster.isolated = [2]
        cluster.run(for: .seconds(6))
        #expect(witnesses(in: cluster) == [0, 1, 2])
        cluster.isolated = []
        cluster.run(for: .seconds(6))
        #expect(cluster.nodes.allSatisfy { $0.node.store.liveKeys == 0 })
    }
}
