/// A page of the key index: an array of cache lines with eight slots each. A line fills from its
/// first slot and overflows into the next line, so a lookup stops at the first line that is not
/// full.
///
/// Several directory entries may refer to the same page; only the first holds the valid `count`.
struct IndexPage {
    var slots: UnsafeMutablePointer<UInt64>?
    var count: UInt32 = 0
    var lines: UInt16 = 0
    /// The page's local depth: the number of hash bits, after the partition bits, that all its keys
    /// share.
    var depth: UInt8 = 0

    static let lineSlots = 8
    static let lineBytes = 64
    static let maxLines = Int(UInt16.max)

    init(lines: Int = 0, depth: Int = 0) {
        self.lines = UInt16(lines)
        self.depth = UInt8(depth)
        guard lines > 0 else { return }
        let memory = UnsafeMutableRawPointer.allocate(
            byteCount: lines * Self.lineBytes, alignment: Self.lineBytes)
        slots = memory.initializeMemory(
            as: UInt64.self, repeating: 0, count: lines * Self.lineSlots)
    }

    /// Returns the number of eight-slot cache lines that a page needs for `count` keys, with
    /// headroom for at least one more key and about 1/13 more in a large page.
    static func lines(for count: Int) -> Int { count == 0 ? 0 : count * 2 / 13 + 1 }

    func free() { slots?.deallocate() }

    var bytes: Int { Int(lines) * Self.lineBytes }
    var slotCount: Int { Int(lines) * Self.lineSlots }

    /// Whether the page's load factor has reached 7/8. Stopping there keeps probing short and
    /// guarantees a cache line with a free slot, at which every lookup ends.
    var isFull: Bool { Int(count) >= Int(lines) * (Self.lineSlots - 1) }

    /// Returns the cache line of the page at which a lookup starts, given the key's 16-bit hash
    /// fingerprint.
    @inline(__always)
    func homeLine(_ fingerprint: UInt64) -> Int {
        Int((fingerprint &* UInt64(lines)) >> 16)
    }

    /// Prefetches the header and key of every record in the page, ahead of a scan.
    func prefetchRecords(_ bases: SegmentBaseAddresses) {
        for slot in UnsafeBufferPointer(start: slots, count: slotCount) where slot != 0 {
            bases.prefetchHeader(at: RecordAddress(slot: slot))
        }
    }

    /// Inserts a slot value by linear probing. The page must not be full.
    func insert(_ slot: UInt64) {
        guard let slots else {
            preconditionFailure("cannot insert into an index page without slots")
        }
        var line = homeLine(slot >> 48)
        while true {
            let start = slots + line * Self.lineSlots
            for index in 0..<Self.lineSlots where start[index] == 0 {
                start[index] = slot
                return
            }
            line = next(line)
        }
    }

    /// Clears a slot and closes the gap, first within its line and then by moving back entries that
    /// overflowed into later lines.
    func remove(_ slot: UnsafeMutablePointer<UInt64>) {
        guard let slots else {
            preconditionFailure("cannot remove from an index page without slots")
        }
        var line = (slot - slots) / Self.lineSlots
        var hole = slot
        while true {
            let start = slots + line * Self.lineSlots
            let last = lastSlot(of: start)
            let wasFull = last == start + Self.lineSlots - 1
            hole.pointee = last.pointee
            last.pointee = 0
            guard wasFull, let overflow = overflow(past: line, slots) else { return }
            last.pointee = overflow.pointee
            hole = overflow
            line = (overflow - slots) / Self.lineSlots
        }
    }

    /// Returns a slot in a later cache line of the page whose entry was placed there because `line`
    /// was full; nil if there is none.
    private func overflow(
        past line: Int, _ slots: UnsafeMutablePointer<UInt64>
    ) -> UnsafeMutablePointer<UInt64>? {
        var current = next(line)
        while current != line {
            let start = slots + current * Self.lineSlots
            for index in 0..<Self.lineSlots where start[index] != 0 {
                let homeLine = homeLine(start[index] >> 48)
                if distance(homeLine, current) >= distance(line, current) { return start + index }
            }
            if start[Self.lineSlots - 1] == 0 { return nil }
            current = next(current)
        }
        return nil
    }

    private func lastSlot(of line: UnsafeMutablePointer<UInt64>) -> UnsafeMutablePointer<UInt64> {
        var index = Self.lineSlots - 1
        while index > 0, line[index] == 0 { index -= 1 }
        return line + index
    }

    private func next(_ line: Int) -> Int { line + 1 == Int(lines) ? 0 : line + 1 }

    /// Returns the number of probe steps from one line to another, wrapping around the page.
    private func distance(_ from: Int, _ to: Int) -> Int {
        to >= from ? to - from : to - from + Int(lines)
    }
}
