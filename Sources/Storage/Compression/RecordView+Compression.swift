import GrepvineDistCore

/// Compressed records. The stored value is the original length and the id of the dictionary, in 24
/// bits each, and then an LZ4 block. A stub keeps the two numbers.
extension RecordView {
    static let compressionHeaderSize = 6
    static let maxCompressibleLength = 1 << 24 - 1
    private static let minCompressibleLength = 24

    /// Whether the value must be read through a `RecordDecompressor`.
    @inline(__always)
    package var isCompressed: Bool { flags & RecordLayout.isCompressed != 0 }

    /// The size that the record has without compression, for example in a message to a peer.
    @inline(__always)
    package var originalSize: Int { (valueStart + valueLength + 8) & ~7 }

    @inline(__always)
    var originalLength: Int { Int(load(valueStart, as: UInt32.self) & 0xff_ffff) }

    var dictionaryID: UInt32 { load(valueStart + 2, as: UInt32.self) >> 8 }

    /// Records that describe others, such as the root of a chunked collection, stay readable
    /// without a dictionary.
    var hasCompressibleType: Bool { !contentType.isInternal || contentType.isChunk }

    var isCompressible: Bool {
        !isCompressed && storedLength >= Self.minCompressibleLength
            && storedLength <= Self.maxCompressibleLength && hasCompressibleType
    }

    func size(withBlock block: [UInt8]) -> Int {
        (valueStart + Self.compressionHeaderSize + block.count + 8) & ~7
    }

    /// Appends the compressed form of this record, given the block for its value.
    func appendCompressed(_ block: [UInt8], dictionary: UInt32, to output: inout [UInt8]) {
        let offset = output.count
        output.append(contentsOf: repeatElement(0, count: size(withBlock: block)))
        output.withUnsafeMutableBytes {
            writeCopy(
                at: $0.baseAddress.unsafelyUnwrapped + offset,
                flags: flags | RecordLayout.isCompressed, block: block, dictionary: dictionary)
        }
    }

    /// Writes a copy of `size(withBlock:)` bytes that has the block in place of the value.
    private func writeCopy(
        at copy: UnsafeMutableRawPointer, flags: UInt16, block: [UInt8], dictionary: UInt32
    ) {
        let length = Self.compressionHeaderSize + block.count
        let numbers = UInt64(valueLength) | UInt64(dictionary) << 24
        writeFrame(at: copy, flags: flags, length: length)
        withUnsafePointer(to: numbers.littleEndian) {
            (copy + valueStart).copyMemory(from: $0, byteCount: Self.compressionHeaderSize)
        }
        (copy + valueStart + Self.compressionHeaderSize)
            .copyMemory(from: block, byteCount: block.count)
        let checksum = RecordWriter.checksum(copy, valueStart + length)
        copy.storeBytes(of: checksum.littleEndian, as: UInt32.self)
    }

    /// Writes everything but the value of a copy that has other flags, another length and no
    /// checksum.
    @inline(__always)
    func writeFrame(at copy: UnsafeMutableRawPointer, flags: UInt16, length: Int) {
        let end = valueStart + length
        copy.storeBytes(of: 0, toByteOffset: end & ~7, as: UInt64.self)
        copy.storeBytes(of: UInt8(ascii: "\n"), toByteOffset: end, as: UInt8.self)
        copy.copyMemory(from: start, byteCount: valueStart)
        copy.storeBytes(of: 0, toByteOffset: RecordLayout.checksum, as: UInt32.self)
        copy.storeBytes(
            of: UInt32(length).littleEndian, toByteOffset: RecordLayout.valueLength,
            as: UInt32.self)
        copy.storeBytes(of: flags.littleEndian, toByteOffset: RecordLayout.flags, as: UInt16.self)
    }
}
