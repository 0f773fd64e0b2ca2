/// The encoded sections of a segment's trigram index. All integers are little-endian, and the
/// storage layer adds a checksum to each section (docs/internals/storage.md).
package struct SegmentIndexParts: Hashable, Sendable {
    /// Six 32-bit fields: bytes covered, the numbers of documents, slices and trigrams, the digest
    /// of the case-folding table, and an eighth of the covered records' original size.
    package var header: [UInt8] = []
    /// The records that were live at build time, in key order: a 32-bit offset and 16 bits of
    /// `DocumentAttributes` for each.
    package var documents: [UInt8] = []
    /// For each slice of a large value, in 32 bits each: its document's number, and the offsets in
    /// the original value at which it starts and ends.
    package var slices: [UInt8] = []
    /// A page table followed by the trigram entries. For each page of trigrams, the table holds the
    /// first trigram and the page's offsets in the entries and in `postings`. Each entry holds the
    /// delta from the previous trigram and the length and encoding of its posting list.
    package var dictionary: [UInt8] = []
    package var postings: [UInt8] = []

    package init() {}

    /// All sections, in storage order.
    package var all: [[UInt8]] { [header, documents, slices, dictionary, postings] }

    package static let count = 5
}
