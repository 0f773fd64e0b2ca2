import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Promises, intents and commit records that a failed node leaves behind (C4)")
struct AbandonedPromiseTests {
    private static let key = GrepvineKey("k")
    private static let ballot = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 77)
    private static let id = CommitRecord.ID(partition: Partition(of: key), index: 1, ballot: ballot)

    /// Gives a node the metadata records of a previous boot.
    private func restore(_ records: [MetadataRecord], on test: TestNode) {
        let checkpoint = Checkpoint(owner: test.node.id, metadataRecords: records.map(\.encoded))
        let log = PersistedLogContents(segments: [], checkpoint: checkpoint, isIntact: true)
        test.node.withReplica { $0.restoreLog(log, $1) }
    }

    @Test("the records that end a promise round-trip, and need a complete ballot")
    func metadataRecords() {
        for record in [
            MetadataRecord.released(Self.ballot, Self.key), .fulfilled(Self.ballot, Self.key),
        ] {
            #expect(MetadataRecord(decoding: record.encoded) == record)
            #expect(MetadataRecord(decoding: Array(record.encoded.prefix(16))) == nil)
        }
    }

    @Test("a restart restores an intent unless it was released or fulfilled")
    func restart() {
        let key = Self.key
        let ballot = Self.ballot
        let higher = GrepvineVersion(clock: ballot.clock, origin: 79)
        let cases: [([MetadataRecord], GrepvineVersion?)] = [
            ([], ballot), ([.released(ballot, key)], nil), ([.released(higher, key)], ballot),
            ([.fulfilled(ballot, key)], nil), ([.fulfilled(higher, key)], nil),
        ]
        for (later, expected) in cases {
            let test = TestNode()
            restore([.promise(ballot, key, transaction: Self.id)] + later, on: test)
            let promised = test.node.replica.promisedBallot(for: key)
            #expect(promised == expected, "\(later)")
        }
    }

    @Test(
        "a SET at ONE succeeds on a cut-off node that holds a promise or an intent (C3)",
        arguments: [false, true], [false, true])
    func minority(isIntent: Bool, closesLinks: Bool) {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        restore([.promise(Self.ballot, Self.key, transaction: isIntent ? Self.id : nil)], on: test)
        cluster.isolated = [0]
        for peer in cluster.nodes[1...] where closesLinks {
            test.node.handle(.linkDown(peer.node.id), at: test.now)
        }
        #expect(cluster.client.call("CONSISTENCY", "ONE") == "+OK\r\n")
        #expect(cluster.call([["SET", "k", "v"]]).reply == "+OK\r\n")
        #expect(cluster.call([["GET", "k"]]).reply == "$1\r\nv\r\n")
    }

    @Test("a read at QUORUM waits until an abandoned intent is resolved")
    func readWaits() {
        let cluster = ThreeNodeCluster()
        for test in cluster.nodes {
            restore([.promise(Self.ballot, Self.key, transaction: Self.id)], on: test)
        }
        #expect(cluster.call([["GET", "k"]]).reply == "")
        cluster.run(for: .milliseconds(800))
        #expect(cluster.client.proceed() == "")
        cluster.run(for: .seconds(2))
        #expect(cluster.client.proceed() == "$-1\r\n")
    }

    @Test(
        "a sweep applies and deletes a commit record, and only deletes an orphan part",
        arguments: [false, true])
    func sweep(isPart: Bool) {
        let cluster = ThreeNodeCluster()
        let commit = CommitRecord(
            id: Self.id, records: [Record(key: Self.key, version: Self.ballot, value: [118])])
        let location = CommitRecord.ID(
            partition: Self.id.partition, index: isPart ? 2 : 1, ballot: Self.ballot)
        let record = Record(
            key: location.key, version: Self.ballot, contentType: .commit, value: commit.encoded())
        for test in cluster.nodes {
            _ = test.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
        }
        func counts() -> [Int] { cluster.nodes.map { $0.node.store.commitRecords.count } }
        cluster.run(for: .seconds(4))
        #expect(counts() == [1, 1, 1])
        cluster.run(for: .seconds(7))
        #expect(counts() == [0, 0, 0])
        #expect(cluster.value(of: "k", at: 2) == (isPart ? nil : "v"))
    }
}
