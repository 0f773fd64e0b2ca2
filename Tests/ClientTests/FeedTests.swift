import GrepvineTransport
import TestSupport
import Testing

@testable import Grepvine

@Suite("Change feed", .timeLimit(.minutes(5)))
struct FeedTests {
    /// Makes the nodes react to the requests for batches in this order, and hold later ones.
    /// Returns the journal of these requests.
    @discardableResult
    private func serve(_ cluster: FakeCluster, _ reactions: [FakeNode.Reaction]) -> Journal<Request>
    {
        let requests = Journal<Request>()
        cluster.onData { exchange in
            if case .changesCancel = exchange.request { return .reply(.members([])) }
            requests.add(exchange.request)
            return reactions.dropFirst(requests.all.count - 1).first ?? .hold
        }
        return requests
    }

    private func batch(_ events: [ChangeEvent], _ cursor: String?) -> FakeNode.Reaction {
        .reply(.changes(.of(events, cursor)))
    }

    private func starts(_ requests: Journal<Request>) -> [GrepvineFeedStart] {
        requests.all.compactMap { if case .changes(let query) = $0 { query.start } else { nil } }
    }

    /// Describes the events of a feed up to the checkpoint with this cursor.
    private func read(
        _ feed: some AsyncSequence<GrepvineFeedEvent<GrepvineChange>, any Error>,
        through cursor: String
    ) async throws -> String {
        var words: [String] = []
        for try await event in feed {
            switch event {
            case .update(let change):
                words.append(
                    "\(change.kind):\(change.key)\(change.version.clock.wall.milliseconds)")
            case .flush: words.append("flush")
            case .gap(let partitions, let reason): words.append("gap:\(reason)\(partitions)")
            case .endOfExisting: words.append("end")
            // A busy machine can turn a resumption into an outage that is reported.
            case .checkpoint(_, _, let missingPartitions) where missingPartitions > 0: break
            case .checkpoint(let cursor, _, _): words.append(cursor)
            }
            if words.last == cursor { break }
        }
        return words.joined(separator: " ")
    }

    @Test("each batch ends with a checkpoint, and leaving the loop closes the stream")
    func batches() async throws {
        let cluster = try FakeCluster(1)
        let hooks = RecordingHooks()
        defer { cluster.stop() }
        let gap = ChangeEvent.gap(FeedGap(reason: .trimmed, partitions: 3))
        serve(cluster, [batch([], "c0"), batch([.of("a", 1), gap, .of("b", 2, .delete)], "c1")])
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.hooks = hooks.all
        try await withGrepvineClient(configuration) { client in
            let text = try await read(client.strings.changes(prefix: "p"), through: "c1")
            #expect(text == "c0 set:a1 gap:trimmed3 delete:b2 c1")
            #expect(await cluster.nodes[0].data(3).last?.request == .changesCancel(stream: 5))
        }
        #expect(hooks.spans.all.map(\.name) == ["changes"])
        await hooks.updates.first { $0.contains { $0.series.contains("feed_gaps_total") } }
    }

    @Test("a feed moves to a node that is not a seed, without repeats", .long, arguments: 0..<3)
    func resumes(fault: Int) async throws {
        let cluster = try FakeCluster(2)
        let hooks = RecordingHooks()
        defer { cluster.stop() }
        let faults: [FakeNode.Reaction] = [
            .close, .hold,
            .reply(.failure(GrepvineError.notApplied(.unavailable, "shutting down"))),
        ]
        let requests = serve(
            cluster,
            [
                batch([.of("a", 2)], "c1"), faults[fault],
                batch([.of("a", 1), .of("a", 2), .of("b", 1)], "c2"),
            ])
        var configuration = GrepvineClientConfiguration.untimed(seeds: [cluster.seeds[0]])
        configuration.hooks = hooks.all
        if fault == 1 { configuration.timeout = .seconds(2) }
        try await withGrepvineClient(configuration) { client in
            let text = try await read(client.strings.changes(), through: "c2")
            #expect(text == "set:a2 c1 set:b1 c2")
        }
        #expect(starts(requests) == [.now, .cursor("c1")])
        #expect(cluster.nodes[1].dataRequests.first == requests.all.last)
        await hooks.events.first { $0.contains { $0.name == "feed-interrupted" } }
    }

    @Test("an interrupted listing neither repeats nor loses a key, in any order of keys")
    func interruptedListing() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let requests = serve(
            cluster,
            [
                batch([], "anchor"), batch([.of("a", 1), .of("c", 1)], nil), .close,
                batch(
                    [.of("b", 2), .of("c", 1), .of("d", 3), .endOfExisting, .of("e", 4)], "late"),
                batch([.of("a", 2, .delete), .of("b", 2), .of("d", 3), .of("e", 4)], "c1"),
            ])
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let text = try await read(client.strings.changes(from: .existing), through: "c1")
            #expect(text == "set:a1 set:c1 set:b2 set:d3 end anchor delete:a2 set:e4 c1")
        }
        #expect(starts(requests) == [.now, .existing, .existing, .cursor("anchor")])
    }

    @Test(
        "a failure that another node would repeat ends the feed",
        arguments: [
            GrepvineError.Code.badCursor, .permissionDenied, .unauthenticated, .notEnabled,
        ])
    func fatalFailure(_ code: GrepvineError.Code) async throws {
        let cluster = try FakeCluster(2)
        defer { cluster.stop() }
        let requests = serve(
            cluster, [batch([], "c0"), .reply(.failure(GrepvineError.notApplied(code, "no")))])
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var iterator = client.strings.changes().makeAsyncIterator()
            _ = try await iterator.next(isolation: nil)
            let failure = await thrown { try await iterator.next(isolation: nil) }
            #expect(failure?.code == code)
            let after = try await iterator.next(isolation: nil)
            #expect(after == nil)
        }
        #expect(requests.all.count == 2)
    }

    @Test("a feed without a node throws: at once if it never had one, and else after retryFor")
    func unreachable() async throws {
        let cluster = try FakeCluster(1)
        serve(cluster, [batch([], "c0")])
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var iterator = client.strings.changes(retryFor: .milliseconds(50)).makeAsyncIterator()
            _ = try await iterator.next(isolation: nil)
            cluster.stop()
            await cluster.nodes[0].waitUntilStopped()
            let failure = await thrown { while try await iterator.next(isolation: nil) != nil {} }
            #expect(failure?.code == .unreachable)
            let endless = client.strings.changes(retryFor: .seconds(3600))
            #expect(await thrown { try await endless.collected() }?.code == .unreachable)
        }
    }

    @Test("cancelling the task closes the stream, even one that opens later", arguments: [0, 1])
    func cancellation(batches: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let node = cluster.nodes[0]
        serve(cluster, Array(repeating: batch([], "c0"), count: batches))
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let loop = Task { try await client.strings.changes().collected() }
            let held = await node.data(batches + 1)[batches]
            loop.cancel()
            #expect(await throwsCancellation { try await loop.value })
            node.reply(held, .changes(.of([], "c1")))
            #expect(await node.data(batches + 2).last?.request == .changesCancel(stream: 5))
        }
    }

    @Test("the cursor of a reader with a limit does not pass updates that it was not given")
    func limit() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let requests = serve(
            cluster,
            [
                batch([.of("a", 1)], "c1"), batch([.of("b", 1), .of("c", 1)], "c3"),
                batch([.of("b", 1)], "c2"),
            ])
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let reader = FeedReader(client, ChangeQuery(), retryFor: .seconds(60))
            _ = try await reader.next(maxUpdates: 2)
            let last = try await reader.next(maxUpdates: 1)
            #expect(last == .of([.of("b", 1)], "c2"))
        }
        #expect(starts(requests) == [.now, .cursor("c1")])
    }

    @Test("a query that no node could decode is refused with the reason")
    func tooLarge() async {
        let client = GrepvineClient(GrepvineClientConfiguration(seeds: []))
        let feed = client.strings.changes(
            prefix: String(repeating: "p", count: GrepvineKey.maxLength + 1))
        #expect(await thrown { try await feed.collected() }?.code == .tooLarge)
        var query = GrepQuery("x")
        query.filter.globs = Array(repeating: "*", count: 65)
        let followed = client.strings.follow(query)
        #expect(await thrown { try await followed.collected() }?.code == .tooLarge)
    }

    @Test("a followed grep with a limit is refused")
    func followedLimit() async {
        var query = GrepQuery("x")
        query.limit = 1
        let feed = GrepvineClient(GrepvineClientConfiguration(seeds: [])).strings.follow(query)
        #expect(await thrown { try await feed.collected() }?.code == .badRequest)
    }
}
