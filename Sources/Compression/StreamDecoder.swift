import CCompression
import CZlib

/// An incremental decoder of compressed data, which may consist of several members or frames. One
/// call produces at most 64 KiB, so that the caller can enforce a limit on the decoded size.
///
/// The decoder owns its allocations. zlib requires a fixed address for the stream. Both libraries
/// read the input only during `decode`, without changing it.
package final class StreamDecoder {
    /// A content coding of HTTP. `deflate` is zlib data, or the raw form that some senders use.
    package enum Coding: String { case gzip, deflate, zstd }
    package typealias Step = (consumed: Int, output: UnsafeRawBufferPointer)

    private static let outputSize = 64 << 10

    package let coding: Coding
    /// Whether the input so far ends with a complete member.
    package private(set) var isComplete = false
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private let output = UnsafeMutablePointer<UInt8>.allocate(capacity: StreamDecoder.outputSize)
    private let zstd: OpaquePointer?
    private var isInMember = false
    private var produced = 0

    package init(_ coding: Coding) {
        self.coding = coding
        zstd = coding == .zstd ? ZSTD_createDCtx() : nil
        let code = grepvine_inflate_init(stream, true)
        precondition(code == Z_OK, "inflateInit2: \(code)")
        // RFC 9659 limits the window to 8 MiB.
        if let zstd { ZSTD_DCtx_setParameter(zstd, ZSTD_d_windowLogMax, 23) }
    }

    deinit {
        ZSTD_freeDCtx(zstd)
        inflateEnd(stream)
        stream.deallocate()
        output.deallocate()
    }

    /// The memory whose size the sender chooses: that of zstd's window and context.
    package var heldBytes: Int { ZSTD_sizeof_DCtx(zstd) }

    /// Decodes a prefix of `input`, which may be empty; nil if it is corrupt. The output is valid
    /// until the next call. More input is needed when nothing was consumed and nothing produced.
    package func decode(_ input: UnsafeRawBufferPointer) -> Step? {
        // zstd fails after several calls without progress.
        if input.isEmpty, !isInMember || produced < Self.outputSize { return (0, input) }
        guard isInMember || beginMember(with: input[0]) else { return nil }
        var consumed = min(input.count, Self.outputSize)
        if let zstd {
            var source = ZSTD_inBuffer(src: input.baseAddress, size: consumed, pos: 0)
            var target = ZSTD_outBuffer(dst: output, size: Self.outputSize, pos: 0)
            let status = ZSTD_decompressStream(zstd, &target, &source)
            guard ZSTD_isError(status) == 0 else { return nil }
            consumed = source.pos
            produced = target.pos
            isComplete = status == 0
        } else {
            stream.pointee.next_in = UnsafeMutablePointer(
                mutating: input.baseAddress?.assumingMemoryBound(to: UInt8.self))
            stream.pointee.avail_in = UInt32(consumed)
            stream.pointee.next_out = output
            stream.pointee.avail_out = UInt32(Self.outputSize)
            let code = inflate(stream, Z_NO_FLUSH)
            guard code == Z_OK || code == Z_STREAM_END || code == Z_BUF_ERROR else { return nil }
            consumed -= Int(stream.pointee.avail_in)
            produced = Self.outputSize - Int(stream.pointee.avail_out)
            isComplete = code == Z_STREAM_END
        }
        isInMember = !isComplete
        return (consumed, UnsafeRawBufferPointer(start: output, count: produced))
    }

    private func beginMember(with byte: UInt8) -> Bool {
        switch coding {
        case .gzip: inflateReset(stream) == Z_OK
        // In raw data, zlib's first byte would be a stored block whose padding is not zero.
        case .deflate: inflateReset2(stream, byte & 0x8f == 8 ? 15 : -15) == Z_OK
        // Lower magic numbers are the legacy formats, which ignore the limit on the window.
        case .zstd: byte >= 0x28
        }
    }
}
