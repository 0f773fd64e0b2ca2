import GrepvineDistCore

/// An entry of an index's document table.
package struct IndexedDocument: Sendable {
    /// The position in key order, which is also the number of the document's block.
    package var number: UInt32 = 0
    /// The offset of the record in the segment.
    package var offset: UInt32 = 0
    package var attributes = DocumentAttributes(bits: 0)
}

/// The facts about a document that a search needs before it reads the record, in 16 bits.
package struct DocumentAttributes: Sendable {
    private(set) var bits: UInt16

    private static let maxCacheLines = 8

    init(bits: UInt16) { self.bits = bits }

    init(_ partition: Partition, record: Range<Int>, forms: ValueForms) {
        let lines = (record.upperBound + 63) / 64 - record.lowerBound / 64
        bits = partition.number | UInt16(min(max(1, lines), Self.maxCacheLines) - 1) << 10
        bits |= UInt16(forms.rawValue) << 13
    }

    /// The number of 64-byte cache lines that the record touches, at most 8.
    package var cacheLines: Int { Int(bits >> 10) % Self.maxCacheLines + 1 }

    package var forms: ValueForms { ValueForms(bits: formBits) }
    var formBits: UInt8 { UInt8(bits >> 13 & 3) }

    /// Whether the value is indexed in slices, each of which is a block of its own.
    package var isSliced: Bool { bits >> 15 == 1 }

    mutating func markSliced() { bits |= 1 << 15 }
}
