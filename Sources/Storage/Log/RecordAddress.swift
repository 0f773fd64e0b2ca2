/// The 46-bit location of a record in the log: a 22-bit segment number, then a 24-bit offset in
/// units of eight bytes. Segment 0 does not exist, so no address is zero.
struct RecordAddress: Hashable {
    let bits: UInt64

    static let mask: UInt64 = 1 << 46 - 1
    static let maxSegments = 1 << 22

    init(segment: Int, offset: Int) { bits = UInt64(segment) << 24 | UInt64(offset >> 3) }

    /// Extracts the address from a key index slot, discarding the fingerprint and the frequency.
    @inline(__always)
    init(slot: UInt64) { bits = slot & Self.mask }

    var segment: Int { Int(bits >> 24) }
    var offset: Int { Int(bits & 0xff_ffff) << 3 }
}

/// The base address of each segment, indexed by segment number. A lookup needs no other segment
/// state.
struct SegmentBaseAddresses {
    let pointers: UnsafeMutablePointer<UnsafeMutableRawPointer?>

    /// Returns a pointer to the record. The segment must exist, which holds for every address in
    /// the index.
    @inline(__always)
    func pointer(_ address: RecordAddress) -> UnsafeMutableRawPointer {
        pointers[address.segment].unsafelyUnwrapped + address.offset
    }

    @inline(__always)
    func record(_ address: RecordAddress) -> RecordView {
        RecordView(start: UnsafeRawPointer(pointer(address)))
    }
}
