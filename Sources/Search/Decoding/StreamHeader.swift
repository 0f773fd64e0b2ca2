import CVectors
import GrepvineCompression
import GrepvineDistCore

/// The possible start of a compressed stream. Only decoding shows whether it is one.
struct StreamHeader {
    let offset: Int
    /// The format, or nil for xz and bzip2.
    let format: CompressionFormat?
    let encoding: GrepEncodings
    /// About how many bits of random data have to coincide to give this header.
    private let bits: Int
    /// The size of the skippable frames with which a value begins, and which end at `offset`.
    private(set) var skipped = 0

    /// The number of bytes that a library's own header may take.
    static let window = 4096

    /// Returns the first header with magic bytes that starts in `range`.
    static func first(in bytes: UnsafeRawBufferPointer, _ range: Range<Int>) -> StreamHeader? {
        // No stream is shorter than eight bytes.
        let end = min(range.upperBound, bytes.count - 7)
        var index = range.lowerBound
        if index == 0, let header = unsafe afterSkippableFrames(in: bytes) { return header }
        // A header is within 32 bytes of one that is not printable.
        let last = min(end + 32, bytes.count - 16)
        while index <= last, unsafe grepvine_lanes_between(bytes.address(index), 32, 126) == 0xffff
        { index &+= 16 }
        index = max(range.lowerBound, index - 32)
        while index < end {
            // The final block overlaps the one before it.
            let block = min(index, bytes.count &- 17)
            var lanes =
                block < 0
                ? 0xffff : unsafe grepvine_lanes_of_magic(bytes.address(block)) &>> (index &- block)
            if index == 0 { lanes |= 1 }
            while lanes != 0, index + lanes.trailingZeroBitCount < end {
                if let header = unsafe header(in: bytes, at: index + lanes.trailingZeroBitCount),
                    unsafe !bytes.isText(header.offset..<min(bytes.count, header.offset + 32))
                {
                    return header
                }
                lanes &= lanes - 1
            }
            index += 16
        }
        return nil
    }

    private static func afterSkippableFrames(in bytes: UnsafeRawBufferPointer) -> StreamHeader? {
        guard bytes.count >= 16, unsafe bytes[3] == 0x18 else { return nil }
        let offset = unsafe SkippableFrame.end(in: bytes, from: 0)
        guard offset > 0, offset + 8 <= bytes.count,
            var header = unsafe Self.header(in: bytes, at: offset),
            header.format == .zstd || header.format == .lz4Frame
        else { return nil }
        header.skipped = offset
        return header
    }

    @inline(never)
    private static func header(in bytes: UnsafeRawBufferPointer, at offset: Int) -> StreamHeader? {
        func header(_ format: CompressionFormat?, _ encoding: GrepEncodings, bits: Int) -> Self {
            Self(offset: offset, format: format, encoding: encoding, bits: bits)
        }
        let word = unsafe bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self).bigEndian
        if word >> 32 == 0x28b5_2ffd { return header(.zstd, .zstd, bits: 32) }
        if word >> 32 == 0x0422_4d18 { return header(.lz4Frame, .lz4, bits: 32) }
        if word >> 8 == 0xfd_377a_585a_0000 { return header(nil, .xz, bits: 56) }
        // "BZh", a digit, and the magic number of the first block.
        if word & 0xffff_fff0_ffff_ffff == 0x425a_6830_3141_5926 {
            return header(nil, .bzip2, bits: 60)
        }
        if word >> 32 & ~0x1f == 0x1f8b_0800 {
            // The extra flags and the operating system have few usual values.
            let isUsual =
                unsafe offset + 10 <= bytes.count && bytes[offset + 8] & ~6 == 0
                && bytes[offset + 9] &+ 1 <= 20
            return header(.gzip, .gzip, bits: isUsual ? 36 : 27)
        }
        // Small windows are rare, so they are accepted only at the start.
        let pair = word >> 48
        guard pair & 0x8f20 == 0x0800, pair % 31 == 0, offset == 0 || pair >> 8 == 0x78
        else { return nil }
        // The pixels of a PNG image hold no text, and their stream is cut into chunks.
        if offset >= 4, unsafe bytes[offset - 4..<offset].elementsEqual("IDAT".utf8) { return nil }
        return header(.zlib, .zlib, bits: pair >> 8 == 0x78 ? 14 : 11)
    }

    /// Returns the header of an LZ4 block, which has no magic bytes. GLIDE writes five fixed bytes
    /// and the size; phpredis writes a CRC-8 of the size, and the size.
    static func lz4Block(in bytes: UnsafeRawBufferPointer) -> StreamHeader? {
        guard bytes.count > 9, unsafe bytes[4] < 9 else { return nil }
        let isGLIDE = unsafe bytes.starts(with: [0, 1, 2, 0, 2])
        let offset = isGLIDE ? 9 : 5
        let size = unsafe Int(
            bytes.loadUnaligned(fromByteOffset: offset - 4, as: UInt32.self).littleEndian)
        var crc: UInt8 = 0xff
        for index in 1...4 {
            crc ^= unsafe bytes[index]
            for _ in 0..<8 { crc = crc & 0x80 == 0 ? crc << 1 : crc << 1 ^ 0x31 }
        }
        guard
            unsafe isGLIDE || crc == bytes[0] && size > bytes.count / 4 && size < 255 * bytes.count
        else { return nil }
        return Self(
            offset: offset, format: .lz4Block(size: size), encoding: .lz4, bits: isGLIDE ? 40 : 12)
    }

    /// Returns whether `bytes` may hold a stream.
    static func exists(in bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe first(in: bytes, 0..<window) != nil || lz4Block(in: bytes) != nil
    }

    /// Returns whether a stream that did not end properly is nevertheless real. The evidence must
    /// amount to an estimated 32 bits.
    func isConfirmed(by stream: DecompressedStream, in bytes: UnsafeRawBufferPointer) -> Bool {
        // Repetitions cost a decoder of random bits little, so each byte value counts once.
        let variety = Set(stream.output.prefix(1024)).reduce(0) { $0 + ($1.isPrintable ? 1 : -2) }
        var evidence = max(0, variety)
        if format == .zlib {
            // Random bits are valid under the fixed codes for a while, but seldom as another block.
            let blockType = unsafe bytes[offset + 2] >> 1 & 3
            let ofBlock = blockType == 1 || stream.output.isEmpty ? 0 : 18
            evidence = max(evidence, blockType == 0 ? 0 : stream.consumed / 16) + ofBlock
        } else if stream.end == .truncated || !stream.output.isEmpty {
            // Input alone proves nothing: the extra field of a gzip header may hold any bytes.
            let decoded = bits > 16 ? min(stream.consumed, stream.output.count) : 0
            evidence += (format == .gzip ? 2 : 8) + decoded / 64
        }
        // A later offset needs more evidence, because more offsets have been tried.
        let places = Int.bitWidth - (offset / 8).leadingZeroBitCount
        return bits + evidence - (places == 0 ? 0 : places + 4) >= 32
    }
}
