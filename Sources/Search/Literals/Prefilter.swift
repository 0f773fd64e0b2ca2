/// A fast scanner for bytes that every match must contain. It yields candidates for the automaton
/// to verify.
enum Prefilter: Sendable {
    case literals(LiteralScanner)
    case byteSequence(ByteSequenceScanner)

    /// The minimum rarity score (see `ByteFrequency`) of a prefilter literal. A more common literal
    /// occurs in too many lines to be worth scanning for.
    private static let minRarity = 105

    /// A prefilter for a sequence of byte sets is slower than one for literals, so it is preferred
    /// only if its matches are this many times rarer.
    private static let byteSequenceCost = 4.0

    /// Returns the useful prefilters of a pattern, the best for typical text first.
    static func choices(for syntax: RegexAST) -> [Prefilter] {
        let sequence = RequiredByteSequence(syntax).best
        let lists = RequiredLiterals(syntax).choices.filter { literals in
            literals.allSatisfy { $0.rarity >= minRarity }
        }
        let limit = byteSequenceCost * ByteSequenceScanner.frequency(of: sequence)
        let frequency = lists.first?.reduce(0) {
            $0 + ByteSequenceScanner.frequency(of: $1.byteSets)
        }
        let literals = lists.map { Prefilter.literals(LiteralScanner($0)) }
        let sequences = ByteSequenceScanner(sequence).map { [Prefilter.byteSequence($0)] } ?? []
        return frequency ?? .infinity < limit ? literals + sequences : sequences + literals
    }

    /// Returns a prefilter for the same bytes that probes those that are rare in `sample`.
    func adapted(to sample: ByteSample) -> Prefilter {
        switch self {
        case .literals(let scanner): .literals(LiteralScanner(scanner.literals, for: sample))
        case .byteSequence(let scanner):
            ByteSequenceScanner(scanner.byteSets, for: sample).map(Self.byteSequence) ?? self
        }
    }

    /// The time to scan a full `ByteSample`, as a multiple of the time to verify one candidate.
    var scanCost: Int {
        switch self {
        case .literals(let scanner): 4 * scanner.literals.count
        case .byteSequence: 7
        }
    }

    /// Whether the bytes that the prefilter looks for can include a tab or a backslash, which
    /// collections store in escaped form.
    var seeksEscapedBytes: Bool {
        let sets =
            switch self {
            case .literals(let scanner): scanner.literals.flatMap(\.byteSets)
            case .byteSequence(let scanner): scanner.byteSets
            }
        return sets.contains { $0.contains(9) || $0.contains(UInt8(ascii: "\\")) }
    }

    func first(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        switch self {
        case .literals(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
        case .byteSequence(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
        }
    }
}
