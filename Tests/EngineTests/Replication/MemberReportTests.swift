import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Members whose settings differ, in a cluster without cluster settings")
struct MemberSettingsTests {
    /// Returns three nodes that have exchanged their reports.
    private static func cluster(
        _ configure: (_ index: Int, inout NodeConfiguration) -> Void
    ) -> ThreeNodeCluster {
        var index = 0
        let cluster = ThreeNodeCluster {
            configure(index, &$0)
            index += 1
        }
        for _ in 0..<2 {
            cluster.advance(.milliseconds(100))
            _ = cluster.exchange()
        }
        return cluster
    }

    private static func problems(_ cluster: ThreeNodeCluster) -> [String?] {
        cluster.nodes.map { SettingsComparison($0.node.context)?.problem }
    }

    @Test("a small node that evicts deletes nothing, and its health names the setting (E1)")
    func smallNode() {
        for policy in NodeEviction.allCases {
            let cluster = Self.cluster { index, node in
                node.limits.eviction = index == 2 ? .s3fifo : policy
                if index == 2 { node.limits.maxMemory = 1 << 20 }
            }
            let value = String(repeating: "x", count: 10_000)
            for key in 0..<150 {
                #expect(cluster.call([["SET", "k\(key)", value]]).reply == "+OK\r\n")
            }
            #expect((0..<150).allSatisfy { cluster.value(of: "k\($0)", at: 0) == value })
            let problem = cluster.nodes[2].node.health.problem
            let setting = policy == .s3fifo ? "--max-memory" : "--eviction"
            #expect(problem?.hasPrefix(setting) == true)
            #expect(Self.problems(cluster).prefix(2) == [nil, nil])
        }
    }

    @Test(
        "eviction needs the same policy everywhere and a majority with no more room (E1)",
        arguments: [
            ([4, 4, 4], [true, true, true]), ([8, 4, 4], [true, true, true]),
            ([8, 8, 4], [true, true, false]), ([64, 64, 60], [true, true, true]),
            ([4, 4, 0], [false, false, false]),
        ])
    func consent(megabytes: [Int], evicts: [Bool]) {
        // A limit of 0 stands for the default limit and policy.
        let cluster = Self.cluster { index, node in
            guard megabytes[index] > 0 else { return }
            node.limits.eviction = .s3fifo
            node.limits.maxMemory = megabytes[index] << 20
        }
        for index in 0..<3 where megabytes[index] > 0 {
            let mode = cluster.nodes[index].node.store.evictionMode
            #expect(mode == (evicts[index] ? .evicting : .paused))
        }
    }

    @Test("nodes that may not evict reject a transaction for which they have no memory")
    func transactionWithoutEviction() {
        let cluster = Self.cluster { index, node in
            node.limits.eviction = index == 2 ? .noeviction : .s3fifo
            node.limits.maxMemory = 1 << 20
        }
        let value = String(repeating: "x", count: 10_000)
        let replies = (0..<60).map {
            cluster.call([["MSET", "a\($0)", value, "b\($0)", value]]).reply
        }
        #expect(replies.first == "+OK\r\n")
        #expect(replies.last?.hasPrefix("-OOM") == true)
        #expect(replies.last?.contains("nothing was written") == true)
    }

    @Test("a proposer with a low value limit does not reject the other members' commands")
    func valueSize() {
        let cluster = Self.cluster { index, node in
            if index == 1 { node.limits.maxValueSize = 100 }
        }
        let value = String(repeating: "x", count: 1000)
        let reply = cluster.call([["APPEND", "k", value]]).reply
        #expect(reply == ":1000\r\n")
        let limits = cluster.nodes.map { $0.node.context.clusterMaxValueSize }
        let usual = 8 << 20
        #expect(limits == [usual, usual, usual])
        #expect(
            Self.problems(cluster) == [nil, "--max-value-size is 100 bytes, unlike on n1, n3", nil])
    }

    @Test("a new boot at another address cannot connect until the member is suspected (S1)")
    func duplicateHello() {
        let test = TestNode()
        let peer = NodeID(high: 2, low: 1)
        func isAccepted(boot: UInt64, at host: String) -> Bool {
            var hello = HandshakeHello(
                role: .node, cluster: "grepvine", node: peer, bootEpoch: boot, name: "n2")
            hello.clusterID = test.node.topology?.clusterID
            hello.address = GrepvineAddress(host: host, port: 1)
            return (try? test.node.handleHello(hello, from: "test").get()) != nil
        }
        let first = MembershipUpdate(
            id: peer, name: "n2", address: GrepvineAddress(host: "a", port: 1),
            state: MemberState(bootEpoch: 1, incarnation: 0, liveness: .alive))
        test.node.context.updateGossip { $0.restoreMembers([first], now: $1) }
        test.node.context.updatePeers()
        test.node.handle(.linkUp(peer), at: test.now)
        #expect(!isAccepted(boot: 3, at: "b"))
        #expect(isAccepted(boot: 2, at: "a"))
        test.node.handle(.linkDown(peer), at: test.now)
        #expect(!isAccepted(boot: 3, at: "b"))
        test.advance(.seconds(1))
        #expect(isAccepted(boot: 3, at: "b"))
        let followed = test.node.gossip.member(peer)?.address.host
        #expect(followed == "b")
    }

    @Test("a member accepts connections only from nodes of its own cluster (P5)")
    func secondCluster() {
        let test = TestNode()
        func refusal(of clusterID: NodeID?) -> GrepvineError.Code? {
            let hello = HandshakeHello(
                role: .node, cluster: "grepvine", clusterID: clusterID,
                node: NodeID(high: 2, low: 1), name: "n2")
            guard case .failure(let error) = test.node.handleHello(hello, from: "test") else {
                return nil
            }
            return error.code
        }
        #expect(refusal(of: NodeID(high: 8, low: 8)) == .wrongCluster)
        #expect(refusal(of: nil) == .notReady)
        #expect(refusal(of: test.node.topology?.clusterID) == nil)
    }
}

@Suite("Progress markers")
struct ProgressMarkerTests {
    private static let peer = NodeID(high: 2, low: 1)
    private static let clock = HybridTimestamp(rawValue: 1)

    /// The markers of a node in boot 20 whose log ended at marker (10, 5).
    private static func restarted() throws -> ProgressMarkers {
        let markers = ProgressMarkers()
        markers.restore(ProgressMarker(boot: 10, sequence: 5), of: peer, isOwn: true)
        markers.trustLog()
        let next = try #require(markers.next(bootEpoch: 20, clock: clock, isPersistent: true))
        markers.advance(to: next, clock: clock)
        return markers
    }

    @Test(
        "a log is an old copy if a peer remembers a later marker of another boot (D2)",
        arguments: [
            (10, 4, false), (10, 5, false), (10, 6, true), (15, 0, true), (20, 0, false),
            (30, 0, true),
        ] as [(UInt64, UInt64, Bool)])
    func detection(boot: UInt64, sequence: UInt64, isOld: Bool) throws {
        let markers = try Self.restarted()
        let revealed = markers.revealsOldCopy(ProgressMarker(boot: boot, sequence: sequence))
        #expect(revealed == isOld)
    }

    @Test("a peer keeps its evidence until the node has given up the old log (D2)")
    func evidence() {
        let markers = ProgressMarkers()
        let evidence = ProgressMarker(boot: 10, sequence: 9)
        let current = ProgressMarker(boot: 20)
        markers.record(evidence, of: Self.peer, startedFrom: nil)
        markers.record(current, of: Self.peer, startedFrom: ProgressMarker(boot: 10, sequence: 5))
        #expect(markers.peers[Self.peer] == evidence)
        markers.record(current, of: Self.peer, startedFrom: nil)
        #expect(markers.peers[Self.peer] == current)
    }

    @Test("an idle node logs no further markers")
    func idle() throws {
        let markers = try Self.restarted()
        #expect(markers.next(bootEpoch: 20, clock: Self.clock, isPersistent: true) == nil)
        let next = markers.next(
            bootEpoch: 20, clock: HybridTimestamp(rawValue: 2), isPersistent: true)
        #expect(next == ProgressMarker(boot: 20, sequence: 1))
    }

    @Test("a report survives encoding, and a truncated one is rejected")
    func encoding() {
        let marker = ProgressMarker(boot: 3, sequence: 4)
        let report = MemberReport(
            settings: MemberSettings(NodeConfiguration()), isInSync: true,
            knowsNonEvictingMember: true, marker: marker, startedFrom: ProgressMarker(boot: 2))
        let message = MemberReportMessage(report: report, markers: [Self.peer: marker])
        let bytes = message.encoded()
        #expect(bytes.withUnsafeBytes { MemberReportMessage(decoding: $0.bytes) } == message)
        #expect(bytes.dropLast().withUnsafeBytes { MemberReportMessage(decoding: $0.bytes) } == nil)
        var withFlags = message
        withFlags.report.flagValues = NodeConfiguration().clusterValues
        withFlags.report.isDiskFull = true
        withFlags.report.hasSpilledValues = true
        let decoded = withFlags.encoded().withUnsafeBytes {
            MemberReportMessage(decoding: $0.bytes)
        }
        #expect(decoded == withFlags)
    }
}
