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
    private static let headerBytes = 28
    package static let minRecordBytes = 32

    /// The number of segment bytes covered: the segment's length when the index was built.
    package let segmentBytes: Int
    /// The size of the covered records without compression.
    package let originalBytes: Int
    package let documentCount: Int
    /// The number of documents and slices.
    package let blockCount: Int
    let layout: SignatureLayout
    private let documentTable, sliceTable, presentTerms, commonTerms, rows: IndexSection
    let unreadable, partial, opaque, unrecognized: IndexSection

    /// Opens the sections of `SegmentIndexParts.all`. Returns nil if they are inconsistent.
    package init?(sections section: (Int) -> IndexSection) {
        let header = section(0)
        guard header.count == Self.headerBytes else { return nil }
        func field(_ number: Int) -> Int { Int(header.uint32(4 * number)) }
        segmentBytes = field(0)
        originalBytes = field(3) * 8
        documentCount = field(1)
        blockCount = field(1) + field(2)
        layout = SignatureLayout(
            blockCount: blockCount, termBits: field(4), hashCount: field(5), sharedBytes: field(6))
        documentTable = section(1)
        sliceTable = section(2)
        presentTerms = section(3)
        commonTerms = section(4)
        rows = section(5)
        unreadable = section(6)
        partial = section(7)
        opaque = section(8)
        unrecognized = section(9)
        guard documentTable.count == documentCount * Self.documentBytes,
            sliceTable.count == field(2) * Self.sliceBytes,
            SignatureLayout.termBitRange.contains(layout.termBits),
            SignatureLayout.hashCountRange.contains(layout.hashCount),
            presentTerms.count == layout.termCount / 8, layout.sharedBytes < rows.count
        else { return nil }
    }

    /// Whether every document could be decoded in full.
    package var isAllReadable: Bool { unreadable.count == 0 }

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
        var ahead = next
        var batch = InlineArray<128, IndexedDocument>(repeating: .init())
        var count = 0
        func flush() {
            unsafe batch.span.extracting(first: count).withUnsafeBufferPointer {
                unsafe found.append(contentsOf: $0)
            }
            count = 0
        }
        while found.count + count < limit, let start = candidates.first(in: min(next, end)..<end) {
            let first = start & ~63
            let last = min(end, (start | 63) + 1)
            var members = candidates.words[start >> 6] & UInt64.max << UInt64(start - first)
            members &= UInt64.max >> UInt64(64 - (last - first))
            // The entries of few candidates are far apart, so they are requested in advance.
            let horizon = min(end, last + 4096)
            ahead = max(ahead, last)
            for _ in 0..<min(members.nonzeroBitCount + 1, 6) {
                guard let document = candidates.first(in: min(ahead, horizon)..<horizon)
                else { break }
                unsafe grepvine_prefetch_line(
                    documentTable.bytes.address(document * Self.documentBytes))
                ahead = document + 10
            }
            // A branch on each document's partition would be mispredicted too often.
            let room = limit - found.count
            while members != 0, count < room {
                let number = first &+ members.trailingZeroBitCount
                let document = entry(number)
                let partition = document.attributes.bits & 1023
                let isOwned = owned[Int(partition >> 6)] &>> UInt64(partition) & 1
                batch[count] = document
                count &+=
                    Int(truncatingIfNeeded: isOwned) & (document.offset < segmentBytes ? 1 : 0)
                members &= members &- 1
            }
            if count >= 64 { flush() }
            next = members == 0 ? last : first + members.trailingZeroBitCount
        }
        flush()
        range = (found.count >= limit && next < end ? next : range.upperBound)..<range.upperBound
    }

    /// Reads the entry of a document, whose number must be below `documentCount`.
    @inline(__always)
    private func entry(_ number: Int) -> IndexedDocument {
        let start = unsafe documentTable.bytes.address(number &* Self.documentBytes)
        let bits = unsafe start.loadUnaligned(fromByteOffset: 4, as: UInt16.self).littleEndian
        return IndexedDocument(
            number: UInt32(truncatingIfNeeded: number),
            offset: unsafe start.loadUnaligned(as: UInt32.self).littleEndian,
            attributes: DocumentAttributes(bits: bits))
    }

    /// Removes the documents whose forms are at most `decided`, apart from those in `passing`.
    ///
    /// - Parameter passing: Offsets of records, divided by `minRecordBytes`.
    package func removeDocuments(
        from set: inout BlockSet, upTo decided: ValueForms, exceptAt passing: BlockSet
    ) {
        let highest = decided.rawValue
        let last = UInt(segmentBytes)
        for first in stride(from: 0, to: documentCount, by: 64) where set.words[first / 64] != 0 {
            var removed: UInt64 = 0
            for number in first..<min(documentCount, first + 64) {
                // A corrupt offset may remove a document, as it would otherwise be skipped.
                let document = entry(number)
                let unit = min(last, UInt(document.offset)) / UInt(Self.minRecordBytes)
                let passes = passing.words[Int(truncatingIfNeeded: unit >> 6)] &>> unit & 1
                let isDecided: UInt64 = document.attributes.formBits <= highest ? 1 : 0
                removed |= (isDecided & ~passes) &<< number
            }
            set.words[first / 64] &= ~removed
        }
    }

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
        let start = Int(sliceTable.uint32(row + 4))
        let end = Int(sliceTable.uint32(row + 8))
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
        let entries = 0..<commonTerms.count / 4
        let lowest = term << SignatureLayout.rowNumberBits
        let entry = entries.partitionPoint { commonTerms.uint32(4 * $0) < lowest }
        guard entries.contains(entry) else { return nil }
        let number = Int(commonTerms.uint32(4 * entry)) - lowest
        return (0...SignatureLayout.everyBlock).contains(number) ? number : nil
    }
}
