/// Collects the distinct trigrams of one block at a time.
///
/// A bit set with one bit per possible trigram detects duplicates. ASCII trigrams, the vast
/// majority, have a separate set that fits in the CPU cache. Trigrams with a line feed in the
/// middle are permanently marked as seen, so they are never added and the loop need not test for
/// line feeds.
@safe struct TrigramCollector: ~Copyable {
    /// The maximum number of distinct trigrams in a block that is worth indexing. See
    /// `isSaturated`.
    static let maxTrigrams = 1 << 16
    /// The number of bytes processed between checks of `isSaturated`.
    private static let checkInterval = 4096

    private var ascii = TrigramSet(
        bitsPerByte: 7, capacity: Self.maxTrigrams + Self.checkInterval + 8)
    private var nonASCII = TrigramSet(
        bitsPerByte: 8, capacity: Self.maxTrigrams + Self.checkInterval + 8)
    private let fold = CaseFoldTable.shared
    /// The last two folded bytes. Initially line feeds, because a text starts at the start of a
    /// line.
    private var last: UInt32 = 0x0a0a

    var count: Int { ascii.count + nonASCII.count }

    /// The number of trigrams that consist only of ASCII bytes.
    var asciiCount: Int { ascii.count }

    /// Whether the block has too many distinct trigrams to index, so that the rest of it can be
    /// skipped.
    var isSaturated: Bool { count > Self.maxTrigrams }

    /// The number of bytes in the block that are not valid UTF-8.
    private(set) var invalidBytes = 0

    /// Writes the block's trigrams to `target`, which must have room for them, and returns their
    /// number.
    func write(to target: UnsafeMutablePointer<UInt32>, isPrintableOnly: Bool) -> Int {
        for index in 0..<ascii.count {
            let code = unsafe ascii.list[index]
            unsafe target[index] = code << 2 & 0x7f_0000 | code << 1 & 0x7f00 | code & 0x7f
        }
        guard isPrintableOnly else {
            unsafe (target + ascii.count).update(from: nonASCII.list, count: nonASCII.count)
            return count
        }
        var kept = 0
        for index in 0..<ascii.count where unsafe Trigram(bits: target[index]).isPrintable {
            unsafe target[kept] = target[index]
            kept += 1
        }
        return kept
    }

    /// Replaces the trigrams with those of `text` and of its unescaped spellings. The start and end
    /// of the text are line boundaries.
    mutating func collect(_ text: UnsafeRawBufferPointer) {
        ascii.removeAll()
        nonASCII.removeAll()
        invalidBytes = 0
        unsafe add(text)
        unsafe JSONEscapes.forEachExcerpt(of: text) { if !isSaturated { unsafe add($0) } }
    }

    private mutating func add(_ text: UnsafeRawBufferPointer) {
        last = 0x0a0a
        var index = 0
        while index < text.count, !isSaturated {
            let end = min(text.count, index + Self.checkInterval)
            unsafe addRange(of: text, &index, end)
        }
        if text.count > 0, unsafe text[text.count - 1] != 10 { step(10) }
    }

    private mutating func addRange(
        of text: UnsafeRawBufferPointer, _ index: inout Int, _ end: Int
    ) {
        let table = fold.ascii
        unsafe table.withUnsafeBufferPointer { table in
            while index < end {
                if index + 8 <= end, last & 0x8080 == 0 {
                    let word = unsafe text.loadUnaligned(fromByteOffset: index, as: UInt64.self)
                    if word & 0x8080_8080_8080_8080 == 0 {
                        unsafe add(eight: word.littleEndian, table)
                        index += 8
                        continue
                    }
                }
                let byte = unsafe text[index]
                if byte < 0x80 {
                    step(unsafe table[Int(byte)])
                    index += 1
                } else {
                    unsafe addScalar(of: text, &index)
                }
            }
        }
    }

    @inline(__always)
    private mutating func add(eight word: UInt64, _ table: UnsafeBufferPointer<UInt8>) {
        var window = last >> 1 & 0x3f80 | last & 0x7f
        var rest = word
        var count = ascii.count
        for _ in 0..<8 {
            window = unsafe (window << 7 | UInt32(table[Int(rest & 0xff)])) & 0x1f_ffff
            rest >>= 8
            ascii.insert(window, &count)
        }
        ascii.count = count
        last = window << 1 & 0x7f00 | window & 0x7f
    }

    @inline(__always)
    private mutating func step(_ byte: UInt8) {
        let trigram = (last << 8 | UInt32(byte)) & 0xff_ffff
        last = trigram & 0xffff
        if trigram & 0x80_8080 == 0 {
            ascii.insert(trigram >> 2 & 0x1f_c000 | trigram >> 1 & 0x3f80 | trigram & 0x7f)
        } else {
            nonASCII.insert(trigram)
        }
    }

    /// Adds one non-ASCII scalar after folding it. A byte of invalid UTF-8 is added unchanged.
    private mutating func addScalar(of text: UnsafeRawBufferPointer, _ index: inout Int) {
        guard let (scalar, length) = unsafe UTF8Decoding.scalar(in: text, at: index) else {
            step(unsafe text[index])
            index += 1
            invalidBytes += 1
            return
        }
        index += length
        UTF8Decoding.forEachByte(of: fold.folded(scalar)) { step($0) }
    }
}

/// A set of packed trigrams: a bit set for membership and a list of the members in insertion order.
@safe private struct TrigramSet: ~Copyable {
    private let seen: UnsafeMutablePointer<UInt64>
    let list: UnsafeMutablePointer<UInt32>
    var count = 0

    /// - Parameter capacity: The maximum number of members. The caller must not exceed it.
    init(bitsPerByte bits: UInt32, capacity: Int) {
        let words = 1 << Int(3 * bits - 6)
        unsafe seen = .allocate(capacity: words)
        unsafe seen.initialize(repeating: 0, count: words)
        unsafe list = .allocate(capacity: capacity)
        for first in 0..<UInt32(1) << bits {
            for third in 0..<UInt32(1) << bits {
                let trigram = (first << bits | 10) << bits | third
                unsafe seen[Int(trigram >> 6)] |= 1 << UInt64(trigram & 63)
            }
        }
    }

    deinit {
        unsafe seen.deallocate()
        unsafe list.deallocate()
    }

    mutating func insert(_ trigram: UInt32) {
        var grown = count
        insert(trigram, &grown)
        count = grown
    }

    /// Inserts a trigram, using a count held by the caller so that it can stay in a register. The
    /// code is branch-free, because the CPU cannot predict whether a trigram is new.
    @inline(__always)
    func insert(_ trigram: UInt32, _ count: inout Int) {
        let word = Int(truncatingIfNeeded: trigram &>> 6)
        let old = unsafe seen[word]
        unsafe seen[word] = old | 1 &<< UInt64(truncatingIfNeeded: trigram)
        unsafe list[count] = trigram
        count &+= Int(truncatingIfNeeded: ~(old &>> UInt64(truncatingIfNeeded: trigram)) & 1)
    }

    mutating func removeAll() {
        // Clearing entire 64-bit words is safe: the trigrams that are permanently marked as seen
        // (those with a line feed in the middle) share no word with a member.
        for index in 0..<count { unsafe seen[Int(list[index] >> 6)] = 0 }
        count = 0
    }
}
