import Glibc
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Messages between nodes")
struct MessageTests {
    @Test("each kind of frame goes to the type that is sent under its number")
    func kinds() {
        for kind in PeerMessageKind.allCases { #expect(kind.messageType.kind == kind) }
    }

    @Test("what is encoded decodes to the same bytes, wherever it lies", arguments: MessageKind.all)
    func roundTrip(_ kind: MessageKind) {
        for sample in kind.samples {
            for offset in 0..<9 {
                let shifted = Array(repeating: UInt8(0xaa), count: offset) + sample
                let again = shifted.withUnsafeBytes {
                    kind.recode(UnsafeRawBufferPointer(rebasing: $0[offset...]))
                }
                #expect(again == sample, "at offset \(offset)")
            }
        }
    }

    @Test("no prefix of a message is that message", arguments: MessageKind.all)
    func prefixes(_ kind: MessageKind) {
        for sample in kind.samples {
            for end in sample.indices {
                let again = Self.withExactCopy(sample[..<end], kind.recode)
                // What a prefix of a list of records means is up to who reads the records.
                #expect(again == nil || again == Array(sample[..<end]), "\(end) bytes")
            }
        }
    }

    @Test(
        "a message with any byte changed is refused or still makes sense",
        arguments: MessageKind.all)
    func corruption(_ kind: MessageKind) {
        for sample in kind.samples {
            for index in sample.indices {
                for change: UInt8 in [1, 0x80, 0xff, 0x20] {
                    var damaged = sample
                    damaged[index] ^= change
                    guard let again = Self.withExactCopy(damaged[...], kind.recode) else {
                        continue
                    }
                    // Whatever was understood is written in a form that means the same.
                    #expect(Self.withExactCopy(again[...], kind.recode) == again)
                }
            }
        }
    }

    /// Raised for the long runs: `GREPVINE_FUZZ=10000000 swift test --filter MessageTests`.
    private static let rounds = getenv("GREPVINE_FUZZ").flatMap { Int(String(cString: $0)) } ?? 5000

    @Test(
        "noise of any length and damaged messages are survived, and what is understood is stable",
        arguments: MessageKind.all)
    func noise(_ kind: MessageKind) {
        var generator = SeededGenerator(seed: 7)
        for _ in 0..<Self.rounds {
            let bytes = Self.hostile(kind, &generator)
            guard let again = Self.withExactCopy(bytes[...], kind.recode) else { continue }
            guard Self.withExactCopy(again[...], kind.recode) != again else { continue }
            Issue.record("\(bytes) is understood as \(again), which is understood otherwise")
        }
    }

    /// Noise, mostly zeroes, or a message with up to four bytes changed and its end cut or longer.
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

    @Test("a frame of noise from a peer is counted and changes nothing")
    func hostilePeer() throws {
        let test = TestNode()
        let face = TestFace(test)
        #expect(try face.value("SET k v") == .simple("OK"))
        var generator = SeededGenerator(seed: 8)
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
        #expect(try face.value("GET k").text == "v")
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
