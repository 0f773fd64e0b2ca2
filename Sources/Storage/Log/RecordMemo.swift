import Synchronization

/// Two bits for each record of a segment, in which one search leaves a result for the next. They
/// are zero until then, and again once a record has changed. Any thread may use them.
package struct RecordMemo: Sendable {
    let mapping: MemorySegment

    /// The number of segment bytes for each byte of the memo. Records are at least 32 bytes apart.
    private static let ratio = 128

    static func size(forSegmentOf bytes: Int) -> Int { bytes / ratio + 1 }

    /// The bits, for a loop in C that reads them as the subscript does.
    package var address: UnsafeRawPointer { UnsafeRawPointer(mapping.base) }

    @inline(__always)
    package subscript(offset: Int) -> UInt8 {
        byte(offset).pointee.load(ordering: .relaxed) &>> shift(offset) & 3
    }

    /// Two searches can overwrite each other's bits in a shared byte, which only makes the next one
    /// compute them again. That is cheaper than a locked instruction for each record.
    package func store(_ bits: UInt8, at offset: Int) {
        let others = byte(offset).pointee.load(ordering: .relaxed)
        byte(offset).pointee.store(others | (bits & 3) &<< shift(offset), ordering: .relaxed)
    }

    func clear(at offset: Int) {
        byte(offset).pointee.bitwiseAnd(~(3 &<< shift(offset)), ordering: .relaxed)
    }

    /// Clears all bits and releases their memory.
    func clear() { mapping.dropPages() }

    private func byte(_ offset: Int) -> UnsafeMutablePointer<Atomic<UInt8>> {
        (mapping.base + offset / Self.ratio).assumingMemoryBound(to: Atomic<UInt8>.self)
    }

    private func shift(_ offset: Int) -> UInt8 { UInt8(offset >> 4 & 6) }
}
