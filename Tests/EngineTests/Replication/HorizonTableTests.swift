import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

private func clock(_ number: Int64) -> HybridTimestamp {
    HybridTimestamp(GrepvineTime(milliseconds: number))
}

private func horizon(_ limit: Int64, _ stable: Int64) -> PurgeHorizon {
    PurgeHorizon(limit: clock(limit), stable: clock(stable))
}

/// A record copy from an owner whose purge horizon is `sender`, and whether it is admitted.
private struct AdmissionCase: Sendable, CustomTestStringConvertible {
    let own: PurgeHorizon
    let sender: PurgeHorizon
    let timestamp: Int64
    let isAdmitted: Bool
    let name: String

    var testDescription: String { name }

    static let all: [AdmissionCase] = [
        AdmissionCase(
            own: horizon(0, 0), sender: horizon(0, 0), timestamp: 1, isAdmitted: true,
            name: "no horizon"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(0, 0), timestamp: 10, isAdmitted: true,
            name: "above the horizon"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(0, 0), timestamp: 9, isAdmitted: false,
            name: "at the horizon"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(9, 0), timestamp: 6, isAdmitted: true,
            name: "both have the same horizon"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(8, 5), timestamp: 6, isAdmitted: false,
            name: "the sender's horizon is lower"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(12, 5), timestamp: 6, isAdmitted: false,
            name: "the sender's horizon is higher"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(12, 9), timestamp: 6, isAdmitted: true,
            name: "the sender's stable point has reached the local horizon"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(9, 4), timestamp: 5, isAdmitted: false,
            name: "the sender's stable point is lower"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(9, 5), timestamp: 5, isAdmitted: true,
            name: "the sender has the same stable point"),
        AdmissionCase(
            own: horizon(9, 5), sender: horizon(20, 7), timestamp: 3, isAdmitted: true,
            name: "the sender's stable point is higher"),
    ]
}

@Suite("Purge horizon table")
struct HorizonTableTests {
    private let partition = Partition(number: 7)

    private func table(_ horizon: PurgeHorizon) -> PurgeHorizonTable {
        var table = PurgeHorizonTable()
        table.reset(partition, above: horizon.stable)
        table.raise(partition, to: horizon.limit)
        return table
    }

    @Test(
        "a copy is admitted only if its sender has seen the deletes (T2)",
        arguments: AdmissionCase.all)
    private func admission(_ copy: AdmissionCase) {
        let table = table(copy.own)
        #expect(table[partition] == copy.own)
        #expect(
            table.admits(clock(copy.timestamp), of: partition, from: copy.sender) == copy.isAdmitted
        )
        // Other partitions are unaffected.
        #expect(table.admits(clock(copy.timestamp), of: Partition(number: 8), from: copy.sender))
    }

    @Test("a purge horizon never decreases (T2)")
    func rises() {
        var table = PurgeHorizonTable()
        table.raise(partition, to: clock(9))
        table.raise(partition, to: clock(4))
        #expect(table[partition] == horizon(9, 0))
        table.reset(partition, above: clock(5))
        table.reset(partition, above: clock(3))
        #expect(table[partition] == horizon(9, 5))
        #expect(table.horizon(of: Partition(number: 6)) == clock(0))
    }

    @Test("an owner marks a horizon stable only after joining a round that covers it (T4)")
    func marksStable() {
        var table = PurgeHorizonTable()
        var isStable = table.markStable(partition, upTo: clock(5))
        #expect(!isStable)
        table.raise(partition, to: clock(8))
        isStable = table.markStable(partition, upTo: clock(5))
        #expect(!isStable)
        #expect(table[partition] == horizon(8, 0))
        table.joinRound(partition, upTo: clock(6))
        isStable = table.markStable(partition, upTo: clock(7))
        #expect(!isStable)
        isStable = table.markStable(partition, upTo: clock(6))
        #expect(isStable)
        #expect(table[partition] == horizon(8, 6))
        // Marking a lower point stable succeeds and changes nothing.
        isStable = table.markStable(partition, upTo: clock(2))
        #expect(isStable)
        #expect(table[partition] == horizon(8, 6))
    }

    @Test("a partial round becomes stable only on owners that joined that exact round (T5)")
    func partialRound() {
        let limit = clock(5).partialLimit(round: 70_000)
        #expect(!limit.isFullRoundLimit && limit.wall == clock(5).wall && clock(5).isFullRoundLimit)
        #expect(!clock(5).partialLimit(round: 0xffff).isFullRoundLimit)
        var table = PurgeHorizonTable()
        // The owner joined other rounds with higher limits.
        table.joinRound(partition, upTo: clock(9))
        table.joinRound(partition, upTo: clock(6).partialLimit(round: 3))
        var isStable = table.markStable(partition, upTo: limit)
        #expect(!isStable)
        table.joinRound(partition, upTo: limit)
        isStable = table.markStable(partition, upTo: limit)
        #expect(isStable)
        #expect(table[partition] == PurgeHorizon(limit: clock(9), stable: limit))
        // A full round still becomes stable, regardless of the rounds joined since.
        isStable = table.markStable(partition, upTo: clock(8))
        #expect(isStable)
    }

    @Test("an owner remembers a partial round while it joins the next, also after a restart (T5)")
    func successivePartialRounds() throws {
        let limits = [5, 6].map { clock($0).partialLimit(round: 1) }
        var table = PurgeHorizonTable()
        var restored = PurgeHorizonTable()
        for limit in limits { table.joinRound(partition, upTo: limit) }
        let record = MetadataRecord.horizon(table.entry(of: partition))
        #expect(MetadataRecord(decoding: record.encoded) == record)
        restored.restore(table.entry(of: partition))
        let areStable = limits.map { restored.markStable(partition, upTo: $0) }
        #expect(areStable == [true, true])
    }

    @Test("a reset cancels the owner's participation in earlier rounds (T5)")
    func forgets() {
        var table = PurgeHorizonTable()
        table.joinRound(partition, upTo: clock(9))
        table.reset(partition, above: clock(4).partialLimit(round: 1))
        let isStable = table.markStable(partition, upTo: clock(8))
        #expect(!isStable)
    }

    @Test("the stable point never exceeds the horizon's limit (T4)")
    func stablePointBound() {
        #expect(horizon(3, 8) == horizon(8, 8))
        #expect(PurgeHorizon.none == horizon(0, 0))
    }
}
