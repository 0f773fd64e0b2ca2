/// Finds the leftmost occurrence of one to four literals with SIMD. It compares three rare bytes of
/// each literal at 16 offsets at a time, and verifies only the offsets where all of them match.
///
/// A scanner is immutable. It is a class so that a call does not copy its vectors.
final class LiteralScanner: Sendable {
    static let maxLiterals = 4

    private typealias Lanes = SIMDMask<SIMD16<Int8>>

    /// Sixteen bytes to compare with the text at an offset from a literal's start.
    private struct Probe: Sendable {
        var offset = 0
        var bytes = SIMD16<UInt8>(repeating: 0xff)
        /// The bits to set in the text first. A lane with all bits set matches any byte.
        var masks = SIMD16<UInt8>(repeating: 0xff)

        /// Creates a probe that compares one byte of a literal, at 16 positions of the literal.
        init(byteAt offset: Int, of literal: Literal) {
            self.offset = offset
            bytes = SIMD16(repeating: literal.bytes[offset])
            masks = SIMD16(repeating: literal.masks[offset])
        }

        /// Creates a probe that compares up to 16 consecutive bytes, at one position.
        init(bytesFrom offset: Int, of literal: Literal) {
            self.offset = offset
            for lane in 0..<min(16, literal.bytes.count - offset) {
                bytes[lane] = literal.bytes[offset + lane]
                masks[lane] = literal.masks[offset + lane]
            }
        }

        @inline(__always)
        func compare(_ text: UnsafeRawBufferPointer, at index: Int, isMasked: Bool = true) -> Lanes
        {
            let vector = unsafe text.vector(at: index &+ offset)
            return (isMasked ? vector | masks : vector) .== bytes
        }
    }

    /// The probes of one literal. It holds no references, so a scan needs no reference counting.
    private struct Needle: Sendable {
        /// The literal's position in `literals`.
        let number: Int
        let count: Int
        /// The bytes that the scan compares, the most selective first.
        let rare: (Probe, Probe, Probe)
        /// The first and the last 16 bytes, which verify most literals completely.
        let head: Probe
        let tail: Probe
        let ignoresCase: Bool

        init(_ literal: Literal, number: Int, _ sample: ByteSample) {
            let probes = sample.probeOffsets(of: literal.byteSets).map {
                Probe(byteAt: $0, of: literal)
            }
            self.number = number
            count = literal.bytes.count
            rare = (probes[0], probes[1 % probes.count], probes[2 % probes.count])
            head = Probe(bytesFrom: 0, of: literal)
            tail = Probe(bytesFrom: max(0, count - 16), of: literal)
            ignoresCase = probes.contains { $0.masks[0] != 0 }
        }

        @inline(__always)
        func candidates(_ text: UnsafeRawBufferPointer, at index: Int, isMasked: Bool = true)
            -> Lanes
        {
            unsafe rare.0.compare(text, at: index, isMasked: isMasked)
                .& rare.1.compare(text, at: index, isMasked: isMasked)
                .& rare.2.compare(text, at: index, isMasked: isMasked)
        }

        /// Skips blocks of 64 offsets without a candidate, up to the offset `last`. The final block
        /// overlaps the one before it, so that a short text needs no scalar loop.
        @inline(__always)
        func skip(in text: UnsafeRawBufferPointer, from start: Int, to last: Int, isMasked: Bool)
            -> Int
        {
            @inline(__always)
            func isEmpty(_ block: Int) -> Bool {
                let left =
                    unsafe candidates(text, at: block, isMasked: isMasked)
                    .| candidates(text, at: block &+ 16, isMasked: isMasked)
                let right =
                    unsafe candidates(text, at: block &+ 32, isMasked: isMasked)
                    .| candidates(text, at: block &+ 48, isMasked: isMasked)
                return (left .| right).isEmpty
            }
            let lastBlock = last &- 63
            var index = start
            while index < lastBlock {
                guard isEmpty(index) else { return index }
                index &+= 64
            }
            return lastBlock >= 0 && isEmpty(lastBlock) ? last &+ 1 : index
        }
    }

    let literals: [Literal]
    private let needles: [Needle]
    /// The first of `needles`, which is usually the only one.
    private let needle: Needle
    /// The length in bytes of the longest literal.
    let maxLength: Int

    /// Creates a scanner for one to four non-empty literals in text like `sample`.
    init(_ literals: [Literal], for sample: ByteSample = ByteSample()) {
        precondition(
            (1...Self.maxLiterals).contains(literals.count),
            "unsupported number of literals: \(literals.count)")
        self.literals = literals
        needles = literals.enumerated().map { Needle($1, number: $0, sample) }
        needle = needles[0]
        maxLength = literals.map(\.bytes.count).max() ?? 1
    }

    /// Returns the leftmost offset at which a literal lies entirely within `start..<end`.
    func first(in text: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        needles.count == 1
            ? unsafe first(needle, in: text, from: start, to: end)
            : unsafe firstOfMany(in: text, from: start, to: end)
    }

    @inline(__always)
    private func first(
        _ needle: borrowing Needle, in text: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        let last = end &- needle.count
        var index = start
        guard last >= 15 else {
            while index <= last, unsafe !matchesSlowly(needle.number, text, at: index) {
                index += 1
            }
            return index <= last ? index : nil
        }
        while index <= last {
            index =
                needle.ignoresCase
                ? unsafe needle.skip(in: text, from: index, to: last, isMasked: true)
                : unsafe needle.skip(in: text, from: index, to: last, isMasked: false)
            let stop = min(index &+ 63, last)
            while index <= stop {
                let block = min(index, last &- 15)
                if let found = unsafe verified(needle, in: text, block: block, from: index) {
                    return found
                }
                index = block &+ 16
            }
        }
        return nil
    }

    /// Returns the first occurrence at one of the 16 offsets of a block, but not before `start`.
    @inline(__always)
    private func verified(
        _ needle: borrowing Needle, in text: UnsafeRawBufferPointer, block: Int, from start: Int
    ) -> Int? {
        let candidates = unsafe needle.candidates(text, at: block)
        guard !candidates.isEmpty else { return nil }
        var lanes = candidates.bits & UInt32.max &<< UInt32(truncatingIfNeeded: start &- block)
        while lanes != 0 {
            let index = block &+ lanes.trailingZeroBitCount
            if unsafe matches(needle, text, at: index) { return index }
            lanes &= lanes &- 1
        }
        return nil
    }

    @inline(__always)
    private func matches(_ needle: borrowing Needle, _ text: UnsafeRawBufferPointer, at index: Int)
        -> Bool
    {
        if index &+ 16 <= text.count {
            let equal =
                unsafe needle.head.compare(text, at: index)
                .& needle.tail.compare(text, at: index)
            guard (.!equal).isEmpty else { return false }
            if needle.count <= 32 { return true }
        }
        return unsafe matchesSlowly(needle.number, text, at: index)
    }

    @inline(never)
    private func matchesSlowly(_ literal: Int, _ text: UnsafeRawBufferPointer, at index: Int)
        -> Bool
    {
        for offset in literals[literal].bytes.indices {
            let byte = unsafe text[index + offset] | literals[literal].masks[offset]
            if byte != literals[literal].bytes[offset] { return false }
        }
        return true
    }

    /// Scans a window of offsets for each literal in turn. The windows grow, so that the work
    /// beyond the leftmost occurrence is proportional to its distance, but they fit the L1 cache.
    @inline(never)
    private func firstOfMany(in text: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int?
    {
        var (index, width) = (start, 256)
        while index < end {
            var limit = index + width
            for number in needles.indices {
                let stop = min(end, limit + needles[number].count - 1)
                limit = unsafe first(needles[number], in: text, from: index, to: stop) ?? limit
            }
            if limit < index + width { return limit }
            (index, width) = (limit, min(2 * width, 4096))
        }
        return nil
    }
}
