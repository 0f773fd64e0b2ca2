import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("Trigram index of a segment")
struct SegmentIndexTests {
    private static func documents(_ seed: UInt64, _ count: Int = 60) -> [[UInt8]] {
        var random = SeededGenerator(testSeed: seed)
        var documents = (0..<count).map { _ in
            RandomPattern.document(&random, length: Int.random(in: 0..<700, using: &random))
        }
        documents += Corpus.documents
        return documents
    }

    @Test(
        "a trigram selects the blocks that contain it, and few others if the index has room", .long,
        arguments: 1...2 as ClosedRange, [Int.max, 0])
    func rows(seed: UInt64, maxBytes: Int) throws {
        let documents = Self.documents(seed).map { Array(String(decoding: $0, as: UTF8.self).utf8) }
        let indexed = IndexedDocuments(documents, maxBytes: maxBytes)
        try indexed.withIndex { index in
            var expected: [Gram: Set<Int>] = [:]
            for (block, range) in documents.indices.flatMap({ indexed.blocks(of: $0, in: index) }) {
                for trigram in ReferenceCaseFold.trigrams(Array(indexed.bytes[range])) {
                    expected[trigram, default: []].insert(block)
                }
            }
            var falsePositives = 0
            for (trigram, blocks) in expected {
                var set = BlockSet(blockCount: index.blockCount, [0..<index.blockCount])
                CandidateFilter(index: index).keep([trigram], in: &set)
                #expect(blocks.allSatisfy(set.contains))
                falsePositives += set.count - blocks.count
            }
            let limit = expected.count * index.blockCount / 20
            if maxBytes == .max { #expect(falsePositives < limit) }
        }
    }

    @Test("the slices of a large value cover it and never split a line")
    func slices() throws {
        let documents = Self.documents(9)
        let indexed = IndexedDocuments(documents)
        try indexed.withIndex { index in
            #expect(index.blockCount > index.documentCount + 10)
            for (number, value) in indexed.values.enumerated() {
                var end = value.lowerBound
                for (_, range) in indexed.blocks(of: number, in: index) {
                    #expect(range.lowerBound == end)
                    #expect(end == value.lowerBound || indexed.bytes[end - 1] == 10)
                    end = range.upperBound
                }
                #expect(end == value.upperBound)
            }
        }
    }

    @Test(
        "an index of a sixth of the data selects few small documents besides the matching ones",
        .long)
    func smallDocuments() throws {
        var random = SeededGenerator(testSeed: 4)
        let letters = Array("etaoinshrdlucmfwyp  ".utf8)
        let documents = (0..<12_000).map { number in
            (0..<150).map { _ in letters.randomElement(using: &random) ?? 0 }
                + Array((number % 100 == 0 ? " was declined" : "").utf8)
        }
        let maxBytes = documents.count * 200 / 6
        let indexed = IndexedDocuments(documents, maxBytes: maxBytes)
        #expect(indexed.parts.size <= maxBytes + maxBytes / 50)
        let found = try indexed.candidates(GrepQuery("was declined"))
        #expect(Set(found).isSuperset(of: stride(from: 0, to: documents.count, by: 100)))
        #expect(found.count < 2 * 120)
    }

    @Test("documents are taken only from the requested range and partitions")
    func partitions() throws {
        let indexed = IndexedDocuments(Array(repeating: [97], count: 300))
        let partitions = PartitionSet(Partition.all.filter { $0.number % 50 == 0 })
        try indexed.withIndex { index in
            let candidates = BlockSet(blockCount: 300, [0..<100, 101..<300])
            var range = 1..<250
            var found = [IndexedDocument]()
            for (limit, expected) in [(1, [50]), (9, [50, 150, 200])] {
                index.takeDocuments(
                    from: &range, among: candidates, in: partitions, limit: limit, into: &found)
                #expect(found.map { Int($0.offset) } == expected.map { indexed.records[$0] })
                #expect(range.isEmpty == (limit == 9))
            }
        }
    }

    @Test("documents are listed in key order")
    func order() throws {
        var random = SeededGenerator(testSeed: 5)
        let keys = (0..<200).map { _ in
            Array("dir/".utf8)
                + (0..<Int.random(in: 1..<20, using: &random)).map { _ in
                    UInt8.random(in: 0..<8, using: &random) / 7 &* 200
                }
        }
        let unique = Array(Set(keys)).sorted { $0.lexicographicallyPrecedes($1) }.shuffled(
            using: &random)
        let indexed = IndexedDocuments(unique.map { ($0, [97]) })
        let expected = unique.indices.sorted { unique[$0].lexicographicallyPrecedes(unique[$1]) }
        try indexed.withIndex { index in
            #expect(
                (0..<index.documentCount).map(index.document)
                    == expected.map { indexed.records[$0] })
        }
    }

    @Test(
        "an index of random data keeps to its budget, or to a quarter of the data if it has none",
        arguments: [UInt8(0)...255, UInt8(48)...90], [0, 12_000])
    func noise(alphabet: ClosedRange<UInt8>, maxBytes: Int) {
        var random = SeededGenerator(testSeed: 3)
        let documents: [[UInt8]] = (0..<100).map { _ in
            (0..<300).map { _ in UInt8.random(in: alphabet, using: &random) }
        }
        let indexed = IndexedDocuments(documents, maxBytes: maxBytes)
        if maxBytes == 0 {
            #expect(indexed.parts.rows.count <= indexed.bytes.count / 4)
        } else {
            #expect(indexed.parts.size <= maxBytes + 128)
        }
    }

    @Test("an empty segment has an empty index")
    func empty() throws {
        try IndexedDocuments([[UInt8]]()).withIndex { index in
            #expect(index.blockCount == 0)
            #expect(index.slice(0) == nil)
            #expect(index.document(0) == nil)
            let needle = try TrigramPlan(GrepQuery("needle")).candidates(among: [0..<0], in: index)
                .blocks
            #expect(needle.isEmpty)
        }
    }

    @Test("reading a corrupt index terminates and stays in bounds", arguments: 1...3 as ClosedRange)
    func corrupted(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        let documents = Self.documents(seed, 20) + [Array("4bf92f3577b34da6".utf8)]
        var intact = IndexedDocuments(documents, maxBytes: seed == 1 ? .max : 0).parts
        if seed == 3 { intact.unreadable = [1, 0, 0, 0] }
        let patterns = ["foo", "(a|b)+c", "привет", "^int", "4bf92f3577b34da6|bar"]
        let plans = try patterns.map { try TrigramPlan(GrepQuery($0)) }
        var opened = 0
        for _ in 0..<400 {
            var parts = intact
            for _ in 0..<Int.random(in: 1...4, using: &random) { parts.corrupt(&random) }
            parts.withIndex { index in
                guard let index else { return }
                opened += 1
                for plan in plans {
                    _ = plan.rulesOut(index)
                    _ = plan.candidates(among: [0..<index.documentCount], in: index)
                }
                for block in 0..<min(index.blockCount, 100) {
                    #expect(index.slice(block)?.range.upperBound ?? 0 <= index.originalBytes)
                    #expect(index.document(block) ?? 0 <= index.segmentBytes)
                    #expect(index.sliceBlocks(of: block).upperBound <= index.blockCount)
                }
            }
        }
        #expect(opened > 100)
    }
}

extension SegmentIndexParts {
    /// Changes, removes or appends one byte in a random section.
    fileprivate mutating func corrupt(_ random: inout SeededGenerator) {
        let fields: [WritableKeyPath<SegmentIndexParts, [UInt8]>] = [
            \.header, \.slices, \.documents, \.presentTerms, \.commonTerms, \.rows, \.unreadable,
        ]
        let field = fields[Int.random(in: 0..<fields.count, using: &random)]
        guard !self[keyPath: field].isEmpty else { return }
        let offset = Int.random(in: 0..<self[keyPath: field].count, using: &random)
        switch Int.random(in: 0..<8, using: &random) {
        case 0: self[keyPath: field].removeLast()
        case 1: self[keyPath: field].append(.random(in: 0...255, using: &random))
        default: self[keyPath: field][offset] = .random(in: 0...255, using: &random)
        }
    }
}
