import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Batch frames from direct clients")
struct DirectClientTests {
    /// A client's RPC connection to a node, after the handshake.
    private final class Connection {
        let test = TestNode()
        let session = RPCSession(id: 9, address: "test")

        init() {
            _ = send(.hello, HandshakeHello(role: .client, cluster: "", name: "test").encoded())
        }

        /// Sends a frame and returns the node's output, split wherever the node waits for the
        /// client to read.
        func send(_ kind: FrameKind, _ body: [UInt8]) -> [[UInt8]] {
            var input = IOBuffer()
            input.appendFrame(FrameHeader(kind: kind.rawValue, requestID: 0), body: body)
            var portions: [[UInt8]] = []
            while !input.isEmpty, session.wantsInput, portions.count < 100 {
                var output = IOBuffer()
                session.receive(&input, node: test.node, output: &output)
                portions.append(output.bytes)
            }
            return portions
        }
    }

    private static func record(bytes: Int) -> [UInt8] {
        let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 2)
        return Record(key: "k", version: version, value: Array(repeating: 7, count: bytes))
            .encoded()
    }

    /// Returns a batch of `count` copies of `item`, with IDs from 0.
    private static func batch(_ item: [UInt8], count: Int) -> [UInt8] {
        (0..<count).flatMap { [UInt8($0), 0, 0, 0, 0, 0, 0, 0] + item }
    }

    private static let key: [UInt8] = [1, 0, UInt8(ascii: "k")]

    @Test(
        "large replies are sent about 1 MB at a time, each exactly once (W6)",
        arguments: [60_000, 200_000])
    func pauses(_ size: Int) {
        let connection = Connection()
        _ = connection.send(.writeBatch, Self.batch(Self.record(bytes: size), count: 1))
        let portions = connection.send(.readBatch, Self.batch(Self.key, count: 64))
        #expect(portions.map(\.count).max() ?? 0 < 1_300_000)
        var ids: [UInt64] = []
        for portion in portions {
            portion.withUnsafeBytes { bytes in
                var rest = bytes
                let decoder = FrameDecoder(limit: ClientRequestBatcher.maxReplySize)
                while case .frame(let header, let body, let length) = decoder.decode(rest) {
                    var reader = BatchFrameReader(body)
                    if header.kind == FrameKind.readReply.rawValue {
                        ids.append(header.requestID)
                    } else {
                        while let (id, _) = reader.nextRecord() { ids.append(id) }
                    }
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        #expect(ids == Array(0..<64))
        #expect(connection.test.metrics.reads.hits == 64)
    }

    @Test(
        "an oversized or truncated batch closes the connection and executes nothing",
        arguments: [FrameKind.writeBatch, .versionBatch, .readBatch])
    func rejected(_ kind: FrameKind) {
        let item = kind == .writeBatch ? Self.record(bytes: 3) : Self.key
        for body in [Self.batch(item, count: 65), Self.batch(item, count: 2).dropLast()] {
            let connection = Connection()
            #expect(connection.send(kind, body) == [[]])
            #expect(connection.session.state == .closing && connection.test.metrics.requests == 0)
        }
    }
}
