import CVectors
package import GrepvineDistCore

/// A read-only view of one segment's trigram index, in memory or in a file. It lists the documents
/// in key order, and maps each trigram to the blocks that may contain it. A block is a document or
/// a slice of a large one.
///
/// The index is read in place and every number is checked before use, so corrupt bytes at worst
/// yield wrong candidates.
package struct TrigramIndexView: Sendable {
    static let documentBytes = 6
    static let sliceBytes = 12
    private static let headerBytes = 32
    package static let minRecordBytes = 32

    /// The number of segment bytes covered: the segment's length when the index was built.
    package let segmentBytes: Int
    /// The size of the covered records without compression.
    package let originalBytes: Int
    package let hasCompressedValues: Bool
    package let documentCount: Int
    /// The number of documents and slices.
    package let blockCount: Int
    let layout: SignatureLayout
    private let documentTable, sliceTable, presentTerms, commonTerms, rows: IndexSection
    let unreadable, partial, opaque: IndexSection

    /// Opens the sections of `SegmentIndexParts.all`. Returns nil if they are inconsistent.
    package init?(sections section: (Int) -> IndexSection) {
        let header = section(0)
        guard header.count == Self.headerBytes else { return nil }
        func field(_ number: Int) -> Int { Int(header.uint32(4 * number)) }
        (segmentBytes, originalBytes) = (field(0), field(3) * 8)
        (documentCount, blockCount) = (field(1), field(1) + field(2))
        hasCompressedValues = field(7) != 0
        layout = SignatureLayout(
            blockCount: blockCount, termBits: field(4), hashCount: field(5), sharedBytes: field(6))
        (documentTable, sliceTable, presentTerms) = (section(1), section(2), section(3))
        (commonTerms, rows, unreadable, partial) = (section(4), section(5), section(6), section(7))
        opaque = section(8)
        guard documentTable.count == documentCount * Self.documentBytes,
            sliceTable.count == field(2) * Self.sliceBytes,
            SignatureLayout.termBitRange.contains(layout.termBits),
            SignatureLayout.hashCountRange.contains(layout.hashCount),
            presentTerms.count == layout.termCount / 8, layout.sharedBytes < rows.count
        else { return nil }
    }

    /// Returns the offset of the record at position `index` in key order, or nil if `index` is out
    /// of range or the entry is corrupt.
    package func document(_ index: Int) -> Int? {
        guard index >= 0, index < documentCount else { return nil }
        let offset = Int(documentTable.uint32(index * Self.documentBytes))
        return offset < segmentBytes ? offset : nil
    }

    /// Appends the documents in `range` that are in `candidates` and in one of `partitions`, until
    /// `found` has `limit` elements. Removes the documents that it has examined from `range`.
    package func takeDocuments(
        from range: inout Range<Int>, among candidates: BlockSet, in partitions: PartitionSet,
        limit: Int, into found: inout [IndexedDocument]
    ) {
        let owned = partitions.words
        var next = range.lowerBound
        let end = min(range.upperBound, documentCount)
        var (ahead, loading) = (next, 0)
        while next < end, found.count < limit {
            // The entries of few candidates are far apart, so some are requested in advance.
            while loading < 12, let document = candidates.first(in: ahead..<end) {
                unsafe grepvine_prefetch_line(
                    documentTable.bytes.address(document * Self.documentBytes))
                (ahead, loading) = (min(end, document + 1), loading + 1)
            }
            if loading < 12 { ahead = end }
            next = candidates.first(in: next..<end) ?? end
            guard next < end else { break }
            let (first, last) = (next & ~63, min(end, (next | 63) + 1))
            var members = candidates.words[next >> 6] & UInt64.max << UInt64(next - first)
            members &= UInt64.max >> UInt64(64 - (last - first))
            // A branch on each document's partition would be mispredicted too often.
            var wanted: UInt64 = 0
            while members != 0 {
                let bit = members.trailingZeroBitCount
                let partition = attributes(of: first &+ bit).bits & 1023
                let isOwned = owned[Int(partition >> 6)] &>> UInt64(partition) & 1
                wanted |= isOwned &<< UInt64(truncatingIfNeeded: bit)
                members &= members &- 1
                loading &-= 1
            }
            while wanted != 0, found.count < limit {
                let number = first + wanted.trailingZeroBitCount
                wanted &= wanted &- 1
                guard let offset = document(number) else { continue }
                found.append(
                    IndexedDocument(
                        number: UInt32(number), offset: UInt32(offset),
                        attributes: attributes(of: number)))
            }
            next = wanted == 0 ? last : first + wanted.trailingZeroBitCount
            if loading < 0 { (ahead, loading) = (next, 0) }
        }
        range = (next < end ? next : range.upperBound)..<range.upperBound
    }

    @inline(__always)
    private func attributes(of document: Int) -> DocumentAttributes {
        let bits = documentTable.uint32(document &* Self.documentBytes &+ 2) >> 16
        return DocumentAttributes(bits: UInt16(truncatingIfNeeded: bits))
    }

    /// Removes the documents in whose stored bytes a prefilter found nothing, if that decides.
    ///
    /// - Parameter passing: The offsets of the other records, divided by `minRecordBytes`.
    package func removeDocuments(
        from set: inout BlockSet, ruledOutBy prefilter: Prefilter, exceptAt passing: BlockSet
    ) {
        let decided = prefilter.findsAll(in: .quoted) ? ValueForms.quoted : .plain
        for first in stride(from: 0, to: documentCount, by: 64) {
            var removed: UInt64 = 0
            for number in first..<min(documentCount, first + 64) {
                guard let offset = document(number), !passing.contains(offset / Self.minRecordBytes)
                else { continue }
                removed |=
                    (attributes(of: number).forms.rawValue <= decided.rawValue ? 1 : 0) &<< number
            }
            set.words[first / 64] &= ~removed
        }
    }

    /// Returns the blocks that hold the slices of a document.
    package func sliceBlocks(of document: Int) -> Range<Int> {
        let start = firstSlice(from: document)
        return start..<max(start, firstSlice(from: document + 1))
    }

    /// Returns the document of a slice and its range in the value, or nil if the block is not a
    /// slice or the entry is corrupt.
    package func slice(_ block: Int) -> (document: Int, range: Range<Int>)? {
        guard block >= documentCount, block < blockCount else { return nil }
        let row = (block - documentCount) * Self.sliceBytes
        let document = Int(sliceTable.uint32(row))
        let (start, end) = (Int(sliceTable.uint32(row + 4)), Int(sliceTable.uint32(row + 8)))
        guard document < documentCount, start <= end, end <= originalBytes else { return nil }
        return (document, start..<end)
    }

    /// Returns the first block that is a slice of `document` or of a later document.
    private func firstSlice(from document: Int) -> Int {
        let index = (0..<blockCount - documentCount).partitionPoint {
            sliceTable.uint32($0 * Self.sliceBytes) < document
        }
        return documentCount + index
    }

    /// Returns false if no block has a gram. It reads at most a few bytes.
    func mayContain(_ gram: Gram) -> Bool {
        guard gram.isLong else {
            let term = layout.term(of: UInt32(gram.bits))
            return presentTerms[term >> 3] &>> term & 1 == 1
        }
        return (0..<layout.hashCount).allSatisfy {
            let row = layout.sharedRow($0, of: gram.bits)
            return rows[row.start] &>> row.rotation & 1 == 1
        }
    }

    /// Keeps the blocks that may have a gram, which is not a long one.
    func keep(_ gram: Gram, in set: inout BlockSet) {
        let term = layout.term(of: UInt32(gram.bits))
        switch rowNumber(of: term) {
        case SignatureLayout.everyBlock: break
        case let number?: set.formIntersection(layout.ownRow(number), of: rows)
        case nil:
            for number in 0..<layout.hashCount {
                set.formIntersection(layout.sharedRow(number, of: UInt64(term)), of: rows)
            }
        }
    }

    /// Returns nil unless the term is common.
    private func rowNumber(of term: Int) -> Int? {
        let (entries, lowest) = (0..<commonTerms.count / 4, term << SignatureLayout.rowNumberBits)
        let entry = entries.partitionPoint { commonTerms.uint32(4 * $0) < lowest }
        guard entries.contains(entry) else { return nil }
        let number = Int(commonTerms.uint32(4 * entry)) - lowest
        return (0...SignatureLayout.everyBlock).contains(number) ? number : nil
    }
}
