/// A byte-level automaton that recognises the UTF-8 encodings of several scalar sets, with
/// identical states shared.
///
/// Each state is a row of the transition table that maps a byte to `dead`, to `accept` (the scalar
/// is complete and in the set) or to another row. Only the look-ahead rows, which test the
/// character after a match, consume a line feed.
struct UTF8Automaton: Sendable {
    static let dead: UInt16 = 0
    static let accept: UInt16 = 1

    /// The equivalence class of each byte. Bytes of the same class have the same transition in
    /// every state.
    private(set) var classes: [UInt8] = []
    private(set) var classCount = 0
    /// The transition table, with `classCount` targets per row.
    private(set) var rows: [UInt16] = []
    /// The start state of each scalar set, in the order passed to the initialiser.
    private(set) var roots: [UInt16] = []
    /// Start states for testing the character after a match. `word`, `nonWord`, `lineEnd` and
    /// `invalid` accept a word character, any other scalar, a line feed and invalid UTF-8,
    /// respectively.
    private(set) var word: UInt16 = 0
    private(set) var nonWord: UInt16 = 0
    private(set) var lineEnd: UInt16 = 0
    private(set) var invalid: UInt16 = 0
    /// States that detect invalid UTF-8 directly after the first bytes of a multi-byte sequence,
    /// keyed by the state that `invalid` reaches on those bytes. They accept only if that sequence
    /// also turns out to be invalid.
    private(set) var invalidAfterPrefix: [UInt16: UInt16] = [:]

    init(_ sets: [ScalarSet], hasWordAssertions: Bool) throws(PatternError) {
        let hasWords =
            hasWordAssertions || sets.contains { $0.ranges.last == UnicodeSets.word.ranges.last }
        var builder = hasWords ? UTF8AutomatonBuilder.withWords : UTF8AutomatonBuilder()
        for set in sets { roots.append(try builder.root(of: set)) }
        lineEnd = builder.lineEnd()
        if hasWordAssertions {
            word = try builder.root(of: UnicodeSets.word)
            nonWord = try builder.root(of: UnicodeSets.notWordInLine)
            (invalid, invalidAfterPrefix) = builder.invalid()
        }
        compress(builder.rows)
    }

    func target(of row: UInt16, _ byteClass: Int) -> UInt16 {
        rows[Int(row) * classCount + byteClass]
    }

    /// Builds the compact transition table, with one column per class of adjacent bytes that have
    /// the same transitions in every state. The line feed gets its own class.
    private mutating func compress(_ wide: [UTF8AutomatonBuilder.Row]) {
        var isBoundary = Array(repeating: false, count: 257)
        isBoundary[10] = true
        isBoundary[11] = true
        for row in wide {
            var previous = Self.dead
            for (index, target) in row.targets.enumerated() {
                if target != previous { isBoundary[row.first + index] = true }
                previous = target
            }
            if previous != Self.dead { isBoundary[row.first + row.targets.count] = true }
        }
        var firsts = [0]
        classes = [0]
        for byte in 1..<256 {
            if isBoundary[byte] { firsts.append(byte) }
            classes.append(UInt8(firsts.count - 1))
        }
        classCount = firsts.count
        rows = Array(repeating: Self.dead, count: wide.count * classCount)
        for (number, row) in wide.enumerated() where !row.targets.isEmpty {
            let last = Int(classes[row.first + row.targets.count - 1])
            for column in Int(classes[row.first])...last {
                rows[number * classCount + column] = row[firsts[column]]
            }
        }
    }
}

/// Builds the states of a `UTF8Automaton` as rows of its transition table. Identical rows are
/// stored once, so large sets share their suffixes.
private struct UTF8AutomatonBuilder {
    /// The transitions of one state for consecutive bytes starting at `first`. All other bytes lead
    /// to `dead`.
    struct Row: Hashable {
        var first: Int
        var targets: [UInt16]

        static let dead = Row(first: 0, targets: [])

        subscript(byte: Int) -> UInt16 {
            let index = byte - first
            return targets.indices.contains(index) ? targets[index] : UTF8Automaton.dead
        }

        /// Hashes all targets in one call. Hashing them one by one takes half of the compile time
        /// of a large set.
        func hash(into hasher: inout Hasher) {
            unsafe targets.withUnsafeBytes { bytes in unsafe hasher.combine(bytes: bytes) }
        }

        /// Returns a row with one target per UTF-8 continuation byte.
        static func continuation(_ targets: [UInt16]) -> Row { Row(first: 0x80, targets: targets) }
    }

    private(set) var rows: [Row] = [.dead, .dead]
    private var rowIDs: [Row: UInt16] = [:]
    /// The number of automaton states (table rows) built, including duplicates.
    private var internCount = 0
    /// Element n is the automaton state that accepts any n UTF-8 continuation bytes, for n from 1
    /// to 3.
    private var anyTail: [UInt16] = [UTF8Automaton.accept]
    /// The targets of the bytes outside ASCII, for the sets that have been added. Classes such as
    /// `\w` and `[\w.-]` share them.
    private var leads: [(scalars: [ClosedRange<UInt32>], targets: ArraySlice<UInt16>)] = []

    /// A builder that has the states of the word characters and of the others, which take longer to
    /// build than most searches of an index.
    static let withWords: UTF8AutomatonBuilder = {
        var builder = UTF8AutomatonBuilder()
        for set in [UnicodeSets.word, UnicodeSets.notWordInLine] { _ = try? builder.root(of: set) }
        return builder
    }()

    init() {
        for _ in 1...3 {
            let target = anyTail[anyTail.count - 1]
            anyTail.append(intern(.continuation(Array(repeating: target, count: 64))))
        }
    }

    mutating func root(of set: ScalarSet) throws(PatternError) -> UInt16 {
        var row = Array(repeating: UTF8Automaton.dead, count: 256)
        for range in set.ranges where range.lowerBound < 0x80 {
            for byte in range.lowerBound...min(range.upperBound, 0x7f) {
                row[Int(byte)] = UTF8Automaton.accept
            }
        }
        let scalars = set.ranges(touching: 0x80...0x10_ffff).map {
            $0.clamped(to: 0x80...0x10_ffff)
        }
        if let known = leads.first(where: { $0.scalars == scalars }) {
            row[0x80...] = known.targets
        } else {
            for byte in 0xc2...0xdf { row[byte] = tail(of: set, UInt32(byte & 0x1f) << 6, 1, 0x80) }
            for byte in 0xe0...0xef {
                row[byte] = tail(of: set, UInt32(byte & 0xf) << 12, 2, 0x800)
            }
            for byte in 0xf0...0xf4 {
                row[byte] = tail(of: set, UInt32(byte & 7) << 18, 3, 0x1_0000)
            }
            if leads.count < 16 { leads.append((scalars, row[0x80...])) }
        }
        guard internCount <= PatternLimits.maxUTF8States else {
            throw PatternError(
                "pattern is too large: too many or too large character classes", at: 0)
        }
        return intern(Row(first: 0, targets: row))
    }

    /// Returns the state that reads the last `length` continuation bytes of the scalars in `set`
    /// starting at `base`. Scalars below `minScalar` would be overlong encodings and are excluded.
    private mutating func tail(
        of set: ScalarSet, _ base: UInt32, _ length: Int, _ minScalar: UInt32
    ) -> UInt16 {
        let step = UInt32(1) << UInt32(6 * (length - 1))
        switch set.coverage(of: base...(base + step * 64 - 1)) {
        case .none: return UTF8Automaton.dead
        case .all where base >= minScalar: return anyTail[length]
        default: break
        }
        var row = Array(repeating: UTF8Automaton.dead, count: 64)
        if length == 1 {
            for range in set.ranges(touching: base...base + 63) {
                for scalar in max(range.lowerBound, base)...min(range.upperBound, base + 63) {
                    row[Int(scalar - base)] = UTF8Automaton.accept
                }
            }
        } else {
            for index in 0..<64 where base + UInt32(index) * step >= minScalar {
                row[index] = tail(of: set, base + UInt32(index) * step, length - 1, minScalar)
            }
        }
        return intern(.continuation(row))
    }

    mutating func lineEnd() -> UInt16 { intern(Row(first: 10, targets: [UTF8Automaton.accept])) }

    /// Builds the states that detect invalid UTF-8: one that accepts as soon as a byte proves that
    /// no valid scalar starts here, and those that do the same after an incomplete multi-byte
    /// sequence.
    mutating func invalid() -> (UInt16, inside: [UInt16: UInt16]) {
        let one = incomplete(0x80...0xbf, then: UTF8Automaton.dead)
        let two = incomplete(0x80...0xbf, then: one)
        let three = incomplete(0x80...0xbf, then: two)
        var row = Array(repeating: UTF8Automaton.dead, count: 256)
        for byte in Array(0x80...0xc1) + Array(0xf5...0xff) { row[byte] = UTF8Automaton.accept }
        for byte in 0xc2...0xdf { row[byte] = one }
        for byte in 0xe1...0xef { row[byte] = two }
        for byte in 0xf1...0xf3 { row[byte] = three }
        row[0xe0] = incomplete(0xa0...0xbf, then: one)
        row[0xed] = incomplete(0x80...0x9f, then: one)
        row[0xf0] = incomplete(0x90...0xbf, then: two)
        row[0xf4] = incomplete(0x80...0x8f, then: two)
        var inside: [UInt16: UInt16] = [:]
        for started in Set(row).subtracting([UTF8Automaton.dead, UTF8Automaton.accept]) {
            for state in [started, one, two] where inside[state] == nil {
                // A byte that is not a valid continuation ends the incomplete sequence, and is
                // treated as the first byte of the next scalar.
                let targets = zip(rows[Int(state)].targets, row).map {
                    $0 == UTF8Automaton.accept ? $1 : $0
                }
                inside[state] = intern(Row(first: 0, targets: targets))
            }
        }
        return (intern(Row(first: 0, targets: row)), inside)
    }

    private mutating func incomplete(_ valid: ClosedRange<Int>, then target: UInt16) -> UInt16 {
        var row = Array(repeating: UTF8Automaton.accept, count: 256)
        for byte in valid { row[byte] = target }
        return intern(Row(first: 0, targets: row))
    }

    private mutating func intern(_ row: Row) -> UInt16 {
        internCount += 1
        if let index = rowIDs[row] { return index }
        rows.append(row)
        rowIDs[row] = UInt16(rows.count - 1)
        return UInt16(rows.count - 1)
    }
}
