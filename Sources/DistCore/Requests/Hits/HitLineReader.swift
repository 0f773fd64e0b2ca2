/// A cursor over a block of `HitLineCodec` that reads the lines in place. It checks the block, so
/// the input may be untrusted. The block must outlive the reader and its lines.
@safe package struct HitLineReader {
    /// A `GrepHit.Line` that points into the block.
    @safe package struct Line {
        package let number: Int
        package let offset: Int
        package let text: UnsafeRawBufferPointer
        package let isMatch: Bool
        package let matches: Matches
        package let hasLineFeed: Bool
    }

    /// The match ranges of a line. They are ascending, disjoint and within the text.
    package struct Matches: Sequence, IteratorProtocol {
        fileprivate var reader: VarintReader
        fileprivate(set) var remaining: Int
        fileprivate let textLength: Int
        fileprivate var end = 0

        @inline(__always)
        package mutating func next() -> Range<Int>? {
            // `end` never exceeds `textLength`, so nothing here can overflow.
            guard remaining > 0, let gap = reader.read(), gap <= textLength &- end,
                let size = reader.read(), size <= textLength &- end &- gap
            else { return nil }
            remaining &-= 1
            end &+= gap &+ size
            return end &- size..<end
        }
    }

    private var reader: VarintReader

    package init(_ block: UnsafeRawBufferPointer) { reader = unsafe VarintReader(block) }

    /// The number of bytes after the last line read.
    package var remaining: Int { reader.remaining }

    /// Whether the whole block has been read. If not after the last line, it is malformed.
    package var isAtEnd: Bool { reader.remaining == 0 }

    /// Returns the next line, or nil at the end of the block or at a malformed line.
    package mutating func next() -> Line? {
        var header = reader
        guard let number = header.read(), let offset = header.read(), let length = header.read(),
            let flags = header.read(), Swift.max(number, offset) <= ByteReader.maxCount
        else { return nil }
        let matches = Matches(reader: header, remaining: flags >> 2, textLength: length)
        var rest = matches
        while rest.next() != nil {}
        guard rest.remaining == 0, let text = unsafe rest.reader.read(count: length)
        else { return nil }
        reader = rest.reader
        return unsafe Line(
            number: number, offset: offset, text: text, isMatch: flags & 1 != 0, matches: matches,
            hasLineFeed: flags & 2 != 0)
    }
}

/// A bounds-checked cursor over LEB128 varints and raw bytes, which must outlive it.
@safe struct VarintReader {
    private var next: UnsafePointer<UInt8>?
    private(set) var remaining: Int

    init(_ bytes: UnsafeRawBufferPointer) {
        unsafe next = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        remaining = bytes.count
    }

    /// Reads a varint. Returns nil unless the encoding is the shortest possible and fits in 63
    /// bits.
    @inline(__always)
    mutating func read() -> Int? {
        guard let first = readByte() else { return nil }
        if first < 0x80 { return Int(first) }
        var number = Int(first & 0x7f)
        var shift = 7
        while shift < 63, let byte = readByte() {
            number |= Int(byte & 0x7f) &<< shift
            if byte < 0x80 { return byte == 0 ? nil : number }
            shift &+= 7
        }
        return nil
    }

    @inline(__always)
    mutating func read(count: Int) -> UnsafeRawBufferPointer? {
        guard count <= remaining else { return nil }
        let bytes = unsafe UnsafeRawBufferPointer(start: next, count: count)
        unsafe next = next?.advanced(by: count)
        remaining -= count
        return unsafe bytes
    }

    @inline(__always)
    private mutating func readByte() -> UInt8? {
        guard remaining > 0 else { return nil }
        // Only an empty buffer has no address.
        let address = unsafe next.unsafelyUnwrapped
        unsafe next = address + 1
        remaining &-= 1
        return unsafe address.pointee
    }
}
