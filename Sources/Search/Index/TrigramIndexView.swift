/// A read-only view of one segment's trigram index, in memory or in a file. It maps each trigram to
/// the blocks (ranges of about 8 KB) that may contain it.
///
/// The index is read in place and every number is checked before use, so corrupt bytes at worst
/// yield wrong candidates. Checksums are the responsibility of the storage layer.
package struct TrigramIndexView: Sendable {
    static let trigramsPerPage = 64
    private static let headerBytes = 32
    private static let pageEntryBytes = 12

    /// The target block size in bytes that the index was built with.
    package let blockSize: Int
    /// The number of segment bytes covered: the segment's length when the index was built.
    package let segmentBytes: Int
    package let blockCount: Int
    package let documentCount: Int
    package let trigramCount: Int
    private let pageCount: Int
    private let blockTable: IndexSection
    private let documentTable: IndexSection
    private let dictionary: IndexSection
    private let postings: IndexSection

    /// Returns nil if the sections are inconsistent or were built with a different case-folding
    /// table.
    package init?(
        header: IndexSection, blockCount blockTable: IndexSection,
        documentCount documentTable: IndexSection,
        dictionary: IndexSection, postings: IndexSection
    ) {
        guard header.count == Self.headerBytes else { return nil }
        blockSize = Int(header.uint32(0))
        segmentBytes = Int(header.uint32(4))
        blockCount = Int(header.uint32(8))
        documentCount = Int(header.uint32(12))
        pageCount = Int(header.uint32(16))
        trigramCount = Int(header.uint32(20))
        guard header.uint32(24) == CaseFoldTable.shared.digest, blockTable.count == blockCount * 8,
            documentTable.count == documentCount * 4,
            dictionary.count >= pageCount * Self.pageEntryBytes,
            pageCount == (trigramCount + Self.trigramsPerPage - 1) / Self.trigramsPerPage
        else { return nil }
        self.blockTable = blockTable
        self.documentTable = documentTable
        self.dictionary = dictionary
        self.postings = postings
    }

    /// Returns the byte range of a block in the segment, and the offset of the record that contains
    /// its first byte. Returns nil if `index` is out of range or the entry is corrupt.
    package func block(_ index: Int) -> (range: Range<Int>, record: Int)? {
        guard index >= 0, index < blockCount else { return nil }
        let start = Int(blockTable.uint32(index * 8))
        let end = index + 1 < blockCount ? Int(blockTable.uint32(index * 8 + 8)) : segmentBytes
        let record = Int(blockTable.uint32(index * 8 + 4))
        guard record <= start, start <= end, end <= segmentBytes else { return nil }
        return (start..<end, record)
    }

    /// Returns the offset of the record at position `index` in key order, or nil if `index` is out
    /// of range or the entry is corrupt.
    package func document(_ index: Int) -> Int? {
        guard index >= 0, index < documentCount else { return nil }
        let offset = Int(documentTable.uint32(index * 4))
        return offset < segmentBytes ? offset : nil
    }

    /// Adds the blocks that may contain `trigram` to `set`, except for entirely unindexed blocks.
    /// Returns false if the index is corrupt.
    func read(_ trigram: Trigram, into set: inout BlockSet) -> Bool {
        trigram.isASCII || trigram == .asciiOnlyMarker || readList(.asciiOnlyMarker, into: &set)
            ? readList(trigram, into: &set) : false
    }

    private func readList(_ trigram: Trigram, into set: inout BlockSet) -> Bool {
        switch postings(of: trigram) {
        case .none: true
        case .list(let list): list.read(postings, into: &set)
        case .corrupt: false
        }
    }

    private enum Lookup {
        case none
        case list(PostingList)
        case corrupt
    }

    private func postings(of trigram: Trigram) -> Lookup {
        guard let page = page(of: trigram) else { return .none }
        let entries = pageCount * Self.pageEntryBytes
        let row = page * Self.pageEntryBytes
        var index = entries + Int(dictionary.uint32(row + 4))
        let end =
            page + 1 < pageCount
            ? entries + Int(dictionary.uint32(row + Self.pageEntryBytes + 4)) : dictionary.count
        guard end <= dictionary.count else { return .corrupt }
        var current = dictionary.uint32(row)
        var offset = Int(dictionary.uint32(row + 8))
        while index < end {
            guard let delta = dictionary.varint(at: &index, before: end),
                let length = dictionary.varint(at: &index, before: end),
                let encoding = PostingList.Encoding(rawValue: UInt8(length & 1))
            else { return .corrupt }
            current &+= delta
            let next = offset + Int(length >> 1)
            if current == trigram.bits {
                return .list(PostingList(encoding: encoding, range: offset..<next))
            }
            if current > trigram.bits { return .none }
            offset = next
        }
        return .none
    }

    /// Returns the last dictionary page whose first trigram is not above `trigram`.
    private func page(of trigram: Trigram) -> Int? {
        var low = 0
        var high = pageCount
        while low < high {
            let middle = (low + high) / 2
            if dictionary.uint32(middle * Self.pageEntryBytes) <= trigram.bits {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low == 0 ? nil : low - 1
    }
}
