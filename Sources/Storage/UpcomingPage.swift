import CLinux

/// A large page of a segment that records will soon be appended to. The system clears all 2 MiB at
/// the first touch, which takes milliseconds in a virtual machine: another thread does that ahead.
package struct UpcomingPage: Hashable, Sendable {
    let address: UInt

    static let size: UInt = 2 << 20

    /// The next page, when a record reaches the middle of one; otherwise nil.
    ///
    /// - Parameter room: bytes from `start` to the end of the segment.
    @inline(__always)
    init?(appending count: Int, at start: UnsafeRawPointer, room: Int) {
        let first = UInt(bitPattern: start)
        let ahead = first + Self.size / 2
        address = (ahead + UInt(count)) & ~(Self.size - 1)
        guard address > ahead, address < first + UInt(room) else { return nil }
    }

    /// Has the system provide the memory; on any thread. No byte is read or changed, so it does
    /// no harm when the segment is written or freed meanwhile.
    package func prefault() { grepvine_prefault(address) }
}
