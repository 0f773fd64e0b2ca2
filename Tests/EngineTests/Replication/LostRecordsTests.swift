import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Restarts from a log that may lack records (D2)")
struct LostRecordsTests {
    /// A log that accepts every segment and stores nothing.
    private struct NullLog: WriteAheadLogStorage {
        var isOutOfSpace: Bool { false }
        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }
        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { false }
        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }
    }

    private static let key = GrepvineKey("list")

    private static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(
            clock: HybridTimestamp(rawValue: HybridTimestamp(TestNode.start).rawValue + clock),
            origin: 1)
    }

    private static func chunkKey(_ name: String) -> GrepvineKey {
        InternalKey.chunk(Array(name.utf8), of: key)
    }

    /// Version 1 of a list has the chunk `a`. Version 2 replaces it with `b`.
    private static let history = [
        Record(key: chunkKey("a"), version: version(1), contentType: .chunk, value: [97]),
        Record(
            key: key, version: version(1), contentType: .chunkedList,
            value: Array("\t\n\ta\t1\n".utf8)),
        Record(key: chunkKey("b"), version: version(2), contentType: .chunk, value: [98]),
        Record(
            key: key, version: version(2), contentType: .chunkedList,
            value: Array("\t\n\tb\t1\n".utf8)),
        Record(chunkKey("a"), nil, version(3)),
    ]

    private static let members = (1...2 as ClosedRange<UInt64>).map { number in
        Member(
            id: NodeID(high: number, low: 2), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 1), bootEpoch: 1)
    }

    /// Returns a log of the history without the `lost` records, after a power failure.
    ///
    /// - Parameter isMissed: Whether the node never received those records.
    private static func log(lost: [Int], isMissed: Bool = false) throws -> PersistedLogContents {
        let segment = try #require(MemorySegment(bytes: 4096))
        var store = RecordStore(configuration: StoreConfiguration(seed: 1))
        store.persist(with: NullLog())
        let start = MetadataRecord.logEnd(store.logEnd)
        for (index, record) in history.enumerated() where !isMissed || !lost.contains(index) {
            _ = store.merge(batch: [record])
            store.drainUnpersisted { _, offset, bytes in
                guard !lost.contains(index) else { return }
                UnsafeMutableRawBufferPointer(rebasing: segment.buffer[offset...])
                    .copyMemory(from: bytes)
            }
        }
        return PersistedLogContents(
            segments: [PersistedSegment(serial: 1, segment: segment)],
            checkpoint: Checkpoint(owner: members[0].id, metadataRecords: [start.encoded]),
            isIntact: false, mayLackUnsyncedRecords: true)
    }

    private static func node(_ log: PersistedLogContents, owners: Int, recovers: Bool = false)
        -> Node
    {
        var configuration = NodeConfiguration()
        configuration.startsInRecovery = recovers
        let topology = Topology.initial(
            cluster: configuration.cluster, clusterID: NodeID(high: 9, low: 9),
            members: Array(members.prefix(owners)), replicas: 3)
        var state = PersistedNodeState(id: members[0].id, bootEpoch: 2, topology: topology)
        state.votes = RegisterVotes()
        state.isTopologyVerified = true
        return Node(
            configuration: configuration, state: state, seed: 1,
            now: MonotonicAndWallTime(instant: .start + .seconds(1), wall: TestNode.start),
            segmentLog: NullLog(), persisted: log)
    }

    /// The version of the list and the names of the stored chunks, such as `1ab`.
    private static func list(_ node: Node) -> String {
        let found = node.store.find(key)?.version
        let number = [1, 2].first { version($0) == found } ?? 0
        return "\(number)"
            + String(decoding: node.store.chunkNames(of: key).joined().sorted(), as: UTF8.self)
    }

    @Test(
        "a single node finds the last version of a collection before the first lost record",
        arguments: [([], "2b"), ([2], "1a"), ([3], "1ab"), ([4], "2ab"), ([0], "0")]
            as [([Int], String)])
    func singleNode(lost: [Int], expected: String) throws {
        let found = Self.list(Self.node(try Self.log(lost: lost), owners: 1))
        #expect(found == expected)
    }

    /// Counter-example: A has missed the new chunk of a list, but has stored the root that names
    /// it. The power fails everywhere, and B and C lose both records. If A offered its root, that
    /// would replace their older, complete version by one that nobody can read.
    @Test(
        "a replica offers its peers the last version that it has complete, and all chunks",
        arguments: [([], "2ab"), ([2], "1a"), ([3], "1ab"), ([0, 2], "0")] as [([Int], String)])
    func replica(missed: [Int], expected: String) throws {
        let found = Self.list(Self.node(try Self.log(lost: missed, isMissed: true), owners: 2))
        #expect(found == expected)
    }

    @Test(
        "a withheld root returns if recovery finds its chunks, also after another restart",
        arguments: [false, true], [false, true])
    func withheldRoot(isChunkFound: Bool, restartsAgain: Bool) throws {
        var log = try Self.log(lost: [2], isMissed: true)
        var node = Self.node(log, owners: 2)
        if restartsAgain {
            log = try Self.log(lost: [2], isMissed: true)
            log.checkpoint = node.replica.makeCheckpoint(node.context).checkpoint
            log.mayLackUnsyncedRecords = false
            node = Self.node(log, owners: 2)
        }
        if isChunkFound { _ = node.replica.mergeBatchAsSoleOwner([Self.history[2]], [], .repair) }
        Self.finishRecovery(node)
        let recovered = Self.list(node)
        #expect(recovered == (isChunkFound ? "2ab" : "1a"))
    }

    @Test("a restart does not reuse the serial numbers of deleted files")
    func serialNumbers() throws {
        var log = try Self.log(lost: [])
        log.checkpoint?.nextSerial = 9
        let node = Self.node(log, owners: 1)
        let next = node.replica.makeCheckpoint(node.context).checkpoint.nextSerial
        #expect(next >= 9)
    }

    private static func finishRecovery(_ node: Node) {
        node.withReplica { replica, context in
            let partition = Partition(of: key)
            replica.partitions.recordCopy(partition, from: members[1].id, peerIsInSync: false)
            replica.settleWithheldRecords(in: partition, context)
        }
    }

    @Test(
        "a peer's root whose chunk is on no owner is superseded, unless the chunk may be evicted",
        arguments: [false, true])
    func receivedRoot(hasEvicted: Bool) throws {
        var log = try Self.log(lost: [2, 3, 4])
        if hasEvicted { log.checkpoint?.metadataRecords.append(MetadataRecord.evictions.encoded) }
        let node = Self.node(log, owners: 2)
        let page = Self.history[3].encoded() + Self.history[4].encoded()
        node.withReplica { replica, context in
            // The records were written ten seconds before the restart.
            context.advance(
                to: MonotonicAndWallTime(
                    instant: context.now.instant, wall: TestNode.start + .seconds(10)))
            context.updateTime {
                $0.members = 1
                $0.evaluate(at: $1)
            }
            let horizons = HorizonList(Partition(of: Self.key), .none)
            page.withUnsafeBytes {
                _ = replica.mergeCopies($0, from: horizons, accepts: { _ in true }, context)
            }
        }
        let recovering = Self.list(node)
        #expect(recovering == "1a")
        Self.finishRecovery(node)
        let root = node.store.find(Self.key)?.record
        let chunk = node.store.find(Self.chunkKey("a"))?.record
        #expect(root?.value == Self.history[hasEvicted ? 3 : 1].value)
        #expect(root?.version.clock == Self.version(2).clock)
        #expect(chunk?.kind == (hasEvicted ? .tombstone : .value))
    }

    @Test("a page says that roots are withheld until the other owners' chunks have been copied")
    func pageWithoutRoots() throws {
        let node = Self.node(try Self.log(lost: [2], isMissed: true), owners: 2)
        let pull = RecoveryPullMessage(
            partition: Partition(of: Self.key), cursor: 0, digest: .empty, horizon: .none)
        for expected in [true, false] {
            let page = node.withReplica { $0.handlePull(pull, epoch: $1.epoch, $1) }
            let reply = page?.withUnsafeBytes { RecoveryPullReplyMessage.decode($0)?.message }
            #expect(reply?.withholdsRoots == expected)
            node.replica.withheld.recordCopy(of: pull.partition, from: Self.members[1].id)
        }
    }

    @Test(
        "with --recover, a node with an intact log has no vote unless it is the only member",
        arguments: [(2, true, false), (2, false, true), (1, true, true)])
    func oldCopy(owners: Int, recovers: Bool, votes: Bool) throws {
        var log = try Self.log(lost: [])
        log.isIntact = true
        log.mayLackUnsyncedRecords = false
        let node = Self.node(log, owners: owners, recovers: recovers)
        let recovering = node.replica.recoveringCount
        let hasVotes = node.context.votes != nil
        #expect(recovering == (votes ? 0 : Partition.count) && hasVotes == votes)
        // A restart without the flag must go on recovering.
        let isComplete = node.replica.makeCheckpoint(node.context).checkpoint.isComplete
        #expect(isComplete == votes)
    }

    @Test(
        "a log stays complete across restarts during the recovery from a power failure",
        arguments: [(true, false), (false, false), (true, true)])
    func restartWhileRecovering(wasComplete: Bool, acceptsLoss: Bool) throws {
        let first = try Self.log(lost: [])
        var checkpoint = try #require(first.checkpoint)
        checkpoint.isComplete = wasComplete
        for boot in 0..<3 {
            let log = PersistedLogContents(
                segments: [], checkpoint: checkpoint, isIntact: false, mayLackUnsyncedRecords: true)
            let node = Self.node(log, owners: 2)
            let condition = node.replica.condition(of: Partition(of: Self.key), node.context)
            let isComplete = wasComplete && (boot == 0 || !acceptsLoss)
            #expect(condition == (isComplete ? LogCondition.complete : LogCondition.partial))
            checkpoint = node.replica.makeCheckpoint(node.context).checkpoint
            #expect(!checkpoint.isComplete)
            if acceptsLoss { checkpoint.recordLoss(nil) }
        }
    }

    @Test(
        "a sole owner has lost nothing if the boot that its cluster knows had no topology",
        arguments: [1, 3] as [UInt64])
    func restartDuringFormation(firstBoot: UInt64) {
        var configuration = NodeConfiguration()
        configuration.seeds = [Self.members[1].address]
        let topology = Topology.initial(
            cluster: configuration.cluster, clusterID: NodeID(high: 9, low: 9),
            members: Self.members, replicas: 1)
        var log: PersistedLogContents?
        for boot in firstBoot...firstBoot + 2 {
            let node = Node(
                configuration: configuration,
                state: PersistedNodeState(id: Self.members[0].id, bootEpoch: boot), seed: 1,
                now: MonotonicAndWallTime(instant: .start + .seconds(1), wall: TestNode.start),
                segmentLog: NullLog(), persisted: log)
            let checkpoint = node.replica.makeCheckpoint(node.context).checkpoint
            log = PersistedLogContents(segments: [], checkpoint: checkpoint, isIntact: false)
            let hasLost = node.replica.hasLostDirectory(in: topology, node.context)
            #expect(hasLost == (firstBoot != Self.members[0].bootEpoch))
        }
    }

    @Test("a complete owner repairs the others unless it has missed the writes of a quorum")
    func missedWrites() {
        let ids = (0..<3 as Range<UInt64>).map { NodeID(high: $0, low: 1) }
        let cases: [(owners: [LogCondition], isLoss: Bool)] = [
            ([.damaged(missedBy: []), .partial, .partial], true),
            ([.damaged(missedBy: []), .damaged(missedBy: []), .complete], false),
            ([.damaged(missedBy: [ids[1]]), .partial, .complete], false),
            ([.damaged(missedBy: [ids[2]]), .partial, .complete], true),
            ([.damaged(missedBy: [ids[1], ids[2]]), .complete, .complete], false),
            ([.partial, .partial, .partial], false),
        ]
        for (conditions, isLoss) in cases {
            let owners = Dictionary(uniqueKeysWithValues: zip(ids, conditions))
            #expect(LossDetector.isLoss(owners, quorum: 2) == isLoss)
        }
    }
}
