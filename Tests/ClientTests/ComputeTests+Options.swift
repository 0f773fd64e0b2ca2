import Testing

@testable import GrepvineClient

/// Stale-while-revalidate and "not found" results.
extension ComputeTests {
    /// Reads `k`, which counts as stale if it expires within an hour.
    private func read(_ client: GrepvineClient, _ work: Gated) async throws -> String {
        try await client.getOrCompute(
            "k", as: String.self, expiration: .after(.seconds(600)),
            staleWhileRevalidate: .seconds(3600), work.compute)
    }

    @Test("a stale value is returned at once and refreshed by one client")
    func refresh() async throws {
        try await withClients { first, second in
            try await first.set("k", json: "stale", expiration: .after(.seconds(3000)))
            let work = Gated("fresh")
            for client in [first, first, second, second] {
                #expect(try await read(client, work) == "stale")
            }
            await work.starts.count(1)
            work.gate.add(())
            try await until { try await read(second, work) == "fresh" }
            guard case .remaining(let ttl) = try await first.ttl("k") else {
                throw GrepvineFailure(.badValue, "no expiry")
            }
            #expect(ttl > .seconds(4000) && work.starts.all.count == 1)
        }
    }

    @Test("a refresh is cancelled by a delete of its key or by shutdown", arguments: [false, true])
    func endedRefresh(isShutDown: Bool) async throws {
        try await withClients { first, second in
            try await first.set("k", json: "stale", expiration: .after(.seconds(3000)))
            let work = Gated("fresh")
            _ = try await read(first, work)
            await work.starts.count(1)
            if isShutDown { await first.shutdown() } else { try await second.delete("k") }
            await work.cancellations.count(1)
            #expect(try await second.get("k", as: String.self) == (isShutDown ? "stale" : nil))
        }
    }

    @Test("a value can be served stale for the longest duration")
    func longestStaleWindow() async throws {
        try await withClients { client, _ in
            _ = try await client.getOrCompute(
                "k", expiration: .after(.seconds(60)), staleWhileRevalidate: .seconds(Int64.max)
            ) { [1] }
            #expect(try await client.get("k")?.value == [1])
        }
    }

    @Test("a client refreshes a limited number of keys at a time")
    func refreshLimit() async {
        let (table, starts, gate) = (FlightTable(), Journal<Int>(), Journal<Void>())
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
            func read(_ client: GrepvineClient) async throws -> [UInt8]? {
                try await client.getOrCompute("k", notFoundTTL: .seconds(600)) {
                    runs.add(())
                    return nil
                }
            }
            for client in [first, second, first] { #expect(try await read(client) == nil) }
            #expect(try await second.get("k") == nil)
            #expect(runs.all.count == 1)
            try await second.delete("k")
            #expect(try await read(first) == nil)
            #expect(runs.all.count == 2)
            // A call that needs a value does not accept the result.
            #expect(try await second.getOrCompute("k") { [1] } == [1])
            #expect(try await read(first) == [1])
            #expect(runs.all.count == 2)
        }
    }

    @Test("\"not found\" expires")
    func notFoundExpiry() async throws {
        try await withClients { client, _ in
            let ttl = Duration.milliseconds(20)
            #expect(try await client.getOrCompute("k", notFoundTTL: ttl) { nil } == nil)
            try await until { try await client.getOrCompute("k", notFoundTTL: ttl) { [1] } == [1] }
        }
    }

    @Test("a namespace computes values under its prefix")
    func namespace() async throws {
        try await withClients { client, _ in
            let squares = client.namespace("squares", of: Int.self)
            let value = try await squares.getOrCompute("3") { 9 }
            #expect(value == 9)
            #expect(try await squares.getOrCompute("3", notFoundTTL: .seconds(60)) { nil } == 9)
            #expect(try await client.get("squares:3")?.text == "9")
        }
    }

    @Test("a refresh that finds nothing deletes the stale value")
    func refreshFindsNothing() async throws {
        try await withClients { client, _ in
            try await client.set("k", [1], expiration: .after(.seconds(3000)))
            let stale = try await client.getOrCompute(
                "k", expiration: .after(.seconds(600)), staleWhileRevalidate: .seconds(3600),
                notFoundTTL: .seconds(600)
            ) { nil }
            #expect(stale == [1])
            try await until { try await client.get("k") == nil }
        }
    }
}
