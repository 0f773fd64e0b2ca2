import GrepvineCompression
import GrepvineDistCore

/// A buffer in which one thread restores compressed records, one at a time.
///
/// An LZ4 block can only be decoded from its start, so the store briefly keeps the last large
/// string that it has decompressed, for commands that read parts of it.
package final class RecordDecompressor {
    private var buffer = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    /// The record in the buffer, if it is a large string. Commands such as `GETBIT` often read the
    /// same string repeatedly.
    private var largeString: RecordView?

    private static let maxIdleBytes = 64 << 10

    package init() {}

    deinit { buffer.deallocate() }

    /// Returns a record as it was written, or nil if it is corrupt or its dictionary is missing.
    /// The copy of a compressed record has no checksum, and is valid until the next use of the
    /// decompressor. As in a segment, 64 readable bytes follow it.
    @inline(__always)
    package func original(of record: RecordView, _ dictionaries: [ValueDictionary]) -> RecordView? {
        record.isCompressed ? decompress(record, dictionaries) : record
    }

    @inline(never)
    private func decompress(_ record: RecordView, _ dictionaries: [ValueDictionary]) -> RecordView?
    {
        if let largeString, largeString.version == record.version, largeString.hasKey(record.key) {
            return largeString
        }
        largeString = nil
        let stored = record.storedValue
        let length = record.originalLength
        guard stored.count > RecordView.compressionHeaderSize,
            let dictionary = dictionaries[id: record.dictionaryID]
        else { return nil }
        let needed = record.originalSize + MemorySegment.padding
        if buffer.count < needed {
            buffer.deallocate()
            buffer = .allocate(byteCount: needed + needed / 4, alignment: 8)
        }
        let copy = buffer.baseAddress.unsafelyUnwrapped
        let flags = record.flags & ~(RecordLayout.isCompressed | RecordLayout.isStub)
        record.writeFrame(at: copy, flags: flags, length: length)
        let block = UnsafeRawBufferPointer(rebasing: stored[RecordView.compressionHeaderSize...])
        guard dictionary.content.decompress(block, into: copy + record.valueStart, count: length)
        else { return nil }
        let original = RecordView(start: copy)
        if length > Self.maxIdleBytes, record.contentType.isString { largeString = original }
        return original
    }

    /// Releases the buffer if it is large.
    package func trim() {
        guard buffer.count > Self.maxIdleBytes else { return }
        largeString = nil
        buffer.deallocate()
        buffer = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    }
}
