import Grepvine
import GrepvineTesting
import GrepvineTransport
import TestSupport
import Testing

/// Tests client-side coordination against three real in-process nodes on ephemeral ports.
@Suite("Fan-out to real nodes", .long, .timeLimit(.minutes(5)))
struct OwnerClusterTests {
    /// Runs `body` with a client that is connected to all three nodes.
    private func withCluster(
        maxValueSize: Int = 1000, _ body: (GrepvineClient, GrepvineTestCluster) async throws -> Void
    ) async throws {
        try await withTestCluster {
            $0.node.limits.maxValueSize = maxValueSize
        } body: {
            let client = try $0.makeClient { $0.ownerTimeout = .seconds(2) }
            try await client.bytes.with(consistency: .all).set("warm", [1])
            for address in $0.addresses { _ = try await client.settings(of: address) }
            try await body(client, $0)
        }
    }

    @Test("a write at QUORUM or ALL is visible to the writer and to other clients")
    func roundTrip() async throws {
        try await withCluster { client, cluster in
            var origins: Set<UInt64> = []
            var last = GrepvineVersion.zero
            for number in 0..<60 {
                let level: GrepvineConsistency = number % 2 == 0 ? .quorum : .all
                let receipt = try await client.strings.with(consistency: level).set(
                    "key-\(number)", "value \(number)")
                #expect(receipt.owners == 3 && receipt.acks >= (level == .all ? 3 : 2))
                #expect(receipt.version > last)
                last = receipt.version
                origins.insert(receipt.version.origin)
            }
            // All versions have the same origin, so the client coordinated every write.
            #expect(origins.count == 1)
            let other = GrepvineClientConfiguration(proxy: cluster.servers[2].address)
            try await withGrepvineClient(other) { proxied in
                for number in 0..<60 {
                    let key = GrepvineKey("key-\(number)")
                    let mine = try await client.stringsByKey.with(consistency: .quorum).entry(key)
                    let theirs = try await proxied.stringsByKey.with(consistency: .quorum).entry(
                        key)
                    #expect(mine?.value == "value \(number)")
                    #expect(mine == theirs)
                }
                // Versions assigned by a node and by the client each supersede the other's earlier
                // ones.
                let above = try await proxied.strings.with(consistency: .quorum).set(
                    "key-1", "again")
                #expect(above.version > last)
                let once = try await client.strings.with(consistency: .quorum).set(
                    "key-1", "and again")
                #expect(once.version > above.version)
                let text = try await proxied.strings.with(consistency: .quorum).get("key-1")
                #expect(text == "and again")
            }
            let none = try await client.strings.with(consistency: .all).get("none")
            #expect(none == nil)
        }
    }

    @Test("batched reads of small, large, deleted, expired and absent keys are each correct")
    func mixed() async throws {
        try await withCluster(maxValueSize: 1 << 20) { client, _ in
            let keys = (0..<150).map { GrepvineKey("key-\($0)") }
            var expected: [GrepvineKey: [UInt8]] = [:]
            for (number, key) in keys.enumerated() where number % 6 != 5 {
                let size = [10, 60_000, 300_000, 10, 10][number % 6]
                let value = [UInt8](repeating: UInt8(number), count: size)
                let past = GrepvineExpiration.at(SystemClock.wall() + .seconds(-10))
                try await client.allKeys.with(consistency: .all).set(
                    key, value, expiration: number % 6 == 3 ? past : .never)
                if number % 6 == 4 {
                    try await client.stringsByKey.with(consistency: .all).delete(key)
                }
                if number % 6 < 3 { expected[key] = value }
            }
            for level in [GrepvineConsistency.one, .quorum, .all] {
                let found = try await client.allKeys.with(consistency: level, timeout: .seconds(60))
                    .get(keys)
                #expect(keys.filter { found[$0] != expected[$0] } == [])
            }
        }
    }

    @Test("a client cannot store a root record, a chunk or another internal record")
    func reservedTypes() async throws {
        try await withCluster(maxValueSize: 1 << 20) { client, _ in
            for type in [
                GrepvineContentType.chunkedHash, .chunkedList, .chunk, .commit, .metadataRecord,
                .tag,
            ] {
                let forger = client.keyspace(of: [UInt8].self, contentType: type)
                // These take the three paths: through a node, batched and unbatched to the owners.
                for (level, size) in [
                    (GrepvineConsistency.one, 1), (.quorum, 1), (.quorum, 200_000),
                ] {
                    let value = [UInt8](repeating: 9, count: size)
                    let failure = await thrown {
                        try await forger.with(consistency: level).set("forged", value)
                    }
                    #expect(failure?.code == .badRequest)
                }
            }
            let entry = try await client.bytes.with(consistency: .all).get("forged")
            #expect(entry == nil)
        }
    }

    @Test("an oversized value is rejected with the limit, and nothing is written")
    func tooLarge() async throws {
        try await withCluster { client, _ in
            let value = [UInt8](repeating: 1, count: 1001)
            let failure = await thrown {
                try await client.bytes.with(consistency: .quorum).set("large", value)
            }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains("1000") == true)
            let entry = try await client.strings.with(consistency: .quorum).get("large")
            #expect(entry == nil)
        }
    }

    @Test("QUORUM reads and writes continue with one node stopped")
    func oneStopped() async throws {
        try await withCluster { client, cluster in
            for number in 0..<30 {
                try await client.strings.with(consistency: .all).set(
                    "key-\(number)", "old \(number)")
            }
            try await cluster.stop(1)
            for number in 0..<30 {
                let key = GrepvineKey("key-\(number)")
                let old = try await client.stringsByKey.with(consistency: .quorum).get(key)
                #expect(old == "old \(number)")
                let receipt = try await client.stringsByKey.with(consistency: .quorum).set(
                    key, "new \(number)")
                #expect(receipt.acks == 2 && receipt.owners == 3)
                let new = try await client.stringsByKey.with(consistency: .quorum).get(key)
                #expect(new == "new \(number)")
            }
        }
    }
}
