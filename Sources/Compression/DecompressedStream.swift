import CCompression
import CZlib
import Synchronization

/// A compressed format that can be decoded.
package enum CompressionFormat: Hashable, Sendable {
    case zlib, gzip, zstd, lz4Frame
    /// An LZ4 block that fills the input, with the size that its writer recorded.
    case lz4Block(size: Int)
}

/// The frames without content that zstd and LZ4 allow before, between and after the others.
package enum SkippableFrame {
    private static let headerSize = 8

    /// The 16 magic numbers that both formats reserve, in the order of their bytes.
    package static let magics: [[UInt8]] = (0x50...0x5f).map { [$0, 0x2a, 0x4d, 0x18] }

    /// Returns the offset after the complete skippable frames that begin at `start`.
    package static func end(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        var offset = start
        while bytes.count - offset >= headerSize {
            let header = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian
            let end = offset + headerSize + Int(header >> 32)
            guard header & 0xffff_fff0 == 0x184d_2a50, end <= bytes.count else { break }
            offset = end
        }
        return offset
    }
}

/// The result of decompressing one stream from the start of some untrusted bytes.
package struct DecompressedStream {
    /// The reason why decompression ended.
    package enum End {
        case complete, truncated, corrupt, limitReached
    }

    /// The output up to that point.
    package private(set) var output: [UInt8] = []
    /// The number of input bytes that were read, with the skippable frames after the stream.
    package private(set) var consumed = 0
    package private(set) var end = End.corrupt

    /// The progress of one call of a library. `end` is nil if the stream continues.
    private typealias Step = (consumed: Int, produced: Int, end: End?)

    private static let bufferSize = 32 << 10
    /// The address of an unused zstd context. Creating one takes longer than most values do.
    private static let idleContext = Atomic<UInt>(0)
    private static let maxIdleContextBytes = 4 << 20

    /// Decompresses at most `limit` bytes. Memory grows with the output, not with a recorded size.
    package init(_ input: UnsafeRawBufferPointer, _ format: CompressionFormat, limit: Int) {
        switch format {
        case .zlib, .gzip: decodeDeflate(input, isGzip: format == .gzip, limit)
        case .zstd: decodeZstd(input, limit)
        case .lz4Frame: decodeLZ4Frame(input, limit)
        case .lz4Block(let size): decodeLZ4Block(input, size: size, limit)
        }
        if end == .complete, format == .zstd || format == .lz4Frame {
            consumed = SkippableFrame.end(in: input, from: consumed)
        }
    }

    private mutating func run(
        _ input: UnsafeRawBufferPointer, _ limit: Int,
        step: (UnsafeRawBufferPointer, UnsafeMutablePointer<UInt8>) -> Step
    ) -> End {
        let buffer = UnsafeMutablePointer<UInt8>.allocate(capacity: Self.bufferSize)
        defer { buffer.deallocate() }
        while true {
            let result = step(UnsafeRawBufferPointer(rebasing: input[consumed...]), buffer)
            let kept = min(result.produced, limit - output.count)
            output += UnsafeBufferPointer(start: buffer, count: kept)
            consumed += result.consumed
            if kept < result.produced { return .limitReached }
            if let end = result.end { return end }
            if result.consumed == 0, result.produced == 0 { return .truncated }
        }
    }

    private mutating func decodeDeflate(_ input: UnsafeRawBufferPointer, isGzip: Bool, _ limit: Int)
    {
        // zlib remembers the address of the stream.
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        defer { stream.deallocate() }
        guard grepvine_inflate_init(stream, isGzip) == Z_OK else { return }
        defer { inflateEnd(stream) }
        end = run(input, limit) { rest, buffer in
            let available = UInt32(clamping: rest.count)
            stream.pointee.next_in = .init(
                mutating: rest.assumingMemoryBound(to: UInt8.self).baseAddress)
            stream.pointee.avail_in = available
            stream.pointee.next_out = buffer
            stream.pointee.avail_out = UInt32(Self.bufferSize)
            // With Z_FINISH, a stream that fits into the buffer needs no window.
            let status = inflate(stream, Z_FINISH)
            return (
                Int(available - stream.pointee.avail_in),
                Self.bufferSize - Int(stream.pointee.avail_out),
                status == Z_STREAM_END ? .complete : status == Z_BUF_ERROR ? nil : .corrupt
            )
        }
    }

    private mutating func decodeZstd(_ input: UnsafeRawBufferPointer, _ limit: Int) {
        guard let context = Self.exchangeIdleContext(for: nil) ?? ZSTD_createDCtx() else { return }
        ZSTD_DCtx_reset(context, ZSTD_reset_session_only)
        end = run(input, limit) { rest, buffer in
            var source = ZSTD_inBuffer(src: rest.baseAddress, size: rest.count, pos: 0)
            var target = ZSTD_outBuffer(dst: buffer, size: Self.bufferSize, pos: 0)
            let status = ZSTD_decompressStream(context, &target, &source)
            return (
                source.pos, target.pos,
                status == 0 ? .complete : ZSTD_isError(status) == 0 ? nil : .corrupt
            )
        }
        let isReusable = end == .complete && ZSTD_sizeof_DCtx(context) <= Self.maxIdleContextBytes
        ZSTD_freeDCtx(isReusable ? Self.exchangeIdleContext(for: context) : context)
    }

    private static func exchangeIdleContext(for context: OpaquePointer?) -> OpaquePointer? {
        OpaquePointer(
            bitPattern: idleContext.exchange(
                UInt(bitPattern: context), ordering: .acquiringAndReleasing))
    }

    private mutating func decodeLZ4Frame(_ input: UnsafeRawBufferPointer, _ limit: Int) {
        var context: OpaquePointer?
        guard LZ4F_createDecompressionContext(&context, UInt32(LZ4F_VERSION)) == 0 else { return }
        defer { LZ4F_freeDecompressionContext(context) }
        end = run(input, limit) { rest, buffer in
            var consumed = rest.count
            var produced = Self.bufferSize
            let status = LZ4F_decompress(
                context, buffer, &produced, rest.baseAddress, &consumed, nil)
            return (
                consumed, produced,
                status == 0 ? .complete : LZ4F_isError(status) == 0 ? nil : .corrupt
            )
        }
    }

    private mutating func decodeLZ4Block(_ input: UnsafeRawBufferPointer, size: Int, _ limit: Int) {
        // One byte of a block yields at most 255. The byte beyond `size` exposes a size too small.
        let capacity = Int32(clamping: min(size, limit, 255 * input.count) + 1)
        output = Array(unsafeUninitializedCapacity: Int(capacity)) { buffer, count in
            let produced = LZ4_decompress_safe_partial(
                input.baseAddress, UnsafeMutableRawPointer(buffer.baseAddress),
                Int32(clamping: input.count), capacity, capacity)
            count = max(0, Int(produced))
        }
        consumed = input.count
        end = output.count > limit ? .limitReached : output.count == size ? .complete : .corrupt
        if end == .limitReached { output.removeLast() }
    }
}
