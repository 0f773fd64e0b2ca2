import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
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
            replica.mergeCopy(RecordView(start: $0.baseAddress!), from: .none, &merged, context)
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
        let key = GrepvineKey("k")
        let clock = try #require(node.store.find("k")?.clock)
        node.withReplica { replica, _ in
            key.bytes.withUnsafeBytes {
                replica.evict($0, replica.store.hash(of: key), upTo: .upperBound(clock))
            }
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

    private static let wrongType =
        "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
    private static let failure =
        "-NOREPLICAS the only copy of the value is on n2, which cannot supply it now;"
        + " nothing was written\r\n"

    /// Returns a cluster whose holder the other nodes know to be disconnected.
    private func makeStalledCluster() -> ThreeNodeCluster {
        let cluster = makeCluster()
        setHolder(isConnected: false, in: cluster)
        return cluster
    }

    /// Reconnects the holder, and expects that the value and its witnesses are as before.
    private func expectValue(in cluster: ThreeNodeCluster) {
        #expect(witnesses(in: cluster) == [0, 2])
        setHolder(isConnected: true, in: cluster)
        cluster.run(for: .seconds(3))
        #expect(cluster.complete("GET k") == Self.hit)
    }

    @Test(
        "without the holder, a read misses and a header is known, and neither waits (E6)",
        arguments: [
            ("GET k", miss), ("GETBIT k 1", ":0\r\n"), ("GETRANGE k 0 0", "$0\r\n\r\n"),
            ("MGET k", "*1\r\n" + miss), ("EVAL return(redis.call('GET','k')) 1 k", miss),
            ("MULTI;GET k;EXEC", "*1\r\n" + miss),
            ("MULTI;EXISTS k;GET k;GET other;EXEC", "*3\r\n:0\r\n" + miss + miss),
            ("EXISTS k", ":1\r\n"), ("STRLEN k", ":600\r\n"), ("TYPE k", "+string\r\n"),
            ("TTL k", ":1000\r\n"), ("TOUCH k", ":1\r\n"), ("MEMORY USAGE k", ":659\r\n"),
            ("CONSISTENCY ONE;STRLEN k", ":600\r\n"), ("WATCH k;STRLEN k", ":600\r\n"),
            ("MULTI;EXISTS k;STRLEN k;EXEC", "*2\r\n:1\r\n:600\r\n"),
            ("MULTI;STRLEN k;EXISTS other;EXEC", "*2\r\n:600\r\n:0\r\n"),
            ("EVAL return(redis.call('STRLEN','k')) 1 k", ":600\r\n"),
            ("LLEN k", wrongType), ("WATCH k;HGET k a", wrongType),
            ("BITFIELD k GET u8 0", "*1\r\n:0\r\n"),
            ("SET k y NX", miss), ("SETNX k y", ":0\r\n"), ("MSETNX k y other y", ":0\r\n"),
        ])
    func readsWithoutHolder(lines: String, reply: String) {
        let cluster = makeStalledCluster()
        let start = cluster.nodes[0].now.instant
        #expect(cluster.complete(lines) == reply)
        #expect(cluster.nodes[0].now.instant - start < .milliseconds(500))
        cluster.complete("UNWATCH")
        expectValue(in: cluster)
    }

    private static let dependentWrites = [
        "APPEND k y", "SETBIT k 0 1", "EXPIRE k 5", "GETDEL k", "SET k y GET", "DELIFEQ k y",
        "RENAME k other", "MULTI;GET k;SET k y;EXEC", "MULTI;GET k;SET other y;EXEC",
        "EVAL return(redis.call('SET','other',tostring(redis.call('GET','k')))) 1 k",
        "EVAL if(redis.call('EXISTS','k')==1)then\tredis.call('PEXPIRE','k',5)end 1 k",
        "EVAL if(redis.call('GET','k'))then\tredis.call('DEL','k')end 1 k",
        "MULTI;EVAL if(redis.call('GET','k'))then\tredis.call('DEL','k')end 1 k;EXEC",
        "WATCH k;GET k", "WATCH other;EVAL_RO return(redis.call('GET','k')) 1 k",
    ]

    @Test(
        "without the holder, an operation that would write after a miss waits and fails (E6)",
        arguments: dependentWrites)
    func writesWithoutHolder(lines: String) {
        let cluster = makeStalledCluster()
        let start = cluster.nodes[0].now.instant
        #expect(cluster.complete(lines) == Self.failure)
        #expect(cluster.nodes[0].now.instant - start >= .seconds(3))
        #expect(cluster.complete("UNWATCH;EXISTS other") == ":0\r\n")
        expectValue(in: cluster)
    }

    @Test(
        "a waiting operation goes on when the holder returns (E6)",
        arguments: [
            ("APPEND k y", ":601\r\n"), ("COPY k other", ":1\r\n"), ("GET k", hit),
        ])
    func holderReturns(line: String, reply: String) {
        let cluster = makeStalledCluster()
        cluster.complete("WATCH k")
        var replies = cluster.call([line.split(separator: " ").map(String.init)]).reply
        cluster.run(for: .seconds(1)) { replies += cluster.client.proceed() }
        #expect(replies.isEmpty)
        setHolder(isConnected: true, in: cluster)
        cluster.run(for: .seconds(2)) { replies += cluster.client.proceed() }
        #expect(replies == reply)
    }

    @Test(
        "without the holder, a write that needs no bytes replaces the value (E6)",
        arguments: [
            ("SET k y", "y"), ("SET k y XX KEEPTTL", "y"), ("MSET k y other y", "y"),
            ("DEL k;APPEND k y", "y"), ("MULTI;DEL k;APPEND k y;SET other y;EXEC", "y"),
        ])
    func replacesWithoutHolder(lines: String, value: String) {
        let cluster = makeStalledCluster()
        #expect(!cluster.complete(lines).hasPrefix("-"))
        #expect(cluster.value(of: "k", at: 0) == value)
    }

    @Test("a waiting command holds up no other client's command on its key (E6)")
    func otherClients() {
        let cluster = makeStalledCluster()
        var reply = cluster.call([["APPEND", "k", "y"]]).reply
        let other = TestRedisClient(cluster.nodes[0], id: 70)
        #expect(cluster.complete("DEL k", by: other) == ":1\r\n")
        cluster.run(for: .seconds(1)) { reply += cluster.client.proceed() }
        #expect(reply == ":1\r\n")
    }

    @Test("in a pipeline, only the commands that need the value fail, and only one waits (E6)")
    func pipeline() {
        let cluster = makeStalledCluster()
        let append = ["APPEND", "k", "y"]
        var replies = cluster.call([
            append, ["GET", "k"], append, ["STRLEN", "k"], append, ["DEL", "k"], append,
        ]).reply
        cluster.run(for: .seconds(5)) { replies += cluster.client.proceed() }
        let failure = Self.failure
        #expect(replies == failure + Self.miss + failure + ":600\r\n" + failure + ":1\r\n:1\r\n")
    }

    @Test("of the transactions in a pipeline, only one waits (E6)")
    func pipelinedTransactions() {
        let cluster = makeStalledCluster()
        let rename = ["RENAME", "k", "other"]
        var replies = cluster.call([rename, rename, rename, ["SET", "k", "y"]]).reply
        cluster.run(for: .seconds(5)) { replies += cluster.client.proceed() }
        #expect(replies == String(repeating: Self.failure, count: 3) + "+OK\r\n")
    }

    @Test("a fence without the holder gives the value a new version, and keeps it (E6)")
    func fence() throws {
        let cluster = makeStalledCluster()
        let node = cluster.nodes[0].node
        let version = try #require(node.store.find("k")?.version)
        for _ in 0..<3 {
            node.context.execute(.fence(), on: "k")
            cluster.run(for: .milliseconds(200))
        }
        let fenced = try #require(node.store.find("k")?.version)
        #expect(fenced > version)
        expectValue(in: cluster)
        #expect(cluster.nodes[1].node.store.find("k")?.version == fenced)
    }

    @Test("no command reads the bytes of a witness, or changes it (E6)")
    func allCommands() {
        let witness = StoredValue(witness: Witness(length: 600), .bytes, expiry: nil)
        let context = AtomicCommand.Context(
            now: GrepvineTime(milliseconds: 1), maxValueSize: 100, pathType: JSONQuery.self)
        for definition in AtomicCommand.commands + TransactionContext.commands {
            for filler in ["k", "1"] {
                for extra in 0..<4 {
                    let count = max(2, abs(definition.arity)) + extra
                    let words = [definition.name] + repeatElement(filler, count: count - 1)
                    var transaction = TransactionContext(GrepvineKey(filler), witness, context)
                    _ = transaction.perform(ArgumentVector(words.map { Array($0.utf8) }))
                    let value = transaction.entries[0].value
                    #expect(value?.isWitness != true || value == witness, "\(words)")
                }
            }
        }
    }

    @Test("a tracking client may not cache a miss of a witness (E6)")
    func tracking() {
        let cluster = makeStalledCluster()
        cluster.complete("HELLO 3;CLIENT TRACKING ON")
        var replies = cluster.complete("GET k")
        cluster.run(for: .milliseconds(100)) { replies += cluster.client.proceed() }
        #expect(replies == "_\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n")
    }

    @Test(
        "only a command that uses a value makes it popular",
        arguments: [
            ("EXISTS k", false), ("TYPE k", false), ("PTTL k", false), ("STRLEN k", false),
            ("MEMORY USAGE k", false), ("OBJECT ENCODING k", false), ("WATCH k;UNWATCH", false),
            ("MULTI;TYPE k;TTL k;EXEC", false), ("MULTI;TYPE k;GET other;EXEC", false),
            ("EVAL return(redis.call('TTL','k')) 1 k", false),
            ("TOUCH k", true), ("GETBIT k 0", true), ("MULTI;GET k;GET other;EXEC", true),
            ("EVAL return(redis.call('GET','k')) 1 k", true),
        ])
    func looking(lines: String, isCounted: Bool) {
        let cluster = makeCluster()
        for _ in 0..<8 {
            cluster.complete(lines)
            cluster.run(for: .milliseconds(200))
        }
        cluster.run(for: .milliseconds(500))
        #expect(witnesses(in: cluster) == (isCounted ? [] : [0, 2]))
    }

    @Test(
        "a small part of a large string does not bring the string from its holder",
        arguments: [
            ("GETBIT k 1", ":1"), ("GETRANGE k -2 -1", "$2\r\nxx"), ("BITCOUNT k 0 1", ":8"),
            ("BITPOS k 1", ":1"), ("BITFIELD_RO k GET u8 8", "*1\r\n:120"), ("STRLEN k", ":50000"),
            ("MEMORY USAGE k", ":50059"), ("BITFIELD k GET u8 8", "*1\r\n:120"),
            ("MULTI;GETBIT k 0;GETBIT k 1;GETBIT k 2;EXEC", "*3\r\n:0\r\n:1\r\n:1"),
        ], [2, 3])
    func smallParts(command: (lines: String, reply: String), owners: Int) {
        let cluster = makeCluster(owners: owners, witnesses: [])
        _ = cluster.call([["SET", "k", String(repeating: "x", count: 50_000)]])
        for index in [0, 2] { cluster.nodes[index].node.withReplica(Self.demote) }
        // A node that is not an owner learns the size of remote values from its first read.
        cluster.complete("GET k")
        let before = cluster.bytesDelivered
        #expect(cluster.complete(command.lines) == command.reply + "\r\n")
        #expect(cluster.bytesDelivered - before < 5000)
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

    @Test("an owner that is not the holder evicts no witness (E6)")
    func onlyHolderEvicts() {
        let cluster = makeCluster()
        cluster.nodes[1].node.withReplica { replica, _ in
            guard let stored = replica.store.find("k") else { return }
            replica.removeWithoutTombstone(stored.record, replica.store.hash(of: stored))
        }
        cluster.nodes[0].node.withReplica { replica, _ in
            GrepvineKey("k").bytes.withUnsafeBytes { replica.witnessRole.recordPopular($0) }
        }
        cluster.run(for: .milliseconds(300))
        #expect(witnesses(in: cluster) == [0, 2])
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
