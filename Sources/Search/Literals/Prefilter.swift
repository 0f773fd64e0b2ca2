import CTeddy

/// An immutable scanner for the bytes that every match must contain (docs/design/grep.md).
///
/// It follows Teddy, the algorithm of Hyperscan and ripgrep: byte shuffles test a few offsets of
/// eight sequences at once, and only the places that pass are compared in full. The offsets are
/// those that are most selective in a sample of the text.
@safe package final class Prefilter: @unchecked Sendable {
    // Sendable: the tables do not change after `init`.
    let teddy = UnsafeMutablePointer<grepvine_teddy>.allocate(capacity: 1)
    /// The length in bytes of the longest sequence.
    let length: Int
    /// All bytes that the sequences accept.
    private let bytes: ByteSet
    private let hasLineFeedSymbol: Bool
    /// Whether the sequences accept no byte that stands for an escape of `ValueForms.quoted`.
    private let ignoresQuoted: Bool
    /// Whether a sequence that begins with an ASCII byte is a match of the pattern.
    let isExact: Bool

    static let bucketCount = 8
    static let maxLength = Int(grepvine_teddy_max_length)
    static let maxProbes = Int(grepvine_teddy_max_probes)
    /// The highest `ByteSequences.frequency` at which a prefilter is faster than the automaton.
    private static let maxFrequency = 1.0 / 100

    /// Creates a scanner for sequences, none of which is empty, in text like `sample`.
    init(_ sequences: ByteSequences, for sample: ByteSample = ByteSample(), isExact: Bool = false) {
        let buckets = sequences.buckets
        length = buckets.lazy.map(\.count).max() ?? 1
        bytes = sequences.bytes
        hasLineFeedSymbol = sequences.hasLineFeedSymbol
        ignoresQuoted = !hasLineFeedSymbol && !bytes.contains(0x22) && !bytes.contains(13)
        self.isExact = isExact
        var table = Self.acceptanceTable(of: buckets) + repeatElement(0, count: length)
        for (bucket, sets) in buckets.enumerated() {
            table[256 * length + sets.count - 1] |= 1 << bucket
        }
        let memory = UnsafeMutablePointer<UInt8>.allocate(capacity: table.count)
        unsafe memory.initialize(from: table, count: table.count)
        unsafe grepvine_teddy_init(teddy, memory, UInt8(length))
        unsafe teddy.pointee.ends_word = sequences.endsWord && sequences.fitsBuckets
        for offset in sample.probeOffsets(of: buckets) {
            unsafe grepvine_teddy_add_probe(teddy, UInt8(offset))
        }
    }

    deinit {
        unsafe teddy.pointee.accepting.deallocate()
        unsafe teddy.deallocate()
    }

    /// Returns for each offset and byte the set of the buckets that accept it, or end before it.
    static func acceptanceTable(of buckets: [[ByteSet]]) -> [UInt8] {
        var table: [UInt8] = []
        for offset in 0..<(buckets.lazy.map(\.count).max() ?? 1) {
            let ended = buckets.indices.lazy.filter { buckets[$0].count <= offset }
            table += repeatElement(ended.reduce(0) { $0 | 1 << $1 }, count: 256)
            for (bucket, sets) in buckets.enumerated() where offset < sets.count {
                sets[offset].forEachMember { table[256 * offset + Int($0)] |= 1 << bucket }
            }
        }
        return table
    }

    /// Returns the sequences that are worth scanning for, the best for typical text first. Those
    /// that cannot scan collections come last.
    static func choices(_ required: RequiredByteSequences, of syntax: RegexAST) -> [ByteSequences] {
        var all = required.choices
        // Without their classes, the sequences are shorter but have no exceptions and no tabs.
        if all.first?.literals(foldsCase: true) == nil {
            all += RequiredByteSequences(syntax, isLiteral: true).choices.filter {
                !all.contains($0)
            }
        }
        return all.map {
            ($0, rank: ($0.bytes.survivesInElements ? 0 : 1, frequency: $0.frequency))
        }
        .filter { $0.rank.frequency <= maxFrequency }.sorted { $0.rank < $1.rank }.map(\.0)
    }

    /// Whether the prefilter finds every match in the stored form of a collection.
    package var findsEscapedElements: Bool { bytes.survivesInElements }

    /// Returns whether the stored bytes of a value show every sequence that any of its forms has.
    package func findsAll(in forms: ValueForms) -> Bool {
        forms == .plain || forms == .quoted && ignoresQuoted
    }

    /// Returns whether a JSON escape may stand for a byte of a sequence. Every backslash counts as
    /// the start of one, which covers JSON within a JSON string.
    @inline(never)
    func hasAcceptedEscape(_ text: UnsafeRawBufferPointer) -> Bool {
        var index = unsafe text.first(of: 0x5c, from: 0, to: text.count)
        var leavesBackslash = false
        while index + 1 < text.count {
            let scalar = unsafe JSONEscapes.escape(in: text, at: index)?.scalar
            // The result may be part of another escape.
            if unsafe text[index + 1] == UInt8(ascii: "u"),
                leavesBackslash || scalar ?? 0x5c == 0x5c
            {
                return true
            }
            switch scalar {
            case 10?: if hasLineFeedSymbol { return true }
            case let scalar? where scalar >= 0x80: if !bytes.isASCII { return true }
            case let scalar?: if bytes.contains(UInt8(scalar)) { return true }
            case nil: break
            }
            if scalar == 0x5c { leavesBackslash = true }
            index = unsafe text.first(of: 0x5c, from: index + 1, to: text.count)
        }
        return false
    }

    /// Returns whether the sequence that `first` has found needs no verification.
    @inline(__always)
    func isMatch(at offset: Int, in text: UnsafeRawBufferPointer) -> Bool {
        unsafe isExact && text[offset] < 0x80
    }

    /// Returns the leftmost offset at which a sequence lies entirely within `start..<end`.
    package func first(in text: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        guard start < end else { return nil }
        let offset = unsafe start &+ grepvine_teddy_find(teddy, text.address(start), end &- start)
        return offset < end ? offset : nil
    }
}
