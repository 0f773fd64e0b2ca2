/// Extracts from a pattern's syntax tree the `ByteSequences` of which every match contains one.
struct RequiredByteSequences {
    /// The sequences that describe entire matches, or nil if they are unknown.
    private var whole: ByteSequences?
    /// Every match starts with one of `prefix` and ends with one of `suffix`.
    private var prefix = ByteSequences.empty
    private var suffix = ByteSequences.empty
    /// The rarest sequences of parts of the pattern, the best first.
    private var ranked: [(sequences: ByteSequences, frequency: Double)] = []
    /// Whether each of the sequences of `whole`, apart from its exceptions, is a match.
    private var isExact = false

    private static let maxChoices = 4

    /// - Parameter isLiteral: Whether the sequences only spell out literals, instead of classes.
    init(_ syntax: RegexAST, isLiteral: Bool = false) {
        func analyze(_ part: RegexAST) -> Self { Self(part, isLiteral: isLiteral) }
        switch syntax {
        case .empty: setWhole(.empty)
        case .look(let looks): setWhole(ByteSequences(looks))
        case .scalars(let set):
            setWhole(isLiteral ? ByteSequences(spelling: set) : ByteSequences(set))
            isExact = set.count == 1 || set.ranges.first?.lowerBound ?? 0x80 < 0x80
        case .concatenation(let items):
            concatenate(RegexAST.map(items, text: Self.init(text:), other: analyze))
        case .alternation(let branches): alternate(branches.map(analyze))
        case .repetition(let item, let minCount, let maxCount, _):
            repeatItem(analyze(item), minCount: minCount, maxCount: maxCount)
        }
    }

    private init(text: [UInt8]) {
        setWhole(ByteSequences([text.map { ByteSet(CollectionOfOne($0)) }]))
        isExact = true
    }

    /// Returns lists of strings, the best first. Every match contains a string of each list.
    ///
    /// - Parameter foldsCase: Whether a lower-case letter may stand for both cases.
    static func literals(of syntax: RegexAST, foldsCase: Bool) -> [[[UInt8]]] {
        Self(syntax, isLiteral: true).choices.compactMap { $0.literals(foldsCase: foldsCase) }
            .filter { !$0.contains(where: \.isEmpty) }
    }

    /// The alternatives for a prefilter, the best for typical text first.
    var choices: [ByteSequences] { whole.map { [$0] } ?? ranked.map(\.sequences) }

    /// The sequences that are themselves the matches, unless they begin with an exception.
    var equivalent: ByteSequences? {
        isExact && whole?.fitsBuckets == true && whole != .empty ? whole : nil
    }

    private mutating func setWhole(_ sequences: ByteSequences?) {
        if let sequences {
            whole = sequences
            prefix = sequences
            suffix = sequences
        }
    }

    private mutating func concatenate(_ parts: [Self]) {
        var run = ByteSequences.empty
        var isWhole = true
        for part in parts {
            if let longer = part.whole.flatMap(run.followed) {
                run = longer
                continue
            }
            run = run.followed(by: part.prefix) ?? run
            if isWhole { prefix = run }
            consider([run] + part.choices)
            run = part.suffix
            isWhole = false
        }
        suffix = run
        isExact = parts.allSatisfy(\.isExact)
        if isWhole { setWhole(run) } else { consider([run]) }
    }

    private mutating func alternate(_ parts: [Self]) {
        guard !parts.isEmpty else { return }
        prefix = ByteSequences(unionOf: parts.lazy.map(\.prefix)) ?? .empty
        suffix = ByteSequences(unionOf: parts.lazy.map(\.suffix)) ?? .empty
        setWhole(ByteSequences(unionOf: parts.lazy.map(\.whole)))
        isExact = parts.allSatisfy(\.isExact)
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
