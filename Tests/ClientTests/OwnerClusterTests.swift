import GrepvineClient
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
            try await client.set("warm", [1], consistency: .all)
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
                let receipt = try await client.set(
                    GrepvineKey("key-\(number)"), "value \(number)", consistency: level)
                #expect(receipt.owners == 3 && receipt.acks >= (level == .all ? 3 : 2))
                #expect(receipt.version > last)
                last = receipt.version
                origins.insert(receipt.version.origin)
            }
            // All versions have the same origin, so the client coordinated every write.
            #expect(origins.count == 1)
            let other = GrepvineClientConfiguration(proxy: cluster.servers[2].address)
            try await withClient(other) { proxied in
                for number in 0..<60 {
                    let key = GrepvineKey("key-\(number)")
                    let mine = try await client.get(key, consistency: .quorum)
                    let theirs = try await proxied.get(key, consistency: .quorum)
                    #expect(mine?.text == "value \(number)")
                    #expect(mine == theirs)
                }
                // Versions assigned by a node and by the client each supersede the other's earlier
                // ones.
                let above = try await proxied.set("key-1", "again", consistency: .quorum)
                #expect(above.version > last)
                let once = try await client.set("key-1", "and again", consistency: .quorum)
                #expect(once.version > above.version)
                let text = try await proxied.get("key-1", consistency: .quorum)?.text
                #expect(text == "and again")
            }
            let none = try await client.get("none", consistency: .all)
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
                try await client.set(
                    key, value, expiration: number % 6 == 3 ? past : .never, consistency: .all)
                if number % 6 == 4 { try await client.delete(key, consistency: .all) }
                if number % 6 < 3 { expected[key] = value }
            }
            for level in [GrepvineConsistency.one, .quorum, .all] {
                let found = try await client.get(keys, consistency: level, timeout: .seconds(60))
                #expect(keys.filter { found[$0]?.value != expected[$0] } == [])
            }
        }
    }

    @Test("a client cannot store a root record, a chunk or another internal record")
    func reservedTypes() async throws {
        try await withCluster(maxValueSize: 1 << 20) { client, _ in
            for type in [
                GrepvineContentType.chunkedHash, .chunkedList, .chunk, .commit, .metadataRecord,
            ] {
                // These take the three paths: through a node, batched and unbatched to the owners.
                for (level, size) in [
                    (GrepvineConsistency.one, 1), (.quorum, 1), (.quorum, 200_000),
                ] {
                    let value = [UInt8](repeating: 9, count: size)
                    let failure = await thrown {
                        try await client.set("forged", value, contentType: type, consistency: level)
                    }
                    #expect(failure?.code == .badRequest)
                }
            }
            let entry = try await client.get("forged", consistency: .all)
            #expect(entry == nil)
        }
    }

    @Test("an oversized value is rejected with the limit, and nothing is written")
    func tooLarge() async throws {
        try await withCluster { client, _ in
            let value = [UInt8](repeating: 1, count: 1001)
            let failure = await thrown {
                try await client.set("large", value, consistency: .quorum)
            }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains("1000") == true)
            let entry = try await client.get("large", consistency: .quorum)
            #expect(entry == nil)
        }
    }

    @Test("QUORUM reads and writes continue with one node stopped")
    func oneStopped() async throws {
        try await withCluster { client, cluster in
            for number in 0..<30 {
                try await client.set(
                    GrepvineKey("key-\(number)"), "old \(number)", consistency: .all)
            }
            try await cluster.stop(1)
            for number in 0..<30 {
                let key = GrepvineKey("key-\(number)")
                let old = try await client.get(key, consistency: .quorum)?.text
                #expect(old == "old \(number)")
                let receipt = try await client.set(key, "new \(number)", consistency: .quorum)
                #expect(receipt.acks == 2 && receipt.owners == 3)
                let new = try await client.get(key, consistency: .quorum)?.text
                #expect(new == "new \(number)")
            }
        }
    }
}
