import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("System records")
struct SystemRecordTests {
    private static func cluster(_ configure: (inout NodeConfiguration) -> Void = { _ in }) throws
        -> ThreeNodeCluster
    {
        let cluster = ThreeNodeCluster(owners: 3, zones: ["", "", ""], configure)
        var draft = TopologyDraft(try #require(cluster.nodes[0].topology))
        draft.settings.version = 1
        cluster.install(draft.build())
        return cluster
    }

    /// Sends each request to its node at once, and returns the responses in the same order.
    private func send(_ requests: [(Request, node: Int)], to cluster: ThreeNodeCluster)
        -> [Response]
    {
        defer { for test in cluster.nodes { test.node.effects = [] } }
        for (number, (request, index)) in requests.enumerated() {
            let id = RequestID(session: 99, number: UInt64(number))
            let test = cluster.nodes[index]
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
        }
        _ = cluster.exchange()
        var responses: [(response: Response, number: UInt64)] = []
        for case .reply(let response, let id) in cluster.nodes.flatMap(\.effects) {
            responses.append((response, id.number))
        }
        return responses.sorted { $0.number < $1.number }.map(\.response)
    }

    private func read(_ cluster: ThreeNodeCluster, at node: Int = 0) throws -> StoredEntry? {
        let response = send([(.systemRecord(.read(name: "a")), node)], to: cluster).first
        guard case .entry(let entry) = response else {
            throw GrepvineError.notApplied(.badRequest, "no entry")
        }
        return entry
    }

    private func writing(
        _ text: String?, if version: GrepvineVersion? = nil, ttl: Duration? = nil,
        usesReserve: Bool = false
    ) -> Request {
        .systemRecord(
            .write(
                name: "a", value: text.map { Array($0.utf8) }, ifVersion: version, ttl: ttl,
                usesReserve: usesReserve))
    }

    private func codes(_ responses: [Response]) -> [GrepvineError.Code?] {
        responses.map { if case .failure(let failure) = $0 { failure.code } else { nil } }
    }

    @Test("one of three concurrent writes wins, and its receipt has the version that reads return")
    func compareAndSet() throws {
        let cluster = try Self.cluster()
        var version: GrepvineVersion?
        for round in 1...3 {
            let responses = send(
                (0..<3).map { (writing("\(round)-\($0)", if: version), $0) }, to: cluster)
            #expect(codes(responses).count { $0 == .conflict } == 2)
            let winner = try #require(codes(responses).firstIndex(of: nil))
            let entry = try #require(try read(cluster, at: round % 3))
            #expect(entry.value == Array("\(round)-\(winner)".utf8))
            let receipt = GrepvineWriteReceipt(version: entry.version, acks: 2, owners: 3)
            #expect(responses[winner] == .written(receipt))
            version = entry.version
        }
        #expect(codes(send([(writing(nil, if: version), 1)], to: cluster)) == [nil])
        #expect(try read(cluster) == nil)
    }

    @Test("an expired record is absent, and its version no longer satisfies a condition")
    func expiry() throws {
        let cluster = try Self.cluster()
        _ = send([(writing("x", ttl: .milliseconds(50)), 0)], to: cluster)
        let entry = try #require(try read(cluster))
        #expect(entry.expiry == cluster.nodes[0].now.wall + .milliseconds(50))
        #expect(cluster.nodes.allSatisfy { $0.node.replica.store.statistics.expiringKeys == 0 })
        cluster.advance(.milliseconds(60))
        #expect(try read(cluster) == nil)
        #expect(codes(send([(writing("y", if: entry.version), 0)], to: cluster)) == [.conflict])
        #expect(codes(send([(writing("y"), 0)], to: cluster)) == [nil])
    }

    @Test("clients can neither list, name nor create a system record")
    func invisibility() throws {
        let cluster = try Self.cluster()
        _ = send([(writing("needle"), 0)], to: cluster)
        #expect(cluster.call([["DBSIZE"], ["KEYS", "*"]]).reply == ":0\r\n*0\r\n")
        let key = SystemRecordRequest.read(name: "a").key
        let requests: [Request] = [
            .get(key, nil), .delete(key, nil), .set("k", value: [1], .system, .never, nil),
        ]
        let refusals = codes(send(requests.map { ($0, 0) }, to: cluster))
        #expect(refusals == [.badRequest, .badRequest, .badRequest])
        _ = send([(.atomic("k", AtomicCommand(.writeSystemRecord, "", "", "v")), 0)], to: cluster)
        #expect(cluster.value(of: "k", at: 0) == nil)
        #expect(try read(cluster)?.value == Array("needle".utf8))
    }

    @Test("a record survives eviction, and is not limited by max-value-size")
    func eviction() throws {
        let cluster = try Self.cluster {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .s3fifo
            $0.limits.maxValueSize = 8000
        }
        cluster.advance(.milliseconds(200))
        let text = String(repeating: "s", count: 9000)
        let value = String(repeating: "v", count: 8000)
        _ = send([(writing(text), 0)], to: cluster)
        for key in 0..<1500 { _ = cluster.call([["SET", "k\(key)", value]]) }
        #expect(cluster.value(of: "k0", at: 0) == nil && cluster.value(of: "k1499", at: 0) != nil)
        #expect(try read(cluster)?.value.count == text.count)
    }

    @Test("a full cluster accepts only the writes that may use its reserve")
    func reserve() throws {
        let cluster = try Self.cluster {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .noeviction
        }
        let value = String(repeating: "v", count: 8000)
        try #require(
            (0..<1000).contains {
                cluster.call([["SET", "k\($0)", value]]).reply.hasPrefix("-OOM")
            })
        #expect(codes(send([(writing(value + value), 0)], to: cluster)) == [.overloaded])
        #expect(codes(send([(writing(value, usesReserve: true), 0)], to: cluster)) == [nil])
    }

    @Test(
        "a node creates no more records than its memory limit allows, except from the reserve",
        .long)
    func limit() throws {
        let cluster = try Self.cluster { $0.limits.maxMemory = 4 << 20 }
        let refused = (0...3000).first { number in
            let request = SystemRecordRequest.write(
                name: "r\(number)", value: [1], ifVersion: nil, ttl: .seconds(60))
            return codes(send([(.systemRecord(request), 0)], to: cluster)) == [.overloaded]
        }
        #expect(refused == 2048)
        #expect(codes(send([(writing("x", usesReserve: true), 0)], to: cluster)) == [nil])
    }
}
