import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Protocol versions and topology announcements")
struct ProtocolVersionTests {
    private let test = TestNode()
    private let other = Member(
        id: NodeID(high: 2, low: 2), name: "n2",
        address: GrepvineAddress(host: "10.0.0.2", port: 7946),
        state: .joining)

    /// Returns a client's session after its handshake.
    private func connect(upTo version: UInt16) -> RPCSession {
        let session = RPCSession(id: 9, address: "test")
        let hello = HandshakeHello(protocols: 8...version, role: .client, cluster: "", name: "test")
        var input = IOBuffer()
        var output = IOBuffer()
        input.appendFrame(
            FrameHeader(kind: FrameKind.hello.rawValue, requestID: 0), body: hello.encoded())
        session.receive(&input, node: test.node, output: &output)
        return session
    }

    private func response(in bytes: [UInt8]) -> Response? {
        bytes.withUnsafeBytes {
            guard case .frame(_, let body, _) = FrameDecoder().decode($0) else { return nil }
            return try? Response(decoding: body)
        }
    }

    /// Returns the topology that plans to give `other` a replica of every partition.
    private func planned() throws -> Topology {
        var draft = TopologyDraft(try #require(test.topology))
        draft.members.append(other)
        draft.replan()
        return draft.build()
    }

    @Test("a client is told of a changed topology once, and not during a rebalance")
    func announcement() throws {
        let session = connect(upTo: 9)
        func announced() -> Response? {
            var output = IOBuffer()
            _ = session.announceTopology(node: test.node, output: &output)
            return response(in: output.bytes)
        }
        #expect(announced() == nil)
        let plan = try planned()
        test.change { $0.adopt(plan) }
        #expect(announced() == nil)
        var draft = TopologyDraft(plan)
        draft.finishPlan()
        let finished = draft.build()
        test.change { $0.adopt(finished) }
        #expect(announced() == .topology(finished.withoutAccounts))
        #expect(announced() == nil)
    }

    @Test("a node of an unknown protocol version is rejected", arguments: [11, 13] as [UInt16])
    func unknownVersion(_ version: UInt16) {
        let hello = HandshakeHello(
            protocols: version...version, role: .node, cluster: "grepvine", node: other.id,
            name: "n2")
        guard case .failure(let error) = test.node.handleHello(hello, from: "test") else {
            Issue.record("the node was accepted")
            return
        }
        #expect(error.code == .unsupportedProtocol)
        #expect(error.message.contains("supports \(version) to \(version)"))
        #expect(error.message.contains("stop all nodes"))
        #expect(test.node.context.hello().protocols == 12...12)
    }
}
