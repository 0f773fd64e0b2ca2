import Grepvine
import GrepvineTransport
import Testing

@Suite("Grep", .timeLimit(.minutes(5)))
struct GrepTests {
    /// Returns batch `number` (from 0) of `count`. Each batch has two hits; the last also has a
    /// summary.
    private static func batch(_ number: Int, of count: Int) -> GrepBatch {
        let hits = [2 * number, 2 * number + 1].map {
            GrepHit(key: GrepvineKey("doc-\($0)"), version: FakeCluster.version, matchingLines: $0)
        }
        var summary = GrepSummary()
        summary.documentsSearched = 99
        return GrepBatch(
            stream: 5, hits: HitList(hits), summary: number == count - 1 ? summary : nil)
    }

    /// Serves one stream of `count` batches.
    private static func serve(_ cluster: FakeCluster, _ count: Int) {
        let received = Journal<Int>()
        cluster.nodes[0].onRequest { exchange in
            switch exchange.request {
            case .grep, .grepNext:
                received.add(0)
                return .reply(.hits(batch(received.all.count - 1, of: count)))
            default: return .reply(.members([]))
            }
        }
    }

    @Test("hits arrive in order, followed by the summary", arguments: [1, 2, 5])
    func completeStream(_ batches: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        Self.serve(cluster, batches)
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var keys: [String] = []
            var summaries: [GrepSummary] = []
            for try await event in client.strings.grep(GrepQuery("x")) {
                switch event {
                case .hit(let hit):
                    #expect(summaries.isEmpty)
                    keys.append("\(hit.key)")
                case .summary(let summary): summaries.append(summary)
                }
            }
            #expect(keys == (0..<2 * batches).map { "doc-\($0)" })
            #expect(summaries.map(\.documentsSearched) == [99])
        }
        let requests = cluster.nodes[0].dataRequests
        var query = GrepQuery("x")
        query.renewsTimeout = true
        #expect(requests.first == .grep(query))
        #expect(requests.dropFirst().allSatisfy { $0 == .grepNext(stream: 5) })
        #expect(requests.count == batches)
    }

    @Test("a cancelled loop gets none of the hits that have already arrived", arguments: [1, 2])
    func cancelledWithinBatch(_ batches: Int) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        Self.serve(cluster, batches)
        let events = Journal<GrepEvent>()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let loop = Task {
                for try await event in client.strings.grep(GrepQuery("x")) {
                    events.add(event)
                    withUnsafeCurrentTask { $0?.cancel() }
                }
            }
            #expect(await throwsCancellation { try await loop.value })
        }
        #expect(events.all.count == 1)
    }

    @Test("a grep for the next page sends the previous page's cursor")
    func cursor() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        Self.serve(cluster, 1)
        var query = GrepQuery("x")
        query.cursor = "AbC-_"
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            for try await _ in client.strings.with(timeout: .seconds(120)).grep(query) {}
        }
        #expect(cluster.nodes[0].dataRequests.first == .grep(query))
    }

    @Test("a session's grep sends the versions seen before iteration starts, hits included (G4)")
    func session() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.nodes[0].onRequest { exchange in
            if case .grep = exchange.request { return .reply(.hits(Self.batch(0, of: 1))) }
            return .reply(.members([]))
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let session = GrepvineSession(maxKeys: 2)
            let first = client.strings.with(session: session).grep(GrepQuery("x"))
            for try await _ in first {}
            #expect(!session.hasUntrackedKeys)
            for try await _ in first {}
        }
        let queries = cluster.nodes[0].dataRequests.compactMap { request in
            if case .grep(let query) = request { query } else { nil }
        }
        let seen = ["doc-1", "doc-0"].map {
            GrepQuery.KeyVersion(GrepvineKey($0), FakeCluster.version)
        }
        #expect(queries.map(\.atLeast) == [[], seen])
    }

    @Test("a grep with too many or invalid atLeast keys is rejected before it is sent (G4)")
    func invalidAtLeast() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var query = GrepQuery("x")
            query.atLeast = [.init("", FakeCluster.version)]
            await #expect { for try await _ in client.strings.grep(query) {} } throws: {
                ($0 as? GrepvineError)?.message.contains("the key is empty") == true
            }
            query.atLeast = Array(
                repeating: .init("k", FakeCluster.version), count: GrepQuery.maxKeyVersions + 1)
            await #expect { for try await _ in client.strings.grep(query) {} } throws: {
                ($0 as? GrepvineError)?.code == .tooLarge
            }
        }
        #expect(cluster.nodes[0].dataRequests.isEmpty)
    }

    @Test("the client prefetches exactly one batch")
    func backPressure() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        Self.serve(cluster, 4)
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var events = client.strings.grep(GrepQuery("x")).makeAsyncIterator()
            for batch in 0..<3 {
                for _ in 0..<2 { _ = try await events.next() }
                // Consuming a batch's first hit requests the next batch. A later call on the same
                // connection proves that nothing else was requested.
                await cluster.nodes[0].data(batch + 2)
                _ = try await client.members()
                let greps = cluster.nodes[0].dataRequests.filter { $0 != .members }
                #expect(greps.count == batch + 2)
            }
        }
    }

    @Test("leaving the loop early cancels the stream on the node")
    func earlyExit() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        Self.serve(cluster, 100)
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            for try await _ in client.strings.grep(GrepQuery("x")) { break }
            await cluster.nodes[0].requests.first {
                $0.contains { $0.request == .grepCancel(stream: 5) }
            }
        }
        // The query, at most one prefetch, and the cancellation.
        #expect(cluster.nodes[0].requests.all.count <= 3)
    }

    @Test("cancelling the task ends the loop and cancels a stream whose first batch is late")
    func cancelledBeforeFirstBatch() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.nodes[0].onRequest { _ in .hold }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let loop = Task {
                await throwsCancellation {
                    for try await _ in client.strings.grep(GrepQuery("x")) {}
                }
            }
            let received = await cluster.nodes[0].data(1)
            loop.cancel()
            #expect(await loop.value)
            cluster.nodes[0].reply(received[0], .hits(Self.batch(0, of: 3)))
            let requests = await cluster.nodes[0].data(2)
            #expect(requests.last?.request == .grepCancel(stream: 5))
        }
    }

    @Test("a lost connection fails the loop after the hits already received")
    func lostConnection() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.nodes[0].onRequest { exchange in
            if case .grep = exchange.request { return .reply(.hits(Self.batch(0, of: 3))) }
            return .close
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var hits = 0
            let failure = await thrown {
                for try await event in client.strings.grep(GrepQuery("x")) {
                    if case .hit = event { hits += 1 }
                }
            }
            #expect(failure?.code == .disconnected)
            #expect(hits == 2)
        }
    }

    @Test("an invalid pattern fails the loop with the node's error message")
    func badPattern() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let nodeFailure = GrepvineError.notApplied(.badPattern, "a ( has no )")
        cluster.nodes[0].onRequest { _ in .reply(.failure(nodeFailure)) }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var events = client.strings.grep(GrepQuery("(")).makeAsyncIterator()
            do {
                _ = try await events.next()
                Issue.record("expected a failure")
            } catch {
                #expect(error as? GrepvineError == nodeFailure)
            }
            let after = try await events.next()
            #expect(after == nil)
        }
    }
}
