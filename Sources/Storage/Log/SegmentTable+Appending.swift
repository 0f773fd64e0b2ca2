extension SegmentTable {
    /// Returns the size of the next segment. Sizes grow with the data already stored, so that a
    /// small store uses little memory.
    func newSegmentSize(for size: Int) -> Int {
        let minSize = size + MemorySegment.padding
        return size > maxSharedRecordSize
            ? minSize : max(minSize, min(maxSegmentSize, max(firstSegmentSize, usedBytes)))
    }

    /// Appends a copy of a record or a stub. Returns nil if there is no space.
    mutating func append(
        copyOf record: RecordView, to queue: SegmentCategory, mayUseReserve: Bool = false
    ) -> RecordAddress? {
        let size = record.footprint
        guard let address = append(size, to: queue, mayUseReserve: mayUseReserve) else {
            return nil
        }
        bases.pointer(address).copyMemory(from: record.start, byteCount: size)
        didWrite(at: address)
        return address
    }
}
