import GrepvineDistCore
import Testing

@Suite("What owners promise to operations (C2)")
struct PromisesTests {
    private static let hash = KeyHash(bits: 7)
    private static let start = Instant(nanoseconds: 1_000_000_000)

    private static func version(_ clock: UInt64) -> Version {
        Version(clock: HybridClock(rawValue: clock), origin: 1)
    }

    private static func grant(_ clock: UInt64, to promises: inout PaxosPromises) -> Bool {
        promises.grant(version(clock), "key", hash, now: start)
    }

    @Test("the highest ballot has the promise")
    func highestWins() {
        var promises = PaxosPromises()
        #expect(Self.grant(5, to: &promises))
        #expect(Self.grant(5, to: &promises), "asked once more")
        #expect(!Self.grant(4, to: &promises))
        #expect(Self.grant(6, to: &promises))
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
    }

    @Test("a write ends promises up to its version, a release only its own")
    func ends() {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        promises.end(upTo: Self.version(4), of: Self.hash)
        promises.release(Self.version(6), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(5))
        promises.release(Self.version(5), of: Self.hash)
        #expect(promises.isEmpty)
        _ = Self.grant(5, to: &promises)
        promises.end(upTo: Self.version(6), of: Self.hash)
        #expect(promises.isEmpty)
    }

    @Test("what an operation has read stays, also after one that had outbid it has written nothing")
    func outbid() {
        var promises = PaxosPromises()
        for ballot in [UInt64(5), 6, 7] { _ = Self.grant(ballot, to: &promises) }
        promises.release(Self.version(7), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
        promises.release(Self.version(5), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
        promises.release(Self.version(6), of: Self.hash)
        #expect(promises.isEmpty)

        for ballot in [UInt64(5), 6, 7] { _ = Self.grant(ballot, to: &promises) }
        promises.end(upTo: Self.version(6), of: Self.hash)
        promises.release(Self.version(7), of: Self.hash)
        #expect(promises.isEmpty)
    }

    @Test("what came in since an operation has read keeps it from writing")
    func spoilt() {
        var promises = PaxosPromises()
        for ballot in [UInt64(5), 7] { _ = Self.grant(ballot, to: &promises) }
        promises.recordReadRepair(Self.version(4), of: Self.hash)
        promises.release(Self.version(7), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(7))
        let due = promises.overdue(since: Self.start, now: Self.start + .milliseconds(1))
        #expect(due.keys == ["key"], "it is written once more as it is")
    }

    @Test("an old promise is named once for each stretch of time, and stays (C4)")
    func overdue() {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        let later = Self.start + .seconds(1)
        #expect(promises.overdue(since: Self.start + .milliseconds(-1), now: later).keys.isEmpty)
        #expect(promises.overdue(since: Self.start, now: later).keys == ["key"])
        #expect(promises.overdue(since: Self.start, now: later).keys.isEmpty)
        #expect(promises.ballot(of: Self.hash) == Self.version(5))
    }

    @Test("nobody takes over from a program before it is known what it has decided")
    func programs() {
        var promises = PaxosPromises()
        let program = CommitRecord.ID(
            partition: Partition(number: 3), index: 1, ballot: Self.version(5))
        let partition = Partition(of: "key")
        let isGranted = promises.grant(
            Self.version(5), "key", Self.hash, for: program, now: Self.start)
        #expect(isGranted)
        #expect(!Self.grant(6, to: &promises))
        let later = Self.start + .seconds(1)
        #expect(promises.hasUnresolvedTransaction(partition, after: .start, before: later))
        #expect(!promises.hasUnresolvedTransaction(partition, after: .start, before: Self.start))
        #expect(!promises.hasUnresolvedTransaction(program.partition, after: .start, before: later))
        #expect(promises.lowestTransactionBallot == Self.version(5).clock)
        let overdue = promises.overdue(since: Self.start, now: later)
        #expect(overdue.keys.isEmpty && overdue.transactions == [program])
        promises.clearIntents(of: program)
        #expect(promises.overdue(since: Self.start, now: later).keys == ["key"])
        #expect(promises.lowestTransactionBallot == nil)
        #expect(Self.grant(6, to: &promises))
    }

    @Test("there is a bound (W6)")
    func bound() {
        var promises = PaxosPromises()
        for number in 0..<65_536 as Range<UInt64> {
            let isGranted = promises.grant(
                Self.version(5), "key", KeyHash(bits: number), now: Self.start)
            guard isGranted else {
                Issue.record("refused at \(number)")
                return
            }
        }
        let next = KeyHash(bits: 65_536)
        let isGranted = promises.grant(Self.version(5), "key", next, now: Self.start)
        #expect(!isGranted)
    }
}
