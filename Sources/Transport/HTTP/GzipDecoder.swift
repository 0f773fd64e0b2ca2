import CZlib

/// An incremental decoder of a gzip body, which may consist of several members (RFC 1952). One call
/// produces at most 64 KiB, so that the caller can enforce a limit on the inflated size.
///
/// The decoder owns both allocations. zlib requires a fixed address for the stream, and reads the
/// input only during `decode`, without changing it.
package final class GzipDecoder {
    private static let outputSize = 64 << 10

    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private let output = UnsafeMutablePointer<UInt8>.allocate(capacity: GzipDecoder.outputSize)
    /// Whether the input so far ends with a complete member.
    private var isAtMemberEnd = false

    package init() {
        let code = grepvine_gunzip_init(stream)
        precondition(code == Z_OK, "inflateInit2: \(code)")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
        output.deallocate()
    }

    /// Decodes a prefix of `input`, which may be empty. The output is valid until the next call.
    /// The decoder needs more input when it has consumed nothing and produced nothing.
    package func decode(_ input: UnsafeRawBufferPointer) throws(HTTPError)
        -> (consumed: Int, output: UnsafeRawBufferPointer)
    {
        if isAtMemberEnd {
            guard !input.isEmpty else { return (0, input) }
            inflateReset(stream)
        }
        let offered = min(input.count, Self.outputSize)
        stream.pointee.next_in = UnsafeMutablePointer(
            mutating: input.baseAddress?.assumingMemoryBound(to: UInt8.self))
        stream.pointee.avail_in = UInt32(offered)
        stream.pointee.next_out = output
        stream.pointee.avail_out = UInt32(Self.outputSize)
        let code = inflate(stream, Z_NO_FLUSH)
        guard code == Z_OK || code == Z_STREAM_END || code == Z_BUF_ERROR else {
            throw HTTPError(400, "the body is not valid gzip data")
        }
        isAtMemberEnd = code == Z_STREAM_END
        let produced = Self.outputSize - Int(stream.pointee.avail_out)
        return (
            offered - Int(stream.pointee.avail_in),
            UnsafeRawBufferPointer(start: output, count: produced)
        )
    }

    /// Checks that the body did not end inside a member.
    package func finish() throws(HTTPError) {
        guard isAtMemberEnd else { throw HTTPError(400, "the gzip data of the body is truncated") }
    }
}
