import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The scan of a part of a segment without use of an index. It reads the records in log order, and
/// searches only the values in the search's partitions and key range. A `SegmentSweep` skips those
/// that the prefilter rules out.
///
/// A search with a limit needs only the first matches. Once the scan has enough of them, it drops
/// the later ones, in key order without reading their values. It makes another pass if they are
/// needed after all.
struct LogScan {
    /// The matches that one pass returns.
    private struct Bounds {
        /// The last match of the previous pass.
        var lower: MatchedDocument?
        /// The last match of this pass, once it has found enough.
        var upper: MatchedDocument?

        func contains(_ match: MatchedDocument, _ order: MatchOrder) -> Bool {
            lower.map { order.precedes($0, match) } != false
                && upper.map { order.precedes(match, $0) } != false
        }

        /// Tests a record whose value has not been read.
        @inline(__always)
        func mayContain(_ record: RecordView, _ order: MatchOrder) -> Bool {
            lower == nil && upper == nil || !order.isByKey || record.contentType == .chunk
                || contains(MatchedDocument(record: record, lineCount: 0), order)
        }
    }

    private let offsets: Range<Int>
    private var offset: Int
    /// The number of matches that a pass must return, if that many exist.
    private var wanted: Int
    private var bounds = Bounds()
    private var queue = CandidateQueue()
    /// Whether the scan has reached plain values that no search has probed yet.
    private var isInNewRecords = false
    private(set) var isFinished = false

    private static let minWanted = 16
    private static let growthPerPass = 32

    init(_ offsets: Range<Int>, limit: Int?) {
        self.offsets = offsets
        offset = offsets.lowerBound
        wanted = max(Self.minWanted, min(limit ?? .max, 1 << 32) + 1)
    }

    /// Appends the matches of the next pass and sorts them. Returns false if it was
    /// interrupted, in which case the next call continues that pass.
    mutating func advance(
        _ matches: inout [MatchedDocument], in segment: borrowing SegmentSnapshot,
        _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) -> Bool {
        scanner.areReadable = false
        let memo = scanner.decodesValues ? segment.makeMemo() : nil
        while true {
            while let candidate = queue.popFirst() {
                guard bounds.mayContain(candidate.record, scanner.order) else { continue }
                let match = scanner.inspect(candidate, of: segment)
                // Probing a plain value takes longer than searching it, so the memo keeps the
                // result. Encoded and binary values are probed every time.
                if let probed = scanner.probedForms.take() {
                    memo?.store(probed.rawValue + 1, at: candidate.record.offset(in: segment.bytes))
                    isInNewRecords = true
                }
                if scanner.hasEnded { return false }
                if let match = match.flatMap({ scanner.place($0) }) {
                    add(match, to: &matches, scanner.order, poll)
                }
                if scanner.isInterrupted(after: candidate.record.originalSize, poll) {
                    return false
                }
            }
            guard offset < offsets.upperBound else { break }
            let passed = refill(from: segment, memo, &scanner)
            if scanner.isInterrupted(after: passed, poll) { return false }
        }
        queue = CandidateQueue()
        scanner.order.sort(&matches, poll)
        isFinished = bounds.upper == nil
        offset = offsets.lowerBound
        bounds = Bounds(lower: bounds.upper)
        wanted = min(wanted * Self.growthPerPass, 1 << 32)
        return true
    }

    /// Screens some more records. Returns the size of those that need no inspection.
    private mutating func refill(
        from segment: borrowing SegmentSnapshot, _ memo: RecordMemo?,
        _ scanner: inout DocumentScanner
    ) -> Int {
        let partitions = scanner.task.partitions
        let order = scanner.order
        let bounds = bounds
        let decodesValues = scanner.decodesValues
        let dead = segment.dead
        let isCold = segment.isCold
        let end = offsets.upperBound
        var next = offset
        var saved = 0
        var swept = 0
        let notes = memo?.address
        let isSwept = bounds.upper == nil && (memo != nil || !decodesValues)
        let sweep = isSwept ? SegmentSweep(segment, share: 1, &scanner) : nil
        if isInNewRecords, let sweep, let memo {
            let stepEnd = min(end, next + CandidateQueue.maxBytes)
            isInNewRecords = sweep.probeRecords(from: next, to: stepEnd, into: memo)
        }
        let passed = queue.refill(from: segment, &scanner, isUnfiltered: scanner.scope.isUnfiltered)
        { step, scanner in
            while next < end, !step.isFull {
                if let sweep {
                    let stop = sweep.nextRecord(
                        from: next, to: min(end, next + step.room), memo: notes)
                    step.skip(bytes: stop - next)
                    swept = swept + stop - next
                    next = stop
                    guard next < end, !step.isFull else { break }
                }
                let start = next
                let record = isCold ? segment.record(at: start) : step.record(at: start)
                let size = record.size
                // Prefetching this far ahead hides the latency of memory.
                record.prefetch(lines: min(size / 64 + 1, 32), distance: 4096)
                next &+= size
                if record.isCompressed { saved += record.originalSize - size }
                guard
                    !dead.contains(start) && partitions.contains(record.partition)
                        && bounds.mayContain(record, order) || isCold && record.isCorruptSentinel
                else {
                    step.skip(record)
                    continue
                }
                let known = decodesValues ? memo?[start] ?? 0 : 1
                let forms = known == 0 ? nil : ValueForms(bits: known - 1)
                _ = step.visit(record, forms: forms, of: segment, &scanner)
            }
        }
        offset = next
        scanner.count(swept: swept)
        if bounds.lower == nil { scanner.savedBytes += saved }
        return passed
    }

    private mutating func add(
        _ match: MatchedDocument, to matches: inout [MatchedDocument], _ order: MatchOrder,
        _ poll: () -> Bool
    ) {
        guard bounds.contains(match, order) else { return }
        matches.append(match)
        guard matches.count == 2 * wanted else { return }
        order.sort(&matches, poll)
        matches.removeLast(wanted)
        bounds.upper = matches.last
    }
}
