import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("RESTORE of streams")
struct StreamDumpTests {
    private func stream(_ payload: String) throws -> StreamValue {
        try StreamValue(RedisDump.decode(RedisDumpTests.bytes(payload), maxSize: 1000))
    }

    private func entries(_ stream: StreamValue) throws -> [String] {
        try stream.entries().map { $0.reply.text(brackets: false) }
    }

    private func pending(_ stream: StreamValue, of consumer: String? = nil) throws -> [String] {
        try stream.pendingEntries(inGroup: 0, of: consumer.map { Array($0.utf8) }).map {
            "\($0.id.time) \(String(decoding: $0.consumer, as: UTF8.self))"
                + " \($0.deliveryTime) \($0.deliveryCount)"
        }
    }

    @Test(
        "entries, groups, consumers and pending entries are decoded from each server's format",
        arguments: [
            (15, StreamPayloads.redis62), (19, StreamPayloads.redis70),
            (21, StreamPayloads.valkey91), (26, StreamPayloads.redis86),
            (27, StreamPayloads.redis88),
        ])
    func formats(type: Int, payload: String) throws {
        #expect(Int(RedisDumpTests.bytes(payload)[0]) == type)
        let stream = try stream(payload)
        #expect(try entries(stream) == ["1-1 a 1 b 2", "2-0 c x", "3-0 a 5 b 6"])
        #expect(stream.groups.map(\.name) == [[0x67], [0x68]])
        #expect(stream.groups.map(\.lastDeliveredID.time) == [2, 3])
        #expect(stream.groups[0].consumers.all.map(\.pendingCount) == [1, 1, 0])
        #expect(try pending(stream) == ["1 ada 1700000000001 1", "2 bob 1700000000000 7"])
        #expect(try pending(stream, of: "bob") == ["2 bob 1700000000000 7"])
        #expect(stream.removedCount == (type == 15 ? 0 : 1))
        #expect(stream.maxDeletedID == (type == 15 ? .lowest : StreamID(time: 1, sequence: 2)))
    }

    @Test("an entry that XNACK released stays pending, for the consumer with the empty name")
    func released() throws {
        let stream = try stream(StreamPayloads.released)
        #expect(try pending(stream) == ["1  0 1", "2 bob 1700000000000 7"])
        #expect(try pending(stream, of: "") == ["1  0 1"])
    }

    @Test("idempotent producers, an empty stream and IDs of 64 bits are decoded")
    func unusual() throws {
        #expect(try stream(StreamPayloads.idempotent).count == 3)
        let empty = try stream(StreamPayloads.empty)
        #expect(empty.count == 0 && empty.groups.count == 1)
        let wide = try entries(stream(StreamPayloads.wide))
        #expect(wide == ["1-5 a 1", "18446744073709551615-1 a 2"])
    }

    @Test("a stream above the size limit is rejected as too large", arguments: [20, 80])
    func limit(_ size: Int) {
        #expect(throws: RedisDump.DecodingError.tooLarge(limit: size)) {
            try RedisDump.decode(RedisDumpTests.bytes(StreamPayloads.redis88), maxSize: size)
        }
    }

    @Test(
        "a truncated stream is rejected, and a corrupt one is rejected or consistent", .long,
        arguments: [StreamPayloads.released, StreamPayloads.idempotent, StreamPayloads.wide])
    func corruption(_ payload: String) throws {
        func decode(_ content: [UInt8]) -> StoredValue? {
            try? RedisDump.decode(RedisDumpTests.withFooter(content), maxSize: 1000)
        }
        let content = Array(RedisDumpTests.bytes(payload).dropLast(10))
        #expect((1..<content.count).allSatisfy { decode(Array(content.prefix($0))) == nil })
        var generator = SeededGenerator(testSeed: 5)
        for _ in 0..<1_000 {
            var changed = content
            changed[Int.random(in: 1..<content.count, using: &generator)] = UInt8.random(
                in: 0...255, using: &generator)
            guard let value = decode(changed) else { continue }
            let stream = try StreamValue(value)
            #expect(stream.text == value.bytes)
            for group in stream.groups {
                #expect(group.consumers.all.map(\.pendingCount).reduce(0, +) == group.pending.count)
            }
        }
    }
}
