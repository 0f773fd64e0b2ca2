import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineQueries

@Suite("Grep cursors")
struct GrepCursorTests {
    static let cluster = NodeID(high: 0x0123_4567_89ab_cdef, low: 42)

    static let query: GrepQuery = {
        var query = GrepQuery("needle")
        query.filter.globs = ["a/*"]
        query.limit = 10
        return query
    }()

    static let cursor = GrepCursor(
        GrepPosition(key: GrepvineKey([0x61, 0xff, 0]), line: 7, matchingLines: 3), notBefore: nil)

    private static func failure(
        _ text: String, for query: GrepQuery = query, cluster: NodeID = cluster
    ) -> GrepvineError? {
        do throws(GrepvineError) {
            _ = try GrepCursor(text, for: query, cluster: cluster)
            return nil
        } catch {
            return error
        }
    }

    @Test("a cursor round-trips even if the page limit or minimum versions change")
    func roundTrip() throws {
        let longest = GrepCursor(
            GrepPosition(
                key: GrepvineKey([UInt8](repeating: 9, count: GrepvineKey.maxLength)), line: 1 << 48
            ),
            notBefore: GrepvineTime(milliseconds: 1_700_000_000_000))
        let shortest = [GrepvineKey([]), "k"].map {
            GrepCursor(GrepPosition(key: $0), notBefore: nil)
        }
        for cursor in [Self.cursor, longest] + shortest {
            let text = cursor.encoded(for: Self.query, cluster: Self.cluster)
            #expect(text.utf8.count <= GrepQuery.maxCursorLength)
            var query = Self.query
            query.limit = 3
            query.cursor = text
            query.atLeast = [
                .init("k", GrepvineVersion(clock: HybridTimestamp(rawValue: 9), origin: 1))
            ]
            #expect(try GrepCursor(text, for: query, cluster: Self.cluster) == cursor)
        }
    }

    @Test("a modified, truncated or extended cursor is rejected")
    func forged() {
        let text = Self.cursor.encoded(for: Self.query, cluster: Self.cluster)
        for index in text.indices {
            for letter in ["A", "z", "_", "=", "é"] as [Character] where letter != text[index] {
                let other = text[..<index] + String(letter) + text[text.index(after: index)...]
                #expect(Self.failure(String(other)) == GrepCursor.invalid)
            }
            #expect(Self.failure(String(text[..<index])) == GrepCursor.invalid)
        }
        #expect(Self.failure(text + "A") == GrepCursor.invalid)
        #expect(Self.failure(String(repeating: "A", count: 200_000)) == GrepCursor.invalid)
        #expect(GrepCursor.invalid.code.rawValue == "bad-cursor")
    }

    @Test("a correctly sealed cursor with a number that could overflow a sum is rejected")
    func hugeNumbers() throws {
        let position = GrepPosition(key: "k", line: 1, matchingLines: 1)
        let seal = CursorSeal("grepvine grep cursor", cluster: Self.cluster)
        let text = GrepCursor.text(at: position, of: Self.query, cluster: Self.cluster)
        let body = try #require(seal.body(of: text))
        #expect(Self.failure(seal.text(of: body)) == nil)
        // The encoder writes no such number. Two times of eight bytes follow these two fields.
        for end in [body.count - 24, body.count - 16] {
            var forged = body
            forged[end - 1] = 0x7f
            #expect(Self.failure(seal.text(of: forged)) == GrepCursor.invalid)
        }
    }

    @Test("a cursor from another cluster is rejected")
    func foreign() {
        let text = Self.cursor.encoded(for: Self.query, cluster: Self.cluster)
        #expect(Self.failure(text, cluster: NodeID(high: 1, low: 42)) == GrepCursor.invalid)
        #expect(Self.failure(text) == nil)
    }

    @Test(
        "a cursor from another query is rejected",
        arguments: [
            { $0.pattern = "needles" }, { $0.options.ignoresCase = true },
            { $0.output = .lineCounts },
            { $0.contextBefore = 1 }, { $0.contextAfter = 1 }, { $0.keyPrefix = [1] },
            { $0.filter.globs = [] },
            { $0.filter.contentType = .json }, { $0.filter.jsonPath = "$.a" },
            { $0.limitPerDocument = 1 }, { $0.binary = .skip },
            { $0.filter.notBefore = GrepvineTime(milliseconds: 5) },
        ] as [@Sendable (inout GrepQuery) -> Void])
    func otherQuery(_ change: @Sendable (inout GrepQuery) -> Void) {
        let text = Self.cursor.encoded(for: Self.query, cluster: Self.cluster)
        var query = Self.query
        change(&query)
        #expect(Self.failure(text, for: query) == GrepCursor.queryMismatch)
    }

    @Test("random text is rejected as a cursor")
    func noise() {
        var generator = SeededGenerator(testSeed: 5)
        let sample = Self.cursor.encoded(for: Self.query, cluster: Self.cluster)
        for _ in 0..<5000 {
            var bytes = Array(sample.utf8)
            if generator.next() % 2 == 0 {
                bytes = (0..<(generator.next() % 120)).map { _ in
                    UInt8(truncatingIfNeeded: generator.next() % 128)
                }
            } else {
                bytes[Int(generator.next() % UInt64(bytes.count))] ^= 1
            }
            let text = String(decoding: bytes, as: UTF8.self)
            if Self.failure(text) != GrepCursor.invalid {
                Issue.record("\(text)")
                return
            }
        }
    }

    @Test("Base64URL round-trips and rejects non-canonical text")
    func base64URL() {
        #expect(Base64URL.encoded([]) == "" && Base64URL.decoded("") == [])
        #expect(
            Base64URL.encoded([0xfb, 0xff]) == "-_8" && Base64URL.decoded("-_8") == [0xfb, 0xff])
        for text in ["A", "-_9", "-_8=", "+/8", "AAAAA", "é"] {
            #expect(Base64URL.decoded(text) == nil)
        }
        var generator = SeededGenerator(testSeed: 6)
        for count in 0..<200 {
            let bytes = (0..<count).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
            #expect(Base64URL.decoded(Base64URL.encoded(bytes)) == bytes)
        }
    }
}
