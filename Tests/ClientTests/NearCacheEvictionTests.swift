import Grepvine
import GrepvineDistCore
import GrepvineEngine
import GrepvineServer
import GrepvineTesting
import Synchronization
import TestSupport
import Testing

@Suite("A near cache in front of a full cache (E2)", .timeLimit(.minutes(5)))
struct NearCacheEvictionTests {
    @Test("the nodes keep a tag that only the near cache answers", .long)
    func tag() async throws {
        try await withTestCluster(nodes: 3) {
            $0.node.limits.maxMemory = 16 << 20
            $0.node.limits.eviction = .s3fifo
        } body: { cluster in
            let others = try cluster.makeClient { $0.timeout = .seconds(60) }
            let web = try cluster.makeClient {
                $0.timeout = .seconds(60)
                // The tag fits and the values do not. It stays cached however slow the test is.
                $0.nearCache = .init(maxBytes: 64 << 10, maxStaleness: .seconds(600))
            }
            let policy = GrepvineComputePolicy(tags: ["prices"])
            let runs = Atomic(0)
            var random = SeededGenerator(testSeed: 1)
            let noise = (0..<257 * 4096).map { _ in UInt8.random(in: 0...255, using: &random) }
            // The other traffic turns the cache over several times.
            for round in 0..<50 {
                for id in 0..<10 {
                    _ = try await web.strings.with(policy: policy).getOrCompute("product:\(id)") {
                        runs.add(1, ordering: .relaxed)
                        return String(repeating: "lamp", count: 200)
                    }
                }
                // A single value may be evicted, but the loss of the tag would cost all of them.
                #expect((runs.exchange(0, ordering: .relaxed) == 10) == (round == 0))
                let keys = (0..<256).map { "page:\(round):\($0)" }
                let pages = keys.indices.map { Array(noise[($0 * 4096)...].prefix(8192)) }
                _ = try await others.bytes.set(Dictionary(uniqueKeysWithValues: zip(keys, pages)))
                _ = try await others.bytes.get(keys)
            }
            #expect(try #require(web.nearCacheStatistics).hits > 0)
        }
    }
}
