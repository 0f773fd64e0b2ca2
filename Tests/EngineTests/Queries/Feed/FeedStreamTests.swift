import GrepvineDistCore
import GrepvineSimulation
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Streams of changes in a healthy cluster")
struct FeedStreamTests {
    @Test("each version is delivered once, although three owners report it (rule F2)")
    func deliversOnce() {
        let feed = FeedCluster()
        feed.set("p/old", "0")
        let reader = feed.open {
            $0.prefix = Array("p/".utf8)
            $0.includesValues = true
        }
        #expect(reader.batches.first?.cursor != nil && reader.isCaughtUp)
        // The first writes are inspected, and the later ones are decided by the stream's table.
        for (value, pause) in [("1", 600), ("2", 0)] {
            feed.set("p/a", value)
            feed.set("q/b", value, at: 1)
            feed.run(for: .milliseconds(pause))
        }
        let inspections = feed.nodes[0].metrics.feed.inspections
        feed.request(.delete(GrepvineKey("p/a"), .quorum))
        feed.run()
        feed.request(.flush)
        feed.run()
        #expect(reader.lines == ["set p/a=1", "set p/a=2", "delete p/a", "flush"])
        #expect(feed.nodes[0].metrics.feed.inspections == inspections)
    }

    @Test("a reader that polls through alternating nodes sees each version once (rule F3)")
    func pollsWithCursors() {
        let feed = FeedCluster()
        var cursor = feed.close(feed.open())
        let keys = (0..<10).map { "k\($0)" }
        for key in keys { feed.set(key, "v") }
        var lines: [String] = []
        for round in 0..<9 {
            let reader = feed.open(.cursor(cursor), at: round % 3, isPolling: false) {
                $0.maxBatchEvents = 3
            }
            if reader.events.isEmpty { feed.poll(reader) }
            lines += reader.lines
            cursor = feed.close(reader)
        }
        #expect(lines.sorted() == keys.map { "set \($0)" })
    }

    @Test("the existing keys are followed by the later changes, each once (rule F5)")
    func existingKeys() {
        let feed = FeedCluster()
        for key in ["a", "b", "c"] { feed.set(key, "1") }
        let reader = feed.open(.existing, isPolling: false) {
            $0.includesValues = true
            $0.maxBatchEvents = 1
        }
        // The listing has `c` under its old version, and the read finds the new one.
        feed.set("c", "2")
        feed.set("d", "2")
        reader.isPolling = true
        feed.poll(reader)
        #expect(reader.lines == ["set a=1", "set b=1", "set c=2", "end", "set d=2"])
        let hasCursor = reader.batches.map { $0.cursor != nil }
        let end = reader.batches.firstIndex { $0.events.contains(.endOfExisting) }
        #expect(hasCursor.firstIndex(of: true) == end && reader.isCaughtUp)
    }

    @Test("a followed grep delivers the existing matches and then the new ones")
    func followedGrep() {
        let feed = FeedCluster()
        feed.set("a", "a needle")
        feed.set("b", "hay")
        let reader = feed.open(.existing) { $0.grep = GrepQuery("needle") }
        feed.set("b", "another needle", at: 1)
        feed.set("c", "hay")
        feed.run(for: .milliseconds(100))
        #expect(reader.lines == ["hit a", "end", "hit b"])
        let resumed = feed.open(.cursor(feed.close(reader)), at: 2) {
            $0.grep = GrepQuery("needle")
        }
        #expect(resumed.lines.isEmpty && resumed.isCaughtUp)
    }

    @Test("an expiry is reported once, and only on request", .long)
    func expiries() {
        let feed = FeedCluster()
        let plain = feed.open()
        let expiring = feed.open { $0.includesExpiries = true }
        let cursor = plain.cursor
        feed.set("a", "1", ttl: .milliseconds(300))
        feed.run()
        feed.run(for: .seconds(3))
        #expect(plain.lines == ["set a"] && expiring.lines == ["set a", "expire a"])
        #expect(feed.open(.cursor(cursor)).lines == ["delete a"])
    }

    @Test("a batch ends at its size limit")
    func boundedValues() {
        let feed = FeedCluster()
        let cursor = feed.close(feed.open())
        for index in 0..<12 { feed.set("k\(index)", String(repeating: "v", count: 1000)) }
        let reader = feed.open(.cursor(cursor)) {
            $0.includesValues = true
            $0.maxBatchBytes = 2500
        }
        #expect(reader.events.count == 12 && reader.batches.allSatisfy { $0.events.count <= 3 })
    }

    @Test("a stream that is not read holds few values, even if they are larger than expected")
    func heldValues() throws {
        let feed = FeedCluster()
        let cursor = feed.close(feed.open())
        for index in 0..<30 { feed.set("small\(index)", "v") }
        for index in 0..<20 { feed.set("large\(index)", String(repeating: "v", count: 3000)) }
        let reader = feed.open(.cursor(cursor), isPolling: false) {
            $0.includesValues = true
            $0.maxBatchBytes = 2500
        }
        #expect(try #require(feed.stream(of: reader)).reads.heldBytes <= 6000)
        reader.isPolling = true
        feed.poll(reader)
        #expect(reader.lines.count == 50 && reader.lines.allSatisfy { $0.hasSuffix("v") })
    }

    @Test("a slow reader of the existing keys keeps its grep, which ends with the stream")
    func slowListing() {
        let feed = FeedCluster {
            $0.timeouts.idleStream = .milliseconds(500)
            $0.limits.searchBatchSize = 4
        }
        for index in 0..<40 { feed.set("k\(index)", "v") }
        let reader = feed.open(.existing, isPolling: false) { $0.maxBatchEvents = 1 }
        for _ in 0..<3 {
            feed.run(for: .milliseconds(400))
            feed.poll(reader)
        }
        let greps = feed.nodes[0].node.greps.streams.count
        #expect(reader.events.count == 3 && greps == 1)
        feed.close(reader)
        #expect(!feed.nodes.contains { $0.hasOpenGreps })
    }

    @Test(
        "a forged cursor with extreme fields harms no node", .long, arguments: [Int64.min, 0, .max])
    func forgedCursor(extreme: Int64) throws {
        let feed = FeedCluster()
        let cluster = try #require(feed.nodes[0].topology).clusterID
        let time = GrepvineTime(milliseconds: extreme)
        let bits = UInt64(bitPattern: extreme)
        let healthy = feed.open()
        var cursor = try FeedCursor(healthy.cursor, cluster: cluster)
        cursor.readAt = time
        for index in cursor.sources.indices {
            cursor.sources[index].enteredAt = Instant(nanoseconds: extreme)
            cursor.sources[index].coverageVersion = Instant(nanoseconds: extreme)
            cursor.sources[index].position.offset = bits
        }
        let readers = [nil, GrepQuery("v")].map { grep in
            feed.open(.cursor(cursor.encoded(cluster: cluster))) { $0.grep = grep }
        }
        feed.set("a", "v")
        feed.run(for: .milliseconds(200))
        #expect(healthy.lines == ["set a"] && readers.allSatisfy { $0.isCaughtUp })
        cursor.epoch = .max
        #expect(feed.open(.cursor(cursor.encoded(cluster: cluster))).failure?.code == .notReady)
    }

    @Test("an invalid query or cursor is refused")
    func refusals() {
        let feed = FeedCluster { $0.limits.maxChangeStreams = 1 }
        #expect(feed.open { $0.grep = GrepQuery("(") }.failure?.code == .badPattern)
        let limited = feed.open {
            $0.grep = GrepQuery("a")
            $0.grep?.limit = 1
        }
        #expect(limited.failure?.code == .badRequest)
        #expect(feed.open(.cursor("AAAA")).failure?.code == .badCursor)
        #expect(feed.open().failure == nil)
        #expect(feed.open().failure?.code == .overloaded)
    }

    @Test("a stream ends with its connection or when idle, and no other session can read it")
    func release() {
        let feed = FeedCluster { $0.timeouts.idleStream = .milliseconds(500) }
        let closed = feed.open()
        let idle = feed.open(isPolling: false)
        let thief = feed.open(isPolling: false)
        thief.batches = idle.batches
        feed.poll(thief)
        #expect(thief.failure?.code == .unknownStream)
        feed.close(closed)
        #expect(feed.nodes[0].samples["feed_streams"] == "2")
        feed.run(for: .milliseconds(700))
        #expect(feed.nodes[0].samples["feed_streams"] == "0")
        #expect(feed.nodes[1].node.pendingWork.journalSubscriptions == 0)
    }
}
