import TestSupport
import Testing

@testable import GrepvineDistCore

@Suite("Byte deltas")
struct ByteDeltaTests {
    private static func delta(_ base: [UInt8], _ new: [UInt8], maxSize: Int = .max) -> [UInt8]? {
        ByteDelta(from: base.span.bytes, to: new.span.bytes, maxSize: maxSize)?.encoded
    }

    private static func applied(_ delta: [UInt8], to base: [UInt8]) -> [UInt8]? {
        var result = ByteWriter()
        let isValid = ByteDelta.apply(delta.span.bytes, to: base.span.bytes, into: &result)
        return isValid ? result.bytes : nil
    }

    private static func text(_ lines: [String]) -> [UInt8] {
        Array(lines.map { $0 + "\n" }.joined().utf8)
    }

    @Test("a delta restores any bytes from any base", .long, arguments: [2, 3, 12] as [UInt8])
    func roundTrip(alphabet: UInt8) throws {
        var random = SeededGenerator(testSeed: UInt64(alphabet))
        func bytes(atMost count: Int) -> [UInt8] {
            (0..<Int.random(in: 0...count, using: &random)).map { _ in
                10 + UInt8.random(in: 0..<alphabet, using: &random)
            }
        }
        for _ in 0..<300 {
            let base = bytes(atMost: 400)
            var new = base
            for _ in 0..<Int.random(in: 0...5, using: &random) {
                let start = Int.random(in: 0...new.count, using: &random)
                let end = min(new.count, start + Int.random(in: 0...30, using: &random))
                new.replaceSubrange(start..<end, with: bytes(atMost: 30))
            }
            #expect(Self.applied(try #require(Self.delta(base, new)), to: base) == new)
        }
    }

    @Test("the size of a delta follows the changed lines, wherever they are")
    func size() throws {
        let lines = (0..<2000).map { "member:\($0)\t\($0 * 7)" }
        var changed = lines
        changed.insert(changed.remove(at: 1900), at: 700)
        changed.removeSubrange(100..<600)
        changed[0] = "first"
        changed.append("last")
        let base = Self.text(lines)
        let new = Self.text(changed)
        let delta = try #require(Self.delta(base, new))
        #expect(delta.count < 150)
        #expect(Self.applied(delta, to: base) == new)
    }

    @Test("unrelated texts have no small delta")
    func unrelated() {
        let base = (0..<500).map { "old \($0)" }
        let new = (0..<500).map { "new \($0)" }
        #expect(Self.delta(Self.text(base), Self.text(new), maxSize: 2000) == nil)
    }

    @Test("a truncated delta, or one that reads past its base, is rejected")
    func malformed() throws {
        let base = Self.text((0..<20).map { "line \($0)" })
        let delta = try #require(Self.delta(base, [1, 2] + base))
        #expect(Self.applied(delta, to: Array(base.dropLast())) == nil)
        for end in 1..<delta.count { #expect(Self.applied(Array(delta[..<end]), to: base) == nil) }
    }
}
