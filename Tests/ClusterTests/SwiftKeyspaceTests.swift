import Grepvine
import Synchronization
import TestSupport
import Testing

extension ClusterTests {
    /// Uses the client's default settings, unless a test says otherwise.
    @Suite("A keyspace under pressure", .long, .timeLimit(.minutes(10)))
    struct SwiftKeyspace {
        private struct Product: Codable, Equatable {
            var name: String
        }

        private static let lamp = Product(name: "Lamp")

        private func withProducts(
            arguments: [String] = [],
            _ body: (GrepvineKeyspace<Int, Product>, GrepvineClient, ProcessCluster) async throws ->
                Void
        ) async throws {
            try await ProcessCluster.run(arguments: arguments) { cluster in
                try await withGrepvineClient(.init(seeds: [cluster.plans[0].address])) { client in
                    for plan in cluster.plans { _ = try await client.members(of: plan.address) }
                    let products = client.keyspace("product:", of: Product.self, id: Int.self)
                    // The client now has the topology, and no longer needs its seed.
                    _ = try await products.get(0)
                    try await body(products, client, cluster)
                }
            }
        }

        private func concurrently(
            _ count: Int, _ call: @escaping @Sendable (Int) async throws -> Void
        ) async throws {
            try await withThrowingDiscardingTaskGroup { group in
                for number in 0..<count { group.addTask { try await call(number) } }
            }
        }

        private func pauseFirstNode(of cluster: ProcessCluster) async throws {
            cluster.pause(0)
            try await eventually("the node has stopped") { try cluster.process(0).isStopped }
        }

        @Test("a peak of 10,000 calls for cached values computes none of them")
        func burst() async throws {
            try await withProducts { products, _, _ in
                let products = products.with(
                    timeout: harnessTimeout, policy: .init(tags: ["prices"]))
                try await eventually("all values are cached") { () -> Bool in
                    _ = try await products.getOrCompute(0..<10_000) { ids in
                        Dictionary(uniqueKeysWithValues: ids.map { ($0, Self.lamp) })
                    }
                    return try await products.get(0..<10_000).count == 10_000
                }
                let runs = Atomic(0)
                for _ in 0..<3 {
                    try await concurrently(10_000) { id in
                        _ = try await products.getOrCompute(id) {
                            runs.add(1, ordering: .relaxed)
                            return Self.lamp
                        }
                    }
                }
                #expect(runs.load(ordering: .relaxed) == 0)
            }
        }

        @Test("free leases are acquired while one node of three hangs, and are free afterwards")
        func leases() async throws {
            try await withProducts { _, client, cluster in
                try await pauseFirstNode(of: cluster)
                try await concurrently(30) { number in
                    try await client.withLease("job:\(number)", ttl: .seconds(3600)) { _ in }
                }
                cluster.resume(0)
                _ = try await client.members(of: cluster.plans[0].address)
                try await concurrently(30) { try await client.withLease("job:\($0)") { _ in } }
            }
        }

        @Test("deletes succeed while one node of three hangs")
        func deletes() async throws {
            try await withProducts { products, _, cluster in
                for id in 0..<30 { _ = try await products.getOrCompute(id) { Self.lamp } }
                try await pauseFirstNode(of: cluster)
                try await concurrently(30) { try await products.delete($0) }
                #expect(try await products.get(0..<30).isEmpty)
                cluster.resume(0)
                let everywhere = products.with(consistency: .all)
                try await eventually("all owners answer") {
                    try await everywhere.get(0..<30).isEmpty
                }
            }
        }

        @Test("deletes that wait for capacity are not sent to a node that is known to hang")
        func queuedDeletes() async throws {
            try await withProducts { products, _, cluster in
                try await pauseFirstNode(of: cluster)
                let products = products.with(timeout: .seconds(30))
                try await concurrently(3000) { try await products.delete($0) }
            }
        }

        @Test("a direct delete of an absent key keeps its computation from being stored (C7)")
        func deleteDuringComputation() async throws {
            try await withProducts { products, _, _ in
                for id in 0..<30 {
                    _ = try await products.getOrCompute(id) {
                        try await products.delete(id)
                        return Self.lamp
                    }
                }
                #expect(try await products.get(0..<30).isEmpty)
            }
        }

        @Test("a typed reader of the feed goes on after values that a full cache has evicted")
        func evictedValues() async throws {
            // Compressed products would stay in an open segment, which the pages never fill.
            let arguments = [
                "--max-memory", "16m", "--eviction", "s3fifo", "--value-compression", "off",
            ]
            try await withProducts(arguments: arguments) { products, client, _ in
                var start = GrepvineFeedStart.now
                for try await case .checkpoint(let cursor, _, _) in products.changes() {
                    start = .cursor(cursor)
                    break
                }
                var random = SeededGenerator(testSeed: 1)
                let noise = (0..<257 * 4096).map { _ in UInt8.random(in: 0...255, using: &random) }
                let product = Product(name: "\(noise.prefix(300))")
                for id in 0..<100 { try await products.set(id, product) }
                for round in 0..<40 {
                    let keys = (0..<256).map { "page:\(round):\($0)" }
                    let pages = keys.indices.map { Array(noise[($0 * 4096)...].prefix(8192)) }
                    _ = try await client.bytes.set(
                        Dictionary(uniqueKeysWithValues: zip(keys, pages)))
                    _ = try await client.bytes.get(keys)
                }
                var evicted = 0
                for try await event in products.changes(from: start) {
                    if case .checkpoint(_, true, _) = event { break }
                    guard case .update(let change) = event, change.kind == .set else { continue }
                    if try products.value(of: change) == nil { evicted += 1 }
                }
                #expect(evicted > 0)
            }
        }
    }
}
