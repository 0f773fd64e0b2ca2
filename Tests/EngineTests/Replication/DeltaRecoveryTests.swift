import Testing

@testable import GrepvineDistCore
@testable import GrepvineNodeCore

@Suite("Deltas in commit records")
struct DeltaRecoveryTests {
    private static func version(_ time: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: time << 16), origin: 1)
    }

    private static func record(_ time: UInt64, _ suffix: String = "") -> Record {
        let text = String(repeating: "a job that waits\n", count: 100) + suffix
        return Record(
            key: "jobs", version: version(time), contentType: .list, value: Array(text.utf8))
    }

    private static let older = record(1)
    private static let base = record(2)
    private static let target = record(5, "another job\n")
    private static let between = record(3, "x")
    private static let newer = record(8, "y")
    private static let gone = DeltaRecovery.Result.write(.tombstone("jobs", version(5)))
    /// The tombstone that also supersedes the result on an owner that is down.
    private static let superseded = DeltaRecovery.Result.write(
        .tombstone("jobs", version(5).afterEviction ?? .zero))
    private static let down = ReadCoordinator.Outcome.failed(
        QuorumFailure(
            code: .unavailable, level: .one, reached: 0, needed: 1, owners: 1, missing: [],
            isDefinite: true, epoch: nil))

    private static func commit() throws -> CommitRecord {
        let target = target
        let base = base
        let change = ValueDelta(
            target.value.span.bytes, against: base.value.span.bytes, version: base.version,
            overhead: 0)
        let delta = try #require(change)
        let id = CommitRecord.ID(partition: Partition(of: "jobs"), index: 1, ballot: version(4))
        let other = Record(key: "other", version: version(6), value: [1])
        return CommitRecord(id: id, records: [target, other], deltas: ["jobs": delta])
    }

    @Test("a commit record holds only the change, and decodes to what was encoded")
    func encoding() throws {
        let commit = try Self.commit()
        #expect(commit.encoded().count < 200)
        #expect(CommitRecord(decoding: commit.encoded()) == commit)
    }

    private static let cases: [([ReadCoordinator.Outcome], DeltaRecovery.Result)] = [
        ([.value(base)], .write(target)),
        ([down, .value(target)], .write(target)),
        ([.value(older), .value(between), .value(base)], .write(target)),
        ([.value(newer), .value(older)], .wait),
        ([.value(newer), .value(older), down], .write(newer)),
        ([.tombstone(version(9)), .value(newer), down], .write(.tombstone("jobs", version(9)))),
        // The owner that is down may have the base.
        ([.value(older), .value(between), down], .failed),
        ([.absent, .absent, down], .failed),
        ([.evicted(version(2)), down, down], .failed),
        ([.value(record(2, "damaged")), .absent, .absent], .failed),
        ([.evicted(version(2)), .value(older), down], superseded),
        ([.expired(version(2)), .expired(version(2)), down], superseded),
        ([.absent, .absent, .value(older)], gone),
    ]

    @Test(
        "recovery rebuilds the record, and gives it up only if no owner can have the base",
        arguments: cases.indices)
    func recovery(_ index: Int) throws {
        let (outcomes, expected) = Self.cases[index]
        let commit = try Self.commit()
        let owners = (1...3).map { NodeID(high: $0, low: 1) }
        var recovery = DeltaRecovery(
            commit.records[0], try #require(commit.deltas["jobs"]), owners: owners)
        let results = zip(outcomes, owners).map { recovery.receive($0, from: $1) }
        #expect(results == outcomes.dropLast().map { _ in .wait } + [expected])
    }
}
