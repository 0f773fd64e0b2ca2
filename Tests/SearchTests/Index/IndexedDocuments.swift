import GrepvineDistCore

@testable import GrepvineSearch

/// Documents laid out as in a segment, together with their trigram index.
struct IndexedDocuments {
    private(set) var bytes: [UInt8] = []
    private(set) var values: [Range<Int>] = []
    private(set) var records: [Int] = []
    let parts: SegmentIndexParts

    /// Builds the index. Document `n` is in partition `n`, modulo the number of partitions.
    init(_ documents: [(key: [UInt8], value: [UInt8])], sliceSize: Int = 256, maxBytes: Int = .max)
    {
        var keys: [Range<Int>] = []
        for (number, document) in documents.enumerated() {
            records.append(bytes.count)
            // A record header may contain arbitrary bytes.
            bytes += (0..<40).map { UInt8(truncatingIfNeeded: $0 * 7 + number) }
            keys.append(bytes.count..<bytes.count + document.key.count)
            bytes += document.key
            values.append(bytes.count..<bytes.count + document.value.count)
            bytes += document.value
            bytes.append(10)
            bytes += repeatElement(0, count: (8 - bytes.count % 8) % 8)
        }
        let records = records
        let values = values
        parts = bytes.withUnsafeBytes { segment in
            var builder = SegmentIndexBuilder(segment, sliceSize: sliceSize)
            for number in documents.indices {
                builder.add(
                    IndexInput(
                        record: records[number]..<values[number].upperBound, key: keys[number],
                        value: values[number],
                        partition: Partition(number: UInt16(number % Partition.count))))
            }
            return builder.finish(maxBytes: { _ in maxBytes }, decode: { _ in ([], true) })
                ?? SegmentIndexParts()
        }
    }

    /// Builds the index of values whose keys are in the order given.
    init(_ values: [[UInt8]], sliceSize: Int = 256, maxBytes: Int = .max) {
        self.init(
            values.enumerated().map { (Array("key\(1_000_000 + $0.offset)".utf8), $0.element) },
            sliceSize: sliceSize, maxBytes: maxBytes)
    }

    func withIndex<Result>(_ body: (TrigramIndexView) throws -> Result) throws -> Result {
        try parts.withIndex { index in
            guard let index else { throw InvalidIndexError() }
            return try body(index)
        }
    }

    /// Returns the blocks of a document and the bytes of the segment that each one covers.
    func blocks(of number: Int, in index: TrigramIndexView) -> [(block: Int, range: Range<Int>)] {
        let start = values[number].lowerBound
        func inSegment(_ range: Range<Int>) -> Range<Int> {
            start + range.lowerBound..<start + range.upperBound
        }
        let slices = index.sliceBlocks(of: number).compactMap { block in
            index.slice(block).map { (block, inSegment($0.range)) }
        }
        return slices.isEmpty ? [(number, values[number])] : slices
    }

    /// Returns the numbers of the documents that may match a query.
    func candidates(_ query: GrepQuery) throws -> [Int] {
        try withIndex { index -> [Int] in
            let plan = try TrigramPlan(query)
            if plan.rulesOut(index) { return [] }
            let found = plan.candidates(among: [values.indices], in: index)
            return values.indices.filter(found.blocks.contains)
        }
    }
}

struct InvalidIndexError: Error {}

extension SegmentIndexParts {
    var size: Int { all.reduce(0) { $0 + $1.count } }

    func withIndex<Result>(_ body: (TrigramIndexView?) throws -> Result) rethrows -> Result {
        // Each section has its own allocation, so that a sanitizer sees a read beyond it.
        let sections = all.map { bytes -> UnsafeMutableRawBufferPointer in
            let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 8)
            bytes.withUnsafeBytes { copy.copyMemory(from: $0) }
            return copy
        }
        defer { for section in sections { section.deallocate() } }
        return try body(
            TrigramIndexView(sections: { IndexSection(UnsafeRawBufferPointer(sections[$0])) }))
    }
}

/// A simple case-folding implementation that is independent of the index code.
enum ReferenceCaseFold {
    static func text(_ bytes: [UInt8]) -> [UInt8] {
        var folded: [UInt8] = []
        var index = 0
        while index < bytes.count {
            let length = [4, 3, 2, 1].first { length in
                index + length <= bytes.count
                    && String(validating: bytes[index..<index + length], as: UTF8.self)
                        .map { $0.unicodeScalars.count == 1 } ?? false
            }
            guard let length,
                let scalar = String(decoding: bytes[index..<index + length], as: UTF8.self)
                    .unicodeScalars.first
            else {
                folded.append(bytes[index])
                index += 1
                continue
            }
            folded += String(Unicode.Scalar(representative(of: scalar.value))!).utf8
            index += length
        }
        return folded
    }

    static func representative(of scalar: UInt32) -> UInt32 {
        if scalar == 0 { return 10 }
        let equals = CaseFolding.closure(of: ScalarSet(scalar)).ranges.flatMap { Array($0) }
        return equals.first { (0x61...0x7a).contains($0) } ?? equals[0]
    }

    /// Returns the trigrams of complete lines, with a line feed added at both ends.
    static func trigrams(_ lines: [UInt8]) -> Set<Gram> {
        let text = [10] + ReferenceCaseFold.text(lines) + (lines.last == 10 ? [] : [10])
        var found: Set<Gram> = []
        for start in text.indices where Gram.hasTrigram(text, at: start) {
            var bits: UInt64 = 0
            for byte in text[start..<start + 3].reversed() { bits = bits << 8 | UInt64(byte) }
            found.insert(Gram(bits: bits))
        }
        return found
    }
}
