import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineQueries

@Suite("The fan-out over partitions")
struct PartitionFanOutTests {
    private static let nodes = (1...3).map { NodeID(high: $0, low: 1) }
    private let a = nodes[0], b = nodes[1], c = nodes[2]
    private let partitions = PartitionSet(Array(Partition.all.prefix(4)))
    private let first = PartitionSet([Partition.all[0]])
    private var ranking: OwnerRanking

    /// Three nodes own every partition, in the order a, b, c. The coordinator is none of them.
    init() throws {
        let members = Self.nodes.map {
            Member(
                id: $0, name: "n\($0.high)", address: GrepvineAddress(host: "h\($0.high)", port: 1),
                bootEpoch: 7)
        }
        let topology = try #require(
            Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: 3,
                members: members, ownerTable: Partition.all.flatMap { _ in [0, 1, 2] }))
        ranking = OwnerRanking(
            topology: topology, now: .start, ranks: Array(repeating: .responsiveInZone, count: 3),
            local: nil, canServe: { _, _ in true })
    }

    private func start(
        _ coverage: PartitionFanOut.Coverage,
        _ fallback: PartitionFanOut.Fallback = .wait(.seconds(1))
    ) -> PartitionFanOut {
        var fanOut = PartitionFanOut(coverage, fallback: fallback)
        fanOut.start(partitions, ranking)
        return fanOut
    }

    /// The owners of the open shares.
    private func asked(_ fanOut: PartitionFanOut) -> [NodeID] {
        fanOut.shares.filter(\.isOpen).map(\.owner)
    }

    /// Lets the owner of the newest share decline all of it.
    private func declineLast(_ fanOut: inout PartitionFanOut, epoch: UInt64 = 2) {
        let index = fanOut.shares.count - 1
        fanOut.decline(partitions, of: index, asStale: true, epoch: epoch, ranking)
        fanOut.finish(index)
    }

    @Test("the coverage decides how many owners are asked")
    func coverage() {
        #expect(asked(start(.oneOwner)) == [a])
        #expect(asked(start(.allOwners)) == [a, b, c])
    }

    @Test("the choice follows the pinned owner, then the rank, then the cost")
    mutating func preference() {
        ranking.local = 2
        ranking.cost = .ofMessages
        ranking.canServe = { partition, _ in partition.number != 3 }
        ranking.ranks[0] = .unresponsive
        ranking.pinned = (Partition.all[0], a)
        let shares = start(.oneOwner).shares
        #expect(shares.map { $0.partitions.elements.map(\.number) } == [[0], [3], [1, 2]])
    }

    @Test("owners are tried in turn, and then the partitions are reported (G2)")
    func failover() {
        var fanOut = start(.oneOwner)
        for index in 0..<3 {
            #expect(asked(fanOut) == [Self.nodes[index]] && fanOut.uncovered.isEmpty)
            fanOut.fail(index, because: .overloaded, ranking)
        }
        #expect(fanOut.isFinished && fanOut.uncovered == partitions)
        #expect(fanOut.reasons == [.overloaded])
    }

    @Test("only the partitions that an owner declines move to the next")
    func partialDecline() {
        var fanOut = start(.oneOwner)
        fanOut.decline(first, of: 0, asStale: false, epoch: 2, ranking)
        #expect(asked(fanOut) == [a, b] && fanOut.shares.map(\.partitions.count) == [3, 1])
    }

    @Test("stale owners are awaited, and then used and reported (G4)")
    mutating func staleOwners() {
        var fanOut = start(.oneOwner)
        for _ in 0..<3 { declineLast(&fanOut) }
        #expect(fanOut.shares[3].isDeferred && fanOut.uncovered.isEmpty)
        ranking.now = .start + .seconds(1)
        fanOut.resume(3, ranking)
        for _ in 0..<3 { declineLast(&fanOut) }
        #expect(asked(fanOut) == [a] && fanOut.shares[7].attempts.allowsStale)
        #expect(fanOut.uncovered == partitions && fanOut.reasons == [.stale])
    }

    @Test("a wider choice takes stale owners first, and then those that have failed")
    func widening() {
        var fanOut = start(.oneOwner, .widen)
        fanOut.fail(0, ranking)
        for _ in 0..<2 { declineLast(&fanOut) }
        #expect(asked(fanOut) == [b] && fanOut.shares[3].attempts.allowsStale)
        for _ in 0..<2 { declineLast(&fanOut) }
        #expect(asked(fanOut) == [a] && fanOut.shares[5].attempts.isFinal)
        declineLast(&fanOut)
        #expect(fanOut.isFinished && fanOut.uncovered == partitions)
    }

    @Test("an owner that is behind is asked again, but not for ever")
    func ownerBehind() {
        var fanOut = start(.oneOwner)
        for _ in 0..<PartitionFanOut.maxExcuses { declineLast(&fanOut, epoch: 1) }
        #expect(asked(fanOut) == [a])
        declineLast(&fanOut, epoch: 1)
        #expect(asked(fanOut) == [b])
    }

    @Test("an owner that is ahead makes its partitions wait for that topology")
    func ownerAhead() {
        var fanOut = start(.oneOwner)
        declineLast(&fanOut, epoch: 3)
        #expect(!fanOut.shares[1].canResume(in: 2) && fanOut.shares[1].canResume(in: 3))
        fanOut.resume(1, ranking)
        #expect(asked(fanOut) == [a])
    }

    @Test("a hedge counts only once it has replaced the slow share")
    func hedge() throws {
        var fanOut = start(.oneOwner)
        #expect(fanOut.replacements(for: 0, excluding: [b, c], ranking) == nil)
        let hedges = try #require(fanOut.replacements(for: 0, excluding: [], ranking))
        fanOut.hedge(with: hedges)
        var lost = fanOut
        lost.abandon(0)
        #expect(!lost.accountsForAllPartitions)
        fanOut.replace(0, ranking)
        #expect(asked(fanOut) == [b] && fanOut.accountsForAllPartitions)
    }

    @Test("retired partitions are neither reassigned nor reported at the deadline")
    func retirement() {
        var fanOut = start(.oneOwner)
        fanOut.retire { $0.number > 0 }
        fanOut.fail(0, ranking)
        fanOut.stop()
        #expect(fanOut.uncovered == first && fanOut.reasons == [.deadline])
        fanOut.retire { _ in true }
        #expect(fanOut.isFinished)
    }

    @Test("the check of the coverage notices a share that was lost")
    func lostShare() {
        var fanOut = start(.oneOwner)
        #expect(fanOut.accountsForAllPartitions)
        fanOut.abandon(0)
        #expect(!fanOut.accountsForAllPartitions)
    }
}
