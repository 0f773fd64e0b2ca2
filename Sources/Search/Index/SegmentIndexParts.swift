/// The encoded sections of a segment's trigram index. All integers are little-endian, and the
/// storage layer adds a checksum to each section (docs/storage.md).
package struct SegmentIndexParts: Hashable, Sendable {
    /// Eight 32-bit fields: block size, bytes covered, the numbers of blocks, documents, dictionary
    /// pages and trigrams, the digest of the case-folding table, and zero.
    package var header: [UInt8] = []
    /// For each block, its start offset in the segment and the offset of the record that contains
    /// that byte.
    package var blocks: [UInt8] = []
    /// The offsets of the records that were live at build time, in key order.
    package var documents: [UInt8] = []
    /// A page table followed by the trigram entries. For each page of trigrams, the table holds the
    /// first trigram and the page's offsets in the entries and in `postings`. Each entry holds the
    /// delta from the previous trigram and the length and encoding of its posting list.
    package var dictionary: [UInt8] = []
    package var postings: [UInt8] = []

    package init() {}

    /// All sections, in storage order.
    package var all: [[UInt8]] { [header, blocks, documents, dictionary, postings] }

    package static let count = 5
}
