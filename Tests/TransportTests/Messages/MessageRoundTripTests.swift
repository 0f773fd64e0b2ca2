import GrepvineDistCore
import GrepvineTransport
import Testing

@Suite("Message round trips")
struct MessageRoundTripTests {
    @Test("a handshake hello round-trips", arguments: MessageCorpus.hellos)
    func hello(_ hello: HandshakeHello) throws {
        #expect(try hello.encoded().withUnsafeBytes { try HandshakeHello(decoding: $0) } == hello)
    }

    @Test("a handshake welcome round-trips", arguments: MessageCorpus.welcomes)
    func welcome(_ welcome: HandshakeWelcome) throws {
        #expect(
            try welcome.encoded().withUnsafeBytes { try HandshakeWelcome(decoding: $0) } == welcome)
    }

    @Test("a handshake rejection round-trips", arguments: MessageCorpus.rejections)
    func rejection(_ rejection: GrepvineError) throws {
        #expect(
            try rejection.encoded().withUnsafeBytes { try GrepvineError(decoding: $0) }
                == rejection)
    }

    @Test("every request round-trips", arguments: MessageCorpus.requests.indices)
    func request(_ index: Int) throws {
        let request = MessageCorpus.requests[index]
        #expect(try request.encoded().withUnsafeBytes { try Request(decoding: $0) } == request)
    }

    @Test("a failed batch of documents keeps its counts")
    func failedIngest() throws {
        var result = IngestResult(stored: 2)
        result.unconfirmed = 3
        result.failure = GrepvineError.notApplied(.overloaded, "the node is full")
        let response = Response.ingested(result)
        let decoded = try response.encoded().withUnsafeBytes { try Response(decoding: $0) }
        #expect(decoded == response)
    }

    @Test("the error of an atomic command keeps its code", arguments: UInt8(0)...5)
    func errorCode(number: UInt8) throws {
        let code = try #require(CommandReply.ErrorCode(rawValue: number))
        let response = Response.atomic(
            .array([.error("ERR no", code), .ok]), MessageCorpus.version)
        #expect(try response.encoded().withUnsafeBytes { try Response(decoding: $0) } == response)
    }

    @Test("every response round-trips", arguments: MessageCorpus.responses.indices)
    func response(_ index: Int) throws {
        let response = MessageCorpus.responses[index]
        #expect(try response.encoded().withUnsafeBytes { try Response(decoding: $0) } == response)
    }

    @Test("a topology of 1000 members and 3 replicas takes less than 64 kB")
    func topologyIsCompact() {
        let topology = MessageCorpus.topology(members: 1000, replicas: 3)
        let table = 2 * 3 * Partition.count
        #expect(Response.topology(topology).encoded().count < table + 1000 * 64)
    }

    @Test("a limit above the maximum count is clamped to the maximum")
    func hugeLimit() throws {
        var query = GrepQuery("x")
        query.limit = .max
        query.contextAfter = .max
        let bytes = Request.grep(query).encoded()
        query.limit = MsgpackReader.maxCount
        query.contextAfter = MsgpackReader.maxCount
        #expect(try bytes.withUnsafeBytes { try Request(decoding: $0) } == .grep(query))
    }

    @Test("a query's target shares a number with its options", arguments: [0, 1, 2, 3] as [UInt8])
    func target(number: UInt8) throws {
        var query = MessageCorpus.fullQuery
        query.target = try #require(GrepQuery.Target(number: number))
        let bytes = Request.grep(query).encoded()
        #expect(try bytes.withUnsafeBytes { try Request(decoding: $0) } == .grep(query))
    }

    @Test("one writer can be reused for many messages")
    func reusedWriter() {
        var writer = MsgpackWriter()
        for request in MessageCorpus.requests {
            writer.clear()
            request.encode(into: &writer)
            #expect(writer.bytes == request.encoded())
        }
    }

    @Test("a rejection names both clusters, and both IDs when only the IDs differ")
    func rejectionsNameBoth() {
        let names = GrepvineError.wrongCluster(
            ours: "red", oursID: MessageCorpus.id, theirs: "blue", theirsID: nil)
        #expect(names.message.contains("\"red\""))
        #expect(names.message.contains("\"blue\""))
        let other = NodeID(high: 1, low: 2)
        let ids = GrepvineError.wrongCluster(
            ours: "red", oursID: MessageCorpus.id, theirs: "red", theirsID: other)
        #expect(ids.message.contains(MessageCorpus.id.description))
        #expect(ids.message.contains(other.description))
        let versions = GrepvineError.unsupportedProtocol(ours: 1...2, theirs: 3...4).message
        #expect(versions.contains("1 to 2") && versions.contains("3 to 4"))
    }

    @Test(
        "the negotiated protocol version is the highest that both sides support",
        arguments: [
            (1...1, 1...1, 1), (1...3, 2...9, 3), (4...5, 1...3, nil), (1...3, 4...5, nil),
        ] as [(ClosedRange<UInt16>, ClosedRange<UInt16>, UInt16?)])
    func common(ours: ClosedRange<UInt16>, theirs: ClosedRange<UInt16>, highest: UInt16?) {
        #expect(ProtocolVersion.common(ours, theirs) == highest)
    }
}
