import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Streams of changes under faults (rule F4)")
struct FeedFaultTests {
    @Test("restarts of one node after another cause no gap and no repeat", .long)
    func rollingRestart() {
        let feed = FeedCluster()
        var reader = feed.open(at: 1)
        var lines: [String] = []
        for node in 0..<3 {
            feed.set("k\(node)", "v")
            feed.restart(node)
            feed.run(for: .milliseconds(1200))
            lines += reader.lines
            reader = feed.open(.cursor(feed.close(reader)), at: (node + 2) % 3)
        }
        #expect(lines + reader.lines == ["set k0", "set k1", "set k2"])
    }

    @Test(
        "a reader that was away has a gap only if every owner has restarted", .long,
        arguments: 1...3)
    func restartsWhileAway(count: Int) {
        let feed = FeedCluster()
        let cursor = feed.close(feed.open())
        feed.set("a", "v")
        for node in 0..<count { feed.restart(node) }
        let reader = feed.open(.cursor(cursor))
        #expect(reader.lines == [count < 3 ? "set a" : "gap lost"] && reader.isCaughtUp)
        #expect(feed.open(.cursor(feed.close(reader)), at: 1).lines.isEmpty)
    }

    @Test(
        "an expiry is delivered if an owner got the value only after it had expired (rule F3)",
        .long, arguments: 0..<3)
    func repairAfterExpiry(coordinator: Int) throws {
        let feed = FeedCluster()
        let reader = feed.open { $0.includesExpiries = true }
        feed.disconnect(2)
        feed.set("a", "1", ttl: .milliseconds(300))
        feed.run()
        let cursor = feed.close(reader)
        feed.run(for: .seconds(3))
        let found = feed.nodes[0].node.store.find(GrepvineKey("a"))
        let stored = try #require(found)
        try #require(stored.isTombstone && reader.lines == ["set a"])
        let copy = Record(
            key: "a", version: stored.version, kind: .tombstone, expiry: stored.expiry,
            contentType: stored.contentType)
        _ = feed.nodes[2].node.withReplica { $0.mergeEncoded(copy.encoded(), expected: nil, $1) }
        feed.reconnect(2)
        let resumed = feed.open(.cursor(cursor), at: coordinator) { $0.includesExpiries = true }
        #expect(resumed.lines == ["expire a"] && resumed.isCaughtUp)
    }

    @Test("a restart of the only owner is a gap, even if no time has passed")
    func soleOwner() {
        let feed = FeedCluster(owners: [1])
        let reader = feed.open()
        feed.restart(2, downFor: .zero)
        feed.run(for: .milliseconds(200))
        #expect(reader.gaps.isEmpty)
        feed.restart(1, downFor: .zero)
        feed.run(for: .milliseconds(200))
        #expect(reader.gaps == [FeedGap(reason: .lost, partitions: Partition.count)])
    }

    @Test("the cursor after a gap does not lead to that gap again")
    func gapOnce() throws {
        let feed = FeedCluster(owners: [1])
        let base = try #require(feed.nodes[0].topology)
        let row = (0..<Partition.count).map { UInt16(1 + $0 % 2) }
        let owners = try #require(OwnerTable(uniform: row))
        let split = Topology(
            cluster: base.cluster, clusterID: base.clusterID, epoch: base.epoch, replicas: 1,
            members: base.members, owners: owners, rebalance: base.rebalance)
        for test in feed.nodes { test.node.context.route(by: split) }
        let cursor = feed.close(feed.open())
        feed.restart(1)
        feed.restart(2)
        let reader = feed.open(.cursor(cursor))
        let afterGap = try #require(reader.batches.first { !$0.events.isEmpty }?.cursor)
        #expect(reader.gaps == [FeedGap(reason: .lost, partitions: Partition.count)])
        #expect(feed.open(.cursor(afterGap)).lines.isEmpty)
    }

    @Test("a member that was down at the start causes no gap, and its repairs are not changes")
    func startWithoutMember() {
        let feed = FeedCluster()
        feed.disconnect(2)
        feed.set("old", "v")
        let reader = feed.open()
        feed.set("new", "v")
        let cursor = feed.close(feed.open(.cursor(reader.cursor)))
        feed.reconnect(2)
        feed.run(for: .seconds(1))
        #expect(feed.cluster.value(of: "old", at: 2) == "v")
        #expect(reader.lines == ["set new"] && reader.batches.last?.missingPartitions == 0)
        #expect(feed.open(.cursor(cursor), at: 2).lines.isEmpty)
    }

    @Test("a write that one owner had before the start is delivered when it reaches the others")
    func lateRepair() {
        let feed = FeedCluster()
        let version = feed.nextVersion
        feed.store("a", "v", version, on: [2])
        let reader = feed.open()
        feed.store("a", "v", version, on: [0, 1])
        feed.run()
        #expect(reader.lines == ["set a"])
    }

    @Test(
        "lowering the replicas does not hide a write that one owner had at the start (rule F3)",
        arguments: [false, true], [false, true])
    func loweredReplicas(resumes: Bool, isGrep: Bool) throws {
        let feed = FeedCluster()
        let grep: GrepQuery? = isGrep ? GrepQuery("needle") : nil
        let version = feed.nextVersion
        feed.store("a", "needle", version, on: [2])
        var reader = feed.open { $0.grep = grep }
        if resumes { feed.close(reader) }
        let base = feed.cluster.topology(ownedBy: [0, 2])
        let lowered = Topology(
            cluster: base.cluster, clusterID: base.clusterID, epoch: base.epoch + 1, replicas: 2,
            members: base.members, owners: base.owners, rebalance: base.rebalance)
        feed.cluster.install(try #require(lowered))
        feed.store("a", "needle", version, on: [0])
        if resumes { reader = feed.open(.cursor(reader.cursor)) { $0.grep = grep } }
        feed.run(for: .milliseconds(200))
        #expect(reader.lines == [isGrep ? "hit a" : "set a"])
    }

    @Test("a lagging owner does not take a resumed reader back to an older version (rule F3)")
    func laggingOwner() {
        let feed = FeedCluster()
        let first = feed.open()
        let older = feed.nextVersion
        let newer = feed.nextVersion
        feed.store("a", "2", newer, on: [0, 1])
        feed.run()
        let cursor = feed.close(first)
        feed.store("a", "1", older, on: [2])
        #expect(first.lines == ["set a"] && feed.open(.cursor(cursor), at: 2).lines.isEmpty)
    }

    @Test(
        "a node that is cut off does not take a resumed reader back to an older version (rule F3)",
        .long,
        arguments: [false, true])
    func cutOffCoordinator(knowsIt: Bool) {
        let feed = FeedCluster()
        let first = feed.open()
        if knowsIt { feed.disconnect(2) } else { feed.cluster.isolated = [2] }
        let older = feed.nextVersion
        let newer = feed.nextVersion
        feed.store("a", "1", older, on: [2])
        feed.store("b", "1", older, on: [2])
        feed.store("a", "2", newer, on: [0, 1])
        feed.run(for: .milliseconds(700))
        // The majority may have begun a new epoch, whose cursors the third node would refuse.
        feed.nodes[2].node.context.route(by: feed.nodes[0].topology)
        let resumed = feed.open(.cursor(feed.close(first)), at: 2)
        feed.run(for: .seconds(3))
        #expect(first.lines == ["set a"] && resumed.lines.isEmpty)
        #expect(resumed.batches.contains { $0.isCaughtUp && $0.missingPartitions > 0 })
        feed.disconnect(2)
        feed.reconnect(2)
        feed.run(for: .seconds(1))
        #expect(resumed.lines == ["set b"] && resumed.batches.last?.missingPartitions == 0)
    }

    @Test("a gap is delayed while a cut-off owner may have a complete journal")
    func cutOffCompleteJournal() {
        let feed = FeedCluster(owners: [1, 2])
        let cursor = feed.close(feed.open())
        feed.set("a", "v")
        feed.disconnect(2)
        feed.restart(1)
        let reader = feed.open(.cursor(cursor))
        #expect(reader.lines.isEmpty && reader.batches.last?.missingPartitions == Partition.count)
        feed.reconnect(2)
        feed.run(for: .milliseconds(200))
        #expect(reader.lines == ["set a"] && reader.batches.last?.missingPartitions == 0)
    }

    @Test("a subscription whose batch was lost is replaced")
    func lostBatch() {
        let feed = FeedCluster(owners: [1])
        let reader = feed.open()
        feed.cluster.isolated = [1]
        feed.store("a", "v", feed.nextVersion, on: [1])
        feed.run()
        feed.cluster.isolated = []
        #expect(reader.lines.isEmpty)
        feed.run(for: FeedSource.batchTimeout + .milliseconds(200))
        #expect(reader.lines == ["set a"])
    }

    @Test("the cursor does not pass a change whose value cannot be read (rule F1)")
    func unreadableValue() {
        let feed = FeedCluster()
        let reader = feed.open(isPolling: false) {
            $0.includesValues = true
            $0.maxBatchEvents = 1
        }
        feed.set("first", "v")
        feed.run()
        // The entry reaches the stream, whose output is full, and then its only owner is cut off.
        feed.store("a", "v", feed.nextVersion, on: [2])
        feed.run()
        feed.disconnect(2)
        reader.isPolling = true
        feed.poll(reader)
        feed.set("b", "v")
        feed.run(for: .milliseconds(800))
        #expect(reader.lines == ["set first=v", "set b=v"])
        feed.reconnect(2)
        feed.run(for: .milliseconds(800))
        #expect(reader.lines == ["set first=v", "set b=v", "set a=v"])
    }

    @Test("a change is not delivered without its value while no owner has stored or removed it")
    func valueInFlight() {
        let feed = FeedCluster()
        let reader = feed.open(isPolling: false) {
            $0.includesValues = true
            $0.maxBatchEvents = 1
        }
        feed.set("first", "v")
        feed.run()
        // The stream gets the entry, but its read finds no record, as when a joining owner is the
        // first to store a write.
        let partition = Partition(of: GrepvineKey("a"))
        let version = feed.nextVersion
        feed.store("a", "v", version, on: [2])
        feed.run()
        feed.nodes[2].node.withReplica { replica, _ in _ = replica.drop(partition) }
        reader.isPolling = true
        feed.poll(reader)
        #expect(reader.lines == ["set first=v"])
        feed.store("a", "v", version, on: [0, 1])
        feed.run(for: .milliseconds(300))
        #expect(reader.lines == ["set first=v", "set a=v"])
    }

    @Test(
        "a version that was lost before its value was read does not hide the surviving one", .long)
    func lostValue() {
        let feed = FeedCluster()
        let reader = feed.open(isPolling: false) {
            $0.includesValues = true
            $0.maxBatchEvents = 1
        }
        feed.set("first", "v")
        feed.run(for: .milliseconds(600))
        let older = feed.nextVersion
        let newer = feed.nextVersion
        feed.store("a", "2", newer, on: [2])
        feed.run()
        feed.store("a", "1", older, on: [0, 1])
        feed.run()
        feed.nodes[2].node.withReplica { replica, _ in
            _ = replica.drop(Partition(of: GrepvineKey("a")))
        }
        feed.restart(2)
        reader.isPolling = true
        feed.poll(reader)
        feed.run(for: .milliseconds(800))
        #expect(reader.lines == ["set first=v", "set a=1"])
    }

    @Test("a version whose read failed follows the older one that was delivered instead (rule F3)")
    func fallbackAfterFailedRead() {
        let feed = FeedCluster()
        let older = feed.nextVersion
        let newer = feed.nextVersion
        feed.store("a", "2", newer, on: [1, 2])
        let reader = feed.open(isPolling: false) {
            $0.includesValues = true
            $0.maxBatchEvents = 1
        }
        feed.set("first", "v")
        feed.run()
        // One owner misses the inspection. The other fails while the full output delays the read.
        feed.disconnect(2)
        feed.store("a", "1", older, on: [0])
        feed.run()
        feed.disconnect(1)
        reader.isPolling = true
        feed.poll(reader)
        feed.run(for: .milliseconds(1300))
        feed.reconnect(1)
        feed.reconnect(2)
        feed.store("a", "2", newer, on: [0])
        feed.run(for: .milliseconds(200))
        #expect(reader.lines == ["set first=v", "set a=1", "set a=2"])
    }

    @Test("a reader whose position was trimmed from the journals gets a gap, and continues")
    func trimmed() {
        let feed = FeedCluster(owners: [1]) { $0.limits.maxJournalMemory = 1 << 20 }
        let cursor = feed.close(feed.open())
        let padding = String(repeating: "k", count: 30_000)
        for index in 0..<100 { feed.store("\(padding)\(index)", "v", feed.nextVersion, on: [1]) }
        let reader = feed.open(.cursor(cursor)) { $0.prefix = Array("a".utf8) }
        feed.set("a", "v")
        feed.run()
        #expect(reader.lines == ["gap trimmed", "set a"])
    }

    @Test("a journal that is first read after it was trimmed counts as trimmed, not lost")
    func trimmedBeforeFirstRead() {
        let feed = FeedCluster(owners: [1]) { $0.limits.maxJournalMemory = 1 << 20 }
        feed.close(feed.open())
        feed.disconnect(1)
        let reader = feed.open { $0.prefix = Array("a".utf8) }
        feed.run(for: .seconds(1))
        let padding = String(repeating: "k", count: 30_000)
        for index in 0..<100 { feed.store("\(padding)\(index)", "v", feed.nextVersion, on: [1]) }
        feed.reconnect(1)
        feed.run(for: .seconds(1))
        #expect(reader.lines == ["gap trimmed"])
    }

    @Test("a cut-off node starts no stream if it has no journal of some partition")
    func startWithoutCompleteJournal() {
        let feed = FeedCluster(owners: [1])
        feed.disconnect(0)
        let reader = feed.open()
        #expect(reader.failure?.code == .unavailable && reader.batches.isEmpty)
    }

    @Test("a change is delivered without its value if the stable point has passed its eviction")
    func forgottenEviction() throws {
        let feed = FeedCluster()
        let stream = try #require(feed.stream(of: feed.open { $0.includesValues = true }))
        let state = ChangedState(version: feed.nextVersion, kind: .set)
        let candidate = FeedCandidate(GrepvineKey("a"), state, from: feed.nodes[1].node.id)
        stream.reads.pending[1] = candidate
        stream.finishRead(1, .evicted(.upperBound(state.version.clock)), feed.nodes[0].node.context)
        #expect(candidate.stage == .ready && candidate.state == state)
    }

    @Test("an unreadable value is one gap, and delays no hit")
    func undecodableValue() {
        let feed = FeedCluster()
        var grep = GrepQuery("needle")
        let reader = feed.open { $0.grep = grep }
        feed.set("a", EncodedSample.xz)
        feed.set("b", EncodedSample.zlib)
        feed.run(for: .milliseconds(500))
        #expect(reader.lines == ["gap unsearched", "hit b"])
        let later = feed.open(.existing) { $0.grep = grep }
        feed.run(for: .milliseconds(200))
        #expect(later.lines.sorted() == ["end", "gap unsearched", "hit b"])
        grep = GrepQuery("")
        grep.target = .unreadableValues
        grep.output = .keys
        let refused = feed.open { $0.grep = grep }
        #expect(refused.failure?.code == .badRequest)
    }

    @Test("existing keys without a quorum are a gap (rule F5)")
    func unsearched() {
        let feed = FeedCluster { $0.timeouts.operation = .milliseconds(500) }
        feed.disconnect(1)
        feed.disconnect(2)
        let reader = feed.open(.existing)
        feed.run(for: .seconds(1))
        #expect(reader.lines == ["gap unsearched", "end"])
    }
}
