import GrepvineDistCore
import Testing

@testable import GrepvineEngine

private func time(_ seconds: Int) -> WallTime { WallTime(milliseconds: Int64(seconds) * 1000) }

private func state(_ seconds: Int, _ kind: GrepvineChange.Kind = .set) -> ChangedState {
    ChangedState(version: Version(clock: HybridTimestamp(time(seconds)), origin: 2), kind: kind)
}

@Suite("The cursor and the table of a stream of changes")
struct FeedCursorTests {
    @Test("a cursor is valid only unchanged, and in its own cluster")
    func cursor() throws {
        let (cluster, node) = (NodeID(high: 9, low: 9), NodeID(high: 1, low: 2))
        var cursor = FeedCursor(
            epoch: 3, start: time(4), frontier: time(5), lastFlush: state(6).version)
        cursor.sources = [
            FeedCursor.Source(
                node: node, position: JournalPosition(journal: 7, offset: 8), since: time(9),
                priorClock: HybridTimestamp(rawValue: 10), wasTrimmed: true)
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
        let (cluster, position) = (NodeID(high: 9, low: 9), GrepPosition(key: Key("k")))
        let text = GrepCursor.text(at: position, of: query, cluster: cluster)
        let cursor = try GrepCursor(text, for: query, cluster: cluster)
        #expect(cursor == GrepCursor(position, notBefore: WallTime(milliseconds: 1)))
    }

    @Test("the table is not complete for the versions that it has forgotten (rule F2)")
    func generations() {
        var table = DeliveredStates(floor: HybridTimestamp(time(10)), generationSize: 2)
        let keys = (0..<4).map { DeliveredStates.Fingerprint(Key("k\($0)")) }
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
    /// The reader started at 100 s.
    private let rule = InspectionRule(start: time(100), countsExpiry: true, now: time(500))

    private func reply(_ stored: ChangedState?, since: Int = 100, filled: Int = 50)
        -> InspectionRule.Reply
    {
        InspectionRule.Reply(
            item: JournalInspectReply.Item(
                state: stored, floor: time(filled) + VersionClock.tolerance),
            source: FeedCursor.Source(
                node: NodeID(high: 1, low: 1), position: JournalPosition(journal: 1, offset: 0),
                since: time(since), priorClock: HybridTimestamp(time(since))))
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
        #expect(verdict(change, reply(change, since: 300)) == .deliver)
        #expect(verdict(change, reply(change, filled: 300)) == .deliver)
        var (unread, lost) = (reply(state(201)), reply(change))
        (unread.item.isUnread, lost.item.floor) = (true, nil)
        #expect(verdict(change, unread) == .superseded(by: state(201)))
        #expect(verdict(change, lost) == .deliver)
    }

    @Test("an entry in the journal vouches only if the reader has begun at the oldest entry")
    func entryInJournal() {
        var (restarted, unchanged) = (reply(state(200), since: 300), reply(state(60)))
        (restarted.item.isInJournal, unchanged.item.isInJournal) = (true, true)
        #expect(verdict(state(200), restarted) == .drop)
        #expect(verdict(state(60), unchanged) == .deliver)
    }

    @Test("a version from before the start is dropped only if every quorum had it")
    func beforeStart() {
        let old = state(60)
        #expect(verdict(old, reply(old), reply(old)) == .drop)
        #expect(verdict(old, reply(old), reply(nil)) == .deliver)
        #expect(verdict(old, reply(old), reply(old, since: 101)) == .deliver)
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

@Suite("Witnesses of a partition (rule F4)")
struct FeedFrontierTests {
    private var frontier = FeedFrontier(at: time(100))

    private func journal(since: Int, read: Int, filled: Int = 0, end: Int? = nil)
        -> FeedFrontier.Journal
    {
        let interval = JournalCoverage.Interval(
            floor: time(filled) + VersionClock.tolerance, end: end.map(time))
        return FeedFrontier.Journal(
            since: time(since),
            coverage: JournalCoverage(
                intervals: Array(repeating: interval, count: Partition.count)),
            readThrough: time(read))
    }

    /// Returns whether every partition has a witness.
    private mutating func advance(_ journals: FeedFrontier.Journal..., intersection: Int) -> Bool {
        frontier.advance(by: journals) { _ in intersection }.isEmpty
    }

    @Test("the new owner of a move continues the old one, which must be read to its end")
    mutating func move() {
        var old = journal(since: 0, read: 150, end: 200)
        let new = journal(since: 120, read: 300, filled: 190)
        var results = [advance(old, new, intersection: 1)]
        old.isReadable = false
        results.append(advance(old, new, intersection: 1))
        let stalled = frontier.earliest
        old.readThrough = time(210)
        results.append(advance(old, new, intersection: 1))
        #expect(results == [true, false, true])
        #expect(stalled == time(150) && frontier.earliest == time(300))
    }

    @Test("a quick move needs the old owner's journal, and tolerates the skew of the clocks")
    mutating func quickMove() {
        let new = journal(since: 50, read: 300, filled: 100)
        let results = [
            advance(new, intersection: 1),
            advance(journal(since: 0, read: 101, end: 100), new, intersection: 1),
        ]
        #expect(results == [false, true] && frontier.earliest == time(300))
    }

    @Test("a new owner that has restarted since the move does not continue the old one")
    mutating func restartAfterMove() {
        let journals = [journal(since: 0, read: 300, end: 200), journal(since: 201, read: 300)]
        let unwitnessed = frontier.advance(by: journals) { _ in 1 }
        #expect(unwitnessed.count == Partition.count && unwitnessed.first?.restart == time(201))
    }

    @Test("a single witness of three owners is relied on only after it has been in sync")
    mutating func singleWitness() {
        var witness = journal(since: 0, read: 300)
        let restarted = journal(since: 150, read: 300)
        let hasWitness = advance(witness, restarted, restarted, intersection: 2)
        #expect(hasWitness && frontier.earliest == time(100))
        witness.syncedThrough = time(146)
        _ = advance(witness, restarted, restarted, intersection: 2)
        #expect(frontier.earliest == time(145))
        witness.syncedThrough = time(160)
        _ = advance(witness, restarted, restarted, intersection: 2)
        #expect(frontier.earliest == time(300))
    }
}
