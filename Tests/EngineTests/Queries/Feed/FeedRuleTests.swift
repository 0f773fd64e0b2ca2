import GrepvineDistCore
import Testing

@testable import GrepvineQueries

private func time(_ seconds: Int) -> GrepvineTime {
    GrepvineTime(milliseconds: Int64(seconds) * 1000)
}

private func instant(_ seconds: Int) -> Instant { .start + .seconds(seconds) }

private func state(_ seconds: Int, _ kind: GrepvineChange.Kind = .set) -> ChangedState {
    ChangedState(
        version: GrepvineVersion(clock: HybridTimestamp(time(seconds)), origin: 2), kind: kind)
}

@Suite("The cursor and the table of a stream of changes")
struct FeedCursorTests {
    @Test("a cursor is valid only unchanged, and in its own cluster")
    func cursor() throws {
        let cluster = NodeID(high: 9, low: 9)
        let node = NodeID(high: 1, low: 2)
        var cursor = FeedCursor(
            epoch: 3, readAt: time(5), lastFlush: state(6).version, startIntersection: 2)
        cursor.sources = [
            FeedCursor.Source(
                node: node, position: JournalPosition(journal: 7, offset: 8), firstOffset: 4,
                enteredAt: instant(9),
                priorClock: HybridTimestamp(rawValue: 10), coverageVersion: instant(11),
                unproven: PartitionSet([Partition(number: 12)]), wasTrimmed: true)
        ]
        let text = cursor.encoded(cluster: cluster)
        #expect(try FeedCursor(text, cluster: cluster) == cursor)
        #expect(throws: FeedCursor.invalid) { try FeedCursor(text, cluster: node) }
        #expect(throws: FeedCursor.invalid) {
            try FeedCursor("B" + text.dropFirst(), cluster: cluster)
        }
    }

    @Test("a grep whose maximum age ends before 1970 has a cursor")
    func ancientAge() throws {
        var query = GrepQuery("a")
        query.filter.notBefore = time(-5)
        let cluster = NodeID(high: 9, low: 9)
        let position = GrepPosition(key: GrepvineKey("k"))
        let text = GrepCursor.text(at: position, of: query, cluster: cluster)
        let cursor = try GrepCursor(text, for: query, cluster: cluster)
        #expect(cursor == GrepCursor(position, notBefore: GrepvineTime(milliseconds: 0)))
    }

    @Test("the table is not complete for the versions that it has forgotten (rule F2)")
    func generations() {
        var table = DeliveredStates(floor: HybridTimestamp(time(10)), generationSize: 2)
        let keys = (0..<4).map { DeliveredStates.Fingerprint(GrepvineKey("k\($0)")) }
        let ranks = (0..<4).map { StateRank(state(20 + $0), countsExpiry: true) }
        #expect(!table.isComplete(for: state(10).version))
        for index in 0..<3 { table.insert(ranks[index], of: keys[index]) }
        #expect(table.covers(ranks[0], of: keys[0]) && table.isComplete(for: ranks[0].version))
        #expect(!table.covers(StateRank(state(20, .expire), countsExpiry: true), of: keys[0]))
        table.insert(ranks[3], of: keys[3])
        #expect(!table.covers(ranks[1], of: keys[1]) && !table.isComplete(for: ranks[1].version))
        #expect(table.covers(ranks[2], of: keys[2]) && table.isComplete(for: ranks[2].version))
    }
}

@Suite("Inspection of a change at the key's other owners (rule F3)")
struct InspectionRuleTests {
    private let rule = InspectionRule(countsExpiry: true, now: time(500))

    /// Returns a reply to a reader that entered the journal at 100 s.
    private func reply(_ stored: ChangedState?, isFromStart: Bool = true, filled: Int = 50)
        -> InspectionRule.Reply
    {
        InspectionRule.Reply(
            item: JournalInspectReply.Item(
                state: stored, wasJournaled: stored?.version.clock.wall ?? time(0) > time(100),
                floor: instant(filled)),
            source: FeedCursor.Source(
                node: NodeID(high: 1, low: 1), position: JournalPosition(journal: 1, offset: 0),
                firstOffset: 0, enteredAt: instant(100), priorClock: HybridTimestamp(time(100)),
                isFromStart: isFromStart))
    }

    private func verdict(_ change: ChangedState, _ replies: InspectionRule.Reply...)
        -> InspectionRule.Verdict
    {
        rule.verdict(on: change, replies, intersection: 2)
    }

    @Test("a version is dropped only if an owner has journaled it in the part that was read")
    func journaledVersion() {
        let change = state(200)
        #expect(verdict(change, reply(change)) == .drop)
        #expect(verdict(change, reply(state(201))) == .drop)
        #expect(verdict(change, reply(state(199))) == .deliver)
        var copied = reply(change)
        copied.item.wasJournaled = false
        #expect(verdict(change, copied) == .deliver)
        var unread = reply(state(201))
        var lost = reply(change)
        unread.item.isUnread = true
        lost.item.floor = nil
        #expect(verdict(change, unread) == .superseded(by: state(201)))
        #expect(verdict(change, lost) == .deliver)
    }

    @Test("a version from before the start is dropped only if every quorum had it")
    func beforeStart() {
        let old = state(60)
        #expect(verdict(old, reply(old), reply(old)) == .drop)
        #expect(verdict(old, reply(old), reply(nil)) == .deliver)
        #expect(verdict(old, reply(old), reply(old, isFromStart: false)) == .deliver)
        #expect(verdict(old, reply(old), reply(old, filled: 101)) == .deliver)
    }

    @Test("a delivered value does not suppress its expiry")
    func expiry() {
        let expired = state(200, .expire)
        var unread = reply(expired)
        unread.item.isExpiryUnread = true
        #expect(verdict(expired, reply(state(200))) == .deliver)
        #expect(verdict(expired, unread) == .deliver)
        #expect(verdict(state(200), unread) == .drop)
        #expect(verdict(expired, reply(expired)) == .drop)
        var old = reply(state(60, .expire))
        #expect(verdict(state(60, .expire), old) == .deliver)
        old.item.wasExpiryJournaled = true
        #expect(verdict(state(60, .expire), old) == .drop)
    }

    @Test("an expiry from before the start is dropped only in favour of a later version")
    func expiryBeforeStart() {
        let expired = state(60, .expire)
        let later = state(70)
        #expect(verdict(expired, reply(expired), reply(expired)) == .deliver)
        #expect(verdict(expired, reply(later), reply(later)) == .drop)
    }

    @Test("a former owner does not bring back a value whose tombstone was purged")
    func purged() {
        var absent = reply(nil)
        absent.item.stablePoint = HybridTimestamp(time(250))
        #expect(verdict(state(200), absent) == .drop)
        #expect(verdict(state(200, .delete), absent) == .deliver)
        #expect(verdict(state(300), absent) == .deliver)
    }
}

@Suite("Complete journals of a partition (rule F4)")
struct CompletenessRuleTests {
    private typealias Interval = JournalCoverage.Interval

    private let partition = Partition(number: 0)

    /// Returns a source that has been read to offset 10, and has been probed there.
    private func source(
        _ number: UInt64, isComplete: Bool, takeover: UInt64? = nil, end: Interval.End? = nil,
        oldest: UInt64 = 0
    ) -> FeedSource {
        var batch = JournalBatchMessage(
            reached: JournalPosition(journal: number, offset: 10), oldest: oldest,
            coverage: JournalCoverage(version: instant(1)))
        batch.coverage?[partition] = Interval(
            floor: instant(1), takeover: takeover.map { .init(epoch: $0, intersection: 1) },
            end: end)
        var source = FeedSource(NodeID(high: number, low: 1))
        source.begin(
            batch, clock: HybridTimestamp(rawValue: 0), isStart: isComplete, hasLapsed: false)
        source.end(batch)
        source.report = JournalProbeReply(head: batch.reached, coverageVersion: instant(1))
        source.evidence = source.report
        return source
    }

    private func admits(_ source: FeedSource, by others: FeedSource...) -> Bool {
        CompletenessRule(sources: others + [source]).admits(source, for: partition, intersection: 2)
    }

    @Test("a restarted journal needs a member of every quorum, after the writes in flight")
    func quorum() {
        var first = source(1, isComplete: true)
        var second = source(2, isComplete: true)
        var restarted = source(3, isComplete: false)
        #expect(!admits(restarted, by: first, second))
        restarted.evidence?.settled.insert(partition)
        #expect(admits(restarted, by: first, second))
        #expect(!admits(restarted, by: first, source(2, isComplete: false)))
        second.report?.head.offset = 11
        #expect(!admits(restarted, by: first, second))
        first.report?.coverageVersion = instant(2)
        #expect(!admits(restarted, by: first, source(2, isComplete: true)))
    }

    @Test("one complete journal is enough if it has had the same records")
    func match() {
        var complete = source(1, isComplete: true)
        var restarted = source(3, isComplete: false)
        restarted.evidence?.matches[complete.node] = PartitionSet([partition])
        #expect(admits(restarted, by: complete))
        #expect(!admits(restarted, by: source(1, isComplete: false), source(2, isComplete: true)))
        var copiedSince = restarted
        copiedSince.evidence?.coverageVersion = .start
        #expect(!admits(copiedSince, by: complete))
        complete.report = nil
        #expect(!admits(restarted, by: complete))
    }

    @Test("the new owner of a move continues the old one, which must be read to its end")
    func move() {
        let old = source(1, isComplete: true, end: .init(epoch: 5, offset: 10))
        let new = source(2, isComplete: false, takeover: 5)
        #expect(admits(new, by: old))
        #expect(!admits(new, by: source(1, isComplete: true, end: .init(epoch: 5, offset: 11))))
        // A third owner came between them, or the new one has restarted or was trimmed.
        #expect(!admits(source(2, isComplete: false, takeover: 7), by: old))
        #expect(!admits(source(2, isComplete: false), by: old))
        #expect(!admits(source(2, isComplete: false, takeover: 5, oldest: 1), by: old))
    }
}
