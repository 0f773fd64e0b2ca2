import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// A pass of the prefilter over the raw bytes of a segment. It reads record headers only before a
/// candidate, and is several times faster than visiting the documents (docs/design/grep.md).
struct SegmentSweep {
    private let segment: SegmentSnapshot
    private let prefilter: Prefilter

    /// The share of the documents from which visiting them takes longer than a sweep.
    private static let minShare = 0.4

    /// Returns nil unless a sweep is possible and worthwhile.
    ///
    /// - Parameter share: The share of the documents in the search's partitions that it must read.
    init?(_ segment: SegmentSnapshot, share: Double, _ scanner: inout DocumentScanner) {
        // A budget and a user's statistics must not count the bytes of other documents.
        guard !scanner.isSampling, let prefilter = scanner.prefilter, !segment.isCold,
            scanner.task.maxBytes == nil, scanner.task.query.scope == nil,
            prefilter.findsEscapedElements || !scanner.task.hasCollections,
            share * Double(scanner.task.partitions.count) >= Self.minShare
                * Double(scanner.task.storedPartitions)
        else { return nil }
        (self.segment, self.prefilter) = (segment, prefilter)
    }

    /// Returns the start of the first record whose stored value has a candidate, or else `end`.
    /// Both offsets must be boundaries of records.
    func nextRecord(from start: Int, to end: Int) -> Int {
        var (offset, next) = (start, start)
        while let candidate = prefilter.first(in: segment.bytes, from: next, to: end) {
            offset = segment.recordStart(of: candidate, from: offset)
            next = offset + segment.record(at: offset).valueStart
            if candidate >= next { return offset }
        }
        return end
    }

    /// Returns the bytes from the first to the last value of a zone.
    private func extent(of zone: ZoneMap.Zone) -> Range<Int> {
        zone.offsets.last.map { zone.offsets.lowerBound..<$0 + segment.record(at: $0).size }
            ?? 0..<0
    }

    /// Removes the documents that the prefilter rules out. Returns false if it was interrupted.
    func narrow(_ candidates: inout BlockSet, of index: TrigramIndexView, _ poll: () -> Bool)
        -> Bool
    {
        var passing = BlockSet(blockCount: index.segmentBytes / TrigramIndexView.minRecordBytes + 1)
        for zone in segment.zoneMap.zones {
            let range = extent(of: zone).clamped(to: 0..<index.segmentBytes)
            var offset = nextRecord(from: range.lowerBound, to: range.upperBound)
            while offset < range.upperBound {
                passing.insert(offset / TrigramIndexView.minRecordBytes)
                offset = nextRecord(
                    from: offset + segment.record(at: offset).size, to: range.upperBound)
            }
            if poll() { return false }
        }
        index.removeDocuments(from: &candidates, ruledOutBy: prefilter, exceptAt: passing)
        return true
    }

    /// Returns the end of a zone's values, if the zone is full and their stored bytes show every
    /// candidate. The memo keeps the forms of the zone.
    func end(ofZone number: Int, _ memo: RecordMemo) -> Int? {
        guard number + 1 < segment.zoneMap.zones.count else { return nil }
        let range = extent(of: segment.zoneMap.zones[number])
        var known = memo[zone: number]
        if known == 0 {
            // Dead records count too, because an older snapshot may have them.
            var (offset, highest) = (range.lowerBound, ValueForms.plain.rawValue)
            while offset < range.upperBound, highest <= ValueForms.quoted.rawValue {
                let record = segment.record(at: offset)
                let isString = record.isUncompressedString || record.isTombstone
                highest = max(highest, (isString ? record.valueForms : .encoded).rawValue)
                offset += record.size
            }
            known = highest + 1
            memo[zone: number] = known
        }
        return prefilter.findsAll(in: ValueForms(bits: known - 1)) ? range.upperBound : nil
    }
}
