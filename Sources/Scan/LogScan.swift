import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The scan of a part of a segment without use of an index. It reads the records in log order, and
/// searches only the values in the search's partitions and key range. While few of them pass the
/// prefilter, a `SegmentSweep` skips the others.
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
    /// A zone is swept if at most this many records of the one before it passed the prefilter.
    private static let maxPassing = 32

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
        var passing = 0
        while offset < offsets.upperBound {
            let zone = offset >> ZoneMap.zoneShift
            let end = min(offsets.upperBound, (zone + 1) << ZoneMap.zoneShift)
            let isSparse =
                scanner.scope.isUnfiltered && passing <= Self.maxPassing && upperBound == nil
            passing = 0
            if isSparse, let memo, let sweep = SegmentSweep(copy segment, share: 1, &scanner),
                let valuesEnd = sweep.end(ofZone: zone, memo)
            {
                while offset < min(end, valuesEnd) {
                    let skipped = sweep.nextRecord(from: offset, to: valuesEnd) - offset
                    offset += skipped
                    scanner.work.scannedBytes += UInt64(skipped)
                    guard !scanner.isInterrupted(after: skipped, poll),
                        visit(
                            upTo: min(end, offset + 1), &matches, &passing, segment, memo, &scanner,
                            poll)
                    else { return false }
                }
            }
            guard visit(upTo: end, &matches, &passing, segment, memo, &scanner, poll) else {
                return false
            }
        }
        scanner.order.sort(&matches, poll)
        isFinished = upperBound == nil
        (offset, lowerBound, upperBound) = (offsets.lowerBound, upperBound, nil)
        wanted = min(wanted * Self.growthPerPass, 1 << 32)
        return true
    }

    /// Searches the records that start before `end`, and counts those that pass the prefilter.
    /// Returns false if it was interrupted.
    private mutating func visit(
        upTo end: Int, _ matches: inout [MatchedDocument], _ passing: inout Int,
        _ segment: borrowing SegmentSnapshot, _ memo: RecordMemo?, _ scanner: inout DocumentScanner,
        _ poll: () -> Bool
    ) -> Bool {
        let partitions = scanner.task.partitions
        while offset < end {
            let start = offset
            var saved = 0
            let next = segment.nextRecord(
                from: &offset, before: end, in: partitions, savedBytes: &saved)
            if lowerBound == nil { scanner.savedBytes += saved }
            if let record = next, scanner.covers(record, of: segment), isInBounds(record) {
                // Probing a plain value takes longer than searching it, so the memo keeps the
                // result. Encoded values are probed every time.
                let position = offset - record.size
                let known = scanner.decodesValues ? memo?[position] ?? 0 : 1
                let forms = known == 0 ? nil : ValueForms(bits: known - 1)
                if forms.map({ scanner.rulesOut(record, of: segment, forms: $0) }) != true {
                    let match = scanner.inspect(record, of: segment, forms: forms)
                    if known == 0, let probed = scanner.probedForms.take(), probed != .encoded {
                        memo?.store(probed.rawValue + 1, at: position)
                    }
                    if scanner.hasEnded { return false }
                    if let match { add(match, to: &matches, scanner.order, poll) }
                    if known != 0 || match != nil { passing += 1 }
                }
            }
            if scanner.isInterrupted(after: offset - start + saved, poll) { return false }
        }
        return true
    }

    @inline(__always)
    private func isInBounds(_ record: RecordView) -> Bool {
        lowerBound?.precedes(record) != false && upperBound.map(record.precedes) != false
            || record.contentType == .chunk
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
