import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Keyspace scans in a cluster", .long)
    struct Scans {
        @Test("DBSIZE and KEYS miss no key while a killed node rejoins")
        func duringRestart() async throws {
            try await ProcessCluster.run(4) { cluster in
                let redis = try cluster.redis(0)
                let all = try cluster.redis(0)
                try #require(try all.call("CONSISTENCY", "ALL") == .ok)
                for key in 0..<1000 { try #require(try all.call("SET", "k:\(key)", "v") == .ok) }
                for index in [1, 2] {
                    cluster.kill9(index)
                    try await eventually("n1 suspects the killed node") {
                        let members = try await withGrepvineClient(cluster.proxy(0)) {
                            try await $0.memberStatuses()
                        }
                        return members.contains { $0.liveness != .alive }
                    }
                    try cluster.start(index)
                    // Poll from before the peers notice the restart until the node has recovered.
                    try await eventually("the node is ready") { () -> Bool in
                        for _ in 0..<20 { #expect((try? redis.call("DBSIZE"))?.integer == 1000) }
                        #expect((try? redis.call("KEYS", "k:*"))?.elements?.count == 1000)
                        return try cluster.http(index, "/readyz").status == 200
                    }
                    try await cluster.waitReady()
                }
            }
        }
    }
}
