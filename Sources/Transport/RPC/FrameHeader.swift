/// Flags in a frame header that describe how the body is encoded.
package struct FrameFlags: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The body is compressed: its uncompressed size followed by zlib data (see `BodyCompressor`).
    package static let compressed = FrameFlags(rawValue: 1)

    static let known: FrameFlags = [.compressed]
}

/// The W3C trace context (trace ID and span ID) of a frame. All zero if the frame is not traced.
package struct TraceContext: Hashable, Sendable {
    package var traceHigh: UInt64
    package var traceLow: UInt64
    package var span: UInt64

    package init(traceHigh: UInt64, traceLow: UInt64, span: UInt64) {
        self.traceHigh = traceHigh
        self.traceLow = traceLow
        self.span = span
    }

    package static let none = TraceContext(traceHigh: 0, traceLow: 0, span: 0)
}

/// The 64-byte header of an RPC frame. All fields are little-endian.
///
///     0 length u32 · 4 kind u8 · 5 flags u8 · 6 version u8 · 7 zero
///     8 request u64 · 16 epoch u64 · 24 clock u64 · 32 deadline u32 · 36 crc32c u32
///     40 trace 16 bytes · 56 span 8 bytes · 64 body
///
/// `length` includes the header. The checksum covers the header and the body, with the checksum
/// field taken as zero.
package struct FrameHeader: Hashable, Sendable {
    package static let size = 64
    package static let currentVersion: UInt8 = 1
    /// The decoder's default maximum frame size: 16 MiB.
    package static let defaultLimit = 16 << 20
    /// The largest frame that a node accepts, in bytes: a maximum-size value plus its key and
    /// metadata.
    package static let maxFrameSize = 17 << 20
    package static let maxBodySize = maxFrameSize - size

    package var kind: UInt8
    package var flags: FrameFlags
    package var version: UInt8
    package var requestID: UInt64
    /// The sender's topology epoch, which reveals an outdated topology on either side (rule P4).
    package var epoch: UInt64
    /// The sender's hybrid logical clock (rule V1).
    package var clock: UInt64
    /// The time for which the sender will still wait for a reply, in milliseconds; 0 means no
    /// deadline.
    package var deadline: UInt32
    package var trace: TraceContext

    package init(
        kind: UInt8, requestID: UInt64, epoch: UInt64 = 0, clock: UInt64 = 0,
        deadline: UInt32 = 0, trace: TraceContext = .none, flags: FrameFlags = []
    ) {
        self.kind = kind
        self.flags = flags
        version = Self.currentVersion
        self.requestID = requestID
        self.epoch = epoch
        self.clock = clock
        self.deadline = deadline
        self.trace = trace
    }

    /// The byte offset of the checksum field in the header.
    static let checksumOffset = 36

    /// Reads a header from the `size` bytes at `bytes`, without validating it.
    init(reading bytes: UnsafeRawPointer) {
        func word(_ offset: Int) -> UInt64 {
            UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        kind = bytes.load(fromByteOffset: 4, as: UInt8.self)
        flags = FrameFlags(rawValue: bytes.load(fromByteOffset: 5, as: UInt8.self))
        version = bytes.load(fromByteOffset: 6, as: UInt8.self)
        requestID = word(8)
        epoch = word(16)
        clock = word(24)
        deadline = UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 32, as: UInt32.self))
        trace = TraceContext(traceHigh: word(40), traceLow: word(48), span: word(56))
    }

    /// Writes the header to the `size` bytes at `bytes`, leaving the checksum field zero.
    func write(to bytes: UnsafeMutableRawPointer, length: Int) {
        func put(_ number: UInt64, _ offset: Int) {
            bytes.storeBytes(of: number.littleEndian, toByteOffset: offset, as: UInt64.self)
        }
        bytes.storeBytes(of: UInt32(length).littleEndian, as: UInt32.self)
        bytes.storeBytes(of: kind, toByteOffset: 4, as: UInt8.self)
        bytes.storeBytes(of: flags.rawValue, toByteOffset: 5, as: UInt8.self)
        bytes.storeBytes(of: version, toByteOffset: 6, as: UInt8.self)
        bytes.storeBytes(of: 0, toByteOffset: 7, as: UInt8.self)
        put(requestID, 8)
        put(epoch, 16)
        put(clock, 24)
        put(UInt64(deadline), 32)
        put(trace.traceHigh, 40)
        put(trace.traceLow, 48)
        put(trace.span, 56)
    }
}
