/// The evaluation of a `TrigramPlan` in one index. Each method narrows a set of blocks, and throws
/// if the index is corrupt.
struct CandidateFilter {
    struct CorruptIndex: Error {}

    private let index: TrigramIndexView

    /// The number of lists that are looked up together. They are read shortest first, so that the
    /// trigrams that are rare in this segment decide. Most segments need no second group.
    private static let groupSize = 8
    /// Alternatives with at most this many trigrams in total are always looked up.
    private static let cheapListCount = 32
    /// Estimated costs, as the number of bytes that could be scanned in the same time: to look up a
    /// list, to intersect one of its words, and to start on a candidate.
    private static let (lookupCost, wordCost, candidateCost) = (1500, 12, 256)

    init(_ index: TrigramIndexView) { self.index = index }

    /// Keeps the blocks that may contain all of `trigrams`, and drops the unindexed ones.
    func keep(_ trigrams: [Trigram], in set: inout BlockSet) throws(CorruptIndex) {
        for start in stride(from: 0, to: trigrams.count, by: Self.groupSize) where !set.isEmpty {
            try keep(group: trigrams[start...].prefix(Self.groupSize), in: &set)
        }
    }

    private func keep(group trigrams: ArraySlice<Trigram>, in set: inout BlockSet)
        throws(CorruptIndex)
    {
        var lists: [PostingList] = []
        for trigram in trigrams {
            guard let list = index.list(of: trigram) else { throw CorruptIndex() }
            guard list.encoding != .everyBlock else { continue }
            if list.range.isEmpty, trigram.isPrintable {
                set = BlockSet(blockCount: set.blockCount)
                return
            }
            lists.append(list)
        }
        lists.sort { $0.range.count < $1.range.count }
        var binary: BlockSet?
        for list in lists {
            if !list.trigram.isPrintable, binary == nil {
                binary = try blocks(with: .binaryMarker, among: set)
            }
            var kept = list.trigram.isPrintable ? nil : binary
            kept?.formIntersection(set)
            guard list.intersect(&set, index.postings) else { throw CorruptIndex() }
            if let kept { set.formUnion(kept) }
            if set.isEmpty { return }
        }
    }

    /// Keeps the blocks that may contain all trigrams of one of the alternatives, unless reading
    /// their lists would take longer than it can save.
    func keep(anyOf alternatives: [[Trigram]], in set: inout BlockSet) throws(CorruptIndex) {
        let listCount = alternatives.reduce(0) { $0 + min($1.count, 2 * Self.groupSize) }
        if listCount > Self.cheapListCount {
            let blockBytes = index.originalBytes / max(1, index.blockCount) + Self.candidateCost
            let cost = listCount * (Self.lookupCost + Self.wordCost * set.words.count)
            guard cost < set.count * blockBytes / 2 else { return }
        }
        var union = BlockSet(blockCount: set.blockCount)
        for trigrams in alternatives {
            var blocks = set
            try keep(trigrams, in: &blocks)
            union.formUnion(blocks)
        }
        set = union
    }

    /// Returns the members of `set` that have a marker.
    func blocks(with marker: Trigram, among set: BlockSet) throws(CorruptIndex) -> BlockSet {
        guard let list = index.list(of: marker) else { throw CorruptIndex() }
        guard !list.range.isEmpty else { return BlockSet(blockCount: set.blockCount) }
        var marked = set
        guard list.intersect(&marked, index.postings) else { throw CorruptIndex() }
        return marked
    }

    /// Adds the document of each slice in `set`.
    func addDocumentsOfSlices(in set: inout BlockSet) throws(CorruptIndex) {
        var next = index.documentCount
        while let block = set.first(in: next..<index.blockCount) {
            guard let slice = index.slice(block) else { throw CorruptIndex() }
            set.insert(slice.document)
            next = block + 1
        }
    }
}
