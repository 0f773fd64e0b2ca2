import CVectors
import GrepvineDistCore

/// The estimated number of blocks that have each term, from a sample of a segment.
struct TermCounts {
    var blocks: [Int]
    private(set) var longGrams = 0
    /// A cache of long grams. Those that recur, as in dates and host names, take no further space.
    private var recent = [UInt64](repeating: 0, count: 1021)

    init(_ layout: SignatureLayout) { blocks = Array(repeating: 0, count: layout.termCount) }

    mutating func add(long gram: Gram, weight: Int) {
        let slot = Int(gram.bits % UInt64(recent.count))
        if exchange(&recent[slot], with: gram.bits) != gram.bits { longGrams += weight }
    }
}

/// Writes the rows of an index. Estimates decide only their layout, so wrong ones make the index
/// less selective but never incorrect.
@safe struct SignatureWriter: ~Copyable {
    private(set) var layout: SignatureLayout
    /// The sections of `SegmentIndexParts`.
    private var presentTerms: [UInt8]
    private var commonTerms: [UInt8] = []
    private var rows = unsafe UnsafeMutableRawBufferPointer(start: nil, count: 0)
    /// For each term, the number of its own row, `everyBlock`, or 0 if its rows are shared.
    private var rowNumbers: [UInt16]
    /// The last writes to `rows`. They are scattered over megabytes, so each one waits in this ring
    /// until its cache line has been loaded.
    private var delayed = InlineArray<32, (offset: Int, bits: UInt8)>(repeating: (0, 0))
    private var writes = 0

    /// The range of precisions, in eighths of a bit for each posting in the shared array.
    private static let precisions = 8...80
    private static let minSharedBytes = 1024
    private static let entryBytes = 4

    /// Chooses the highest precision that fits into `maxBytes`, or else the lowest. The shared
    /// array never exceeds `maxSharedBytes`.
    init(_ layout: SignatureLayout, _ counts: TermCounts, maxBytes: Int, maxSharedBytes: Int) {
        self.layout = layout
        presentTerms = Array(repeating: 0, count: layout.termCount / 8)
        rowNumbers = Array(repeating: 0, count: layout.termCount)
        let terms = counts.blocks.indices.filter { counts.blocks[$0] > 0 }
        let precision = precision(of: terms, counts, maxBytes: maxBytes - presentTerms.count)
        var postings = counts.longGrams
        var nextRow = 1
        for term in terms {
            let count = counts.blocks[term]
            guard 64 * commonBytes(count) < count * precision, nextRow < SignatureLayout.everyBlock
            else {
                postings += count
                continue
            }
            let row = isInEveryBlock(count) ? SignatureLayout.everyBlock : nextRow
            if row == nextRow { nextRow += 1 }
            rowNumbers[term] = UInt16(row)
            commonTerms.append(littleEndian: UInt32(term << SignatureLayout.rowNumberBits | row))
        }
        let shared = max(Self.minSharedBytes, min(postings * precision / 64, maxSharedBytes))
        self.layout.sharedBytes = shared
        // Somewhat fewer than the optimal ln 2 hashes per bit are nearly as selective.
        self.layout.hashCount = min(
            (precision + 28) / 24, SignatureLayout.hashCountRange.upperBound)
        let size = self.layout.ownRow(nextRow).start + BlockSet.lineBytes
        unsafe rows = .allocate(byteCount: size, alignment: 8)
        unsafe rows.initializeMemory(as: UInt8.self, repeating: 0)
    }

    private func isInEveryBlock(_ count: Int) -> Bool { 4 * count > 3 * layout.blockCount }

    /// Returns the bytes that a term of `count` blocks takes if it is treated as common.
    private func commonBytes(_ count: Int) -> Int {
        Self.entryBytes + (isInEveryBlock(count) ? 0 : layout.rowBytes)
    }

    private func precision(of terms: [Int], _ counts: TermCounts, maxBytes: Int) -> Int {
        let precisions = Self.precisions.lowerBound + 1..<Self.precisions.upperBound + 1
        let tooHigh = precisions.partitionPoint { precision in
            let size = terms.reduce(counts.longGrams * precision) {
                $0 + min(64 * commonBytes(counts.blocks[$1]), counts.blocks[$1] * precision)
            }
            return size / 64 + layout.rowBytes <= maxBytes
        }
        return tooHigh - 1
    }

    deinit { unsafe rows.deallocate() }

    @inline(__always)
    private mutating func set(_ bits: UInt8, at offset: Int) {
        unsafe grepvine_prefetch_line(UnsafeRawBufferPointer(rows).address(offset))
        let due = exchange(&delayed[writes & (delayed.count - 1)], with: (offset, bits))
        // The buffer ends after the last row.
        unsafe rows[due.offset] |= due.bits
        writes &+= 1
    }

    @inline(__always)
    private mutating func setShared(_ blocks: UInt8, group: Int, of key: UInt64) {
        for number in 0..<layout.hashCount {
            let (start, rotation) = layout.sharedRow(number, of: key)
            set(blocks &<< rotation | blocks &>> (8 &- rotation), at: start &+ group)
        }
    }

    @inline(__always)
    mutating func add(long gram: Gram) { setShared(1, group: 0, of: gram.bits) }

    /// Moves the terms of a group of blocks from the collector to their rows.
    @inline(never)
    mutating func write(group: Int, from collector: inout GramCollector) {
        collector.drain { term, blocks in
            if presentTerms[term >> 3] &>> term & 1 == 0 { presentTerms[term >> 3] |= 1 &<< term }
            switch Int(rowNumbers[term]) {
            case 0: setShared(blocks, group: group, of: UInt64(term))
            case SignatureLayout.everyBlock: break
            case let own: set(blocks, at: layout.ownRow(own).start &+ group)
            }
        }
    }

    /// Stores the terms and the rows, once every group has been written.
    mutating func finish(into parts: inout SegmentIndexParts) {
        for _ in delayed.indices { set(0, at: 0) }
        parts.presentTerms = presentTerms
        parts.commonTerms = commonTerms
        parts.rows = unsafe Array(rows)
    }
}

extension [UInt8] {
    mutating func append(littleEndian value: UInt32) {
        for shift in stride(from: 0, to: 32, by: 8) {
            append(UInt8(truncatingIfNeeded: value >> UInt32(shift)))
        }
    }
}
