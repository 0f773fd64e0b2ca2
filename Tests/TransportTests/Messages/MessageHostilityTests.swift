import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

/// Tests that decoders handle arbitrary bytes, and that any accepted message encodes again without
/// trapping.
@Suite("Hostile messages")
struct MessageHostilityTests {
    @Test("a truncated message is rejected", arguments: MessageKind.allCases)
    func prefixes(_ kind: MessageKind) {
        for message in kind.corpus {
            let cuts =
                message.count < 1024 ? Array(0..<message.count) : Self.sampleOffsets(message.count)
            for cut in cuts { #expect(kind.reencoded(Array(message[..<cut])) == nil) }
        }
    }

    @Test("a message with trailing bytes is rejected", arguments: MessageKind.allCases)
    func trailing(_ kind: MessageKind) {
        for message in kind.corpus { #expect(kind.reencoded(message + [0xc0]) == nil) }
    }

    @Test(
        "a message with a corrupt byte is rejected or re-encodes consistently", .long,
        arguments: MessageKind.allCases)
    func corruption(_ kind: MessageKind) {
        for message in kind.corpus {
            let offsets =
                message.count < 512 ? Array(message.indices) : Self.sampleOffsets(message.count)
            for offset in offsets {
                for value in [0x00, 0x7f, 0x80, 0xc0, 0xc1, 0xdd, 0xdf, 0xff] as [UInt8] {
                    var changed = message
                    changed[offset] ^= value
                    if value == 0 { #expect(kind.reencoded(changed) == message) }
                    expectStableEncoding(kind, changed)
                }
            }
        }
    }

    @Test(
        "random bytes are rejected or re-encode consistently", .long,
        arguments: MessageKind.allCases)
    func random(_ kind: MessageKind) {
        var generator = SeededGenerator(testSeed: 0x6765_6e65)
        for _ in 0..<20_000 {
            let count = Int.random(in: 0..<48, using: &generator)
            expectStableEncoding(
                kind, (0..<count).map { _ in UInt8.random(in: 0...255, using: &generator) })
        }
    }

    @Test("huge declared sizes are rejected", arguments: MessageKind.allCases)
    func hugeSizes(_ kind: MessageKind) {
        let giants: [[UInt8]] = [
            [0xdd, 0xff, 0xff, 0xff, 0xff], [0xdf, 0xff, 0xff, 0xff, 0xff],
            [0xc6, 0xff, 0xff, 0xff, 0xff], [0xdb, 0xff, 0xff, 0xff, 0xff],
            [0x92, 0x05, 0xdd, 0xff, 0xff, 0xff, 0xff], [0x92, 0x03, 0x93, 0x01, 0xdd, 0x7f, 0xff],
            [0x93, 0x01, 0xc6, 0xff, 0xff, 0xff, 0xff, 0x61],
            [UInt8](repeating: 0x91, count: 10_000),
        ]
        for giant in giants { #expect(kind.reencoded(giant) == nil) }
    }

    @Test("a well-formed message with inconsistent match ranges is rejected")
    func contradictions() {
        for matches in [[0, 9], [2, 2], [0, 2, 1, 1], [1]] as [[UInt8]] {
            #expect(MessageKind.response.reencoded(LineWriter(matches).bytes) == nil)
        }
        #expect(MessageKind.response.reencoded(LineWriter([0, 2, 0, 1]).bytes) != nil)
    }

    @Test("a topology with an owner that is not a member is rejected")
    func unknownOwner() throws {
        let topology = MessageCorpus.topology(members: 2, replicas: 1)
        var bytes = Response.topology(topology).encoded()
        #expect(MessageKind.response.reencoded(bytes) != nil)
        let table: [UInt8] = topology.owners.indexes.flatMap { [UInt8($0), 0] }
        let range = try #require(bytes.firstRange(of: table))
        bytes[range.upperBound - 1] = 1
        #expect(MessageKind.response.reencoded(bytes) == nil)
    }

    @Test(
        "a key is 1 to 65,535 bytes",
        arguments: [(0, false), (1, true), (65_535, true), (65_536, false)])
    func keyLength(count: Int, isAccepted: Bool) {
        let bytes = Request.get(GrepvineKey([UInt8](repeating: 1, count: count)), nil).encoded()
        #expect((MessageKind.request.reencoded(bytes) != nil) == isAccepted)
    }

    @Test(
        "a query's minimum versions are limited in count and in total key bytes",
        arguments: [
            (10_000, 4, true), (10_001, 4, false), (16, 65_535, true), (17, 65_535, false),
        ])
    func versionLimit(count: Int, keyLength: Int, isAccepted: Bool) {
        var query = GrepQuery("x")
        let key = GrepvineKey([UInt8](repeating: 1, count: keyLength))
        query.atLeast = Array(repeating: .init(key, MessageCorpus.version), count: count)
        let bytes = Request.grep(query).encoded()
        #expect((MessageKind.request.reencoded(bytes) != nil) == isAccepted)
    }

    @Test("a feed's limits, prefix and partition counts must be in range")
    func changeLimits() {
        var queries = [ChangeQuery](repeating: ChangeQuery(), count: 3)
        queries[0].maxBatchEvents = 0
        queries[1].maxBatchBytes = 0
        queries[2].prefix = [UInt8](repeating: 1, count: GrepvineKey.maxLength + 1)
        for query in queries {
            #expect(MessageKind.request.reencoded(Request.changes(query).encoded()) == nil)
        }
        var batch = MessageCorpus.changeBatch
        batch.missingPartitions = Partition.count + 1
        #expect(MessageKind.response.reencoded(Response.changes(batch).encoded()) == nil)
    }

    private func expectStableEncoding(_ kind: MessageKind, _ bytes: [UInt8]) {
        guard let again = kind.reencoded(bytes) else { return }
        #expect(kind.reencoded(again) == again)
    }

    /// Returns the first and last 64 offsets and about 200 offsets between them.
    private static func sampleOffsets(_ count: Int) -> [Int] {
        let step = max(1, (count - 128) / 200)
        return Array(0..<64) + Array(stride(from: 64, to: count - 64, by: step))
            + Array(count - 64..<count)
    }
}

/// A hand-encoded response with one three-byte line, for match ranges that the encoder would never
/// produce.
private struct LineWriter: ~Copyable {
    private var writer = MsgpackWriter()

    var bytes: [UInt8] { writer.bytes }

    /// `matches` holds two bytes per match: the distance from the previous match, and the length.
    init(_ matches: [UInt8]) {
        writer.writeArray(count: 2)
        writer.write(3)
        writer.writeArray(count: 3)
        writer.write(1)
        writer.writeArray(count: 1)
        writer.writeArray(count: 8)
        writer.write(GrepvineKey("k"))
        writer.write(MessageCorpus.version)
        writer.write(1)
        writer.write(1)
        let flags = UInt8((matches.count / 2) << 2 | 3)
        writer.write(binary: [1, 0, 3, flags] + matches + Array("abc".utf8))
        writer.writeNil()
        writer.write(0)
        writer.write(0)
        writer.writeNil()
    }
}
