import TestSupport
import Testing

@testable import GrepvineDistCore

@Suite("LOCAL_QUORUM")
struct LocalQuorumTests {
    /// The zone has the last two of five owners.
    private static let local = LocalQuorum(owners: [node(3), node(4)])
    private static let partition = Partition(number: 0)

    /// A topology in which the first `owners` members own every partition. Each letter of `zones`
    /// is the zone of one member.
    private static func topology(_ zones: String, owners: Int) throws -> Topology {
        try #require(
            Topology(
                cluster: "c", clusterID: node(99), epoch: 1, replicas: owners,
                members: zones.enumerated().map { member($0, zone: String($1)) },
                ownerTable: (0..<owners * Partition.count).map { UInt16($0 % owners) }))
    }

    private static func write(local: LocalQuorum = local) -> WriteCoordinator {
        WriteCoordinator(owners: nodes(5), level: .localQuorum, local: local, version: version(10))
    }

    private static func steps(
        _ write: WriteCoordinator, _ replies: [(owner: Int, reply: WriteCoordinator.Reply)]
    ) -> [WriteCoordinator.Step] {
        var write = write
        return replies.map { write.receive($0.reply, from: node($0.owner)) }
    }

    private static func record(_ clock: Int) -> Record {
        Record(key: "k", version: version(clock), value: [1])
    }

    private static func reply(_ clock: Int) -> ReplicaReadReply {
        ReplicaReadReply(record(clock), at: GrepvineTime(milliseconds: 0), withValue: true)
    }

    @Test(
        "the quorum is a majority of the zone's owners, or QUORUM if it has none or all",
        arguments: [
            ("aaabbc", "a", 2), ("aaabbc", "b", 2), ("aaabcc", "b", 1), ("aaabbc", "c", nil),
            ("aaabbc", "", nil), ("aaaaab", "a", nil),
        ] as [(String, String, Int?)])
    func size(zones: String, zone: String, size: Int?) throws {
        let topology = try Self.topology(zones, owners: 5)
        #expect(topology.localQuorum(of: Self.partition, in: zone)?.size == size)
    }

    @Test(
        "in a joint phase, the quorum is a local majority before and after the move (M2)", .long,
        arguments: [
            // From a to a: the destination never answers alone, and b is not affected.
            (0, 4, "a", 3), (0, 4, "b", 1),
            // From b to b, from a to b, and from b to a.
            (3, 5, "b", 2), (0, 5, "a", 3), (0, 5, "b", 2), (3, 4, "a", 3),
            // The zone has no owner before or after the move.
            (0, 6, "c", nil), (3, 4, "b", nil),
        ] as [(Int, Int, String, Int?)])
    func joint(source: Int, destination: Int, zone: String, size: Int?) throws {
        var draft = TopologyDraft(try Self.topology("aaababc", owners: 4))
        draft.replan()
        draft.begin(
            PartitionMove(source: node(source), destination: node(destination)), of: Self.partition)
        #expect(draft.build().localQuorum(of: Self.partition, in: zone)?.size == size)
    }

    @Test("a write waits for the local owners only, and other zones cannot replace them")
    func acknowledgements() {
        let near = Self.steps(Self.write(), [(3, .accepted), (4, .accepted)])
        #expect(near == [.wait, .finish(.written(version(10), acks: 2))])
        let far = Self.steps(Self.write(), (0...3).map { ($0, .accepted) })
        #expect(far.allSatisfy { $0 == .wait })
    }

    @Test("a local rejection causes no new version while a QUORUM read may return the first (W2)")
    func noRetry() {
        let newer = WriteCoordinator.Reply.superseded(version(20))
        let steps = Self.steps(
            Self.write(), [(3, newer), (4, newer), (0, .lost), (1, .lost), (2, .lost)])
        #expect(steps.dropLast().allSatisfy { $0 == .wait })
        #expect(steps.last == .finish(.conflict(version(20), isDefinite: false)))
    }

    @Test("a failure counts the local owners only")
    func failure() {
        var write = Self.write()
        let step = write.fail()
        guard case .finish(.failed(let failure)) = step else {
            Issue.record("the write ended with \(step)")
            return
        }
        #expect(!failure.isDefinite && failure.needed == 2 && failure.owners == 2)
    }

    @Test("the other zones decide a write that the local owners have rejected")
    func decidedElsewhere() {
        let newer = WriteCoordinator.Reply.superseded(version(20))
        let rejected = Self.steps(Self.write(), [(3, newer), (4, newer), (0, newer)])
        #expect(rejected.last == .finish(.conflict(version(20), isDefinite: true)))
        let accepted = Self.steps(
            Self.write(), [(3, newer), (4, newer), (0, .accepted), (1, .accepted), (2, .accepted)])
        #expect(accepted.last == .finish(.written(version(10), acks: 5)))
    }

    @Test("a rerouted write counts the local owners of the new epoch (M1)")
    func rerouted() {
        var write = Self.write()
        write.reroute(to: nodes(3), rule: .majority, local: LocalQuorum(owners: [node(0)]))
        #expect(Self.steps(write, [(0, .accepted)]) == [.finish(.written(version(10), acks: 1))])
    }

    @Test("a read queries and repairs the local owners only")
    func read() {
        var read = ReadCoordinator(owners: nodes(5), level: .localQuorum, local: Self.local)
        #expect(read.start().map(\.owner) == Self.local.owners)
        #expect(read.hedge() == nil)
        #expect(read.receive(Self.reply(7), from: node(3)) == .wait)
        #expect(
            read.receive(Self.reply(5), from: node(4)) == .readRepair(Self.reply(7), to: [node(4)]))
        #expect(
            read.repairCompleted(version(7), on: node(4), .held) == .finish(.value(Self.record(7))))
        #expect(read.mayBeStale)
    }

    @Test("a read fetches a minimum version from another zone (R4)")
    func minimumVersion() {
        var read = ReadCoordinator(
            owners: nodes(3), level: .localQuorum, local: LocalQuorum(owners: [node(2)]),
            atLeast: version(7))
        _ = read.start()
        let others = nodes(2).map { ReadCoordinator.ReplicaRequest(owner: $0, wantsValue: true) }
        #expect(read.receive(.absent(), from: node(2)) == .send(others))
        #expect(
            read.receive(Self.reply(7), from: node(0)) == .readRepair(Self.reply(7), to: [node(2)]))
    }

    @Test("a request fails immediately if too few local owners are live (W5)")
    func unavailable() {
        func failure(down: [Int]) -> QuorumFailure? {
            QuorumFailure.ifUnavailable(owners: nodes(5), level: .localQuorum, local: Self.local) {
                !down.map(node).contains($0)
            }
        }
        #expect(failure(down: [0, 1, 2]) == nil)
        #expect(failure(down: [4])?.missing == [node(4)])
    }
}
