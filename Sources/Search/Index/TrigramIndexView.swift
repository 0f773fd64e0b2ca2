package import GrepvineDistCore

/// A read-only view of one segment's trigram index, in memory or in a file. It lists the documents
/// in key order, and maps each trigram to the blocks that may contain it. A block is a document or
/// a slice of a large one.
///
/// The index is read in place and every number is checked before use, so corrupt bytes at worst
/// yield wrong candidates. Checksums are the responsibility of the storage layer.
package struct TrigramIndexView: Sendable {
    static let trigramsPerPage = 64
    static let documentBytes = 6
    static let sliceBytes = 12
    private static let headerBytes = 24
    private static let pageEntryBytes = 12

    /// The number of segment bytes covered: the segment's length when the index was built.
    package let segmentBytes: Int
    /// The size of the covered records without compression.
    package let originalBytes: Int
    package let documentCount: Int
    /// The number of documents and slices.
    package let blockCount: Int
    package let trigramCount: Int
    private let pageCount: Int
    private let documentTable: IndexSection
    private let sliceTable: IndexSection
    private let dictionary: IndexSection
    let postings: IndexSection

    /// Returns nil if the sections are inconsistent or were built with a different case-folding
    /// table.
    package init?(
        header: IndexSection, documents: IndexSection, slices: IndexSection,
        dictionary: IndexSection, postings: IndexSection
    ) {
        guard header.count == Self.headerBytes else { return nil }
        segmentBytes = Int(header.uint32(0))
        originalBytes = Int(header.uint32(20)) * 8
        documentCount = Int(header.uint32(4))
        blockCount = documentCount + Int(header.uint32(8))
        trigramCount = Int(header.uint32(12))
        pageCount = (trigramCount + Self.trigramsPerPage - 1) / Self.trigramsPerPage
        guard header.uint32(16) == CaseFoldTable.shared.digest,
            documents.count == documentCount * Self.documentBytes,
            slices.count == (blockCount - documentCount) * Self.sliceBytes,
            dictionary.count >= pageCount * Self.pageEntryBytes
        else { return nil }
        (documentTable, sliceTable) = (documents, slices)
        self.dictionary = dictionary
        self.postings = postings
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
        while next < end, found.count < limit {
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
        }
        range = (next < end ? next : range.upperBound)..<range.upperBound
    }

    @inline(__always)
    private func attributes(of document: Int) -> DocumentAttributes {
        let bits = documentTable.uint32(document &* Self.documentBytes &+ 2) >> 16
        return DocumentAttributes(bits: UInt16(truncatingIfNeeded: bits))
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

    /// Returns the posting list of a trigram, which is empty if no indexed text contains it.
    /// Returns nil if the dictionary is corrupt.
    func list(of trigram: Trigram) -> PostingList? {
        let empty = PostingList(trigram: trigram, encoding: .deltas, range: 0..<0)
        guard let page = page(of: trigram) else { return empty }
        let entries = pageCount * Self.pageEntryBytes
        let row = page * Self.pageEntryBytes
        var index = entries + Int(dictionary.uint32(row + 4))
        let end =
            page + 1 < pageCount
            ? entries + Int(dictionary.uint32(row + Self.pageEntryBytes + 4)) : dictionary.count
        guard end <= dictionary.count else { return nil }
        var current = dictionary.uint32(row)
        var offset = Int(dictionary.uint32(row + 8))
        while index < end {
            guard let delta = dictionary.varint(at: &index, before: end),
                let length = dictionary.varint(at: &index, before: end)
            else { return nil }
            current &+= delta
            let next = offset + Int(length >> 2)
            if current == trigram.bits {
                return PostingList.Encoding(rawValue: UInt8(length & 3)).map {
                    PostingList(trigram: trigram, encoding: $0, range: offset..<next)
                }
            }
            if current > trigram.bits { return empty }
            offset = next
        }
        return empty
    }

    /// Returns the last dictionary page whose first trigram is not above `trigram`.
    private func page(of trigram: Trigram) -> Int? {
        let index = (0..<pageCount).partitionPoint {
            dictionary.uint32($0 * Self.pageEntryBytes) <= trigram.bits
        }
        return index == 0 ? nil : index - 1
    }
}
