/// Extracts from a pattern's syntax tree the `ByteSequences` of which every match contains one.
struct RequiredByteSequences {
    /// The sequences that describe entire matches, or nil if they are unknown.
    private var whole: ByteSequences?
    /// Every match starts with one of `prefix` and ends with one of `suffix`.
    private var prefix = ByteSequences.empty
    private var suffix = ByteSequences.empty
    /// The rarest sequences of parts of the pattern, the best first.
    private var ranked: [(sequences: ByteSequences, frequency: Double)] = []
    /// Whether everything that `whole` accepts is a match.
    private var isExact = false

    private static let maxChoices = 4

    init(_ syntax: RegexAST) {
        switch syntax {
        case .empty, .look: setWhole(.empty)
        case .scalars(let set):
            setWhole(ByteSequences(set))
            isExact = set.count == 1 || set.ranges.allSatisfy { $0.upperBound < 0x80 }
        case .concatenation(let items): concatenate(items.map(Self.init))
        case .alternation(let branches): alternate(branches.map(Self.init))
        case .repetition(let item, let minCount, let maxCount, _):
            repeatItem(Self(item), minCount: minCount, maxCount: maxCount)
        }
    }

    /// The alternatives for a prefilter, the best for typical text first.
    var choices: [ByteSequences] { whole.map { [$0] } ?? ranked.map(\.sequences) }

    /// The single sequence to which the pattern is equivalent, if there is one.
    var equivalent: ByteSequences? { isExact && whole != .empty ? whole : nil }

    private mutating func setWhole(_ sequences: ByteSequences?) {
        if let sequences { (whole, prefix, suffix) = (sequences, sequences, sequences) }
    }

    private mutating func concatenate(_ parts: [Self]) {
        var (run, isWhole) = (ByteSequences.empty, true)
        for part in parts {
            if let longer = part.whole.flatMap(run.followed) {
                run = longer
                continue
            }
            run = run.followed(by: part.prefix) ?? run
            if isWhole { prefix = run }
            consider([run] + part.choices)
            (run, isWhole) = (part.suffix, false)
        }
        (suffix, isExact) = (run, parts.allSatisfy(\.isExact))
        if isWhole { setWhole(run) } else { consider([run]) }
    }

    private mutating func alternate(_ parts: [Self]) {
        guard !parts.isEmpty else { return }
        prefix = ByteSequences(unionOf: parts.lazy.map(\.prefix)) ?? .empty
        suffix = ByteSequences(unionOf: parts.lazy.map(\.suffix)) ?? .empty
        setWhole(ByteSequences(unionOf: parts.lazy.map(\.whole)))
        isExact = parts.count == 1 && parts[0].isExact
        if let best = ByteSequences(unionOf: parts.lazy.map(\.choices.first)) { consider([best]) }
    }

    private mutating func repeatItem(_ item: Self, minCount: Int, maxCount: Int?) {
        guard minCount > 0 else {
            return setWhole(maxCount == 1 ? ByteSequences(unionOf: [item.whole, .empty]) : nil)
        }
        let copies = min(minCount, item.whole == nil ? 2 : Prefilter.maxLength)
        concatenate(Array(repeating: item, count: copies))
        if copies != maxCount, let run = whole.take() { consider([run]) }
    }

    private mutating func consider(_ candidates: [ByteSequences]) {
        for sequences in candidates where !ranked.contains(where: { $0.sequences == sequences }) {
            let frequency = sequences.frequency
            ranked.insert((sequences, frequency), at: ranked.count { $0.frequency <= frequency })
            if ranked.count > Self.maxChoices { ranked.removeLast() }
        }
    }
}
