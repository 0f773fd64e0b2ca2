/// A byte string described by its difference from a base (docs/design/data-types.md).
///
/// The encoding is a sequence of instructions. Each has three 32-bit numbers: the length of its
/// literal, the number of bytes to skip in the base, and the number to copy from the base. The
/// literal follows them, and precedes the copied bytes in the result. The base is read only
/// forwards, so the result is never larger than the base and the delta together.
package struct ByteDelta {
    private var writer = ByteWriter(capacity: 256)
    /// The offset in the base at which the last copy ended.
    private var baseOffset = 0

    private static let instructionSize = 12

    package var encoded: [UInt8] { writer.bytes }

    /// Computes the delta that turns `base` into `new`, in time linear in their sizes. It finds any
    /// single change, and any number of changes to the lines of a text.
    ///
    /// - Returns: nil if the delta would be larger than `maxSize` bytes.
    package init?(from base: RawSpan, to new: RawSpan, maxSize: Int) {
        let suffix = base.commonSuffixLength(with: new)
        let old = base.extracting(droppingLast: suffix)
        let new = new.extracting(droppingLast: suffix)
        var matcher = LineAligner(budget: 2 * (old.byteCount + new.byteCount))
        // The bytes of `new` before `done` are encoded, and `next` is where the next copy begins.
        var done: Int = 0
        var next: LineAligner.Offsets? = (0, 0)
        while let (oldStart, newStart) = next {
            let length = old.extracting(oldStart...)
                .commonPrefixLength(with: new.extracting(newStart...))
            guard append(new.extracting(done..<newStart), oldStart, length, maxSize) else {
                return nil
            }
            done = newStart + length
            next = matcher.nextMatch(old, new, from: (oldStart + length, done))
        }
        guard append(new.extracting(done...), old.byteCount, suffix, maxSize) else { return nil }
    }

    /// Appends an instruction that inserts `literal` and then copies `length` bytes from `start`.
    /// Returns false if the delta would exceed `maxSize`.
    private mutating func append(
        _ literal: RawSpan, _ start: Int, _ length: Int, _ maxSize: Int
    ) -> Bool {
        guard literal.byteCount + length > 0 else { return true }
        guard writer.bytes.count + Self.instructionSize + literal.byteCount <= maxSize else {
            return false
        }
        writer.write(UInt32(literal.byteCount))
        writer.write(UInt32(start - baseOffset))
        writer.write(UInt32(length))
        unsafe literal.withUnsafeBytes { unsafe writer.write(raw: $0) }
        baseOffset = start + length
        return true
    }

    /// Appends the bytes that an encoded delta describes to `result`. Returns false if the delta is
    /// malformed or reads past the end of the base.
    package static func apply(_ delta: RawSpan, to base: RawSpan, into result: inout ByteWriter)
        -> Bool
    {
        var offset = 0
        var baseOffset = 0
        while offset < delta.byteCount {
            guard offset + instructionSize <= delta.byteCount else { return false }
            let literalLength = Int(UInt32(littleEndian: delta.loadUInt32(offset)))
            let start = baseOffset + Int(UInt32(littleEndian: delta.loadUInt32(offset + 4)))
            baseOffset = start + Int(UInt32(littleEndian: delta.loadUInt32(offset + 8)))
            let literalStart = offset + instructionSize
            offset = literalStart + literalLength
            guard offset <= delta.byteCount, baseOffset <= base.byteCount else { return false }
            let literal = delta.extracting(literalStart..<offset)
            let copy = base.extracting(start..<baseOffset)
            unsafe literal.withUnsafeBytes { unsafe result.write(raw: $0) }
            unsafe copy.withUnsafeBytes { unsafe result.write(raw: $0) }
        }
        return true
    }
}

/// A value as its difference from one version of a record, the *base*.
package struct ValueDelta: Hashable, Sendable {
    package let baseVersion: GrepvineVersion
    /// The hash of the base's value. Without it, a damaged base would yield a record that differs
    /// from the other replicas' under the same version.
    package let baseHash: UInt64
    /// The encoded `ByteDelta`.
    package let encoded: [UInt8]

    /// The largest ratio of the base's size to the value's. It keeps the work for a write
    /// proportional to the size of the write.
    package static let maxBaseRatio = 16
    private static let maxSize = 64 << 10

    package init(baseVersion: GrepvineVersion, baseHash: UInt64, encoded: [UInt8]) {
        self.baseVersion = baseVersion
        self.baseHash = baseHash
        self.encoded = encoded
    }

    /// Returns nil if the delta would save less than half of the value, or be larger than 64 KiB.
    ///
    /// - Parameter overhead: The bytes that are needed to name the base.
    package init?(_ value: RawSpan, against base: RawSpan, version: GrepvineVersion, overhead: Int)
    {
        let maxSize = min(value.byteCount / 2, Self.maxSize) - overhead
        guard base.byteCount <= value.byteCount * Self.maxBaseRatio,
            let delta = ByteDelta(from: base, to: value, maxSize: maxSize)
        else { return nil }
        self.init(baseVersion: version, baseHash: Self.hash(of: base), encoded: delta.encoded)
    }

    package static func hash(of base: RawSpan) -> UInt64 { FastHash.hash(base, secret: 0) }

    /// Returns the value; nil if `base` is another record or the delta is malformed.
    package func applied(to base: Record) -> [UInt8]? {
        var value = ByteWriter(capacity: base.value.count + encoded.count)
        guard base.version == baseVersion else { return nil }
        let isValid = base.value.withRawSpan { old in
            Self.hash(of: old) == baseHash
                && encoded.withRawSpan { ByteDelta.apply($0, to: old, into: &value) }
        }
        return isValid ? value.bytes : nil
    }
}

/// The search for the place at which two texts agree again after a difference. It reads lines of
/// both texts in turn until a line of one has been seen in the other, so its cost follows the size
/// of the difference.
private struct LineAligner {
    typealias Offsets = (old: Int, new: Int)

    /// Two hash tables, for the old and the new text, with the offsets of the lines seen. An offset
    /// before the start of the current search marks a free slot.
    private var seen: [Int32] = []
    /// The number of bytes that all searches together may still read.
    private var budget: Int

    private static let slotCount = 256
    /// The minimum number of bytes that must agree. Short lines alone often agree by chance.
    private static let minMatchLength = 24

    init(budget: Int) { self.budget = budget }

    /// Returns the offsets of the next bytes that both texts share, or nil if none are found.
    mutating func nextMatch(_ old: RawSpan, _ new: RawSpan, from start: Offsets) -> Offsets? {
        guard start.old < old.byteCount, start.new < new.byteCount else { return nil }
        if seen.isEmpty { seen = Array(repeating: -1, count: 2 * Self.slotCount) }
        var line: Offsets = (lineEnd(in: old, from: start.old), lineEnd(in: new, from: start.new))
        var match: Offsets?
        while match == nil, budget > 0, line.old < old.byteCount || line.new < new.byteCount {
            let isOldBehind = line.old - start.old <= line.new - start.new
            if line.new == new.byteCount || line.old < old.byteCount && isOldBehind {
                let offset = line.old
                match = visit(&line.old, of: old, side: 0, new, (start.old, start.new))
                    .map { (offset, $0) }
            } else {
                let offset = line.new
                match = visit(&line.new, of: new, side: 1, old, (start.new, start.old))
                    .map { ($0, offset) }
            }
        }
        guard let match else { return nil }
        let before = old.extracting(start.old..<match.old)
            .commonSuffixLength(with: new.extracting(start.new..<match.new))
        return (match.old - before, match.new - before)
    }

    /// Records the line at `offset` and advances past it. Returns the offset of the same line in
    /// the other text, if the current search has seen it there.
    private mutating func visit(
        _ offset: inout Int, of text: RawSpan, side: Int, _ other: RawSpan,
        _ start: (own: Int, other: Int)
    ) -> Int? {
        let lineStart = offset
        offset = lineEnd(in: text, from: lineStart)
        let end = min(text.byteCount, max(offset, lineStart + Self.minMatchLength))
        let line = text.extracting(lineStart..<end)
        let slot = Int(FastHash.hash(line, secret: 0) % UInt64(Self.slotCount))
        let candidate = Int(seen[(1 - side) * Self.slotCount + slot])
        if candidate >= start.other,
            line.commonPrefixLength(with: other.extracting(candidate...)) == line.byteCount
        {
            return candidate
        }
        // The earliest line keeps its slot, because it ends a long insertion into the other text.
        let own = side * Self.slotCount + slot
        if seen[own] < start.own { seen[own] = Int32(lineStart) }
        return nil
    }

    /// Returns the offset just past the next line feed, or the end of the text.
    private mutating func lineEnd(in text: RawSpan, from start: Int) -> Int {
        let end = min(text.byteCount, text.lineFeedOffset(from: start) + 1)
        budget -= end - start
        return end
    }
}
