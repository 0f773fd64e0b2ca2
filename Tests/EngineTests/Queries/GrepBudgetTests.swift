import GrepvineDistCore
import GrepvineReports
import GrepvineSearch
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Grep budgets", .long)
struct GrepBudgetTests {
    private static func node(
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) -> TestNode {
        let test = TestNode(configure)
        let client = TestRedisClient(test)
        for number in 10..<60 {
            let text = (0..<600).map { "line \($0) with a needle \(number)" }
            #expect(client.call("SET", "k\(number)", text.joined(separator: "\n")) == "+OK\r\n")
        }
        return test
    }

    @Test(
        "a search stops at its byte limit and reports the unfinished partitions (G3)",
        arguments: [300_000, nil],
        [
            ("needle", .lines), ("n[e]+dle \\d", .lines), ("needle", .lineCounts),
            ("[0-9]$", .lineCounts),
        ] as [(String, GrepQuery.Output)])
    func bytes(_ queryLimit: Int?, _ search: (pattern: String, output: GrepQuery.Output)) throws {
        let test = Self.node { if queryLimit == nil { $0.limits.maxSearchBytes = 300_000 } }
        var query = GrepQuery(search.pattern)
        query.output = search.output
        query.maxBytes = queryLimit
        let result = try test.grep(query)
        #expect(result.summary.reasons == [.bytes])
        #expect(!result.summary.isComplete)
        #expect(result.summary.missing.count == Partition.count)
        #expect(result.summary.cursor == nil)
        #expect((300_000..<300_000 + (256 << 10)).contains(Int(result.summary.bytesSearched)))
        // The hits found before the limit are returned, each for an entire document.
        #expect((5..<45).contains(result.hits.count), "\(result.hits.count)")
        #expect(result.hits.allSatisfy { $0.matchingLines == 600 })
        #expect(result.hits.map(\.key) == result.hits.map(\.key).sorted())
        #expect(test.metrics.grep.incomplete == [0, 0, 1, 0, 0, 0, 0])
    }

    @Test("a page that ends before the replica's last batch reports the byte limit (G2, G3)")
    func earlyPage() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        // The scan ends before it reaches the lowest keys, which are written last.
        for number in (1000..<2000).reversed() {
            let text = "needle " + String(repeating: "x", count: 200)
            #expect(client.call("SET", "k\(number)", text) == "+OK\r\n")
        }
        var query = GrepQuery("needle")
        query.maxBytes = 100_000
        query.maxReplyBytes = 2000
        let page = try test.grep(query)
        #expect(!page.hits.isEmpty && page.hits.first?.key != "k1000")
        #expect(page.summary.limitReached && page.summary.reasons == [.bytes])
    }

    @Test("a byte limit that is not reached does not affect the result")
    func enough() throws {
        let test = Self.node { $0.limits.maxSearchBytes = 50 << 20 }
        var query = GrepQuery("needle")
        query.maxBytes = 2 << 20
        let result = try test.grep(query)
        #expect(result.summary.isComplete && result.hits.count == 50)
    }

    @Test("an indexed search that reaches its byte limit returns the hits that it has found")
    func walk() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 8192)
        for number in 0..<4000 {
            let words = (0..<200).map { "word\((number * 7 + $0 * 13) % 500)" }
            fixture.set(
                GrepvineKey("k\(number * 7919 % 4000)/x"), Array(words.joined(separator: "\n").utf8)
            )
        }
        fixture.indexAll()
        let snapshot = fixture.snapshot(withIndex: true)
        var query = GrepQuery("word1\\d")
        let all = try SearchFixture.run(query, snapshot).hits
        query.limit = 4000
        query.maxBytes = 100_000
        let (hits, last) = try SearchFixture.report(query, snapshot)
        #expect(last.state == .byteLimitReached)
        #expect((1..<200).contains(hits.count))
        let keys = Set(hits.map(\.key))
        #expect(hits.map(\.key) == all.map(\.key).filter(keys.contains))
        #expect(last.work.scannedBytes < 110_000)
    }

    @Test(
        "pages limited by reply size concatenate to the unpaged result (G1, G3)",
        arguments: [1, 30_000, 100_000, 1_000_000])
    func replies(_ maxBytes: Int) throws {
        let test = Self.node()
        var query = GrepQuery("needle \\d+")
        let unpaged = try test.grep(query).hits
        query.maxReplyBytes = maxBytes
        var hits: [GrepHit] = []
        repeat {
            let page = try test.grep(query)
            #expect(page.summary.isComplete)
            #expect(page.summary.limitReached == (page.summary.cursor != nil))
            let size = HitList(page.hits).size
            #expect(size <= maxBytes || page.hits.count == 1, "\(size)")
            hits += page.hits
            query.cursor = page.summary.cursor
        } while query.cursor != nil && hits.count < 100
        #expect(hits == unpaged && unpaged.count == 50)
    }

    @Test("after a timeout the cursor resumes behind the last returned hit (G1, G3)")
    func time() throws {
        let test = Self.node()
        let query = GrepQuery("needle \\d+")
        let unpaged = try test.grep(query).hits
        let id = RequestID(session: 5, number: 1)
        var replies: [GrepBatch] = []
        func take(searching: Bool) {
            while !test.node.effects.isEmpty {
                let effects = test.node.effects
                test.node.effects = []
                for effect in effects {
                    if case .reply(.hits(let batch), id) = effect { replies.append(batch) }
                    if searching { _ = test.search(effect) }
                }
            }
        }
        test.node.handle(.request(.grep(query), id, deadline: .seconds(1)), at: test.now)
        take(searching: true)
        let first = try #require(replies.last)
        #expect((1..<50).contains(first.hits.count) && first.summary == nil)
        // From here on the search thread makes no progress.
        while replies.last?.summary == nil {
            test.node.handle(
                .request(.grepNext(stream: first.stream), id, deadline: nil), at: test.now)
            take(searching: false)
            if replies.last?.hits.isEmpty != false || replies.count > 40 { break }
        }
        test.advance(.seconds(2))
        take(searching: false)
        let summary = try #require(replies.last?.summary)
        #expect(summary.reasons == [.deadline] && summary.missing.count == Partition.count)
        var rest = query
        let cursor = try #require(summary.cursor)
        rest.cursor = cursor
        let returned = replies.flatMap(\.hits)
        #expect(returned + (try test.grep(rest).hits) == unpaged)
        #expect(!test.hasOpenGreps)
    }

    @Test("a timeout before the first hit returns no cursor")
    func noTime() throws {
        let test = Self.node()
        let id = RequestID(session: 5, number: 1)
        test.node.handle(
            .request(.grep(GrepQuery("needle")), id, deadline: .milliseconds(300)), at: test.now)
        test.node.effects = []
        test.advance(.milliseconds(299))
        #expect(test.effects.isEmpty)
        test.advance(.milliseconds(30))
        let summary = test.effects.compactMap { effect -> GrepSummary? in
            if case .reply(.hits(let batch), id) = effect { batch.summary } else { nil }
        }
        #expect(summary.first?.reasons == [.deadline] && summary.first?.cursor == nil)
        #expect(summary.first?.missing.count == Partition.count)
    }

    @Test("a search over the concurrency limit fails instead of returning no hits (W6)")
    func overloaded() throws {
        let test = Self.node { $0.limits.maxConcurrentSearches = 1 }
        let http = TestHTTPClient(test)
        http.feed(Array("GET /v1/grep?pattern=needle HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        #expect(http.isStreaming && test.hasOpenGreps)
        let client = TestRedisClient(test)
        #expect(
            client.call("GREP", "needle", "FILES").hasPrefix(
                "-OOM all replicas have reached their limit"))
        #expect(TestHTTPClient(test).get("/v1/grep?pattern=x").status == 503)
        #expect(test.metrics.grep.searchesRejected == 2)
        #expect(test.metrics.grep.incomplete == [0, 0, 0, 2, 0, 0, 0])
        http.close()
        #expect(client.call("GREP", "needle", "FILES").hasPrefix("*2\r\n*50\r\n"))
    }

    @Test("an immediate rejection by one owner does not cancel the other searches")
    func rejectedImmediately() throws {
        let test = Self.node { $0.limits.maxConcurrentSearches = 0 }
        let partitions = Partition.all.map { $0 }
        let halves = [
            (NodeID(high: 0, low: 1), PartitionSet()),
            (test.node.id, PartitionSet(Array(partitions.prefix(512)))),
            (NodeID(high: .max, low: 1), PartitionSet(Array(partitions.suffix(512)))),
        ]
        let stream = CoordinatedGrep(GrepQuery("needle"), shares: halves, now: test.now.instant)
        stream.pendingRequest = RequestID(session: 77, number: 1)
        test.node.greps.streams[stream.id] = stream
        test.node.effects = []
        test.change { $0.greps.openSearches(of: stream, after: nil, $0.context) }
        let failures = test.node.effects.compactMap { effect -> GrepvineError? in
            guard case .reply(.failure(let failure), _) = effect else { return nil }
            return failure
        }
        // The other half was also routed to this node, so both rejections are counted.
        #expect(failures.map(\.code) == [.overloaded])
        #expect(test.metrics.grep.searchesRejected == 2)
    }

    @Test("at the deadline, partitions with hits not yet ordered are reported missing (G2)")
    func unorderedHits() {
        let halves = [Partition.all.prefix(512), Partition.all.suffix(512)].map {
            PartitionSet(Array($0))
        }
        let owners = [NodeID(high: 1, low: 0), NodeID(high: 1, low: 1)]
        let stream = CoordinatedGrep(
            GrepQuery("needle"), shares: Array(zip(owners, halves)), now: .start)
        for id in [SearchID(0), SearchID(1)] {
            stream.add(
                CoordinatedGrep.ReplicaSearch(id: id, requestedAt: .start, deadline: .distantFuture)
            )
        }
        let hit = GrepHit(key: "k", version: .zero, matchingLines: 1)
        stream.receive(
            GrepBatchMessage(number: 0, state: .complete, hits: [hit]), from: 0, now: .start)
        #expect(stream.take() == [], "the other owner may return an earlier key")
        stream.stop()
        #expect(stream.take() == [] && stream.isDone)
        #expect(stream.finalSummary().missing.count == Partition.count)
    }

    @Test("unavailable and stale partitions are both retried, even if one retry fails at once")
    func twoReasons() throws {
        let test = Self.node { $0.limits.maxConcurrentSearches = 0 }
        let peer = NodeID(high: .max, low: 1)
        let halves = [Partition.all.prefix(512), Partition.all.suffix(512)].map {
            PartitionSet(Array($0))
        }
        let stream = CoordinatedGrep(
            GrepQuery("needle"), shares: [(peer, PartitionSet(Partition.all))],
            now: test.now.instant)
        stream.pendingRequest = RequestID(session: 77, number: 1)
        test.node.greps.streams[stream.id] = stream
        let skipped = SkippedPartitions(unavailable: halves[0], stale: halves[1])
        test.change {
            $0.greps.openSearches(of: stream, after: nil, $0.context)
            $0.greps.handleGrepBatch(
                GrepBatchMessage(number: 0, state: .complete, skipped: skipped),
                of: stream.sources[0].id, from: peer,
                epoch: 1, $0.context, $0.replica)
        }
        // Both halves were retried on this node, which is at its search limit.
        #expect(test.metrics.grep.searchesRejected == 2)
    }

    @Test("a batch counts only if it comes from the owner that was asked (G2)")
    func otherSender() {
        let test = TestNode()
        let owner = NodeID(high: .max, low: 1)
        let other = NodeID(high: .max, low: 2)
        let stream = CoordinatedGrep(
            GrepQuery("needle"), shares: [(owner, PartitionSet(Partition.all))],
            now: test.now.instant)
        let finished = test.change { node in
            node.greps.openSearches(of: stream, after: nil, node.context)
            return [other, owner].map { sender in
                node.greps.handleGrepBatch(
                    GrepBatchMessage(state: .complete), of: stream.sources[0].id, from: sender,
                    epoch: 1, node.context, node.replica)
                return stream.fanOut.isFinished
            }
        }
        #expect(finished == [false, true])
    }

    @Test("a count keeps no groups of a failed search, which a restart would add twice (G2)")
    func failedCount() {
        let test = TestNode()
        let peer = NodeID(high: .max, low: 1)
        var query = GrepQuery("needle")
        query.grouping = .match
        let stream = CoordinatedGrep(
            query, shares: [(peer, PartitionSet(Partition.all))], now: test.now.instant)
        let group = GrepHit(key: "needle", version: .zero, matchingLines: 3)
        test.change { node in
            node.greps.openSearches(of: stream, after: nil, node.context)
            node.greps.handleGrepBatch(
                GrepBatchMessage(state: .inProgress, hits: [group]), of: stream.sources[0].id,
                from: peer, epoch: 1, node.context, node.replica)
            #expect(stream.merger.bufferedCount == 1)
            node.greps.linkDown(peer, node.context, node.replica)
            #expect(stream.merger.bufferedCount == 0)
            #expect(stream.sources.count == 2 && stream.sources.last?.last == nil)
        }
    }

    @Test("a document whose hits exceed a frame is truncated and the search continues (G3)")
    func longDocument() throws {
        let test = TestNode()
        let value = String(repeating: "a", count: 5_700_000)
        for (key, value) in [("a", "a"), ("b", value), ("c", "a")] {
            #expect(TestRedisClient(test).call("SET", key, value) == "+OK\r\n")
        }
        var query = GrepQuery("a")
        let lines = try test.grep(query)
        #expect(lines.hits.map(\.key) == ["a", "b", "c"])
        #expect(lines.summary.reasons == [.bytes])
        #expect(lines.summary.missing == [Partition(of: "b")])
        query.output = .matchCounts
        let counts = try test.grep(query)
        #expect(counts.hits.map(\.matches) == [1, 5_700_000, 1] && counts.summary.isComplete)
    }

    @Test("RESP and HTTP accept budgets and report missing partitions with reasons (G3)")
    func frontends() throws {
        let test = Self.node()
        let reply = try TestRedisClient(test).value("GREP needle COUNT MAXBYTES 100000")
        let fields = try #require(reply.elements?.last?.elements)
        let names = stride(from: 0, to: fields.count, by: 2).map { fields[$0].text ?? "" }
        let index = try #require(names.firstIndex(of: "reasons"))
        #expect(fields[index * 2 + 1].elements?.map(\.text) == ["bytes"])
        #expect(fields[1] == .integer(0))
        let http = TestHTTPClient(test)
        let last = http.get("/v1/grep?pattern=needle&count&maxbytes=100000").lines.last ?? ""
        #expect(last.contains("\"complete\":false,\"missing\":[0,1,2,"))
        #expect(last.contains("\"reasons\":[\"bytes\"],\"deadline_passed\":false,"))
        let post = http.post(
            "/v1/grep", "{\"pattern\":\"needle\",\"files\":true,\"maxreplybytes\":300}")
        #expect((2...6).contains(post.lines.count))
        #expect(post.lines.last?.contains("\"limit_reached\":true,\"cursor\":\"") == true)
    }
}
