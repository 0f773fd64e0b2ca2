import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

/// Tests long documents, whose hits are delivered in batches during the search.
struct HitBatchTests {
    /// Returns about 600 kB of mostly short lines, a few very long ones and usually one NUL byte.
    private static func document(_ random: inout SeededGenerator) -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < 600_000 {
            let isLong = Int.random(in: 0..<6000, using: &random) == 0
            let length = Int.random(in: 0...(isLong ? 200_000 : 60), using: &random)
            bytes += [UInt8](repeating: 46, count: length)
            if Int.random(in: 0..<3, using: &random) == 0 { bytes += "foo".utf8 }
            bytes.append(10)
        }
        if Bool.random(using: &random) { bytes.removeLast() }
        if Int.random(in: 0..<4, using: &random) > 0 {
            bytes[Int.random(in: 0..<bytes.count, using: &random)] = 0
        }
        return bytes
    }

    private static func query(
        _ binary: GrepQuery.BinaryMode, _ random: inout SeededGenerator
    ) -> GrepQuery {
        var query = GrepQuery("foo")
        query.binary = binary
        query.contextBefore = Int.random(in: 0...2, using: &random)
        query.contextAfter = Int.random(in: 0...2, using: &random)
        query.options.inverted = Int.random(in: 0..<4, using: &random) == 0
        if Int.random(in: 0..<4, using: &random) == 0 {
            query.limitPerDocument = Int.random(in: 1...3000, using: &random)
        }
        return query
    }

    @Test(
        "concatenated batches equal the result of an unbatched search", .long, arguments: 0..<8)
    func joined(seed: Int) throws {
        var random = SeededGenerator(seed: UInt64(seed) &* 31 &+ 7)
        for binary in [GrepQuery.BinaryMode.text, .skip, .report, .splitAtNUL] {
            let document = Self.document(&random)
            let query = Self.query(binary, &random)
            var matcher = try LineMatcher(query)
            let unbatched = matcher.search(document.span.bytes, key: "k", version: .zero)
            var joined: DocumentHit?
            var ends = 0
            matcher.search(
                document.span.bytes, key: "k", version: .zero, batchSize: 20_000
            ) { batch, isLast in
                ends += isLast ? 1 : 0
                joined = joined.map { $0.joined(with: batch) } ?? batch
                return true
            }
            #expect(joined == unbatched, "\(query)")
            #expect(ends == (unbatched == nil ? 0 : 1))
        }
    }

    @Test("a document in which every line matches arrives in small batches and can be stopped")
    func small() throws {
        let document = Array(String(repeating: "foo and more\n", count: 100_000).utf8)
        var matcher = try LineMatcher(GrepQuery("foo"))
        var largest = 0
        var passed = 0
        matcher.search(
            document.span.bytes, key: "k", version: .zero, batchSize: 10_000,
            onProgress: { passed = $0 },
            onBatch: { batch, _ in
                largest = max(largest, batch.lines.count)
                return passed < 500_000
            })
        #expect(largest > 0 && largest < 1000)
        #expect((500_000..<600_000).contains(passed))
    }

    @Test("a text is reported as untested only if it has a hit", arguments: ["foo", "bar"])
    func untested(_ text: String) throws {
        var query = GrepQuery("foo")
        query.filter.jsonPath = "$.a != 1"
        var matcher = try LineMatcher(query)
        let document = Array(text.utf8)
        let isTested = matcher.search(document.span.bytes, key: "k", version: .zero) { _, _ in true
        }
        #expect(isTested == (text == "bar"))
    }

    @Test("the JSON path is evaluated before the first batch")
    func filtered() throws {
        var query = GrepQuery("foo")
        query.filter.jsonPath = "$.a == 1"
        var matcher = try LineMatcher(query)
        for (text, isFound) in [("{\"a\": 1, \"b\": \"foo\"}", true), ("{\"b\": \"foo\"}", false)] {
            var hasBatch = false
            let document = Array(text.utf8)
            matcher.search(document.span.bytes, key: "k", version: .zero) { _, _ in
                hasBatch = true
                return true
            }
            #expect(hasBatch == isFound)
        }
    }
}

extension DocumentHit {
    fileprivate func joined(with batch: DocumentHit) -> DocumentHit {
        var hit = self
        hit.lines += batch.lines
        hit.matchingLines += batch.matchingLines
        hit.matches += batch.matches
        hit.binaryOffset = batch.binaryOffset
        return hit
    }
}
