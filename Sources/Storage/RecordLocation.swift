/// The position of a full record, by which another thread finds it in a snapshot that was taken
/// before the store changed again.
package struct RecordLocation: Hashable, Sendable {
    /// Never dereferenced: `offset(in:)` only compares it with the bounds of a segment.
    private let address: UInt

    package init(of record: RecordView) {
        address = UInt(bitPattern: (record.isStub ? record.coldRecord : record).start)
    }

    /// The record's offset in the segment, or nil if the segment does not contain it.
    package func offset(in segment: SegmentSnapshot) -> Int? {
        let base = UInt(bitPattern: segment.bytes.baseAddress)
        return address >= base && address - base < UInt(segment.tail) ? Int(address - base) : nil
    }
}
