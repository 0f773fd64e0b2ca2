/// The encoded sections of a segment's trigram index. All integers are little-endian.
package struct SegmentIndexParts: Hashable, Sendable {
    /// Seven 32-bit fields: bytes covered, the numbers of documents and slices, an eighth of the
    /// covered records' original size, and `termBits`, `hashCount` and `sharedBytes` of the
    /// `SignatureLayout`.
    package var header: [UInt8] = []
    /// The records that were live at build time, in key order: a 32-bit offset and 16 bits of
    /// `DocumentAttributes` for each.
    package var documents: [UInt8] = []
    /// For each slice of a large value, in 32 bits each: its document's number, and the offsets in
    /// the original value at which it starts and ends.
    package var slices: [UInt8] = []
    /// One bit for each term, set if any block has it.
    package var presentTerms: [UInt8] = []
    /// The common terms in ascending order, each with its row number in 32 bits.
    package var commonTerms: [UInt8] = []
    package var rows: [UInt8] = []
    /// The 32-bit numbers of the documents that could not be decoded in full.
    package var unreadable: [UInt8] = []
    /// The 32-bit numbers of the roots and chunks of collections, which hold part of a document.
    package var partial: [UInt8] = []
    /// One bit for each document that the strings of a JSON path must not rule out. Trailing bytes
    /// of zero are omitted.
    package var opaque: [UInt8] = []
    /// One bit for each document with binary data of unknown format, in the same form.
    package var unrecognized: [UInt8] = []

    /// All sections, in storage order.
    package var all: [[UInt8]] {
        [
            header, documents, slices, presentTerms, commonTerms, rows, unreadable, partial, opaque,
            unrecognized,
        ]
    }

    package static let count = 10
}
