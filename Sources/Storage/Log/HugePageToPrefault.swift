import CLinux

/// A huge page of a segment that appends will soon reach. The kernel zeroes all 2 MiB on first
/// touch, which takes milliseconds in a virtual machine, so another thread prefaults the page.
package struct HugePageToPrefault: Hashable, Sendable {
    private(set) var address: UInt
    /// The end of the page's segment.
    private let limit: UInt

    static let size: UInt = 2 << 20

    /// Returns the next huge page if an append crosses the middle of the current one; otherwise
    /// nil.
    ///
    /// - Parameter remaining: The number of bytes from `start` to the end of the segment.
    @inline(__always)
    init?(appending count: Int, at start: UnsafeRawPointer, remaining: Int) {
        let first = UInt(bitPattern: start)
        let ahead = first + Self.size / 2
        address = (ahead + UInt(count)) & ~(Self.size - 1)
        limit = first + UInt(remaining)
        guard address > ahead, address < limit else { return nil }
    }

    /// Returns nil unless the segment has the size of a huge page from `offset` on.
    init?(in segment: MemorySegment, at offset: Int) {
        address = UInt(bitPattern: segment.base + offset)
        limit = UInt(bitPattern: segment.base + segment.footprint)
        guard address + Self.size <= limit else { return nil }
    }

    /// The page to prefault instead while appends are faster than the kernel zeroes memory, so that
    /// two threads would zero the same page. The threads then take every second page each.
    package var alternate: HugePageToPrefault? {
        var next = self
        next.address += Self.size
        return next.address < limit && (next.address / Self.size).isMultiple(of: 2) ? next : nil
    }

    /// Asks the kernel to populate the page; callable from any thread. No byte is read or modified,
    /// so this is safe even if the segment is written or freed concurrently.
    package func prefault() { grepvine_prefault(address) }
}
