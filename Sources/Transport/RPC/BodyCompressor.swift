import CZlib

/// Compresses large frame bodies with zlib. The output is the uncompressed size (u32,
/// little-endian) followed by the zlib data. One zlib stream is reset and reused, because creating
/// a stream costs many times more than compressing a kilobyte.
package final class BodyCompressor {
    /// The minimum body size worth compressing, in bytes.
    package static let threshold = 1024
    static let sizePrefixLength = 4

    private let stream: UnsafeMutablePointer<z_stream>
    private var output = IOBuffer()

    package init() {
        stream = .allocate(capacity: 1)
        let code = grepvine_deflate_init(stream, 1)
        precondition(code == Z_OK, "deflateInit2: \(code)")
    }

    deinit {
        deflateEnd(stream)
        stream.deallocate()
    }

    /// Returns the compressed body, or nil if the body is below the threshold or would not shrink.
    /// The result is valid until the next call or until the compressor is deallocated.
    package func compress(_ body: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard body.count >= Self.threshold, body.count <= Int(UInt32.max) else { return nil }
        deflateReset(stream)
        output.removeAll()
        // Limit the output to one byte less than the input, so that deflate fails unless it saves
        // space.
        let space = output.prepare(body.count - 1)
        space.storeBytes(of: UInt32(body.count).littleEndian, as: UInt32.self)
        stream.pointee.next_in = UnsafeMutablePointer(
            mutating: body.baseAddress?.assumingMemoryBound(to: UInt8.self))
        stream.pointee.avail_in = UInt32(body.count)
        stream.pointee.next_out = (space.baseAddress.unsafelyUnwrapped + Self.sizePrefixLength)
            .assumingMemoryBound(to: UInt8.self)
        stream.pointee.avail_out = UInt32(body.count - 1 - Self.sizePrefixLength)
        guard deflate(stream, Z_FINISH) == Z_STREAM_END else { return nil }
        output.commit(Self.sizePrefixLength + Int(stream.pointee.total_out))
        return UnsafeRawBufferPointer(output.readable)
    }
}

/// An error in decompressing a frame body.
package enum DecompressionError: Error, Hashable, Sendable, CustomStringConvertible {
    case truncated
    case tooLarge(declared: Int, limit: Int)
    case corrupt

    package var description: String {
        switch self {
        case .truncated: "compressed body is too short for its size prefix"
        case .tooLarge(let declared, let limit):
            "decompressed body would be \(declared) bytes, the limit is \(limit)"
        case .corrupt: "compressed body is corrupt"
        }
    }
}

/// Decompresses the output of `BodyCompressor`. Safe on untrusted input: before allocating, it
/// checks the declared size against the limit and against the most that the input could expand to.
package final class BodyDecompressor {
    /// The maximum compression ratio of the deflate format.
    private static let maxRatio = 1032

    private let stream: UnsafeMutablePointer<z_stream>
    private var output = IOBuffer()

    package init() {
        stream = .allocate(capacity: 1)
        let code = grepvine_inflate_init(stream, false)
        precondition(code == Z_OK, "inflateInit2: \(code)")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// The size of the scratch buffer, in bytes.
    package var capacity: Int { output.capacity }

    /// Returns the decompressed body, which is valid until the next call or until the decompressor
    /// is deallocated.
    package func decompress(
        _ body: UnsafeRawBufferPointer, limit: Int = FrameHeader.defaultLimit
    ) throws(DecompressionError) -> UnsafeRawBufferPointer {
        guard body.count >= BodyCompressor.sizePrefixLength else { throw .truncated }
        let size = Int(UInt32(littleEndian: body.loadUnaligned(as: UInt32.self)))
        guard size <= limit else { throw .tooLarge(declared: size, limit: limit) }
        let data = UnsafeRawBufferPointer(rebasing: body[BodyCompressor.sizePrefixLength...])
        guard data.count > 0, size <= data.count * Self.maxRatio else { throw .corrupt }
        output.removeAll()
        try inflate(data, into: output.prepare(size), size: size)
        output.commit(size)
        return UnsafeRawBufferPointer(output.readable)
    }

    private func inflate(
        _ data: UnsafeRawBufferPointer, into space: UnsafeMutableRawBufferPointer, size: Int
    ) throws(DecompressionError) {
        inflateReset(stream)
        stream.pointee.next_in = UnsafeMutablePointer(
            mutating: data.baseAddress?.assumingMemoryBound(to: UInt8.self))
        stream.pointee.avail_in = UInt32(data.count)
        stream.pointee.next_out = space.baseAddress?.assumingMemoryBound(to: UInt8.self)
        stream.pointee.avail_out = UInt32(size)
        guard CZlib.inflate(stream, Z_FINISH) == Z_STREAM_END, stream.pointee.avail_in == 0,
            Int(stream.pointee.total_out) == size
        else { throw .corrupt }
    }

    /// Frees the scratch buffer if an unusually large body has grown it beyond `retained` bytes.
    package func shrink(keeping retained: Int = 1 << 20) {
        output.removeAll()
        output.shrink(keeping: retained)
    }
}
