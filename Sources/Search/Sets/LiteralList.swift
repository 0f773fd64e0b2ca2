import GrepvineDistCore

/// Matches an alternation of literals that is too long for an automaton, as from `grep -F -f`.
///
/// A table has a mark for the hash of every prefix of a literal, so it acts as a trie that is built
/// in one pass. Most offsets of a text are ruled out earlier, by one hash of up to eight bytes.
final class LiteralList: Sendable {
    /// The case-folded scalars of all literals, in the order of the pattern.
    private let scalars: [UInt32]
    /// The ranges in `scalars`, by their hash.
    private let literals: [UInt64: [Range<Int>]]
    private let marks: [UInt8]
    /// The shifts that turn the hash of a prefix, and that of a window, into an index in `marks`.
    private let shifts: Shifts
    /// Selects as many bytes of a word as the shortest literal has scalars.
    private let windowMask: UInt64
    private let options: GrepQuery.Options
    /// The assertions before and after a literal.
    let looks: (start: LookAroundSet, end: LookAroundSet)

    private enum Mark {
        static let window: UInt8 = 1
        static let prefix: UInt8 = 2
        static let literal: UInt8 = 4
    }

    private struct Shifts {
        let prefix: UInt64
        let window: UInt64

        /// Sizes the table at 16 marks for each scalar, from 16 KiB to 2 MiB. Windows use at most
        /// the first 256 KiB, which stay cached.
        init(scalars: Int) {
            let bits = min(21, max(14, Int.bitWidth - (16 * scalars).leadingZeroBitCount))
            prefix = UInt64(64 - bits)
            window = UInt64(64 - min(bits, 18))
        }
    }

    /// The approximate memory of the list in bytes.
    var footprint: Int { marks.count + 4 * scalars.count + 96 * literals.count }

    /// Returns nil unless the pattern has the form `a|b` or `(?:a)|(?:b)`, optionally within
    /// `^(?:…)$`, and no literal is empty.
    init?(_ query: GrepQuery) {
        guard !query.options.isLiteral, query.pattern.utf8.count <= PatternLimits.maxListLength
        else { return nil }
        var text = Array(query.pattern.unicodeScalars)[...]
        var looks: (start: LookAroundSet, end: LookAroundSet) = ([], [])
        if text.starts(with: "^(?:".unicodeScalars), text.suffix(2) == [")", "$"] {
            text = text.dropFirst(4).dropLast(2)
            looks = (.lineStart, .lineEnd)
        } else if query.options.wholeWords {
            looks = query.wordAssertions
        }
        guard let (scalars, ranges) = Self.parse(text, query.options), ranges.count > 1 else {
            return nil
        }
        let width = ranges.reduce(8) { min($0, $1.count) }
        let shifts = Shifts(scalars: scalars.count)
        self.shifts = shifts
        var marks = [UInt8](repeating: 0, count: 1 << (64 - shifts.prefix))
        var literals = [UInt64: [Range<Int>]](minimumCapacity: ranges.count)
        for range in ranges {
            let window = scalars[range].prefix(width).reversed().reduce(0) { $0 << 8 | UInt64($1) }
            marks[Self.slot(ofWindow: window, shifts)] |= Mark.window
            var hash: UInt64 = 1
            for scalar in scalars[range] {
                marks[Self.extend(&hash, by: scalar, shifts)] |= Mark.prefix
            }
            marks[Int(hash &>> shifts.prefix)] |= Mark.literal
            literals[hash, default: []].append(range)
        }
        self.scalars = scalars
        self.literals = literals
        self.marks = marks
        self.looks = looks
        windowMask = .max >> (64 - 8 * width)
        options = query.options
    }

    private static func parse(_ text: ArraySlice<Unicode.Scalar>, _ options: GrepQuery.Options)
        -> ([UInt32], [Range<Int>])?
    {
        var text = text
        var scalars = [UInt32]()
        var ranges = [Range<Int>]()
        while true {
            let start = scalars.count
            let isGroup = text.starts(with: "(?:".unicodeScalars)
            if isGroup { text = text.dropFirst(3) }
            while var scalar = text.first, scalar != "|", scalar != ")" {
                text = text.dropFirst()
                switch scalar {
                case ".", "+", "*", "?", "(", "[", "{", "^", "$", "\n": return nil
                case "\r" where options.endsLinesWithCRLF: return nil
                case "\\":
                    guard let next = text.popFirst(),
                        #"\.+*?()|[]{}^$#&-~"#.unicodeScalars.contains(next)
                    else { return nil }
                    scalar = next
                default: break
                }
                scalars.append(options.ignoresCase ? CaseFolding.least(scalar.value) : scalar.value)
            }
            guard (1...PatternLimits.maxLength).contains(scalars.count - start),
                !isGroup || text.popFirst() == ")"
            else { return nil }
            ranges.append(start..<scalars.count)
            guard let separator = text.popFirst() else { return (scalars, ranges) }
            guard separator == "|" else { return nil }
        }
    }

    /// Adds a scalar to a hash, and returns its index in `marks`.
    private static func extend(_ hash: inout UInt64, by scalar: UInt32, _ shifts: Shifts) -> Int {
        hash = (hash ^ hash >> 32 ^ UInt64(scalar) << 1) &* 0x9e37_79b9_7f4a_7c15
        return Int(hash &>> shifts.prefix)
    }

    /// Windows ignore ASCII case.
    private static func slot(ofWindow window: UInt64, _ shifts: Shifts) -> Int {
        Int(((window | 0x2020_2020_2020_2020) &* 0x9e37_79b9_7f4a_7c15) &>> shifts.window)
    }

    /// Returns the leftmost match from `start` on. `bytes` must consist of whole lines.
    func first(
        in bytes: UnsafeRawBufferPointer, from start: Int, _ poller: inout CancellationPoller
    )
        -> Range<Int>?
    {
        for offset in start..<bytes.count {
            if offset + 8 <= bytes.count {
                let word = unsafe bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                let window = word.littleEndian & windowMask
                let isASCII = window & 0x8080_8080_8080_8080 == 0
                if isASCII, marks[Self.slot(ofWindow: window, shifts)] & Mark.window == 0 {
                    continue
                }
            }
            let end = unsafe endOfMatch(in: bytes, at: offset, &poller)
            if poller.isStopped { return nil }
            if let end { return offset..<end }
        }
        return nil
    }

    /// Returns the end of the literal at `start` that comes first in the pattern, if any.
    private func endOfMatch(
        in bytes: UnsafeRawBufferPointer, at start: Int, _ poller: inout CancellationPoller
    ) -> Int? {
        var hash = UInt64(1)
        var end = start
        var best = (rank: Int.max, end: Int?.none)
        while poller.shouldContinue(after: 4), let scalar = unsafe take(bytes, &end) {
            let mark = marks[Self.extend(&hash, by: scalar, shifts)]
            guard mark & Mark.prefix != 0 else { break }
            guard mark & Mark.literal != 0, unsafe isDelimited(start..<end, in: bytes) else {
                continue
            }
            for range in literals[hash] ?? [] {
                guard range.lowerBound < best.rank, poller.shouldContinue(after: range.count) else {
                    break
                }
                var next = start
                if scalars[range].allSatisfy({ unsafe $0 == take(bytes, &next) }), next == end {
                    best = (range.lowerBound, end)
                }
            }
        }
        return best.end
    }

    /// Reads a scalar and folds its case. Returns nil at the end, and for invalid UTF-8.
    private func take(_ bytes: UnsafeRawBufferPointer, _ offset: inout Int) -> UInt32? {
        guard offset < bytes.count,
            let (scalar, length) = unsafe UTF8Decoding.scalar(in: bytes, at: offset)
        else { return nil }
        offset += length
        return options.ignoresCase ? CaseFolding.least(scalar) : scalar
    }

    private func isDelimited(_ match: Range<Int>, in bytes: UnsafeRawBufferPointer) -> Bool {
        guard !looks.start.isEmpty else { return true }
        func kind(at offset: Int) -> CharacterKind {
            guard offset >= 0, offset < bytes.count, unsafe bytes[offset] != 10 else {
                return .lineEdge
            }
            let first = unsafe UTF8Decoding.boundary(in: bytes, near: offset, line: 0..<bytes.count)
            let scalar = unsafe UTF8Decoding.scalar(in: bytes, at: first)?.scalar
            return scalar.map { UnicodeSets.word.contains($0) ? .word : .nonWord } ?? .invalid
        }
        let end = match.upperBound
        let isAtCRLF =
            unsafe options.endsLinesWithCRLF && end < bytes.count && bytes[end] == 13
            && kind(at: end + 1) == .lineEdge
        return looks.start.hold(before: kind(at: match.lowerBound - 1), after: .word)
            && looks.end.hold(before: .word, after: isAtCRLF ? .lineEdge : kind(at: end))
    }
}
