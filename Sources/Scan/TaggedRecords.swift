import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The kinds of records that have tags. A `TagViewReader` replaces their bytes, so neither the
/// trigrams nor the screen, which know only the stored bytes, may rule them out.
struct TaggedRecords: OptionSet {
    let rawValue: UInt8

    static let withHeader = TaggedRecords(rawValue: 1)
    static let stamped = TaggedRecords(rawValue: 2)
}

extension TaggedRecords {
    /// Returns the kinds of a record that is not compressed.
    init(of record: RecordView) {
        self = record.isStamped ? .stamped : []
        if record.contentType.isString, TagHeader.isPresent(in: record.value) {
            insert(.withHeader)
        }
    }

    /// Returns the kinds among the records that an index covers.
    init(in index: SerializedSearchIndex) {
        let hasPart = index.partCount > SegmentIndexParts.count
        self.init(rawValue: hasPart ? index.part(SegmentIndexParts.count).first ?? 0 : 0)
    }

    /// What follows the `SegmentIndexParts` in the index of such records.
    var indexParts: [[UInt8]] { isEmpty ? [] : [[rawValue]] }
}
