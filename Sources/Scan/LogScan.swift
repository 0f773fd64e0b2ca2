import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The scan of a part of a segment without use of an index. It reads every record's header in log
/// order, and searches only the values in the search's partitions and key range.
///
/// A search with a limit needs only the matches with the lowest keys. Once the scan has enough of
/// them, it skips the values of higher keys, and makes another pass if they are needed after all.
struct LogScan {
    private let offsets: Range<Int>
    private var offset: Int
    /// The number of matches that a pass must return, if that many exist.
    private var wanted: Int
    /// The last match of the previous pass.
    private var lowerBound: RecordView?
    /// The highest key that this pass returns, once it has found enough matches.
    private var upperBound: RecordView?
    private(set) var isFinished = false

    private static let minWanted = 16
    private static let growthPerPass = 32
    /// How far ahead of the scan the processor loads headers, in bytes.
    private static let prefetchDistance = 2 << 10

    init(_ offsets: Range<Int>, limit: Int?) {
        (self.offsets, offset) = (offsets, offsets.lowerBound)
        wanted = max(Self.minWanted, min(limit ?? .max, 1 << 32) + 1)
    }

    /// Appends the matches of the next pass and sorts them. Returns false if it was
    /// interrupted, in which case the next call continues that pass.
    mutating func advance(
        _ matches: inout [MatchedDocument], in segment: borrowing SegmentSnapshot,
        _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) -> Bool {
        let memo = scanner.decodesValues ? segment.makeMemo() : nil
        while offset < offsets.upperBound {
            let start = offset
            segment.prefetch(at: offset + Self.prefetchDistance, lines: 4)
            let record = segment.record(at: offset)
            let isLive = !segment.isDead(at: offset) || segment.isCold && record.isCorruptSentinel
            offset += record.size
            if record.isCompressed, lowerBound == nil {
                scanner.savedBytes += record.originalSize - record.size
            }
            if isLive, scanner.covers(record, of: segment), isInBounds(record) {
                // Probing a plain value takes longer than searching it, so the memo keeps the
                // result. Encoded values are probed every time.
                let known = memo?[start] ?? 0
                let forms = known == 0 ? nil : ValueForms(bits: known - 1)
                let match = scanner.inspect(record, of: segment, forms: forms)
                if known == 0, let probed = scanner.probedForms.take(), probed != .encoded {
                    memo?.store(probed.rawValue + 1, at: start)
                }
                if scanner.hasEnded { return false }
                if let match { add(match, to: &matches, scanner.order, poll) }
            }
            if scanner.isInterrupted(after: record.originalSize, poll) { return false }
        }
        scanner.order.sort(&matches, poll)
        isFinished = upperBound == nil
        (offset, lowerBound, upperBound) = (offsets.lowerBound, upperBound, nil)
        wanted = min(wanted * Self.growthPerPass, 1 << 32)
        return true
    }

    @inline(__always)
    private func isInBounds(_ record: RecordView) -> Bool {
        record.contentType == .chunk
            || lowerBound?.precedes(record) != false && upperBound.map(record.precedes) != false
    }

    private mutating func add(
        _ match: MatchedDocument, to matches: inout [MatchedDocument], _ order: MatchOrder,
        _ poll: () -> Bool
    ) {
        matches.append(match)
        guard matches.count == 2 * wanted else { return }
        order.sort(&matches, poll)
        matches.removeLast(wanted)
        upperBound = matches.last?.record
    }
}
