import Grepvine
import GrepvineReports
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Node failures in a three-node cluster")
    struct NodeFailures {
        /// A request fails fast if it does not wait for this default timeout of nodes and clients.
        private static let operationTimeout = Duration.seconds(5)

        @Test("a QUORUM write through any node is visible to QUORUM reads on every node")
        func anyNodeServes() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<3).map { try cluster.redis($0) }
                for (writer, redis) in clients.enumerated() {
                    for key in 0..<20 {
                        let set = try redis.call("SET", "key:\(writer):\(key)", "\(writer)-\(key)")
                        try #require(set == .ok)
                        for reader in clients {
                            let value = try reader.call("GET", "key:\(writer):\(key)").text
                            try #require(value == "\(writer)-\(key)")
                        }
                    }
                }
                // Deletes and overwrites are also visible on every node.
                try #require(try clients[0].call("SET", "key:1:0", "new") == .ok)
                try #require(try clients[2].call("DEL", "key:1:1").integer == 1)
                for reader in clients {
                    try #require(try reader.call("GET", "key:1:0").text == "new")
                    try #require(try reader.call("GET", "key:1:1") == .null)
                }
            }
        }

        @Test(
            "after kill -9, QUORUM works, ALL fails fast, and ack counts are accurate (W5)"
        )
        func killed() async throws {
            try await ProcessCluster.run { cluster in
                try await Self.write(cluster, "before", count: 60, acks: 2...3)
                cluster.kill9(2)
                let redis = try cluster.redis(0)
                try await eventually("a QUORUM write after the kill") {
                    try redis.call("SET", "first", "1") == .ok
                }
                // From here on, every QUORUM request must succeed on both nodes.
                for index in 0..<2 {
                    let redis = try cluster.redis(index)
                    for key in 0..<100 {
                        try #require(try redis.call("SET", "after:\(key)", "\(index)") == .ok)
                        try #require(try redis.call("GET", "after:\(key)").text == "\(index)")
                        let old = try redis.call("GET", "before:\(key % 60)").text
                        try #require(old == "before \(key % 60)")
                    }
                    try Self.checkAll(redis, missing: "n3")
                }
                try await Self.write(cluster, "during", count: 40, acks: 2...2, on: [0, 1])
            }
        }

        @Test(
            "a killed node restarts empty and recovers all its data automatically (R5)")
        func recoversAfterRestart() async throws {
            try await ProcessCluster.run { cluster in
                try await Self.write(cluster, "before", count: 200, acks: 2...3)
                let id = try Self.myID(cluster, 2)
                cluster.kill9(2)
                try await eventually("a QUORUM write after the kill") {
                    try cluster.redis(0).call("SET", "first", "1") == .ok
                }
                try await Self.write(cluster, "during", count: 200, acks: 2...2, on: [0, 1])
                try cluster.start(2)
                try await cluster.waitReady([2])
                try #require(try Self.myID(cluster, 2) == id)
                // ALL needs a reply from every owner, so it fails unless n3 has recovered.
                for index in 0..<3 {
                    let redis = try cluster.redis(index)
                    try #require(try redis.call("CONSISTENCY", "ALL") == .ok)
                    for key in 0..<200 {
                        for kind in ["before", "during"] {
                            let value = try redis.call("GET", "\(kind):\(key)")
                            try #require(value.text == "\(kind) \(key)")
                        }
                    }
                }
                // With n1 dead, every quorum depends on the data that n3 recovered.
                cluster.kill9(0)
                try await eventually("a QUORUM read through the restarted node") {
                    try cluster.redis(2).call("GET", "during:0").text == "during 0"
                }
                for key in 0..<200 {
                    let value = try cluster.redis(2).call("GET", "during:\(key)").text
                    try #require(value == "during \(key)")
                }
            }
        }

        @Test("a node paused for two seconds blocks no request and catches up afterwards")
        func paused() async throws {
            try await ProcessCluster.run { cluster in
                try await Self.write(cluster, "before", count: 20, acks: 2...3)
                cluster.pause(1)
                defer { cluster.resume(1) }
                let clock = ContinuousClock()
                let end = clock.now + .seconds(2)
                let redis = try cluster.redis(0)
                var writes = 0
                // A request that waited for the paused node would time out.
                while clock.now < end || writes < 50 {
                    try #require(try redis.call("SET", "paused:\(writes % 50)", "\(writes)") == .ok)
                    let value = try redis.call("GET", "paused:\(writes % 50)").text
                    try #require(value == "\(writes)")
                    writes += 1
                }
                cluster.resume(1)
                for index in 0..<3 {
                    let redis = try cluster.redis(index)
                    try #require(try redis.call("CONSISTENCY", "ALL") == .ok)
                    for key in 0..<50 {
                        let expected = (0..<writes).last { $0 % 50 == key }.map { "\($0)" }
                        try await eventually("n\(index + 1) agrees at ALL") {
                            try redis.call("GET", "paused:\(key)").text == expected
                        }
                    }
                }
            }
        }

        @Test("retrying a write with an unknown outcome applies it only once (W4)")
        func retried() async throws {
            try await ProcessCluster.run { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    // On a busy machine the client may time out before the node's error arrives.
                    let failure = try await eventually("the node reports a timeout") {
                        () async throws -> GrepvineError? in
                        _ = try await client.bytes.with(consistency: .all).set("probe", [0])
                        for index in [1, 2] { cluster.pause(index) }
                        defer { for index in [1, 2] { cluster.resume(index) } }
                        let failure = await #expect(throws: GrepvineError.self) {
                            try await client.bytes.with(consistency: .quorum, timeout: .seconds(1))
                                .set("k", [1])
                        }
                        return failure?.version == nil ? nil : failure
                    }
                    #expect(!failure.isDefinite)
                    let version = try #require(failure.version)
                    #expect(failure.message.contains("\(version)"))
                    let retry: @Sendable () async throws -> GrepvineWriteReceipt = {
                        try await client.bytes.with(consistency: .all).set(
                            "k", [1], retrying: version)
                    }
                    try await eventually("the retry reaches all owners") {
                        let receipt = try? await retry()
                        return receipt?.version == version && receipt?.acks == 3
                    }
                    let newer = try await client.bytes.with(consistency: .all).set("k", [2])
                    #expect(newer.version > version)
                    // The retry keeps its original version, so it does not overwrite the newer
                    // write.
                    #expect(try await retry().version == version)
                    #expect(try await client.bytes.with(consistency: .all).get("k") == [2])
                }
            }
        }

        @Test("with two of three nodes dead, QUORUM fails fast with a definite error (W4)")
        func twoNodesDead() async throws {
            try await ProcessCluster.run { cluster in
                cluster.kill9(1)
                cluster.kill9(2)
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    try await eventually("the surviving node declares both peers dead") {
                        let seen = try await client.members()
                        return seen.count { $0.liveness == "dead" } == 2
                    }
                    let failure = await #expect(throws: GrepvineError.self) {
                        try await client.strings.with(consistency: .quorum).set("k", "v")
                    }
                    // A write that waited for its deadline would fail as an indefinite timeout.
                    #expect(failure?.code == .unavailable)
                    #expect(failure?.isDefinite == true)
                    #expect(failure?.message.contains("n2") == true)
                    #expect(failure?.message.contains("n3") == true)
                    let receipt = try await client.strings.with(consistency: .one).set("k", "v")
                    #expect(receipt.acks == 1)
                    #expect(receipt.owners == 3)
                }
            }
        }

        /// Writes through several nodes and checks the owner and ack counts of each receipt.
        private static func write(
            _ cluster: ProcessCluster, _ kind: String, count: Int, acks: ClosedRange<Int>,
            on indices: [Int] = [0, 1, 2]
        ) async throws {
            for index in indices {
                try await withGrepvineClient(cluster.proxy(index)) { client in
                    for key in 0..<count where key % indices.count == indices.firstIndex(of: index)
                    {
                        let receipt = try await client.strings.with(consistency: .quorum).set(
                            "\(kind):\(key)", "\(kind) \(key)")
                        try #require(receipt.owners == 3)
                        try #require(acks.contains(receipt.acks))
                    }
                }
            }
        }

        /// Checks that reads and writes at ALL fail fast and name the missing owner.
        private static func checkAll(_ redis: RedisTestClient, missing name: String) throws {
            let clock = ContinuousClock()
            try #require(try redis.call("CONSISTENCY", "ALL") == .ok)
            for command in [["SET", "k", "v"], ["GET", "after:1"], ["DEL", "after:1"]] {
                let started = clock.now
                let reply = try redis.call(command)
                try #require(clock.now - started < operationTimeout)
                try #require(reply.isError)
                try #require(reply.text?.contains(name) == true, "\(reply)")
            }
            try #require(try redis.call("CONSISTENCY", "QUORUM") == .ok)
        }

        private static func myID(_ cluster: ProcessCluster, _ index: Int) throws -> String? {
            try cluster.redis(index).call("CLUSTER", "MYID").text
        }
    }
}
