import GrepvineDistCore
import Testing

@testable import Grepvine

/// Tags, and calls for many keys.
extension ComputeTests {
    private func read(_ client: GrepvineClient, _ key: String, _ tags: [String], else value: Int?)
        async throws -> Int?
    {
        let policy = GrepvineComputePolicy(notFoundTTL: .seconds(600), tags: tags)
        return try await client.keyspace(of: Int.self).with(policy: policy).getOrCompute(key) {
            value
        }
    }

    @Test("a tag invalidates its values and \"not found\" results, and no others")
    func tags() async throws {
        try await withClients { first, second in
            let keys = [("a", ["x"], 1), ("b", ["x", "y"], 1), ("c", ["y"], 1), ("d", ["x"], nil)]
            for (key, tags, value) in keys {
                #expect(try await read(first, key, tags, else: value) == value)
                #expect(try await read(second, key, tags.reversed(), else: 9) == value)
            }
            try await second.invalidate(tag: "x")
            for (key, tags, _) in keys {
                #expect(try await read(first, key, tags, else: 2) == (key == "c" ? 1 : 2))
            }
            #expect(try await second.strings.get("a") == "2")
        }
    }

    @Test("a tag that is created again revives nothing")
    func recreatedTag() async throws {
        try await withClients { client, _ in
            _ = try await read(client, "a", ["x"], else: 1)
            try await client.invalidate(tag: "x")
            _ = try await read(client, "b", ["x"], else: 1)
            #expect(try await read(client, "a", ["x"], else: 2) == 2)
        }
    }

    @Test(
        "a tag invalidates a running computation, also for a later caller",
        arguments: [false, true])
    func tagDuringComputation(waitsForOld: Bool) async throws {
        try await withClients { first, second in
            let old = Gated("old")
            let new = Gated("new")
            func call(_ work: Gated) -> Task<String, any Error> {
                Task {
                    try await first.strings.with(policy: .init(tags: ["x"])).getOrCompute(
                        "k", work.compute)
                }
            }
            let early = call(old)
            await old.starts.count(1)
            try await second.invalidate(tag: "x")
            let late = call(new)
            if waitsForOld { old.gate.add(()) }
            new.gate.add(())
            #expect(try await late.value == "new")
            old.gate.add(())
            #expect(try await early.value == "old")
            #expect(try await second.strings.get("k") == "new")
        }
    }

    @Test(
        "a closure's result is stored just after another client has invalidated its tag",
        arguments: [false, true])
    func recomputedAtOnce(isBatch: Bool) async throws {
        try await withClients { first, second in
            let numbers = first.keyspace(of: Int.self)
            try await numbers.with(tags: ["row"]).set("k", 1)
            try await second.invalidate(tag: "row")
            if isBatch {
                _ = try await numbers.getOrCompute(["k"]) { _, entries in
                    entries["k"] = .init(tags: ["row"])
                    return ["k": 2]
                }
            } else {
                _ = try await numbers.getOrCompute("k") { entry in
                    entry.tags = ["row"]
                    return 2
                }
            }
            #expect(try await numbers.get("k") == 2)
        }
    }

    @Test("a tag invalidates the near cache of another client")
    func tagInNearCache() async throws {
        try await withClients { first, _ in
            var configuration = first.configuration
            configuration.nearCache = GrepvineNearCacheConfiguration(maxBytes: 1 << 20)
            try await withGrepvineClient(configuration) { cached in
                try await until {
                    _ = try await read(cached, "k", ["x"], else: 1)
                    return cached.nearCacheStatistics?.hits ?? 0 >= 6
                }
                try await first.invalidate(tag: "x")
                try await until { try await read(cached, "k", ["x"], else: 2) == 2 }
            }
        }
    }

    @Test("a batch computes what is missing, unreadable or invalidated in one call")
    func batch() async throws {
        try await withClients { client, _ in
            let numbers = client.keyspace("n:", of: Int.self)
            let calls = Journal<[String]>()
            func read(tags: [String]) async throws -> [String: Int] {
                let ids = ["1", "2", "3", "2", "none"]
                return try await numbers.with(policy: .init(tags: tags)).getOrCompute(ids) {
                    missing in
                    calls.add(missing)
                    return missing.reduce(into: ["unasked": 0]) { $0[$1] = Int($1) }
                }
            }
            try await numbers.set("1", 1)
            try await client.strings.set("n:3", "text")
            for tags in [["x"], ["x"], []] {
                #expect(try await read(tags: tags) == ["1": 1, "2": 2, "3": 3])
            }
            #expect(try await numbers.with(policy: .init(tags: ["x"])).getOrCompute("2") { 0 } == 2)
            try await client.invalidate(tag: "x")
            _ = try await read(tags: ["x"])
            let all = ["2", "3", "none"]
            #expect(calls.all == [all, ["none"], ["none"], all])
            #expect(try await numbers.get("unasked") == nil)
        }
    }

    @Test("a batch stores no result whose key has changed (C7)", arguments: [0, 1500])
    func changedInBatch(milliseconds: Int) async throws {
        try await withClients { first, second in
            let keys = ["deleted", "set", "same"]
            let values = try await first.keyspace(of: Int.self).getOrCompute(keys) { missing in
                try await Task.sleep(for: .milliseconds(milliseconds))
                try await second.strings.delete("deleted")
                try await second.strings.set("set", "2")
                return missing.reduce(into: [:]) { $0[$1] = 1 }
            }
            #expect(values.count == 3)
            #expect(try await second.keyspace(of: Int.self).get(keys) == ["set": 2, "same": 1])
        }
    }

    @Test("a batch stores its result although a later one has begun")
    func overlappingBatches() async throws {
        try await withClients { first, second in
            let started = Journal<Void>()
            let gate = Journal<Void>()
            var later: Task<[String: Int], any Error>?
            _ = try await first.keyspace(of: Int.self).getOrCompute(["k"]) { missing in
                try await Task.sleep(for: .milliseconds(600))
                later = Task {
                    try await second.keyspace(of: Int.self).getOrCompute(["k"]) { _ in
                        started.add(())
                        await gate.count(1)
                        return [:]
                    }
                }
                await started.count(1)
                return [missing[0]: 1]
            }
            #expect(try await first.keyspace(of: Int.self).get("k") == 1)
            gate.add(())
            _ = try await later?.value
        }
    }

    @Test("a batch ends its claim to a key that it has not filled", arguments: [false, true])
    func claimOfBatch(fails: Bool) async throws {
        let client = GrepvineClient.inMemory()
        let numbers = client.keyspace(of: Int.self, policy: .init(notFoundTTL: .seconds(600)))
        _ = try await numbers.getOrCompute("known") { nil }
        try await numbers.delete("known")
        _ = try? await numbers.getOrCompute(["new", "known"]) { _ in
            if fails { throw CancellationError() }
            return [:]
        }
        let operations = KeyOperations(client)
        for key in ["new", "known"] as [GrepvineKey] {
            let placeholder = try await operations.execute(AtomicCommand(.inspect), on: key).version
            let look = AtomicCommand(.acquire(holder: 0, ttl: .zero, replacing: nil))
            let marker = PlaceholderClaim.end(of: placeholder).placeholder
            #expect(try await operations.execute(look, on: key).reply == .text("\(marker)"))
        }
        #expect(try await numbers.getOrCompute("known") { Int?.some(1) } == 1)
    }

    @Test("a slow computation takes the lease although its first attempt has met an onlooker")
    func leaseAfterOnlooker() async throws {
        let clock = GrepvineTestClock()
        let client = GrepvineClient.inMemory(clock: clock)
        @Sendable func look(for ttl: Duration) async throws -> CommandReply {
            let look = AtomicCommand(.acquire(holder: 0, ttl: ttl, replacing: nil))
            return try await KeyOperations(client).execute(look, on: "k").reply
        }
        #expect(try await look(for: .milliseconds(1)) == .ok)
        let value = try await client.strings.getOrCompute("k") {
            try await Task.sleep(for: .milliseconds(100))
            clock.advance(by: .milliseconds(1))
            try await until { try await look(for: .zero) != .ok }
            return "v"
        }
        #expect(value == "v")
    }

    @Test("quick computations of two clients run once, although they take no lease")
    func quickComputations() async throws {
        try await withClients { first, second in
            let runs = Journal<Int>()
            for id in 0..<20 {
                @Sendable func read(_ client: GrepvineClient) async throws -> Int {
                    try await client.keyspace(of: Int.self, id: Int.self).getOrCompute(id) {
                        runs.add(id)
                        return id
                    }
                }
                async let other = read(second)
                let values = try await [read(first), other]
                #expect(values == [id, id])
            }
            #expect(runs.all == Array(0..<20))
        }
    }

    @Test("a client that was never run throws, and does not compute")
    func neverRun() async {
        var configuration = GrepvineClientConfiguration(seeds: [FakeCluster.deadAddress()])
        configuration.timeout = .milliseconds(20)
        let strings = GrepvineClient(configuration).strings
        let failures = [
            await thrown { try await strings.getOrCompute("k") { "computed" } },
            await thrown { try await strings.getOrCompute(["k"]) { _ in [:] } },
        ]
        #expect(failures.map { $0?.code } == [.notRunning, .notRunning])
    }

    @Test("a batch is computed while the cluster is down")
    func batchDuringOutage() async throws {
        try await withGrepvineClient(
            GrepvineClientConfiguration(seeds: [FakeCluster.deadAddress()])
        ) {
            client in
            let numbers = client.keyspace(of: Int.self)
            let values = try await numbers.with(policy: .init(tags: ["x"])).getOrCompute(["a"]) {
                [$0[0]: 1]
            }
            #expect(values == ["a": 1])
        }
    }
}
