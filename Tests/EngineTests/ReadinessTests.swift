import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Readiness and diagnostics")
struct ReadinessTests {
    private static let seed = GrepvineAddress(host: "127.0.0.1", port: 1)

    @Test("a waiting node diagnoses its seeds every 30 seconds and logs the result")
    func seeds() {
        let test = TestNode {
            $0.seeds = [Self.seed]
            $0.expectedNodes = 3
        }
        func diagnoses() -> Int {
            test.effects.count { if case .diagnoseSeeds([Self.seed]) = $0 { true } else { false } }
        }
        test.advance(.seconds(9))
        #expect(diagnoses() == 0)
        test.advance(.seconds(62))
        #expect(diagnoses() == 3)
        test.node.effects = []
        let finding = SeedDiagnosis(seed: Self.seed, text: "connection refused")
        test.node.handle(.seedsDiagnosed([finding]), at: test.now)
        let event = Self.logged(test).first
        #expect(event?.level == .warning)
        #expect(event?.name == "seeds-unreachable")
        #expect(event?.fields.last == .init(name: "127.0.0.1:1", value: "connection refused"))
        #expect(test.notReadyReason?.contains("127.0.0.1:1: connection refused") == true)
    }

    @Test(
        "a member is ready while it reaches a majority of the owners",
        arguments: [2, 3, 5])
    func quorum(_ count: Int) throws {
        let test = try Self.member(of: count, bootEpoch: 7)
        let majority = count / 2 + 1
        for number in 2...count {
            #expect(
                test.notReadyReason?.contains("reaches \(number - 1) of the \(count) owners")
                    == true)
            test.node.handle(.linkUp(Self.id(number)), at: test.now)
            if number == majority { break }
        }
        #expect(test.notReadyReason == nil)
        test.node.handle(.linkDown(Self.id(2)), at: test.now)
        #expect(test.notReadyReason?.contains("missing n2") == true)
    }

    @Test("a member is not ready while its connections are open but nothing comes back")
    func unanswered() throws {
        let test = try Self.member(of: 3, bootEpoch: 7)
        for number in 2...3 { test.node.handle(.linkUp(Self.id(number)), at: test.now) }
        #expect(test.notReadyReason == nil)
        test.advance(.seconds(6))
        let isConnected = test.node.context.isReachable(Self.id(2))
        #expect(isConnected)
        #expect(test.notReadyReason?.contains("reaches 1 of the 3 owners") == true)
    }

    @Test("a member is not ready while most partitions lack a quorum")
    func twoReplicas() throws {
        let test = try Self.member(of: 3, bootEpoch: 7, replicas: 2)
        test.node.handle(.linkUp(Self.id(2)), at: test.now)
        #expect(test.notReadyReason?.hasSuffix("partitions at QUORUM; missing n3") == true)
        test.node.handle(.linkUp(Self.id(3)), at: test.now)
        #expect(test.notReadyReason == nil)
    }

    @Test(
        "recovery warns of data loss if all other owners restarted too (R5)",
        arguments: [true, false])
    func nothingToRecover(areOthersRecovering: Bool) throws {
        let test = try Self.member(of: 3, bootEpoch: 6)
        for number in 2...3 { test.node.handle(.linkUp(Self.id(number)), at: test.now) }
        for _ in 0..<200 where test.node.replica.recoveringCount > 0 {
            for _ in 0..<40 { Self.replyToPulls(of: test, isRecovering: areOthersRecovering) }
            test.advance(.milliseconds(100))
        }
        #expect(test.node.replica.recoveringCount == 0)
        let event = Self.logged(test).first { $0.name == "recovery-finished" }
        #expect(event?.level == (areOthersRecovering ? .warning : .info))
        #expect(event?.fields.first == .init(name: "documents", value: 0))
        #expect(event?.fields.contains { $0.name == "hint" } == areOthersRecovering)
    }

    @Test("a node that lost its state is not recovered before it has read the register (M4)")
    func readsRegisterFirst() throws {
        var settings = ClusterSettings()
        settings.version = 1
        let test = try Self.member(of: 3, bootEpoch: 6, settings: settings)
        for number in 2...3 { test.node.handle(.linkUp(Self.id(number)), at: test.now) }
        func run(answersRegister: Bool) {
            for _ in 0..<100 where test.node.replica.recoveringCount > 0 {
                for _ in 0..<40 {
                    Self.replyToPulls(
                        of: test, isRecovering: false, answersRegister: answersRegister)
                }
                test.advance(.milliseconds(100))
            }
        }
        run(answersRegister: false)
        #expect(test.node.replica.recoveringCount == Partition.count)
        run(answersRegister: true)
        #expect(test.node.replica.recoveringCount == 0)
    }

    @Test("peer warnings are logged once a minute with a count of suppressed lines", .long)
    func limited() throws {
        let test = try Self.member(of: 3, bootEpoch: 7)
        test.node.effects = []
        for _ in 0..<130 {
            test.node.context.warn(of: PeerWarningKey(peer: Self.id(2), name: "peer-slow"))
            test.advance(.seconds(1))
        }
        let lines = Self.logged(test).filter { $0.name == "peer-slow" }
        #expect(lines.count == 3)
        #expect(lines.last?.fields.last == .init(name: "suppressed", value: 59))
    }

    private static func id(_ number: Int) -> NodeID { NodeID(high: UInt64(number), low: 1) }

    private static func logged(_ test: TestNode) -> [LogEvent] {
        test.effects.compactMap { if case .log(let event) = $0 { event } else { nil } }
    }

    /// Returns a node that has adopted a topology of `count` members, all listed with `bootEpoch`.
    private static func member(
        of count: Int, bootEpoch: UInt64, replicas: Int = 3,
        settings: ClusterSettings = ClusterSettings()
    ) throws -> TestNode {
        let test = TestNode { $0.seeds = [seed] }
        let members = (1...count).map { number in
            Member(
                id: id(number), name: "n\(number)",
                address: GrepvineAddress(host: "10.0.0.\(number)", port: 7946), bootEpoch: bootEpoch
            )
        }
        let topology = Topology.initial(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), members: members,
            replicas: replicas, settings: settings)
        test.learnTime()
        test.node.adopt(topology)
        try #require(test.topology == topology)
        return test
    }

    /// Replies to all pending pulls as owners whose partitions are empty, and optionally to reads
    /// of the topology register as members that have not voted.
    private static func replyToPulls(
        of test: TestNode, isRecovering: Bool, answersRegister: Bool = true
    ) {
        var requests: [(NodeID, FrameHeader)] = []
        for peer in test.node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, _, let length) = FrameDecoder().decode(rest) {
                    requests.append((peer.id, header))
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        let page = RecoveryPullReplyMessage(
            status: .equal, isRecovering: isRecovering, horizon: .none)
        for (peer, request) in requests {
            let reply: (kind: PeerMessageKind, body: [UInt8])
            switch PeerMessageKind(rawValue: request.kind) {
            case .pull?: reply = (.pullReply, page.encoded())
            case .registerRequest? where answersRegister:
                reply = (.registerReply, RegisterReply(votes: RegisterVotes()).encoded())
            default: continue
            }
            let header = FrameHeader(kind: reply.kind.rawValue, requestID: request.requestID)
            reply.body.withUnsafeBytes {
                test.node.handle(.frame(header, body: $0, from: peer), at: test.now)
            }
        }
    }
}
