import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The byte ranges of a segment that a search must scan: the candidate blocks from the trigram
/// index, plus all bytes that no index covers.
struct SegmentPieces {
    /// A contiguous range of a segment to scan.
    struct Piece {
        /// Byte offsets in the segment.
        let range: Range<Int>
        /// The offset of the record that contains the first byte of `range`.
        let record: Int
    }

    private(set) var pieces: [Piece] = []
    /// The regions that no index covers.
    private(set) var uncovered: [Piece] = []
    var bytes: Int { pieces.reduce(0) { $0 + $1.range.count } }
    private(set) var work = SearchWork()
    /// The number of documents in the segment's index.
    private(set) var documents = 0

    init(_ segment: SegmentSnapshot, _ plan: TrigramPlan) {
        work.segments = 1
        var covered = 0
        if let index = segment.index.flatMap(SegmentIndex.init), index.segmentBytes <= segment.tail
        {
            work.indexedBytes = UInt64(index.segmentBytes)
            work.units = UInt64(index.units)
            documents = index.documents
            if let units = plan.candidates(in: index), add(units, of: index) {
                covered = index.segmentBytes
                work.candidates = UInt64(units.count)
            } else {
                work.candidates = work.units
                pieces = []
            }
        }
        let indexed = Int(work.indexedBytes)
        if indexed < segment.tail {
            uncovered.append(Piece(range: indexed..<segment.tail, record: indexed))
        }
        if covered < segment.tail {
            pieces.append(Piece(range: covered..<segment.tail, record: covered))
        }
        work.skippedBytes = UInt64(segment.tail - bytes)
    }

    /// Adds one region for each run of adjacent blocks. Returns false if the index is corrupt.
    private mutating func add(_ units: UnitSet, of index: SegmentIndex) -> Bool {
        for run in units.runs {
            guard let first = index.unit(run.lowerBound), let last = index.unit(run.upperBound - 1)
            else { return false }
            pieces.append(
                Piece(
                    range: first.range.lowerBound..<last.range.upperBound, record: first.record))
        }
        return true
    }
}
