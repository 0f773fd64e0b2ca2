extension IOBuffer {
    /// Reserves space for a frame header and returns its offset. Append the body, then pass the
    /// offset to `endFrame`.
    package mutating func beginFrame() -> Int {
        let start = count
        _ = prepare(FrameHeader.size)
        commit(FrameHeader.size)
        return start
    }

    /// Completes the frame that begins at `start` by writing its header, length and checksum.
    package mutating func endFrame(_ start: Int, _ header: FrameHeader) {
        let length = count - start
        precondition(
            length >= FrameHeader.size, "frame of \(length) bytes is shorter than its header")
        let base = readable.baseAddress.unsafelyUnwrapped + start
        header.write(to: base, length: length)
        let crc = FrameDecoder.checksum(base, length: length)
        base.storeBytes(
            of: crc.littleEndian, toByteOffset: FrameHeader.checksumOffset, as: UInt32.self)
    }

    /// Appends a frame with an uncompressed body.
    package mutating func appendFrame(_ header: FrameHeader, body: UnsafeRawBufferPointer) {
        reserve(FrameHeader.size + body.count)
        let start = beginFrame()
        append(body)
        endFrame(start, header)
    }

    package mutating func appendFrame(_ header: FrameHeader, body: [UInt8]) {
        body.withUnsafeBytes { appendFrame(header, body: $0) }
    }

    /// Appends a frame, compressing the body if that makes it smaller.
    package mutating func appendFrame(
        _ header: FrameHeader, body: UnsafeRawBufferPointer, compressor: BodyCompressor
    ) {
        guard let compressed = compressor.compress(body) else {
            return appendFrame(header, body: body)
        }
        var header = header
        header.flags.insert(.compressed)
        appendFrame(header, body: compressed)
    }
}
