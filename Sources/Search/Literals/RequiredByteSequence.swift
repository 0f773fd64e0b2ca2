/// Extracts a sequence of small byte sets that every match must contain at consecutive offsets. It
/// serves as the prefilter for patterns without a useful literal, such as `[0-9]{3}-[0-9]{4}`.
struct RequiredByteSequence {
    /// One byte set for each byte of a match, from first to last, or nil if no single sequence
    /// describes all matches.
    private var exact: [ByteSet]?
    /// Every match starts with `prefix` and ends with `suffix`.
    private var prefix: [ByteSet] = []
    private var suffix: [ByteSet] = []
    /// The most selective sequence that every match contains.
    private(set) var best: [ByteSet] = []

    private static let maxLength = 16

    init(_ syntax: RegexAST) {
        switch syntax {
        case .empty, .look: setExact([])
        case .scalars(let set): ByteSet.covering(set).map { setExact($0) }
        case .concatenation(let items): concatenate(items.map(RequiredByteSequence.init))
        case .alternation(let branches): alternate(branches.map(RequiredByteSequence.init))
        case .repetition(let item, let minCount, let maxCount, _):
            if maxCount == 0 { setExact([]) }
            if minCount > 0 {
                repeatItem(RequiredByteSequence(item), minCount: minCount, maxCount: maxCount)
            }
        }
    }

    private mutating func setExact(_ bytes: [ByteSet]) {
        exact = bytes
        prefix = bytes
        suffix = bytes
        best = bytes
    }

    private mutating func concatenate(_ parts: [RequiredByteSequence]) {
        var run: [ByteSet] = []
        var isExact = true
        for part in parts {
            if let bytes = part.exact, run.count + bytes.count <= Self.maxLength {
                run += bytes
                continue
            }
            run += part.prefix.prefix(max(0, Self.maxLength - run.count))
            if isExact { prefix = run }
            isExact = false
            best = Self.better(Self.better(best, run), part.best)
            run = part.suffix
        }
        best = Self.better(best, run)
        suffix = run
        if isExact { setExact(run) }
    }

    /// Combines the branches of an alternation by uniting their byte sets at each offset. This
    /// requires that every branch is fully described by one sequence, and that all have the same
    /// length.
    private mutating func alternate(_ parts: [RequiredByteSequence]) {
        let exactParts = parts.compactMap(\.exact)
        guard exactParts.count == parts.count, let first = exactParts.first,
            exactParts.allSatisfy({ $0.count == first.count })
        else { return }
        setExact(
            exactParts.dropFirst().reduce(first) { sets, other in
                zip(sets, other).map { $0.union($1) }
            })
    }

    private mutating func repeatItem(_ item: RequiredByteSequence, minCount: Int, maxCount: Int?) {
        prefix = item.prefix
        suffix = item.suffix
        best = item.best
        guard let bytes = item.exact, !bytes.isEmpty else { return }
        let copies = min(minCount, Self.maxLength / bytes.count)
        let run = Array(repeatElement(bytes, count: max(1, copies)).joined())
        setExact(run)
        if copies != minCount || maxCount != minCount { exact = nil }
    }

    private static func better(_ left: [ByteSet], _ right: [ByteSet]) -> [ByteSet] {
        ByteSequenceScanner.candidateRate(of: left) <= ByteSequenceScanner.candidateRate(of: right)
            ? left : right
    }
}
