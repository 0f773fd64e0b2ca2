import Testing

@testable import Grepvine

/// Stale-while-revalidate and "not found" results.
extension ComputeTests {
    /// Reads `k`, which counts as stale if it expires within an hour.
    private func read(_ client: GrepvineClient, _ work: Gated) async throws -> String {
        let policy = GrepvineComputePolicy(
            expiration: .after(.seconds(600)), staleWhileRevalidate: .seconds(3600))
        return try await client.strings.with(policy: policy).getOrCompute("k", work.compute)
    }

    @Test("a stale value is returned at once and refreshed by one client")
    func refresh() async throws {
        try await withClients { first, second in
            try await first.strings.set("k", "stale", expiration: .after(.seconds(3000)))
            let work = Gated("fresh")
            for client in [first, first, second, second] {
                #expect(try await read(client, work) == "stale")
            }
            await work.starts.count(1)
            work.gate.add(())
            try await until { try await read(second, work) == "fresh" }
            let ttl = try #require(try await first.strings.timeToLive(of: "k"))
            #expect(ttl > .seconds(4000) && work.starts.all.count == 1)
        }
    }

    @Test("a refresh is cancelled by a delete of its key or by shutdown", arguments: [false, true])
    func endedRefresh(isShutDown: Bool) async throws {
        try await withClients { first, second in
            try await first.strings.set("k", "stale", expiration: .after(.seconds(3000)))
            let work = Gated("fresh")
            _ = try await read(first, work)
            await work.starts.count(1)
            if isShutDown { await first.shutdown() } else { try await second.strings.delete("k") }
            await work.cancellations.count(1)
            #expect(try await second.strings.get("k") == (isShutDown ? "stale" : nil))
        }
    }

    @Test("a value can be served stale for the longest duration")
    func longestStaleWindow() async throws {
        try await withClients { client, _ in
            let policy = GrepvineComputePolicy(
                expiration: .after(.seconds(60)), staleWhileRevalidate: .seconds(Int64.max))
            _ = try await client.bytes.with(policy: policy).getOrCompute("k") { [1] }
            #expect(try await client.bytes.get("k") == [1])
        }
    }

    @Test("a client refreshes a limited number of keys at a time")
    func refreshLimit() async {
        let table = FlightTable()
        let starts = Journal<Int>()
        let gate = Journal<Void>()
        for number in 0...FlightTable.maxRefreshes {
            table.refresh(GrepvineKey("\(number)")) {
                starts.add(number)
                await gate.count(1)
            }
        }
        let started = await starts.count(FlightTable.maxRefreshes)
        table.shutDown()
        #expect(started.sorted() == Array(0..<FlightTable.maxRefreshes))
    }

    @Test("\"not found\" is shared by all clients, is no value, and ends with a delete")
    func notFound() async throws {
        try await withClients { first, second in
            let runs = Journal<Void>()
            let policy = GrepvineComputePolicy(notFoundTTL: .seconds(600))
            func read(_ client: GrepvineClient) async throws -> [UInt8]? {
                try await client.bytes.with(policy: policy).getOrCompute("k") {
                    runs.add(())
                    return nil
                }
            }
            for client in [first, second, first] { #expect(try await read(client) == nil) }
            #expect(try await second.strings.get("k") == nil)
            #expect(runs.all.count == 1)
            try await second.strings.delete("k")
            #expect(try await read(first) == nil)
            #expect(runs.all.count == 2)
            // A call that needs a value does not accept the result.
            let needed: [UInt8] = try await second.bytes.with(policy: policy).getOrCompute("k") {
                [1]
            }
            #expect(needed == [1])
            #expect(try await read(first) == [1])
            #expect(runs.all.count == 2)
        }
    }

    @Test("\"not found\" expires")
    func notFoundExpiry() async throws {
        try await withClients { client, _ in
            let policy = GrepvineComputePolicy(notFoundTTL: .milliseconds(20))
            func read(else value: String?) async throws -> String? {
                try await client.strings.with(policy: policy).getOrCompute("k") { value }
            }
            #expect(try await read(else: nil) == nil)
            try await until { try await read(else: "v") == "v" }
        }
    }

    @Test("a keyspace computes values under its prefix")
    func prefix() async throws {
        try await withClients { client, _ in
            let squares = client.keyspace("squares:", of: Int.self, id: Int.self)
            let value = try await squares.getOrCompute(3) { 9 }
            #expect(value == 9)
            let policy = GrepvineComputePolicy(notFoundTTL: .seconds(60))
            #expect(try await squares.with(policy: policy).getOrCompute(3) { nil } == 9)
            #expect(try await client.strings.get("squares:3") == "9")
        }
    }

    @Test("a refresh that finds nothing deletes the stale value")
    func refreshFindsNothing() async throws {
        try await withClients { client, _ in
            try await client.bytes.set("k", [1], expiration: .after(.seconds(3000)))
            let policy = GrepvineComputePolicy(
                expiration: .after(.seconds(600)), staleWhileRevalidate: .seconds(3600),
                notFoundTTL: .seconds(600))
            let stale = try await client.bytes.with(policy: policy).getOrCompute("k") { nil }
            #expect(stale == [1])
            try await until { try await client.strings.get("k") == nil }
        }
    }
}
