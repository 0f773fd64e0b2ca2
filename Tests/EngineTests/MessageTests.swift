import Glibc
import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Peer messages")
struct MessageTests {
    @Test("each frame kind maps to the message type of that kind")
    func kinds() {
        let test = TestNode()
        // Decoding a frame as the type of another kind fails a precondition.
        for kind in PeerMessageKind.allCases {
            let header = FrameHeader(kind: kind.rawValue, requestID: 1)
            let body = UnsafeRawBufferPointer(start: nil, count: 0)
            test.change { $0.handleFrame(header, body, from: .none) }
        }
        let frames = test.node.metrics.frames
        #expect(frames == UInt64(PeerMessageKind.allCases.count))
    }

    @Test("a message round-trips at any memory alignment", arguments: MessageKind.all)
    func roundTrip(_ kind: MessageKind) {
        for sample in kind.samples {
            for offset in 0..<9 {
                let shifted = Array(repeating: UInt8(0xaa), count: offset) + sample
                let reencoded = shifted.withUnsafeBytes {
                    kind.recode(UnsafeRawBufferPointer(rebasing: $0[offset...]))
                }
                #expect(reencoded == sample, "at offset \(offset)")
            }
        }
    }

    @Test(
        "an extensible message skips an appended field",
        arguments: [
            "merkleCompare", "merkleCompareReply", "sketch", "sketchReply", "fetch", "offer",
            "behind", "rebalanceReport", "statusQuery", "spaceReply", "journalCredit",
            "journalProbe", "journalActivation",
        ])
    func appendedField(_ name: String) throws {
        let kind = try #require(MessageKind.all.first { $0.name == name })
        for sample in kind.samples {
            let extended: [UInt8] = sample + [1, 2, 3]
            let reencoded = extended.withUnsafeBytes { kind.recode($0) }
            #expect(reencoded == sample)
        }
    }

    @Test("a message of a fixed size skips an appended field, unless it deletes data")
    func appendedToFixedSize() {
        func skips(_ type: (some DecodablePeerMessage).Type, size: Int) -> Bool {
            let body = [UInt8](repeating: 0, count: size)
            let extended: [UInt8] = body + [1, 2, 3]
            return extended.withUnsafeBytes { type.init(decoding: $0.bytes)?.encoded() } == body
        }
        #expect(skips(GrepNextMessage.self, size: 9))
        #expect(skips(PublishReplyMessage.self, size: 9))
        #expect(skips(ClockReplyMessage.self, size: 16))
        #expect(!skips(FlushMessage.self, size: 2))
        #expect(!skips(HorizonProposeMessage.self, size: 10))
    }

    @Test("a truncated message never decodes as the complete message", arguments: MessageKind.all)
    func prefixes(_ kind: MessageKind) {
        for sample in kind.samples {
            for end in sample.indices {
                let reencoded = Self.withExactCopy(sample[..<end], kind.recode)
                // A truncated list of records may decode; the code that reads the records validates
                // them.
                #expect(reencoded == nil || reencoded == Array(sample[..<end]), "\(end) bytes")
            }
        }
    }

    @Test(
        "a message with a corrupt byte is rejected or decodes consistently", .long,
        arguments: MessageKind.all)
    func corruption(_ kind: MessageKind) {
        for sample in kind.samples {
            for index in sample.indices {
                for change: UInt8 in [1, 0x80, 0xff, 0x20] {
                    var corrupted = sample
                    corrupted[index] ^= change
                    guard let reencoded = Self.withExactCopy(corrupted[...], kind.recode) else {
                        continue
                    }
                    // Re-encoding a decoded message is idempotent.
                    #expect(Self.withExactCopy(reencoded[...], kind.recode) == reencoded)
                }
            }
        }
    }

    /// The number of fuzz iterations. Raise it for long runs:
    /// `GREPVINE_FUZZ=10000000 make test ONLY=EngineTests.MessageTests`.
    private static let rounds = getenv("GREPVINE_FUZZ").flatMap { Int(String(cString: $0)) } ?? 5000

    @Test(
        "decoders survive random and corrupt input, and re-encoding is idempotent", .long,
        arguments: MessageKind.all)
    func noise(_ kind: MessageKind) {
        var generator = SeededGenerator(testSeed: 7)
        for _ in 0..<Self.rounds {
            let bytes = Self.hostile(kind, &generator)
            guard let reencoded = Self.withExactCopy(bytes[...], kind.recode) else { continue }
            guard Self.withExactCopy(reencoded[...], kind.recode) != reencoded else { continue }
            Issue.record("\(bytes) re-encodes as \(reencoded), which does not round-trip")
        }
    }

    /// Returns random bytes, mostly zero bytes, or a sample with up to four bytes changed and
    /// possibly truncated.
    private static func hostile(
        _ kind: MessageKind, _ generator: inout SeededGenerator
    ) -> [UInt8] {
        let choice = generator.next()
        if choice % 4 > 1 {
            var bytes = kind.samples[Int(choice >> 8) % kind.samples.count]
            for _ in 0...(choice >> 40) % 4 where !bytes.isEmpty {
                let word = generator.next()
                bytes[Int(word >> 8) % bytes.count] = UInt8(truncatingIfNeeded: word)
            }
            if choice >> 50 % 4 == 0 { bytes.removeLast(min(bytes.count, Int(choice >> 52) % 16)) }
            return bytes
        }
        return (0..<Int(choice >> 8) % 200).map { _ -> UInt8 in
            let word = generator.next()
            return choice % 4 == 0 && word % 4 != 0 ? 0 : UInt8(truncatingIfNeeded: word >> 8)
        }
    }

    private static func decode<Value: WireValue>(_ sent: some WireValue, as type: Value.Type)
        -> Value?
    {
        var body = ByteWriter()
        sent.write(to: &body)
        let bytes = body.bytes
        var rest = bytes.span.bytes
        return try? rest.read(type)
    }

    @Test("a count or a duration that could overflow saturates at the sender, and is rejected")
    func hugeCounts() {
        #expect(Self.decode(Int.max, as: Int.self) == ByteReader.maxCount)
        #expect(Self.decode(-1, as: Int.self) == 0)
        #expect(Self.decode(UInt64(ByteReader.maxCount) + 1, as: Int.self) == nil)
        let longest = Self.decode(Duration.seconds(Int64.max), as: Duration.self)
        #expect(longest == .nanoseconds(1 << 52))
        #expect(Self.decode(UInt64(1 << 52) + 1, as: Duration.self) == nil)
        let published = [UInt8](repeating: 0x7f, count: 8) + [1]
        #expect(published.withRawSpan { PublishReplyMessage(decoding: $0) } == nil)
        let counts: [[UInt8]: UInt64] = [[1]: UInt64(Int.max)]
        #expect(Self.decode(counts, as: SubscribersReplyMessage.self) == nil)
    }

    @Test("a value outside its bounds is rejected at any depth")
    func bounds() {
        #expect(Self.decode([1023] as [UInt16], as: [Partition].self)?.count == 1)
        #expect(Self.decode([1024] as [UInt16], as: [Partition].self) == nil)
        #expect(Self.decode(UInt32.max, as: [UInt64].self) == nil)
        #expect(Self.decode(UInt16(0), as: GrepvineKey.self) == nil)
        #expect(Self.decode(UInt8(2), as: Bool.self) == nil)
        #expect(Self.decode(UInt8(3), as: FlushReplyMessage.self) == nil)
        var inverted = PurgeHorizon.none
        inverted.stable = HybridTimestamp(rawValue: 2)
        let fetch = AntiEntropyFetchMessage.first([], HorizonList(Partition(number: 0), inverted))
        #expect(Self.decode(fetch, as: AntiEntropyFetchMessage.self) == nil)
        let branches = MerkleCompareReplyMessage.branches([1])
        #expect(Self.decode(branches, as: MerkleCompareReplyMessage.self) == nil)
        #expect(Self.decode(RegisterRequest(phase: .accept), as: RegisterRequest.self) == nil)
        var report = RebalanceReport()
        report.evictableBytes = 1
        #expect(Self.decode(report, as: RebalanceReport.self) == nil)
    }

    @Test("the largest timestamp overflows neither a clock nor a successor")
    func lastTimestamp() {
        let last = GrepvineVersion.upperBound(HybridTimestamp(rawValue: .max))
        #expect(last.successor(salt: 0) == last)
        let clock = VersionClock(origin: 2)
        clock.advance(last.clock)
        let first = clock.next(at: TestNode.start)
        let second = clock.next(at: TestNode.start)
        #expect(first < second)
    }

    @Test("a corrupt frame from a peer is counted and does not change stored data")
    func hostilePeer() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v") == .simple("OK"))
        var generator = SeededGenerator(testSeed: 8)
        for round in 0..<4000 {
            let kind = MessageKind.all[round % MessageKind.all.count]
            var bytes = kind.samples[round / 7 % kind.samples.count]
            if !bytes.isEmpty {
                bytes[Int(generator.next() % UInt64(bytes.count))] ^= UInt8(round & 0xff)
            }
            test.receive(kind: UInt8(32 + round % 50), bytes)
        }
        #expect(test.metrics.frames == 4000)
        #expect(test.metrics.invalidFrames > 1000)
        #expect(try client.value("GET k").text == "v")
    }

    private static func withExactCopy<Result>(
        _ bytes: ArraySlice<UInt8>, _ body: (UnsafeRawBufferPointer) -> Result
    ) -> Result {
        let block = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        defer { block.deallocate() }
        block.copyBytes(from: bytes)
        return body(UnsafeRawBufferPointer(block))
    }
}
