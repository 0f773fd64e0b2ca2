import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Keyspace scans in a cluster")
    struct Scans {
        @Test("DBSIZE and KEYS miss no key while a killed node rejoins")
        func duringRestart() async throws {
            try await ProcessCluster.run(4) { cluster in
                let redis = try cluster.redis(0, timeout: .seconds(20))
                for key in 0..<1000 { try #require(try redis.call("SET", "k:\(key)", "v") == .ok) }
                for index in [1, 2] {
                    cluster.kill9(index)
                    try await Task.sleep(for: .seconds(1))
                    try cluster.start(index)
                    // Poll from before the peers notice the restart until the node has recovered.
                    let end = ContinuousClock.now + .milliseconds(1500)
                    while ContinuousClock.now < end {
                        try #require(try redis.call("DBSIZE").integer == 1000)
                    }
                    try #require(try redis.call("KEYS", "k:*").elements?.count == 1000)
                    try await cluster.waitReady()
                }
            }
        }
    }
}
