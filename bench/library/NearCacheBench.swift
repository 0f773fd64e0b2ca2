import Grepvine

/// Measures a client with a near cache and one without, on a cluster in other processes.
struct NearCacheBench {
    private static let writes = 2000
    private static let timeout = Duration.seconds(10)

    let seeds: [GrepvineAddress]

    /// Compares a hit with a direct QUORUM read.
    func measureHits() async throws {
        try await withClients { cached, plain in
            let misses = try statistics(of: cached).misses
            let near = cached.bytes
            let quorum = plain.bytes.with(consistency: .quorum)
            try await TimedCall.compare(
                TimedCall(name: "hit", callsPerRound: 10_000) {
                    try await LibraryBench.read($0, near)
                },
                TimedCall(name: "quorum-get", callsPerRound: 200) {
                    try await LibraryBench.read($0, quorum)
                })
            let missed = try statistics(of: cached).misses - misses
            guard missed <= LibraryBench.keys.count else {
                throw LibraryBench.Failure("\(missed) reads missed the near cache")
            }
        }
    }

    /// Measures the time from the start of one client's write until the other client, which had the
    /// key in its near cache, has read the new value.
    func measureInvalidations() async throws {
        try await withClients { cached, plain in
            var delays: [Duration] = []
            for number in 0..<Self.writes {
                let key = LibraryBench.keys[number % LibraryBench.keys.count]
                try await fill(cached, with: key)
                // The pause keeps the writes out of step with the nodes' timers.
                try await Task.sleep(for: .microseconds(Int.random(in: 0...4000)))
                let start = ContinuousClock.now
                let text = "\(number)"
                async let receipt = plain.strings.with(consistency: .quorum).set(key, text)
                try await poll("\(key) has changed") { try await cached.strings.get(key) == text }
                delays.append(start.duration(to: .now))
                _ = try await receipt
            }
            delays.sort()
            LibraryBench.report("invalidation-p50", delays[delays.count / 2])
            LibraryBench.report("invalidation-p99", delays[delays.count * 99 / 100])
        }
    }

    /// Runs `body` once the first client has all keys in its near cache.
    private func withClients(
        _ body: (_ cached: GrepvineClient, _ plain: GrepvineClient) async throws -> Void
    ) async throws {
        var configuration = GrepvineClientConfiguration(seeds: seeds)
        configuration.nearCache = GrepvineNearCacheConfiguration()
        try await withGrepvineClient(GrepvineClientConfiguration(seeds: seeds)) { plain in
            try await LibraryBench.load(plain)
            try await withGrepvineClient(configuration) { cached in
                for key in LibraryBench.keys { try await fill(cached, with: key) }
                try await body(cached, plain)
            }
        }
    }

    /// Reads a key until the read is a hit.
    private func fill(_ client: GrepvineClient, with key: String) async throws {
        let hits = try statistics(of: client).hits
        try await poll("\(key) is cached") {
            _ = try await client.bytes.get(key)
            return try statistics(of: client).hits > hits
        }
    }

    private func statistics(of client: GrepvineClient) throws -> GrepvineNearCacheStatistics {
        guard let statistics = client.nearCacheStatistics else {
            throw LibraryBench.Failure("the client has no near cache")
        }
        return statistics
    }

    /// Waits for a condition. It sleeps between attempts, because the clients share one core.
    private func poll(_ name: String, until condition: () async throws -> Bool) async throws {
        let deadline = ContinuousClock.now + Self.timeout
        while try await !condition() {
            guard ContinuousClock.now < deadline else {
                throw LibraryBench.Failure("timed out waiting until \(name)")
            }
            try await Task.sleep(for: .microseconds(50))
        }
    }
}
