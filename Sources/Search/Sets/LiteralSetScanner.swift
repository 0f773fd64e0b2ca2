/// Finds which of many literals occur in a text, in one pass whose cost hardly depends on their
/// number. The literals have at least `minLength` bytes.
///
/// Each literal is represented by a window: a substring of the same width for all. The scanner
/// hashes a few bytes (a q-gram) at every `stride`-th offset of the text. A window has `stride`
/// q-grams, so the scanner meets one of them in every occurrence. It then hashes the whole window,
/// and compares the literals that have it. Bit 0x20 of every byte is ignored, which covers ASCII
/// case and only adds candidates.
struct LiteralSetScanner: Sendable {
    private struct Entry {
        /// The place of the literal in `bytes`, and the offset of the window in the literal.
        let range: Range<Int>
        let window: Int
        let owner: Int
        /// The next entry of the same bucket, or -1.
        let next: Int
    }

    private var entries: [Entry] = []
    private var bytes: [UInt8] = []
    /// For each hash of a q-gram, one bit for each offset at which a window has such a q-gram.
    private var shifts: [UInt8] = []
    /// For each hash of a window, the first entry, or -1.
    private var buckets: [Int32] = []
    private let width: Int
    private let gramLength: Int
    private var stride: Int { width - gramLength + 1 }

    static let minLength = 3
    /// The length from which a literal does not shorten the stride.
    static let idealLength = 11
    /// The length to which literals are cut.
    private static let maxLength = 64
    private static let gramHashBits: UInt32 = 15

    /// - Parameter literals: The literals, each with a number that `scan` reports.
    init(_ literals: [(bytes: [UInt8], owner: Int)]) {
        width = min(Self.idealLength, literals.lazy.map(\.bytes.count).min() ?? .max)
        gramLength = min(4, width)
        guard !literals.isEmpty else { return }
        shifts = Array(repeating: 0, count: 1 << Self.gramHashBits)
        var size = 64
        while size < 32 * literals.count { size *= 2 }
        buckets = Array(repeating: -1, count: size)
        let texts = literals.map { Array($0.bytes.prefix(Self.maxLength)) }
        let hashes = texts.map { text in
            unsafe text.withUnsafeBytes { text in
                (0...text.count - width).map { unsafe hash(windowAt: $0, in: text) }
            }
        }
        var counts = [Int](repeating: 0, count: 4 * size)
        for hash in hashes.joined() { counts[hash & (counts.count - 1)] += 1 }
        for (number, text) in texts.enumerated() {
            // Similar literals are common, so prefer the window that the fewest others have.
            let window = Self.rarestWindow(of: text, width: width) {
                counts[hashes[number][$0] & (counts.count - 1)]
            }
            add(text, window: window, hash: hashes[number][window], owner: literals[number].owner)
        }
    }

    /// Returns the offset of the window with the lowest count, and among those the rarest bytes.
    private static func rarestWindow(of text: [UInt8], width: Int, count: (Int) -> Int) -> Int {
        var best = (offset: 0, count: Int.max, rarity: 0)
        var rarity = 0
        for (index, byte) in text.enumerated() {
            let offset = index + 1 - width
            rarity += ByteFrequency.rarity(of: byte)
            guard offset >= 0 else { continue }
            if (count(offset), best.rarity) < (best.count, rarity) {
                best = (offset, count(offset), rarity)
            }
            rarity -= ByteFrequency.rarity(of: text[offset])
        }
        return best.offset
    }

    private mutating func add(_ text: [UInt8], window: Int, hash: Int, owner: Int) {
        let bucket = hash & (buckets.count - 1)
        let range = bytes.count..<bytes.count + text.count
        let next = Int(buckets[bucket])
        buckets[bucket] = Int32(entries.count)
        entries.append(Entry(range: range, window: window, owner: owner, next: next))
        bytes += text.map { $0 | 0x20 }
        for shift in 0..<stride {
            let gram = Self.gram(text[(window + shift)...].prefix(gramLength))
            shifts[Self.hash(gram: gram)] |= 1 << shift
        }
    }

    private static func gram(_ bytes: some BidirectionalCollection<UInt8>) -> UInt32 {
        bytes.reversed().reduce(0) { $0 << 8 | UInt32($1 | 0x20) }
    }

    @inline(__always)
    private static func hash(gram: UInt32) -> Int {
        Int(truncatingIfNeeded: (gram &* 0x9e37_79b1) &>> (32 - gramHashBits))
    }

    /// Hashes a window as two words, which may overlap.
    @inline(__always)
    private func hash(windowAt start: Int, in text: UnsafeRawBufferPointer) -> Int {
        let base = unsafe text.baseAddress.unsafelyUnwrapped + start
        let first: UInt64
        let last: UInt64
        if width >= 8 {
            first = unsafe base.loadUnaligned(as: UInt64.self)
            last = unsafe base.loadUnaligned(fromByteOffset: width &- 8, as: UInt64.self)
        } else if width >= 4 {
            first = unsafe UInt64(base.loadUnaligned(as: UInt32.self))
            last = unsafe UInt64(base.loadUnaligned(fromByteOffset: width &- 4, as: UInt32.self))
        } else {
            first = unsafe UInt64(base.loadUnaligned(as: UInt16.self))
            last = unsafe UInt64(base.loadUnaligned(fromByteOffset: 1, as: UInt16.self))
        }
        let fold: UInt64 = 0x2020_2020_2020_2020
        let factor: UInt64 = 0x9e37_79b9_7f4a_7c15
        let product = ((first | fold) &* factor &+ (last | fold)).multipliedFullWidth(by: factor)
        return Int(truncatingIfNeeded: product.high ^ product.low)
    }

    /// Appends the owner of each literal in `text` to `owners`, unless its element of `marks` is
    /// `number`, and sets that element. Returns false if it gave up, because the text resembles the
    /// literals too often for the pass to be cheap.
    func scan(
        _ text: UnsafeRawBufferPointer, number: Int, _ marks: inout [Int], into owners: inout [Int]
    ) -> Bool {
        let budget = 64 + 8 * entries.count + text.count
        return unsafe forEachCandidate(in: text, budget: budget) { entry, start in
            if marks[entry.owner] != number, unsafe matches(entry, at: start, in: text) {
                marks[entry.owner] = number
                owners.append(entry.owner)
            }
            return true
        }
    }

    /// Returns false if `text` contains no literal. It gives up much earlier than `scan`.
    func mayContainLiteral(_ text: UnsafeRawBufferPointer) -> Bool {
        unsafe !forEachCandidate(in: text, budget: 64 + text.count / 8) { entry, start in
            unsafe !matches(entry, at: start, in: text)
        }
    }

    /// Calls `body` with each entry whose window may be in `text`, and the offset of that window.
    /// Returns false if `body` does, or if the lookups and comparisons exceed the budget.
    @inline(__always)
    private func forEachCandidate(
        in text: UnsafeRawBufferPointer, budget: Int, _ body: (Entry, Int) -> Bool
    ) -> Bool {
        guard !entries.isEmpty, text.count >= width else { return true }
        var offset = 0
        var budget = budget
        while case (let found, let mask)? = unsafe nextGram(in: text, from: offset) {
            offset = found + stride
            budget -= mask.nonzeroBitCount
            var rest = mask
            while rest != 0 {
                let start = found - rest.trailingZeroBitCount
                rest &= rest - 1
                guard start >= 0, start + width <= text.count else { continue }
                let bucket = unsafe hash(windowAt: start, in: text) & (buckets.count &- 1)
                var next = Int(buckets[bucket])
                while next >= 0 {
                    let entry = entries[next]
                    next = entry.next
                    budget = budget - 1 - entry.range.count / 16
                    guard budget >= 0, body(entry, start) else { return false }
                }
            }
            if budget < 0 { return false }
        }
        return true
    }

    /// Returns the next sampled offset whose q-gram a window may have, and its element of `shifts`.
    @inline(__always)
    private func nextGram(in text: UnsafeRawBufferPointer, from start: Int) -> (Int, UInt8)? {
        let mask: UInt32 = gramLength == 4 ? .max : 0xff_ffff
        let stride = stride
        let last = text.count - 4
        let gramLength = gramLength
        return unsafe shifts.withUnsafeBufferPointer { shifts in
            let base = unsafe text.baseAddress.unsafelyUnwrapped
            var offset = start
            while offset <= last {
                let word = unsafe base.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
                let gram = (UInt32(littleEndian: word) | 0x2020_2020) & mask
                let found = unsafe shifts[Self.hash(gram: gram)]
                if found != 0 { return (offset, found) }
                offset &+= stride
            }
            // A q-gram of three bytes also fits at the very end.
            guard offset + gramLength <= text.count else { return nil }
            return unsafe (offset, shifts[Self.hash(gram: Self.gram(text[offset...]))])
        }
    }

    private func matches(_ entry: Entry, at window: Int, in text: UnsafeRawBufferPointer) -> Bool {
        let start = window - entry.window
        guard start >= 0, start + entry.range.count <= text.count else { return false }
        for index in entry.range {
            guard unsafe text[start + index - entry.range.lowerBound] | 0x20 == bytes[index]
            else { return false }
        }
        return true
    }
}
