import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The scan of the indexed part of a segment. It reads only the candidates that are in the search's
/// partitions and key range, in key order and one window of them at a time.
struct IndexScan {
    private let index: TrigramIndexView
    private var candidates: TrigramPlan.Candidates
    /// The ranges of the document table that are still to be visited, the next one last.
    private var ranges: [Range<Int>]
    /// The offsets outside of which no record has a time that the search covers.
    private let offsets: Range<Int>
    private var window: [IndexedDocument] = []
    private var position = 0
    private var isWindowOpen = false
    private var windowSize: Int
    /// The candidates that the prefilter has ruled out, less the others; nil after a sweep.
    private var excessMisses: Int? = 0

    private static let maxWindowSize = 256
    /// The first window of a search with a limit, which may need few documents of each segment.
    private static let minWindowSize = 4
    /// How many documents ahead of the search the processor loads.
    private static let prefetchDistance = 24

    init(
        _ index: TrigramIndexView, of segment: SegmentSnapshot, _ plan: TrigramPlan?,
        _ task: SearchTask, offsets: Range<Int>
    ) {
        (self.index, self.offsets) = (index, offsets)
        let ranges = Self.ranges(in: index, of: segment, task)
        candidates =
            plan?.candidates(among: ranges, in: index)
            ?? .init(BlockSet(blockCount: index.blockCount, [0..<index.blockCount]))
        self.ranges = ranges.reversed()
        windowSize =
            task.query.limit != nil
            ? Self.minWindowSize : segment.isCold ? index.documentCount : Self.maxWindowSize
    }

    /// Returns the positions of the chunks, if they are needed, and then of the keys that have the
    /// query's prefix and are not before its start.
    private static func ranges(
        in index: TrigramIndexView, of segment: SegmentSnapshot, _ task: SearchTask
    ) -> [Range<Int>] {
        let prefix = task.query.keyPrefix
        let starts = task.query.order == .key ? [task.after, task.position] : []
        let bounds = [prefix] + starts.compactMap { $0?.key.bytes }
        let first = bounds.max { $0.lexicographicallyPrecedes($1) } ?? []
        let keys = index.positions(withPrefix: prefix, from: first, in: segment)
        guard task.hasCollections else { return [keys] }
        let hidden = index.positions(
            withPrefix: InternalKey.prefix, from: InternalKey.prefix, in: segment)
        return (task.query.requiresMatchingLine ? [hidden] : []) + [
            keys.clamped(to: 0..<hidden.lowerBound),
            keys.clamped(to: hidden.upperBound..<index.documentCount),
        ]
    }

    var isFinished: Bool { ranges.isEmpty && !isWindowOpen }

    /// Whether the index rules out all but a sixteenth of the blocks.
    var isSelective: Bool { candidates.blocks.count <= index.blockCount / 16 }

    /// Appends the matches of the next window in key order. Returns false if it was interrupted,
    /// in which case the next call continues that window.
    mutating func advance(
        _ matches: inout [MatchedDocument], in segment: borrowing SegmentSnapshot,
        _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) -> Bool {
        if !isWindowOpen {
            if excessMisses ?? 0 > max(Self.maxWindowSize, index.documentCount / 128),
                !scanner.isSampling
            {
                sweep(copy segment, &scanner, poll)
            }
            openWindow(in: segment, scanner.task.partitions)
        }
        while position < window.count {
            prefetch(position + Self.prefetchDistance, in: segment)
            let document = window[position]
            position += 1
            guard !segment.isDead(at: Int(document.offset)) else { continue }
            let record = segment.record(at: Int(document.offset))
            if scanner.covers(record, of: segment) {
                let match = inspect(record, document, of: segment, &scanner)
                if scanner.hasEnded { return false }
                if let match { matches.append(match) }
            }
            if scanner.isInterrupted(after: record.originalSize, poll) { return false }
        }
        isWindowOpen = false
        if segment.isCold {
            // The window may list the entire segment, and the scan lives as long as the search.
            window = []
            if scanner.order.isByKey { scanner.order.sort(&matches, poll) }
        }
        return true
    }

    private mutating func sweep(
        _ segment: SegmentSnapshot, _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) {
        excessMisses = nil
        let share = Double(candidates.blocks.count) / Double(index.blockCount)
        guard !index.hasCompressedValues, let sweep = SegmentSweep(segment, share: share, &scanner)
        else { return }
        let before = candidates.blocks.count
        if !sweep.narrow(&candidates.blocks, of: index, poll) { excessMisses = 0 }
        // The documents that remain are counted when they are read.
        let removed = before - candidates.blocks.count
        scanner.work.scannedBytes += UInt64(index.segmentBytes / index.blockCount * removed)
    }

    private mutating func openWindow(
        in segment: borrowing SegmentSnapshot, _ partitions: PartitionSet
    ) {
        window.removeAll(keepingCapacity: true)
        (position, isWindowOpen) = (0, true)
        // A window lies within one range, so that all chunks are inspected before the first match.
        while window.isEmpty, var range = ranges.popLast() {
            index.takeDocuments(
                from: &range, among: candidates.blocks, in: partitions, limit: windowSize,
                into: &window)
            if offsets.count < segment.tail {
                window.removeAll { [offsets] in !offsets.contains(Int($0.offset)) }
            }
            if !range.isEmpty { ranges.append(range) }
        }
        // A file is read in its own order, and in few passes.
        if segment.isCold { window.sort { $0.offset < $1.offset } }
        windowSize =
            segment.isCold
            ? min(8 * windowSize, index.documentCount) : min(2 * windowSize, Self.maxWindowSize)
        for position in 0..<Self.prefetchDistance { prefetch(position, in: segment) }
    }

    @inline(__always)
    private func prefetch(_ position: Int, in segment: borrowing SegmentSnapshot) {
        guard position < window.count else { return }
        let document = window[position]
        segment.prefetch(at: Int(document.offset), lines: document.attributes.cacheLines)
    }

    @inline(__always)
    private mutating func inspect(
        _ record: RecordView, _ document: IndexedDocument, of segment: borrowing SegmentSnapshot,
        _ scanner: inout DocumentScanner
    ) -> MatchedDocument? {
        let (forms, number) = (document.attributes.forms, Int(document.number))
        let isEncoded = forms == .encoded && scanner.decodesValues
        guard document.attributes.isSliced, scanner.task.query.requiresMatchingLine,
            !isEncoded || !candidates.matching.contains(number)
        else {
            scanner.work.candidateBlocks += 1
            let isMiss = scanner.rulesOut(record, of: segment, forms: forms)
            excessMisses? += isMiss ? 1 : -1
            return isMiss ? nil : scanner.inspect(record, of: segment, forms: forms)
        }
        let slices = candidateSlices(of: number, length: record.valueLength)
        scanner.work.candidateBlocks += UInt64(slices?.count ?? 1)
        if slices?.isEmpty != true,
            let match = scanner.inspect(record, of: segment, forms: forms, slices: slices)
        {
            return match
        }
        guard isEncoded, candidates.unreadable?.contains(number) == true else { return nil }
        return MatchedDocument(record: record, lineCount: 0)
    }

    /// Returns the byte ranges of a document's candidate slices, or nil if the index is corrupt.
    private func candidateSlices(of document: Int, length: Int) -> [Range<Int>]? {
        var slices: [Range<Int>] = []
        for block in index.sliceBlocks(of: document) where candidates.blocks.contains(block) {
            guard let slice = index.slice(block), slice.range.upperBound <= length else {
                return nil
            }
            slices.append(slice.range)
        }
        return slices
    }
}

extension TrigramIndexView {
    /// Returns the positions in the document table of the keys that have `prefix` and are not below
    /// `first`.
    fileprivate func positions(
        withPrefix prefix: [UInt8], from first: [UInt8], in segment: SegmentSnapshot
    ) -> Range<Int> {
        let start =
            first.isEmpty ? 0 : partitionPoint(in: segment) { $0.lexicographicallyPrecedes(first) }
        guard !prefix.isEmpty, start < documentCount else { return start..<documentCount }
        let end = partitionPoint(in: segment) {
            $0.lexicographicallyPrecedes(prefix) || $0.starts(with: prefix)
        }
        return start..<max(start, end)
    }
}
