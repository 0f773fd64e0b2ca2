import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

/// A client of the first node that reads with `trackedGet` and always has a poll outstanding.
private final class PollingClient {
    let cluster: ThreeNodeCluster
    private(set) var invalidated: [GrepvineKey] = []
    private(set) var dropAllCount = 0
    /// The hits that the next poll reports.
    var hits: [GrepvineKey] = []
    /// The time at which the last batch says that the other keys were current.
    private(set) var currentAt = Instant.start
    private(set) var sequence: UInt64 = 0
    private var number: UInt64 = 0
    private var polledAt = Instant.start
    private var lastRead: Response?

    private var test: TestNode { cluster.nodes[0] }
    var age: Duration { test.now.instant - currentAt }
    var metrics: TrackingMetrics { test.metrics.tracking }

    init(owners: Int = 3, _ configure: (inout NodeConfiguration) -> Void = { _ in }) {
        cluster = ThreeNodeCluster(owners: owners, configure)
        poll(after: 0)
    }

    /// Reads a key, and returns whether the connection holds it now.
    @discardableResult
    func read(_ key: GrepvineKey) -> Bool {
        lastRead = nil
        submit(.trackedGet(key))
        receive()
        if case .tracked? = lastRead { return true }
        return false
    }

    func write(_ line: String) {
        #expect(!cluster.runElsewhere(line).hasPrefix("-"), "\(line)")
        receive()
    }

    func wait(_ time: Duration) { cluster.run(for: time) { receive() } }

    func poll(after sequence: UInt64) {
        polledAt = test.now.instant
        submit(.invalidations(after: sequence, hits: exchange(&hits, with: [])))
    }

    func receive() {
        _ = cluster.exchange()
        while !test.effects.isEmpty {
            guard case .reply(let response, _) = test.node.effects.removeFirst() else { continue }
            guard case .invalidations(let batch) = response else {
                lastRead = response
                continue
            }
            #expect(batch.sequence == sequence + 1)
            sequence = batch.sequence
            currentAt = polledAt + batch.currentAt
            invalidated += batch.keys
            dropAllCount += batch.dropsAll ? 1 : 0
            poll(after: sequence)
        }
    }

    func submit(_ request: Request) {
        number += 1
        let id = RequestID(session: 5, number: number)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
    }
}

@Suite("Tracking of cached keys")
struct KeyTrackingTests {
    @Test(
        "a change invalidates its key once, without a timer, and no other key (I2)", .long,
        arguments: [
            "SET k 2", "DEL k", "INCR k", "EXPIRE k 100", "MSET k 2 other 2", "RENAME k j",
        ],
        [2, 3])
    func change(_ command: String, owners: Int) {
        let client = PollingClient(owners: owners)
        client.write("MSET k 1 same 1")
        #expect(client.read("k") && client.read("same") && client.read("absent"))
        client.write(command)
        #expect(client.invalidated == ["k"])
        client.write("SET k 3")
        client.write("SET absent 1")
        #expect(client.invalidated == ["k", "absent"] && client.dropAllCount == 0)
    }

    @Test("the hits in a poll count as reads on all owners, but only those of held keys (E2)")
    func hits() {
        let client = PollingClient {
            $0.limits.maxMemory = 16 << 20
            $0.limits.eviction = .s3fifo
        }
        client.write("MSET held 1 other 1")
        client.read("held")
        func isPopular(_ key: GrepvineKey) -> [Bool] {
            client.cluster.nodes.map { $0.node.store.readCount(of: key) == 3 }
        }
        client.wait(.milliseconds(200))
        #expect(isPopular("held") == [false, false, false])
        for _ in 0..<3 {
            client.hits = ["held", "other"]
            client.wait(.milliseconds(300))
        }
        #expect(isPopular("held") == [true, true, true])
        #expect(isPopular("other") == [false, false, false])
    }

    @Test(
        "a cache answers a poll early after writes of a 64th of its memory (E2)",
        arguments: [true, false])
    func earlyPoll(evicts: Bool) {
        let client = PollingClient {
            $0.limits.maxMemory = 16 << 20
            if evicts { $0.limits.eviction = .s3fifo }
        }
        let value = String(repeating: "v", count: 32 << 10)
        client.write("SET small \(value)")
        #expect(client.sequence == 0)
        for number in 0..<16 { client.write("SET large\(number) \(value)") }
        #expect(evicts ? (1...4).contains(client.sequence) : client.sequence == 0)
    }

    @Test("creating and invalidating a tag each invalidate its key", arguments: [2, 3])
    func tag(owners: Int) {
        let client = PollingClient(owners: owners)
        let key = TagKey.named("t")
        for (earlier, command) in [ComputeCommand.createTag, .invalidateTag].enumerated() {
            #expect(client.read(key) && client.invalidated.count == earlier)
            client.submit(.atomic(key, AtomicCommand(command)))
            client.receive()
        }
        #expect(client.invalidated == [key, key] && client.dropAllCount == 0)
    }

    @Test("unchanged keys stay cached and confirmed while one owner is cut off (I3)")
    func minority() {
        let client = PollingClient()
        client.write("SET k 1")
        client.read("k")
        client.cluster.isolated = [2]
        client.wait(.seconds(2))
        #expect(client.invalidated == [] && client.age <= .milliseconds(350))
        client.cluster.isolated = []
        client.wait(.milliseconds(400))
        client.cluster.isolated = [1]
        client.wait(.milliseconds(1500))
        #expect(client.invalidated == [] && client.age <= .milliseconds(350))
        #expect(client.metrics.brokenStreams == 1)
    }

    @Test("a tracker that is cut off confirms nothing, and then invalidates its keys (I3, I4)")
    func majority() {
        let client = PollingClient()
        client.read("k")
        client.wait(.milliseconds(200))
        client.cluster.isolated = [0]
        let cut = client.cluster.nodes[0].now.instant
        client.wait(.milliseconds(800))
        #expect(client.invalidated == [] && client.currentAt <= cut)
        client.wait(.milliseconds(400))
        #expect(client.invalidated == ["k"])
    }

    @Test("an invalidation that was lost is repeated before its key is confirmed (I3)")
    func lostInvalidation() {
        let client = PollingClient(owners: 2)
        client.read("k")
        client.read("same")
        client.wait(.milliseconds(200))
        client.cluster.isolated = [0]
        client.write("SET k 1")
        let written = client.cluster.nodes[0].now.instant
        client.cluster.isolated = []
        client.cluster.run(for: .milliseconds(1500)) {
            client.receive()
            #expect(client.invalidated == ["k"] || client.currentAt <= written)
        }
        #expect(client.invalidated == ["k"] && client.age <= .milliseconds(350))
    }

    @Test("an owner that is behind keeps the registration, and one that is ahead ends it (I2)")
    func laggingOwner() {
        let client = PollingClient()
        client.write("SET k 1")
        client.cluster.isolated = [2]
        client.write("SET k 2")
        client.cluster.isolated = []
        client.read("k")
        #expect(client.invalidated == [] && client.cluster.value(of: "k", at: 2) == "1")
        client.cluster.store("partial", on: [2])
        client.read("partial")
        #expect(client.invalidated == ["partial"])
    }

    @Test("a key is invalidated when it expires, and FLUSHALL invalidates all keys")
    func expiryAndFlush() {
        let client = PollingClient(owners: 2)
        client.write("SET k 1 PX 300")
        client.read("k")
        client.wait(.milliseconds(250))
        #expect(client.invalidated == [])
        client.wait(.milliseconds(200))
        #expect(client.invalidated == ["k"])
        client.write("FLUSHALL")
        #expect(client.dropAllCount == 1)
    }

    @Test("a full table invalidates its oldest keys (I4)")
    func fullTable() {
        let client = PollingClient { $0.limits.maxTrackingMemory = 1000 }
        for key: GrepvineKey in ["a", "b", "c", "d", "e"] { client.read(key) }
        let count = client.cluster.nodes[0].node.trackedKeyCount
        #expect(client.invalidated == ["a", "b"] && count == 3)
    }

    @Test("both tables invalidate their oldest keys when their share of the memory falls")
    func fallingShare() {
        let client = PollingClient()
        for key: GrepvineKey in ["a", "b", "c", "d", "e"] { client.read(key) }
        let tracker = client.cluster.nodes[0].node
        let owner = client.cluster.nodes[2].node
        #expect(tracker.trackedKeyCount == 5 && owner.trackingTable.count == 5)
        tracker.context.setMemoryShare(1000)
        owner.context.setMemoryShare(0)
        client.cluster.advance(.milliseconds(200))
        #expect(tracker.trackedKeyCount == 3 && owner.trackingTable.count == 0)
    }

    @Test("clients share the bytes of a key, and an owner counts each node that holds it (W6)")
    func memory() {
        let cluster = ThreeNodeCluster()
        func read(on node: Int, by session: UInt64) -> Int {
            let test = cluster.nodes[node]
            let id = RequestID(session: session, number: 1)
            let key = GrepvineKey(String(repeating: "k", count: 100))
            test.node.handle(.request(.trackedGet(key), id, deadline: nil), at: test.now)
            _ = cluster.exchange()
            return cluster.nodes[2].node.trackingTable.bytes
        }
        let sizes = [read(on: 0, by: 5), read(on: 0, by: 6), read(on: 1, by: 5)]
        #expect(sizes[0] == sizes[1] && sizes[1] < sizes[2])
        let keys = cluster.nodes[0].node.tracker.clients.values.flatMap(\.keys)
        let addresses = keys.map { $0.bytes.withUnsafeBytes { Int(bitPattern: $0.baseAddress) } }
        #expect(addresses.count == 2 && Set(addresses).count == 1)
        cluster.runElsewhere("SET \(keys[0]) 1")
        _ = cluster.exchange()
        #expect(cluster.nodes.map { $0.node.trackingTable.bytes } == [0, 0, 0])
    }

    @Test("a change is announced if the quorum shrinks while its reports arrive")
    func shrinkingQuorum() {
        var reports = ChangeReports()
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 9), origin: 8)
        let announced = [3, 3, 2, 2].map { reports.add("k", version, isRemoval: false, needed: $0) }
        #expect(announced == [false, false, true, false])
    }

    @Test("FLUSHALL drops no changes while only keyspace notifications are wanted (I1)", .long)
    func flushWithSubscriber() {
        let test = TestNode()
        let client = TestRedisClient(test)
        for round in 0..<11 {
            let pairs = (0..<1000).map { " k\(round):\($0) 1" }
            _ = client.run("MSET" + pairs.joined())
        }
        let subscriber = TestRedisClient(test, id: 4)
        _ = subscriber.call("PSUBSCRIBE", "__keyevent*")
        #expect(client.run("DBSIZE") + client.run("FLUSHALL") == ":11000\r\n+OK\r\n")
        // A subscriber that has missed a notification is disconnected at the next tick.
        test.advance(.milliseconds(200))
        #expect(test.node.pubSub.subscriptions.patternCount == 1)
    }

    @Test("a poll with another sequence number than the latest drops all keys")
    func lostBatch() {
        let client = PollingClient()
        client.read("k")
        client.poll(after: 7)
        client.receive()
        let count = client.cluster.nodes[0].node.trackedKeyCount
        #expect(client.dropAllCount == 1 && count == 0)
    }

    @Test(
        "many released keys are swept gradually, except one that the client has read again", .long)
    func sweep() {
        let client = PollingClient(owners: 2)
        for number in 0..<1100 { client.read(GrepvineKey("k\(number)")) }
        client.poll(after: 7)
        client.read("k0")
        client.write("SET k1 1")
        client.wait(.milliseconds(6600))
        let count = client.cluster.nodes[0].node.trackedKeyCount
        client.write("SET k0 1")
        #expect(client.invalidated == ["k0"] && count == 1)
    }

    @Test("a key is not tracked unless a quorum of its owners is connected")
    func disconnectedOwners() {
        let client = PollingClient()
        let test = client.cluster.nodes[0]
        test.node.context.peers.all[0].isConnected = false
        #expect(client.read("a"))
        test.node.context.peers.all[1].isConnected = false
        let canConfirm = OwnerStreams.canConfirm(Partition(of: GrepvineKey("b")), test.node.context)
        #expect(!canConfirm)
    }

    @Test("the owners stop recording changes after the last client has gone (I1)")
    func cleanUp() {
        let client = PollingClient()
        client.read("k")
        let nodes = client.cluster.nodes
        #expect(nodes.map { $0.node.trackingTable.count } == [1, 1, 1])
        nodes[0].node.handle(.sessionClosed(5), at: nodes[0].now)
        client.cluster.run(for: .milliseconds(5200))
        #expect(nodes.map { $0.node.trackingTable.bytes + $0.node.tracker.bytes } == [0, 0, 0])
    }

    @Test("the messages of a stream are decoded as they were encoded, and rejected if cut short")
    func messages() {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 9), origin: 8)
        let key = VersionedKey(key: "k", state: KeyState(version: version, exists: true))
        var track = TrackMessage(stream: 1)
        track.sequence = 2
        track.heartbeat = 3
        track.prefixes = [[], [7]]
        track.keys = [key]
        #expect(track.encoded().withUnsafeBytes { TrackMessage(decoding: $0.bytes) } == track)
        #expect(
            track.encoded().dropLast().withUnsafeBytes { TrackMessage(decoding: $0.bytes) } == nil)
        var reply = InvalidateMessage(stream: 1)
        reply.heartbeat = 3
        reply.confirmed = PartitionSet([Partition(of: "k")])
        reply.items = [
            .written("a", version), .removed("b", version), .invalidated(key, cause: version),
        ]
        let bytes = reply.encoded()
        #expect(bytes.withUnsafeBytes { InvalidateMessage(decoding: $0.bytes) } == reply)
        #expect(bytes.dropLast().withUnsafeBytes { InvalidateMessage(decoding: $0.bytes) } == nil)
    }
}
