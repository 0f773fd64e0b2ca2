import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("The records of a member whose lease has ended")
struct LeaseGapTests {
    private static let length = Duration.seconds(30)

    /// Nine members, of which the first five are the council.
    private let topology = Topology.initial(
        cluster: "test", clusterID: Self.id(99),
        members: (1...9).map {
            Member(
                id: Self.id($0), name: "n\($0)", address: GrepvineAddress(host: "h\($0)", port: 1))
        }, replicas: 3)

    private static func id(_ number: UInt64) -> NodeID { NodeID(high: number, low: number) }

    private func gap(removing removed: [UInt64] = [], epochs: UInt64 = 1) -> LeaseGap {
        let boots = Dictionary(uniqueKeysWithValues: topology.members.map { ($0.id, UInt64(7)) })
        var gap = LeaseGap(length: Self.length, boots: boots, council: topology.council)
        var draft = TopologyDraft(topology)
        for number in removed { draft.remove(Self.id(number)) }
        draft.replan()
        gap.adopt(draft.build(epoch: topology.epoch + epochs), after: topology)
        return gap
    }

    private func verdict(
        _ gap: inout LeaseGap, trusting grantors: [UInt64], lost: [UInt64] = [],
        after delay: Duration = .zero
    ) -> LeaseGap.Verdict {
        gap.verdict(
            trusting: grantors.map(Self.id), isLost: lost.map(Self.id).contains, at: .start + delay)
    }

    @Test(
        "they stay under a majority in the same boots, and go when none is possible (M7)",
        arguments: [
            ([1, 2, 3], [4, 5], .keep), ([1, 2], [4, 5], .wait), ([1, 2, 6, 7, 8], [3], .wait),
            ([1, 2], [3, 4, 5], .drop),
        ] as [([UInt64], [UInt64], LeaseGap.Verdict)])
    func majority(grantors: [UInt64], lost: [UInt64], expected: LeaseGap.Verdict) {
        var gap = gap()
        #expect(verdict(&gap, trusting: grantors, lost: lost) == expected)
    }

    @Test("the wait lasts as long as a lease, and begins again after another outage (M7)")
    func boundedWait() {
        var gap = gap()
        #expect(verdict(&gap, trusting: [1, 2]) == .wait)
        gap.cancelWait()
        #expect(verdict(&gap, trusting: [1, 2], after: .seconds(40)) == .wait)
        #expect(verdict(&gap, trusting: [1, 2], after: .seconds(69)) == .wait)
        #expect(verdict(&gap, trusting: [1, 2], after: .seconds(70)) == .drop)
    }

    @Test("a member that has just started waits for nobody (M7)")
    func start() {
        var gap = LeaseGap(length: Self.length, boots: [:], council: topology.council)
        #expect(verdict(&gap, trusting: []) == .drop)
    }

    @Test("a new council cannot vouch for what the old one has forgotten (M7)")
    func changedCouncil() {
        var gap = gap(removing: [1, 2])
        #expect(verdict(&gap, trusting: [3, 4, 5, 6, 7], lost: [1, 2]) == .keep)
        #expect(verdict(&gap, trusting: [4, 5, 6, 7], lost: [1, 2, 3]) == .drop)
    }

    @Test(
        "all members count as voters only if members have changed in skipped epochs (M7)",
        arguments: [([9], 1, .keep), ([], 5, .keep), ([9], 5, .wait)]
            as [([UInt64], UInt64, LeaseGap.Verdict)])
    func skippedEpochs(removed: [UInt64], epochs: UInt64, expected: LeaseGap.Verdict) {
        var gap = gap(removing: removed, epochs: epochs)
        #expect(verdict(&gap, trusting: [1, 2, 3, 4, 5], lost: removed) == expected)
    }
}
