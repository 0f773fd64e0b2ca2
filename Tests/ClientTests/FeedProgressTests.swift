import Testing

@testable import Grepvine

extension ChangeEvent {
    /// Returns a change whose version has this wall time in milliseconds.
    static func of(_ key: GrepvineKey, _ time: Int64, _ kind: GrepvineChange.Kind = .set)
        -> ChangeEvent
    {
        .change(GrepvineChange(key: key, version: .at(time), kind: kind))
    }
}

extension GrepvineVersion {
    fileprivate static func at(_ time: Int64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(GrepvineTime(milliseconds: time)), origin: 2)
    }
}

extension ChangeBatch {
    static func of(_ events: [ChangeEvent], _ cursor: String?, missing: Int = 0) -> ChangeBatch {
        ChangeBatch(
            stream: 5, events: events, cursor: cursor, isCaughtUp: false,
            missingPartitions: missing)
    }
}

@Suite("Progress and failover of a feed")
struct FeedProgressTests {
    private let nodeA = GrepvineAddress(host: "a", port: 1)
    private let nodeB = GrepvineAddress(host: "b", port: 1)
    private let lost = GrepvineError.notApplied(.disconnected, "lost")

    private func admitted(
        _ events: [ChangeEvent], _ cursor: String?, by progress: inout FeedProgress
    ) -> [ChangeEvent] {
        var batch = ChangeBatch.of(events, cursor)
        _ = progress.advance(past: &batch, at: GrepvineTime(milliseconds: 1_000_000))
        return batch.events
    }

    @Test("a new stream delivers only states that are later than those of earlier streams")
    func duplicates() {
        var progress = FeedProgress(.now)
        #expect(progress.beginStream() == .now)
        let first: [ChangeEvent] = [.flush(.at(1)), .of("a", 5), .of("b", 5), .of("c", 5, .expire)]
        #expect(admitted(first, "c1", by: &progress) == first)
        #expect(progress.beginStream() == .cursor("c1"))
        let old = first + [.of("a", 4, .delete), .of("c", 5)]
        let new: [ChangeEvent] = [.of("a", 6), .of("b", 5, .expire), .of("d", 2), .flush(.at(7))]
        #expect(admitted(old + new, "c2", by: &progress) == new)
    }

    @Test("the table of delivered versions is bounded", arguments: [8, 60_000])
    func bounded(keyLength: Int) {
        var table = DeliveredVersions()
        let generation = min(
            DeliveredVersions.maxKeysPerGeneration,
            DeliveredVersions.maxKeyBytesPerGeneration / keyLength + 1)
        let padding = [UInt8](repeating: 0, count: keyLength)
        let keys = (0..<2 * generation + 1).map { GrepvineKey(Array("\($0)".utf8) + padding) }
        for key in keys { _ = table.insert(key, .at(1), isGone: false) }
        #expect(table.count == generation + 1)
        table.beginStream()
        let areNew = [keys[generation], keys[0]].map { table.insert($0, .at(1), isGone: false) }
        #expect(areNew == [false, true])
    }

    @Test("a listing of many old keys does not displace the recent versions")
    func longListing() {
        var progress = FeedProgress(.existing)
        #expect(progress.beginStream() == .now)
        #expect(admitted([.of("x", 1)], "anchor", by: &progress) == [])
        #expect(progress.beginStream() == .existing)
        let old = (0..<2 * DeliveredVersions.maxKeysPerGeneration).map {
            ChangeEvent.of("b\(100_000 + $0)", 1)
        }
        _ = admitted([.of("a", 1_000_001)] + old + [.endOfExisting], "c1", by: &progress)
        #expect(progress.beginStream() == .cursor("c1"))
        #expect(admitted([.of("a", 1_000_001)], "c2", by: &progress) == [])
    }

    @Test("a listing with more keys than it can remember cannot be resumed until it has ended")
    func listingLimit() {
        var progress = FeedProgress(.existing, maxListedKeys: 2)
        _ = admitted([], "anchor", by: &progress)
        let canResume = [.of("a", 1), .of("b", 1), .of("c", 1), ChangeEvent.endOfExisting].map {
            _ = admitted([$0], nil, by: &progress)
            return progress.canResume
        }
        #expect(canResume == [true, true, false, true])
    }

    @Test("a reader leaves a node that lacks partitions, after a longer delay each time")
    func missingPartitions() {
        var failover = FeedFailover(retryFor: .seconds(60))
        var moves: [Int] = []
        for second in 0..<30 {
            let now = Instant.start + .seconds(second)
            let isFirst = second == 0 || moves.last == second - 1
            failover.received(.of([], "c", missing: 7), isFirst: isFirst, at: now)
            if failover.leaves(nodeA, at: now) { moves.append(second) }
        }
        #expect(moves == [3, 10, 23])
        #expect(failover.avoided.contains(nodeA))
        failover.received(.of([], "c"), isFirst: false, at: .start + .seconds(30))
        let leaves = failover.leaves(nodeA, at: .start + .seconds(500))
        #expect(!leaves && failover.avoided.isEmpty)
    }

    @Test("streams that open and then fail do not extend the time for retries")
    func givesUp() {
        var failover = FeedFailover(retryFor: .seconds(10))
        var retries = [Bool]()
        var reports = [Bool]()
        for second in [0, 5, 9, 10] {
            let now = Instant.start + .seconds(second)
            failover.received(.of([], "c"), isFirst: true, at: now)
            retries.append(failover.retries(after: lost, from: nodeA, at: now))
            reports.append(failover.reportsOutage(at: now))
        }
        #expect(retries == [true, true, true, false])
        #expect(reports == [false, true, false, false])
    }

    @Test("a feed that no node has served is tried three times, on each node in turn")
    func initialAttempts() {
        var failover = FeedFailover(retryFor: .seconds(60))
        var retries = [Bool]()
        var avoided = [[GrepvineAddress]]()
        for node in [nodeA, nodeB, nil, nodeA] {
            retries.append(failover.retries(after: lost, from: node, at: .start))
            avoided.append(failover.avoided)
        }
        #expect(retries == [true, true, true, false])
        #expect(avoided == [[nodeA], [nodeA, nodeB], [], [nodeA]])
    }
}
