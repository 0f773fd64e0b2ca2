import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore

@Suite("Paxos promises (C2)")
struct PaxosPromisesTests {
    private static let hash = KeyHash(bits: 7)
    private static let start = Instant(nanoseconds: 1_000_000_000)

    private static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 1)
    }

    private static func grant(_ clock: UInt64, to promises: inout PaxosPromises) -> Bool {
        promises.grant(version(clock), "key", hash, now: start)
    }

    @Test("only a ballot at least as high as the promised one is granted")
    func highestWins() {
        var promises = PaxosPromises()
        #expect(Self.grant(5, to: &promises))
        #expect(Self.grant(5, to: &promises), "a repeated prepare is granted")
        #expect(!Self.grant(4, to: &promises))
        #expect(Self.grant(6, to: &promises))
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
    }

    @Test("preempted ballots count towards the checkpoint until the key's promise ends")
    func checkpointBytes() {
        var promises = PaxosPromises()
        #expect(Self.grant(5, to: &promises))
        let single = promises.checkpointBytes
        #expect(Self.grant(6, to: &promises))
        #expect(single > 0 && promises.checkpointBytes >= 2 * single)
        promises.end(upTo: Self.version(6), of: Self.hash)
        #expect(promises.checkpointBytes == 0)
    }

    @Test("a write clears promises up to its version; a release clears only its own")
    func ends() {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        promises.end(upTo: Self.version(4), of: Self.hash)
        promises.release(Self.version(6), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(5))
        promises.release(Self.version(5), of: Self.hash)
        #expect(promises.isEmpty == true)
        _ = Self.grant(5, to: &promises)
        promises.end(upTo: Self.version(6), of: Self.hash)
        #expect(promises.isEmpty == true)
    }

    /// Counter-example: A and B promise ballot 10, and the round reads version 5. Ballot 20
    /// preempts it on B, and is released. If B had forgotten 10, it would store a `SET` with
    /// version 7, which is chosen on B and C. The first round then writes 10 without having seen
    /// it.
    @Test("releasing a higher ballot restores the promise that it preempted")
    func preempted() {
        var promises = PaxosPromises()
        for ballot in [UInt64(5), 6, 7] { _ = Self.grant(ballot, to: &promises) }
        promises.release(Self.version(7), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
        promises.release(Self.version(5), of: Self.hash)
        #expect(promises.ballot(of: Self.hash) == Self.version(6))
        promises.release(Self.version(6), of: Self.hash)
        #expect(promises.isEmpty == true)

        for ballot in [UInt64(5), 6, 7] { _ = Self.grant(ballot, to: &promises) }
        promises.end(upTo: Self.version(6), of: Self.hash)
        promises.release(Self.version(7), of: Self.hash)
        #expect(promises.isEmpty == true)
    }

    @Test("a preempted ballot blocks lower versions until it is released")
    func preemptedBlocks() {
        var promises = PaxosPromises()
        for ballot in [UInt64(5), 7] { _ = Self.grant(ballot, to: &promises) }
        #expect(promises.hasPreemptedBallot(above: Self.version(4), of: Self.hash) == true)
        #expect(promises.hasPreemptedBallot(above: Self.version(5), of: Self.hash) == false)
        promises.release(Self.version(5), of: Self.hash)
        #expect(promises.hasPreemptedBallot(above: Self.version(4), of: Self.hash) == false)
    }

    @Test("an overdue promise is reported once per interval and stays in force (C4)")
    func overdue() {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        let later = Self.start + .seconds(1)
        #expect(promises.overdue(since: Self.start + .milliseconds(-1), now: later).keys.isEmpty)
        #expect(promises.overdue(since: Self.start, now: later).keys == ["key"])
        #expect(promises.overdue(since: Self.start, now: later).keys.isEmpty)
        #expect(promises.ballot(of: Self.hash) == Self.version(5))
    }

    @Test("proposers that preempt a promise and release it cannot keep it from being reported")
    func overdueDespitePreemption() {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        let reportedAt = (1...24).filter { step in
            let now = Self.start + .milliseconds(500) * step
            let ballot = Self.version(5 + UInt64(step))
            _ = promises.grant(ballot, "key", Self.hash, now: now)
            promises.release(ballot, of: Self.hash)
            return !promises.overdue(since: now - .seconds(1), now: now).keys.isEmpty
        }
        #expect(reportedAt == Array(stride(from: 2, through: 24, by: 2)))
    }

    @Test("many overdue promises are reported in portions, each promise once")
    func overdueInPortions() {
        var promises = PaxosPromises()
        for number in 0..<PaxosPromises.maxOverdueKeys + 5 {
            _ = promises.grant(
                Self.version(5), "key", KeyHash(bits: UInt64(number)), now: Self.start)
        }
        let later = Self.start + .seconds(1)
        let counts = (0..<3).map { _ in promises.overdue(since: Self.start, now: later).keys.count }
        #expect(counts == [PaxosPromises.maxOverdueKeys, 5, 0])
    }

    @Test("a transaction's intent cannot be preempted until its outcome is known")
    func transactionIntents() {
        var promises = PaxosPromises()
        let transaction = CommitRecord.ID(
            partition: Partition(number: 3), index: 1, ballot: Self.version(5))
        let partition = Partition(of: "key")
        let isGranted = promises.grant(
            Self.version(5), "key", Self.hash, for: transaction, now: Self.start)
        #expect(isGranted)
        #expect(!Self.grant(6, to: &promises))
        let later = Self.start + .seconds(1)
        #expect(promises.hasUnresolvedTransaction(partition, after: .start, before: later) == true)
        #expect(
            promises.hasUnresolvedTransaction(partition, after: .start, before: Self.start) == false
        )
        #expect(
            promises.hasUnresolvedTransaction(transaction.partition, after: .start, before: later)
                == false)
        #expect(promises.lowestTransactionBallot == Self.version(5).clock)
        let overdue = promises.overdue(since: Self.start, now: later)
        #expect(overdue.keys.isEmpty && overdue.transactions == [transaction])
        promises.clearIntents(of: transaction)
        #expect(promises.overdue(since: Self.start, now: later).keys == ["key"])
        #expect(promises.lowestTransactionBallot == nil)
        #expect(Self.grant(6, to: &promises))
    }

    @Test("a replica holds a limited number of promises (W6)")
    func capacity() {
        var promises = PaxosPromises()
        promises.maxCount = 20_000
        for number in 0..<20_000 as Range<UInt64> {
            let isGranted = promises.grant(
                Self.version(5), "key", KeyHash(bits: number), now: Self.start)
            guard isGranted else {
                Issue.record("refused at \(number)")
                return
            }
        }
        let next = KeyHash(bits: 20_000)
        let isGranted = promises.grant(Self.version(5), "key", next, now: Self.start)
        #expect(!isGranted)
    }

    @Test(
        "a takeover keeps the age of a promise until the preempted ballot writes (C4)",
        arguments: [false, true])
    func takeoverKeepsAge(hasWritten: Bool) {
        var promises = PaxosPromises()
        _ = Self.grant(5, to: &promises)
        let later = Self.start + .seconds(1)
        _ = promises.grant(Self.version(6), "key", Self.hash, now: later)
        if hasWritten { promises.end(upTo: Self.version(5), of: Self.hash) }
        #expect(promises.overdue(since: Self.start, now: later).keys.isEmpty == hasWritten)
    }

    @Test(
        "a retry holds back writes, and a further one does not prolong that (C3)",
        arguments: [false, true])
    func retries(isAbandoned: Bool) {
        var promises = PaxosPromises()
        let later = Self.start + .seconds(1)
        for now in [Self.start, later] { promises.beginRetry(on: Self.hash, now: now) }
        #expect(promises.isEmpty && !promises.isIdle)
        #expect(promises.holdsBackWrites(to: Self.hash, after: .start) == true)
        #expect(promises.holdsBackWrites(to: Self.hash, after: Self.start) == false)
        if isAbandoned {
            _ = promises.overdue(since: Self.start, now: later)
        } else {
            promises.endRetry(on: Self.hash)
        }
        #expect(promises.isIdle && !promises.holdsBackWrites(to: Self.hash, after: .start))
    }

    @Test("an intent locks its key until it is rewritten, and a round's promise does not")
    func locks() {
        var promises = PaxosPromises()
        _ = Self.grant(4, to: &promises)
        #expect(promises.isLocked(Self.hash) == false)
        let id = CommitRecord.ID(partition: Partition(number: 3), index: 1, ballot: Self.version(5))
        _ = promises.grant(id.ballot, "key", Self.hash, for: id, now: Self.start)
        #expect(promises.isLocked(Self.hash) == true)
        promises.clearIntents(of: id)
        #expect(Self.grant(6, to: &promises))
        #expect(promises.isLocked(Self.hash) == true)
        promises.end(upTo: Self.version(6), of: Self.hash)
        _ = Self.grant(7, to: &promises)
        #expect(promises.isLocked(Self.hash) == false)
    }
}
