import GrepvineDistCore
import Testing

@Suite("The flat form of commands")
struct ArgumentVectorTests {
    private static func vector(_ words: String...) -> ArgumentVector {
        ArgumentVector(words.map { Array($0.utf8) })
    }

    private static func decoded(_ bytes: [UInt8]) -> ArgumentVector? {
        bytes.withRawSpan { ArgumentVector(wireBytes: $0) }
    }

    @Test("a name has one ID in either case, which no other name shares")
    func ids() {
        #expect(CommandID("Json.Set") == CommandID("json.set"))
        let names = [
            "", " ", "  ", "set", " set", "set ", "georadiusbymember_ro", "heoradiusbymember_ro",
        ]
        #expect(Set(names.map { CommandID($0) }).count == names.count)
        #expect(names.allSatisfy { CommandID($0).isValid })
        for name in ["set\0", "s{t", "sét", String(repeating: "a", count: 22)] {
            #expect(!CommandID(name).isValid)
        }
    }

    @Test("a view without the key equals the command that never had one, also on the wire")
    func droppingKey() {
        let view = Self.vector("HSET", "key", "", "value").droppingKey()
        let plain = Self.vector("HSET", "", "value")
        #expect(view == plain && view.size == 9 && view.name == "hset")
        #expect(view.wireBytes == plain.wireBytes)
        #expect(Self.decoded(view.wireBytes) == plain)
    }

    @Test("a buffer returns the commands that were appended to it")
    func buffer() {
        let commands = [Self.vector("incr", "a"), Self.vector(), Self.vector("expire", "a", "10")]
        var buffer = CommandBuffer(capacity: 0)
        for command in commands {
            buffer.begin(count: command.count)
            for argument in command { buffer.append(argument) }
        }
        #expect(buffer.commands() == commands)
        #expect(buffer.last.id == CommandID("expire"))
    }

    @Test(
        "offsets that leave the encoding or run backwards are rejected",
        arguments: [[], [0], [5], [8], [8, 7], [8, 9], [12, 13, 12], [4, 4]] as [[UInt32]])
    func malformed(_ offsets: [UInt32]) {
        var body = ByteWriter()
        body.write(UInt32(4 * offsets.count))
        for offset in offsets { body.write(offset) }
        #expect(Self.decoded(body.bytes) == nil)
    }

    @Test("a batch keeps its commands and its condition, and cannot hold a batch")
    func batches() throws {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 7), origin: 9)
        let parts = [
            AtomicCommand("incr"), AtomicCommand(Self.vector("expire", "k", "1").droppingKey()),
        ]
        let sent = AtomicCommand(batching: parts, if: .hasVersion(version))
        let batch = AtomicCommand(try #require(Self.decoded(sent.arguments.wireBytes)))
        #expect(Array(batch.parts) == parts && batch.argumentCount == 7)
        let expected: GrepvineVersion? =
            if case .hasVersion(let version)? = batch.condition { version } else { nil }
        #expect(expected == version && batch.hasVersionCondition)
        #expect(!AtomicCommand(batching: [batch]).isBatch)
        #expect(!AtomicCommand(.batch, "", "incr").isBatch)
    }

    @Test("each tag is decoded as its operation", arguments: KeyOperation.allCases)
    func tags(_ operation: KeyOperation) throws {
        let sent = AtomicCommand([operation.tag, []])
        let command = AtomicCommand(try #require(Self.decoded(sent.arguments.wireBytes)))
        #expect(command.operation == operation)
    }

    @Test(
        "a Redis command is no operation", arguments: ["set", "expire", "EVALSHA", "fill", " no"])
    func names(_ name: String) { #expect(AtomicCommand(name, "1").operation == .redis) }

    @Test("a fence keeps its limit")
    func fences() {
        let limit = GrepvineVersion(clock: HybridTimestamp(rawValue: 7), origin: 9)
        #expect(AtomicCommand.fence(below: limit).fenceLimit == limit)
        #expect(
            AtomicCommand.fence().operation == .fence && AtomicCommand.fence().fenceLimit == nil)
    }
}
