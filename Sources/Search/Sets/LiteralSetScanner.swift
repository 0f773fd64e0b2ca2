/// Finds which of many literals occur in a text, in one pass whose cost does not depend on their
/// number. The literals have at least `minLength` bytes.
///
/// The scanner hashes a short substring (a q-gram) at every `stride`-th offset of the text. For
/// each literal, the table has the q-grams at `stride` consecutive offsets, so every occurrence is
/// met once. Bit 0x20 of every byte is ignored, which covers ASCII case and only adds candidates.
struct LiteralSetScanner: Sendable {
    /// One q-gram of a literal.
    private struct Entry {
        let gram: UInt32
        /// The offset of the q-gram in the literal.
        let shift: Int32
        let literal: Int32
        /// The next entry of the same bucket, plus 1; 0 for none.
        let next: Int32
    }

    /// The distinct literals, and the owners of each.
    private var literals: [(range: Range<Int>, owners: [Int])] = []
    private var bytes: [UInt8] = []
    /// The first entry of each bucket, plus 1; 0 for none.
    private var buckets: [Int32]
    /// One bit for each hash value, set if an entry has it. It is small enough to stay in the
    /// cache.
    private var bitmap = [UInt64](repeating: 0, count: 1 << (Self.hashBits - 6))
    private var entries: [Entry] = []
    private let gramLength: Int
    private let stride: Int

    static let minLength = 3
    /// The length from which a literal does not shorten the stride.
    static let idealLength = 11
    /// The length to which literals are cut.
    private static let maxLength = 64
    private static let hashBits = 16

    /// - Parameter owned: The literals, each with a number that `scan` reports.
    init(_ owned: [(bytes: [UInt8], owner: Int)]) {
        let shortest = min(Self.idealLength, owned.lazy.map(\.bytes.count).min() ?? .max)
        gramLength = min(4, shortest)
        stride = shortest - gramLength + 1
        var size = 16
        while size < owned.count * stride, size < 1 << Self.hashBits { size *= 2 }
        buckets = Array(repeating: 0, count: size)
        var numbers: [[UInt8]: Int] = [:]
        for (text, owner) in owned {
            let text = text.prefix(Self.maxLength).map { $0 | 0x20 }
            if let number = numbers[text] {
                literals[number].owners.append(owner)
                continue
            }
            numbers[text] = literals.count
            addEntries(of: text)
            literals.append((bytes.count..<bytes.count + text.count, [owner]))
            bytes += text
        }
    }

    /// Adds the consecutive q-grams of a literal that consist of the rarest bytes.
    private mutating func addEntries(of text: [UInt8]) {
        let width = stride + gramLength - 1
        let rarities = text.map(ByteFrequency.rarity)
        let scores = (0...text.count - width).map { rarities[$0..<$0 + width].reduce(0, +) }
        let first = scores.indices.max { scores[$0] < scores[$1] } ?? 0
        for shift in first..<first + stride {
            let gram = text[shift..<shift + gramLength].reversed().reduce(0) {
                $0 << 8 | UInt32($1)
            }
            let hash = Self.hash(gram)
            let bucket = hash & (buckets.count - 1)
            bitmap[hash >> 6] |= 1 &<< UInt64(hash & 63)
            entries.append(
                Entry(
                    gram: gram, shift: Int32(shift), literal: Int32(literals.count),
                    next: buckets[bucket]))
            buckets[bucket] = Int32(entries.count)
        }
    }

    @inline(__always)
    private static func hash(_ gram: UInt32) -> Int {
        Int(truncatingIfNeeded: (gram &* 0x9e37_79b1) &>> UInt32(32 - hashBits))
    }

    /// Appends the owner of each literal in `text` to `owners`, unless its element of `marks` is
    /// `number`, and sets that element. Returns false if it gave up, because the text resembles the
    /// literals too often for the pass to be cheap.
    func scan(
        _ text: UnsafeRawBufferPointer, number: Int, _ marks: inout [Int], into owners: inout [Int]
    ) -> Bool {
        func found(_ owner: Int) {
            if marks[owner] != number { owners.append(owner) }
            marks[owner] = number
        }
        guard !entries.isEmpty, text.count >= gramLength, let base = text.baseAddress
        else { return true }
        let mask: UInt32 = gramLength == 4 ? .max : 0xff_ffff
        let (stride, last) = (stride, text.count - 4)
        var budget = 4 * entries.count + text.count
        return unsafe bitmap.withUnsafeBufferPointer { bitmap in
            var offset = 0
            while offset <= last {
                let word = unsafe base.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
                let gram = (UInt32(littleEndian: word) | 0x2020_2020) & mask
                let hash = Self.hash(gram)
                if unsafe bitmap[hash &>> 6] &>> UInt64(truncatingIfNeeded: hash) & 1 != 0 {
                    unsafe verify(gram, at: offset, in: text, &budget, found)
                    if budget < 0 { return false }
                }
                offset &+= stride
            }
            if offset + gramLength <= text.count {
                let gram = unsafe text[offset...].reversed().reduce(0) {
                    $0 << 8 | UInt32($1 | 0x20)
                }
                unsafe verify(gram, at: offset, in: text, &budget, found)
            }
            return true
        }
    }

    /// Compares the literals that have a q-gram with the text around it.
    @inline(never)
    private func verify(
        _ gram: UInt32, at offset: Int, in text: UnsafeRawBufferPointer, _ budget: inout Int,
        _ found: (Int) -> Void
    ) {
        var next = buckets[Self.hash(gram) & (buckets.count - 1)]
        while next > 0 {
            let entry = entries[Int(next) - 1]
            next = entry.next
            budget -= 1
            guard entry.gram == gram else { continue }
            let range = literals[Int(entry.literal)].range
            let start = offset - Int(entry.shift)
            guard start >= 0, start + range.count <= text.count else { continue }
            var length = 0
            while length < range.count,
                unsafe text[start + length] | 0x20 == bytes[range.lowerBound + length]
            {
                length += 1
            }
            guard length == range.count else { continue }
            for owner in literals[Int(entry.literal)].owners {
                budget -= 1
                found(owner)
            }
        }
    }
}
