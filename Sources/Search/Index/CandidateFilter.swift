/// The evaluation of a `TrigramPlan` in one index. Each method narrows a set of blocks.
struct CandidateFilter {
    struct CorruptIndex: Error {}

    let index: TrigramIndexView

    /// The number of alternatives that are always looked up, and by which further ones are judged.
    private static let firstAlternatives = 4
    /// Estimated costs, as the number of bytes that could be scanned in the same time: to look up a
    /// gram, to intersect one word of a row, and to start on a candidate.
    private static let lookupCost = 500
    private static let wordCost = 8
    private static let candidateCost = 256

    /// Keeps the blocks that may contain all of `grams`.
    func keep(_ grams: [Gram], in set: inout BlockSet) {
        guard grams.allSatisfy(index.mayContain) else {
            set = BlockSet(blockCount: set.blockCount)
            return
        }
        for gram in grams where !gram.isLong {
            index.keep(gram, in: &set)
            if set.isEmpty { return }
        }
    }

    /// Keeps the blocks that may contain all grams of one of the alternatives, unless reading their
    /// rows would take longer than it can save.
    func keep(anyOf all: [[Gram]], in set: inout BlockSet) {
        let alternatives = all.filter { $0.allSatisfy(index.mayContain) }
        var union = BlockSet(blockCount: set.blockCount)
        for (number, grams) in alternatives.enumerated() {
            if number == Self.firstAlternatives,
                !isWorthReading(alternatives[number...], found: union.count, among: set)
            {
                return
            }
            var blocks = set
            keep(grams, in: &blocks)
            union.formUnion(blocks)
        }
        set = union
    }

    /// Assumes that the rest of the alternatives admit blocks at the rate of the first ones.
    private func isWorthReading(_ rest: ArraySlice<[Gram]>, found: Int, among set: BlockSet) -> Bool
    {
        let ruledOut = set.count - found - found * rest.count / (2 * Self.firstAlternatives)
        let blockBytes = index.originalBytes / max(1, index.blockCount) + Self.candidateCost
        let gramCost = Self.lookupCost + Self.wordCost * set.words.count * index.layout.hashCount
        return rest.reduce(0) { $0 + min($1.count, 12) } * gramCost < ruledOut * blockBytes
    }

    /// Returns the members of `set` whose numbers are in a section.
    func blocks(in list: IndexSection, among set: BlockSet) throws(CorruptIndex) -> BlockSet {
        var listed = BlockSet(blockCount: set.blockCount)
        for entry in 0..<list.count / 4 {
            let block = Int(list.uint32(4 * entry))
            guard block < set.blockCount else { throw CorruptIndex() }
            if set.contains(block) { listed.insert(block) }
        }
        return listed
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
