import Foundation
import Grepvine
import TestSupport
import Testing

/// A call that traps ends the test process, so most results are not checked.
@Suite("Extreme arguments", .serialized, .timeLimit(.minutes(5)))
struct ExtremeArgumentTests {
    private static let durations: [Duration] = [
        Duration(attoseconds: .min), .seconds(Int64.min), .zero, .seconds(Int64.max),
        Duration(attoseconds: .max),
    ]

    @Test(
        "a negative count in a query is refused, and a huge one is harmless",
        arguments: [Int.min, -1, .max])
    func counts(_ count: Int) async throws {
        let changes: [(inout GrepQuery) -> Void] = [
            { $0.limit = count }, { $0.limitPerDocument = count }, { $0.contextBefore = count },
            { $0.contextAfter = count }, { $0.maxBytes = count }, { $0.maxReplyBytes = count },
        ]
        try await withSingleNode(maxInFlight: .max) { client in
            try await client.strings.with(session: GrepvineSession(maxKeys: count)).set(
                "k", "x\na\ny")
            for change in changes {
                var query = GrepQuery("a")
                change(&query)
                let searched = await thrown { try await client.strings.grep(query).collected() }
                let followed = await thrown {
                    for try await _ in client.strings.follow(query) { break }
                }
                #expect(
                    count > 0 || (searched?.code == .badRequest && followed?.code == .badRequest))
            }
            #expect(try await client.strings.get(["k"]).count == 1)
        }
    }

    @Test(
        "no duration in a call ends the process or makes the client unusable", .long,
        arguments: durations.indices)
    func calls(_ index: Int) async throws {
        let time = Self.durations[index]
        try await withSingleNode { client in
            for expiration in [GrepvineExpiration.after(time), .at(GrepvineTime(Date()) + time)] {
                _ = try? await client.strings.set("a", "\(expiration)", expiration: expiration)
                _ = try? await client.strings.with(consistency: .one).set(
                    "a", "v", expiration: expiration)
                _ = try? await client.strings.set("a", "v", expiration: expiration, if: .present)
                _ = try? await client.strings.timeToLive(of: "a")
                let policy = GrepvineComputePolicy(
                    expiration: expiration, staleWhileRevalidate: time, notFoundTTL: time)
                _ = try? await client.bytes.with(policy: policy).getOrCompute("b") {
                    () -> [UInt8]? in
                    [1]
                }
            }
            _ = try? await client.strings.setExpiration(of: "a", to: .after(time))
            _ = try? await client.strings.with(timeout: time).get("a")
            _ = try? await client.strings.with(timeout: time).get(["a", "b"])
            _ = try? await client.strings.increment("c", by: .min, expiringAfter: time)
            _ = try? await client.bytes.with(timeout: time).getOrCompute("d") { [1] }
            _ = try? await client.withLease("e", ttl: time, acquireTimeout: time) { _ in
                try await client.strings.get("e")
            }
            var query = GrepQuery("v")
            query.filter.newerThan = time
            _ = try? await client.strings.with(timeout: time).grep(query).collected()
            _ = await thrown {
                for try await _ in client.strings.follow(query, retryFor: time) { break }
            }
            try await client.strings.set("f", "v")
            #expect(try await client.strings.get("f") == "v")
        }
    }

    @Test("no setting ends the process", arguments: durations.indices)
    func settings(_ index: Int) async throws {
        let time = Self.durations[index]
        let changes: [(inout GrepvineClientConfiguration) -> Void] = [
            { $0.timeout = time }, { $0.computeTimeout = time }, { $0.computeLeaseTTL = time },
            { $0.connectTimeout = time }, { $0.reconnectDelay = time...time },
            { $0.nearCache = .init(maxStaleness: time) },
            { $0.nearCache = .init(maxBytes: time > .zero ? .max : .min) },
        ]
        try await withSingleNode { first in
            for change in changes {
                let seeds = [FakeCluster.deadAddress()] + first.configuration.seeds
                var configuration = GrepvineClientConfiguration(seeds: seeds)
                change(&configuration)
                let failure = await thrown {
                    try await withGrepvineClient(configuration) {
                        try await $0.bytes.getOrCompute("k") { [1] }
                    }
                }
                #expect(failure == nil || failure?.code == .badConfiguration)
            }
        }
    }

    @Test("a date out of range becomes the earliest or latest time")
    func dates() {
        let times = [Double.nan, .infinity, -1e300].map {
            GrepvineTime(Date(timeIntervalSince1970: $0))
        }
        #expect(times.map(\.milliseconds) == [.max, .max, .min])
    }
}
