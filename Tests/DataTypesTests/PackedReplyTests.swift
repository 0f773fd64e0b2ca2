import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Replies that are written from stored lines")
struct PackedReplyTests {
    @Test("a listing has the strings of the decoded elements", arguments: [1, 2, 3] as [UInt64])
    func listings(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        let parts = ["a", "\t", "\n", "\n", "\\", "\\t", "0", "1", "5", ".", "-", "e", "inf"]
        let now = GrepvineTime(milliseconds: 5)
        for _ in 0..<300 {
            let count = Int.random(in: 0...30, using: &random)
            let text = (0..<count).flatMap { _ in parts[Int(random.next() % 13)].utf8 }
            let all = CollectionTextCodec.decode(text)
            let live = all.filter { $0.expiry.map { $0 > now } ?? true }
            let fields = live.flatMap { [CommandReply.bytes($0.name), .bytes($0.value ?? [])] }
            let names = CommandReply.array(all.map { .bytes($0.name) })
            let values = CommandReply.array(all.map { .bytes($0.value ?? []) })
            let scores = CommandReply.members(
                all.reversed().map(ScoredMember.init), withScores: true)
            let found = [
                CollectionListing.fieldsAndValues.reply(from: text, count: 0, liveAt: now),
                CollectionListing.names.reply(from: text, count: 0),
                CollectionListing.values.reply(from: text, count: 0),
                CollectionListing.membersAndScores.reply(from: text, count: 0, isReversed: true),
            ]
            let expected = [.map(fields), names, values, scores]
            #expect(found == expected, "\(text)")
            #expect(found.map(\.footprint) == expected.map(\.footprint))
        }
    }

    @Test("a packed reply differs from one of another shape or content")
    func equality() {
        let packed = CollectionListing.members.reply(from: Array("a\nb\n".utf8), count: 2)
        #expect(packed == .set([.text("a"), .text("b")]))
        #expect(packed != .array([.text("a"), .text("b")]))
        #expect(packed != .set([.text("a"), .text("c")]))
    }

    @Test("digits are parsed and recognised as the library would", arguments: [1, 2] as [UInt64])
    func digits(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        var recognised = 0
        for _ in 0..<5000 {
            let count = Int.random(in: 1...19, using: &random)
            let bytes = (0..<count).map { _ in
                Array("00001234567899.-".utf8)[Int(random.next() % 16)]
            }
            let text = String(decoding: bytes, as: UTF8.self)
            #expect(Double(decimal: bytes)?.bitPattern == Double(text)?.bitPattern, "\(text)")
            guard bytes.withRawSpan(Double.isShortestText) else { continue }
            #expect(Double(text)?.shortestText == text)
            recognised += 1
        }
        #expect(recognised > 500)
    }

    @Test(
        "a score has an exponent where Redis writes one",
        arguments: [
            "1700000000.123456", "1.7000000001234567e+9", "9999.1234567", "1.00001234567e+4",
            "3471579339700058", "9007199254740992", "1e+19", "0.001", "0.00012", "1.2e-7", "-0.25",
        ])
    func exponents(text: String) { #expect(Double(text)?.shortestText == text) }
}
