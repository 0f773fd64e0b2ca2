/// Alternative sequences of byte sets, such as the eight sets of `[0-9]{3}-[0-9]{4}`.
struct ByteSequences: Equatable, Sendable {
    private(set) var sequences: [[ByteSet]]
    /// The first two bytes of the scalars that are longer than others of their class, such as the
    /// Arabic digits in `\d`. A match that has one need not contain any of `sequences`. Listing
    /// every combination of lengths instead would take exponential space.
    private(set) var exceptions: [ByteSet] = []
    /// Whether the symbol for an escaped line feed may be part of a sequence or an exception.
    private(set) var hasLineFeedSymbol = false
    /// Whether no word character follows any of `sequences` in a match. That rules out most of the
    /// places where a short word occurs.
    private(set) var endsWord = false
    /// For the empty sequence, the assertions at its place.
    private var looks: LookAroundSet = []

    /// The sequence of no bytes, which every text contains.
    static let empty = ByteSequences([[]])
    static let maxCount = 64

    init(_ sequences: [[ByteSet]]) {
        self.sequences = sequences
        hasLineFeedSymbol = !bytes.isASCII
    }

    /// Creates the empty sequence at the place of some assertions.
    init(_ looks: LookAroundSet) {
        sequences = [[]]
        self.looks = looks
    }

    /// Creates a sequence for each scalar of a small set, and so needs no exceptions. The two cases
    /// of an ASCII letter share one. Returns nil for any other set.
    init?(spelling set: ScalarSet) {
        guard (1...4).contains(set.count) else { return nil }
        var scalars = set.ranges.flatMap { Array($0) }
        sequences = []
        while let scalar = scalars.first {
            var sets = UTF8Decoding.bytes(of: scalar).map { ByteSet([$0]) }
            let other = (0x41...0x5a).contains(scalar) ? scalar + 0x20 : scalar
            if other != scalar, set.contains(other) { sets[0].insert(UInt8(other)) }
            scalars.removeAll { $0 == scalar || $0 == other }
            sequences.append(sets)
        }
        hasLineFeedSymbol = set.contains(.lineFeedSymbol)
    }

    /// Returns nil if the set is empty, or has so much of ASCII that it selects nothing.
    init?(_ set: ScalarSet) {
        guard let lowest = set.ranges.first.flatMap({ Unicode.Scalar($0.lowerBound) }),
            let shortest = ByteSet.covering(set, length: UTF8.width(lowest)), shortest[0].count < 80
        else { return nil }
        sequences = [shortest]
        hasLineFeedSymbol = set.contains(.lineFeedSymbol)
        for length in stride(from: shortest.count + 1, through: 4, by: 1) {
            addExceptions(ByteSet.covering(set, length: length, maxOffsets: 2) ?? [])
        }
    }

    /// Returns nil if a part is nil, or the sequences are too many.
    init?(unionOf parts: some Sequence<ByteSequences?>) {
        sequences = []
        endsWord = true
        for part in parts {
            guard let part, sequences.count + part.sequences.count <= Self.maxCount else {
                return nil
            }
            sequences += part.sequences.filter { !sequences.contains($0) }
            addTraits(of: part)
            endsWord = endsWord && part.endsWord
        }
    }

    /// Returns all concatenations, or nil if they are too many or too long.
    func followed(by other: ByteSequences) -> ByteSequences? {
        let left = sequences.count
        let right = other.sequences.count
        guard left * right <= max(left, right, Prefilter.bucketCount) else { return nil }
        var product = self
        product.sequences = sequences.flatMap { head in other.sequences.map { head + $0 } }
        product.addTraits(of: other)
        product.looks = []
        product.endsWord =
            other.sequences != [[]]
            ? other.endsWord
            : endsWord || other.endsWord || other.looks.contains(.wordEnd)
                || other.looks.contains(.wordBoundary) && endsInWordCharacter
        return product.sequences.allSatisfy { $0.count <= Prefilter.maxLength } ? product : nil
    }

    /// Replaces each sequence with a part of it. Returns nil if `part` does so for any.
    func narrowed(to part: ([ByteSet]) -> [ByteSet]?) -> ByteSequences? {
        var result = self
        result.sequences = sequences.compactMap(part)
        result.endsWord = false
        return result.sequences.count == sequences.count ? result : nil
    }

    /// Returns the strings, or nil if a set has several members. See `ByteSet.onlyMember`.
    func literals(foldsCase: Bool) -> [[UInt8]]? {
        let strings = sequences.map { $0.compactMap { $0.onlyMember(foldsCase: foldsCase) } }
        return exceptions.isEmpty && zip(strings, sequences).allSatisfy { $0.count == $1.count }
            ? strings : nil
    }

    private var endsInWordCharacter: Bool {
        let word = ByteSet([0x30...0x39, 0x41...0x5a, 0x5f...0x5f, 0x61...0x7a].joined())
        return sequences.allSatisfy { $0.last?.union(word) == word }
    }

    private mutating func addTraits(of other: ByteSequences) {
        addExceptions(other.exceptions)
        if other.hasLineFeedSymbol { hasLineFeedSymbol = true }
    }

    private mutating func addExceptions(_ sets: [ByteSet]) {
        guard !sets.isEmpty else { return }
        exceptions = exceptions.isEmpty ? sets : zip(exceptions, sets).map { $0.union($1) }
    }

    var bytes: ByteSet { (sequences + [exceptions]).joined().reduce(ByteSet()) { $0.union($1) } }

    /// The estimated fraction of offsets in typical text at which a sequence starts. Similar bytes
    /// tend to cluster, so a repeated set counts as a factor of at least one half.
    var frequency: Double {
        (exceptions.isEmpty ? sequences : sequences + [exceptions]).reduce(0) { sum, sets in
            let factors = sets.indices.lazy.map {
                max(sets[..<$0].contains(sets[$0]) ? 0.5 : 0, sets[$0].frequency)
            }
            return sum + factors.reduce(1, *)
        }
    }

    /// Whether `buckets` accept no more than the sequences and the exceptions do.
    var fitsBuckets: Bool {
        sequences.count <= Prefilter.bucketCount - (exceptions.isEmpty ? 0 : 1)
    }

    /// The sequences merged into `Prefilter.bucketCount` or fewer, which accept at least as much.
    var buckets: [[ByteSet]] {
        let count = min(sequences.count, Prefilter.bucketCount - (exceptions.isEmpty ? 0 : 1))
        let sorted = sequences.sorted { $0.count < $1.count }
        let merged = (0..<count).map { bucket in
            let members = bucket * sorted.count / count..<(bucket + 1) * sorted.count / count
            return sorted[members].reduce(sorted[members.lowerBound]) { sets, other in
                zip(sets, other).map { $0.union($1) }
            }
        }
        return exceptions.isEmpty ? merged : merged + [exceptions]
    }
}
