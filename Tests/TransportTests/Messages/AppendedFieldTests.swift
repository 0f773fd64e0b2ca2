import GrepvineDistCore
import GrepvineTransport
import Testing

@Suite("Fields that a later release appends")
struct AppendedFieldTests {
    /// Appends a nested value to the array or map that starts at `offset` and ends the message.
    ///
    /// - Parameter fields: The array is first filled up to this length with nil.
    private func extended(_ message: [UInt8], at offset: Int = 0, fields: Int = 0) -> [UInt8] {
        if message[offset] & 0xf0 == 0x80 || message[offset] == 0xde {
            let (size, count) =
                message[offset] == 0xde ? (3, message[offset + 2]) : (1, message[offset] - 0x80)
            var bytes = message
            bytes.replaceSubrange(offset..<offset + size, with: [0xde, 0, count + 1])
            return bytes + [0xa1, 0x78, 0x92, 0x01, 0x90]
        }
        let isLong = message[offset] == 0xdc
        let count = Int(isLong ? message[offset + 2] : message[offset] - 0x90)
        var bytes = message
        bytes.replaceSubrange(
            offset..<offset + (isLong ? 3 : 1), with: [0xdc, 0, UInt8(max(count, fields) + 1)])
        bytes += [UInt8](repeating: 0xc0, count: max(0, fields - count))
        return bytes + [0x92, 0x01, 0x90]
    }

    @Test("every message skips an appended field", arguments: MessageKind.allCases)
    func messages(_ kind: MessageKind) {
        // These two can end with optional fields.
        let fields = kind == .hello || kind == .request ? 10 : 0
        for message in kind.corpus {
            #expect(kind.reencoded(extended(message, fields: fields)) == message)
        }
    }

    @Test("the content of a response skips an appended field, unless it is a topology")
    func responses() {
        var failed = IngestResult(stored: 2)
        failed.failure = GrepvineError.notApplied(.overloaded, "the node is full")
        for response in MessageCorpus.responses + [.ingested(failed)] {
            let message = response.encoded()
            var expected: [UInt8]? = message
            switch response {
            case .entry(nil), .tracked(nil), .members, .settings, .prefixRule, .stopCheck: continue
            case .ingested(let result) where result.failure == nil: continue
            case .topology: expected = nil
            default: break
            }
            #expect(MessageKind.response.reencoded(extended(message, at: 2)) == expected)
        }
    }

    @Test("a query skips an appended field")
    func queries() {
        var query = GrepQuery("x")
        query.consistency = .quorum
        // Its last field is optional.
        var changes = ChangeQuery()
        changes.selectsMoves = true
        for request in [Request.grep(query), .changes(changes)] {
            let message = request.encoded()
            #expect(MessageKind.request.reencoded(extended(message, at: 2)) == message)
        }
    }

    @Test("a client may leave out the optional fields of a hello and of a feed's query")
    func shortForms() {
        let hello = HandshakeHello(role: .client, cluster: "", name: "n").encoded()
        #expect(MessageKind.hello.reencoded([0x98] + hello.dropFirst().dropLast(3)) == hello)
        #expect(MessageKind.hello.reencoded([0x97] + hello.dropFirst().dropLast(4)) == nil)
        let changes = Request.changes(ChangeQuery()).encoded()
        let short = changes.prefix(2) + [0x98] + changes.dropFirst(3).dropLast(2)
        #expect(MessageKind.request.reencoded(Array(short)) == changes)
    }

    @Test("a job rejects a query with an appended field")
    func jobQuery() {
        var query = GrepQuery("x")
        query.consistency = .quorum
        func job(withQuery bytes: [UInt8]) -> JobSpecification? {
            var body = ByteWriter()
            body.write(case: 0, bytes, Int64?.none, HybridTimestamp?.none, Int?.none, false)
            return body.bytes.withRawSpan { JobSpecification(wireBytes: $0) }
        }
        let known = Array(Request.grep(query).encoded().dropFirst(2))
        #expect(job(withQuery: known) == .grep(GrepJob(query, .delete)))
        #expect(job(withQuery: extended(known)) == nil)
    }

    @Test("reading continues after the skipped fields of a nested array")
    func nested() throws {
        var reader = try MsgpackReader([0x92, 0x92, 0x01, 0x91, 0x02, 0x03])
        try reader.enterArray(2)
        try reader.enterArray(1)
        let numbers = [try reader.readUInt(), try reader.readUInt()]
        try reader.finish()
        #expect(numbers == [1, 3])
    }
}
