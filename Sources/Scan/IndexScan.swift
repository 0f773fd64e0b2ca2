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
    /// The number of the window's documents that have been prefetched.
    private var loaded = 0
    private var isWindowOpen = false
    private var windowSize: Int
    private var queue = CandidateQueue()
    /// The candidates that the screen has ruled out, less the others; nil after a sweep.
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
        self.index = index
        self.offsets = offsets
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
        guard task.hasCollections, !task.query.findsHiddenNames else { return [keys] }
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
        scanner.areReadable = index.isAllReadable
        if !isWindowOpen {
            if excessMisses ?? 0 > max(Self.maxWindowSize, index.documentCount / 128) {
                sweep(segment, &scanner, poll)
            }
            openWindow(in: segment, scanner.task.partitions)
        }
        while true {
            while let candidate = queue.popFirst() {
                let match = inspect(candidate, of: segment, &scanner)
                if scanner.hasEnded { return false }
                if let match = match.flatMap({ scanner.place($0) }) { matches.append(match) }
                if scanner.isInterrupted(after: candidate.record.originalSize, poll) {
                    return false
                }
            }
            guard position < window.count else { break }
            let passed = refill(from: segment, &scanner)
            if scanner.isInterrupted(after: passed, poll) { return false }
        }
        isWindowOpen = false
        if segment.isCold {
            // The window may list the entire segment, and the scan lives as long as the search.
            window = []
            if scanner.order.isByKey { scanner.order.sort(&matches, poll) }
        }
        return true
    }

    /// Screens some more of the window. Returns the size of those that need no inspection.
    private mutating func refill(
        from segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner
    ) -> Int {
        let decodesValues = scanner.decodesValues
        let usesSlices = scanner.requiresMatchingLine
        let window = window
        let matching = candidates.matching
        let unrecognized = candidates.unrecognized?.all
        let dead = segment.dead
        let isCold = segment.isCold
        var next = position
        var loaded = loaded
        var blocks = 0
        // The ranges have only keys with the prefix, apart from chunks, which are not strings.
        let isUnfiltered = scanner.scope.admitsWholePrefix
        let passed = queue.refill(from: segment, &scanner, isUnfiltered: isUnfiltered) {
            step, scanner in
            while next < window.count, !step.isFull {
                while loaded < min(window.count, next &+ Self.prefetchDistance) {
                    let ahead = window[loaded]
                    step.record(at: Int(ahead.offset)).prefetch(lines: ahead.attributes.cacheLines)
                    loaded &+= 1
                }
                let document = window[next]
                let offset = Int(window[next].offset)
                next &+= 1
                guard !dead.contains(offset) else { continue }
                let record = isCold ? segment.record(at: offset) : step.record(at: offset)
                let forms = decodesValues ? document.attributes.forms : .plain
                let isSliced =
                    document.attributes.isSliced && usesSlices
                    && (forms != .encoded || !matching.contains(Int(document.number)))
                    || unrecognized?.contains(Int(document.number)) == true
                let isCovered = step.visit(
                    record, forms: forms, slicedDocument: isSliced ? document.number : nil,
                    of: segment, &scanner)
                if isCovered, !isSliced { blocks &+= 1 }
            }
        }
        if !scanner.inspectsMisses { excessMisses? += next - position - 2 * queue.count }
        position = next
        self.loaded = loaded
        scanner.work.candidateBlocks += UInt64(blocks)
        return passed
    }

    private mutating func sweep(
        _ segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner, _ poll: () -> Bool
    ) {
        excessMisses = nil
        let before = candidates.blocks.count
        let share = Double(before) / Double(index.blockCount)
        guard let sweep = SegmentSweep(segment, share: share, &scanner) else { return }
        if !sweep.narrow(&candidates.blocks, of: index, poll) { excessMisses = 0 }
        if let unrecognized = candidates.unrecognized {
            candidates.blocks.formUnion(unrecognized.all)
        }
        // The documents that remain are counted when they are read.
        let removed = before - candidates.blocks.count
        scanner.count(swept: index.segmentBytes / index.blockCount * removed)
    }

    private mutating func openWindow(
        in segment: borrowing SegmentSnapshot, _ partitions: PartitionSet
    ) {
        window.removeAll(keepingCapacity: true)
        position = 0
        loaded = 0
        isWindowOpen = true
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
    }

    @inline(__always)
    private mutating func inspect(
        _ candidate: Candidate, of segment: borrowing SegmentSnapshot,
        _ scanner: inout DocumentScanner
    ) -> MatchedDocument? {
        guard let number = candidate.slicedDocument.map(Int.init) else {
            return scanner.inspect(candidate, of: segment)
        }
        if let (all, possible) = candidates.unrecognized, all.contains(number) {
            if possible.contains(number) || candidate.record.holdsElements {
                return scanner.inspect(candidate, of: segment, slices: nil)
            }
            let lines = scanner.task.query.target.isListing ? 1 : 0
            return MatchedDocument(
                record: candidate.record, lineCount: lines, encodings: .unrecognized)
        }
        let slices = candidateSlices(of: number, length: candidate.record.valueLength)
        scanner.work.candidateBlocks += UInt64(slices?.count ?? 1)
        if slices?.isEmpty != true,
            let match = scanner.inspect(candidate, of: segment, slices: slices)
        {
            return match
        }
        guard candidate.forms == .encoded, candidates.unreadable?.contains(number) == true else {
            return nil
        }
        return MatchedDocument(record: candidate.record, lineCount: 0, encodings: .unreadable)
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
