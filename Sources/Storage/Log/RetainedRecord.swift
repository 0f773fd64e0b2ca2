/// A large record that stays readable while its reply waits. It refers to the record in the store
/// if it can, and otherwise has a copy. Like a snapshot, the reference keeps the segment mapped, and
/// its records from being overwritten in place.
///
/// A reply that still waits after a second copies the value, so that it keeps no freed segment
/// alive.
package final class RetainedRecord {
    package private(set) var view: RecordView
    /// The segment that has the record; nil if `view` is this object's own copy.
    private var segment: MemorySegment?

    /// The size in bytes from which an object costs less than another copy.
    package static let minSize = 4 << 10

    fileprivate init(_ record: RecordView, in segment: MemorySegment?) {
        view = segment == nil ? Self.copy(of: record) : record
        self.segment = segment
    }

    deinit {
        if segment == nil { view.start.deallocate() }
    }

    /// Copies the record and lets go of its segment, which the store may have freed by now.
    package func releaseSegment() {
        guard segment != nil else { return }
        view = Self.copy(of: view)
        segment = nil
    }

    private static func copy(of record: RecordView) -> RecordView {
        let bytes = record.encoded
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 8)
        copy.copyMemory(from: bytes)
        return RecordView(start: copy.baseAddress.unsafelyUnwrapped)
    }
}

extension RecordStore {
    /// Keeps an uncompressed record readable. It may be one of this store, or come from a frame or
    /// from decompression.
    package func retain(_ record: RecordView) -> RetainedRecord {
        guard !record.isStub,
            let slot = table.slot(of: record.key, hash(of: record))
        else { return RetainedRecord(record, in: nil) }
        let address = RecordAddress(slot: slot.pointee)
        let isStored = table.segments.bases.record(address).start == record.start
        return RetainedRecord(
            record, in: isStored ? table.segments.states[address.segment].segment : nil)
    }
}
