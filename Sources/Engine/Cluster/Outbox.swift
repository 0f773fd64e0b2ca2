package import GrepvineTransport

/// A growing run of encoded frames with a bound (W6).
package final class Outbox {
    private let limit: Int
    // One thread owns an outbox, so these need no check of exclusive access.
    @exclusivity(unchecked) private var frames = IOBuffer()
    /// Set while bodies for this peer are made smaller on the way.
    @exclusivity(unchecked) var compressor: BodyCompressor?
    /// Bytes of bodies that were compressed, before and after.
    package private(set) var compressed = (before: UInt64(0), after: UInt64(0))
    /// Frames that did not fit.
    package private(set) var dropped: UInt64 = 0

    /// The frame at the end to which more is added, and where it begins.
    @exclusivity(unchecked) private var open: (header: FrameHeader, mark: Int)?

    init(limit: Int) { self.limit = limit }

    /// The peer has not taken what it was sent before: repeating a question only adds to it.
    @exclusivity(unchecked) package private(set) var isHeld = false

    package var isEmpty: Bool { frames.isEmpty }

    package var count: Int { frames.count }

    /// Whether there is room for much more.
    var hasRoom: Bool { !isHeld && frames.count < limit / 2 }

    /// Adds an item to the frame at the end if that is of the same kind, or to a new one: an id,
    /// and perhaps a record. What does not fit is left out, and will be asked for again.
    func add(
        _ header: @autoclosure () -> FrameHeader, _ kind: PeerKind, _ id: UInt64,
        _ record: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
    ) {
        guard frames.count + FrameHeader.size + 8 + record.count <= limit else {
            dropped += 1
            return
        }
        if let open, open.header.kind != kind.rawValue || frames.count - open.mark > Self.longest {
            close()
        }
        if open == nil { open = (header(), frames.beginFrame()) }
        let start = frames.prepare(8 + record.count).baseAddress.unsafelyUnwrapped
        start.storeBytes(of: id.littleEndian, as: UInt64.self)
        UnsafeMutableRawBufferPointer(start: start + 8, count: record.count).copyMemory(
            from: record)
        frames.commit(8 + record.count)
    }

    /// Size in bytes up to which more is added to a frame.
    private static let longest = 256 << 10

    private func close() {
        guard let (header, mark) = open else { return }
        open = nil
        let size = frames.count - mark - FrameHeader.size
        guard compressor != nil, size >= BodyCompressor.threshold else {
            return frames.endFrame(mark, header)
        }
        let body = Array(frames.readable[(mark + FrameHeader.size)...])
        frames.truncate(to: mark)
        _ = append(header, body)
    }

    /// False when the frame did not fit: it will certainly not be sent.
    func append(_ header: FrameHeader, _ body: [UInt8]) -> Bool {
        close()
        guard frames.count + FrameHeader.size + body.count <= limit else {
            dropped += 1
            return false
        }
        guard let compressor, body.count >= BodyCompressor.threshold else {
            frames.appendFrame(header, body: body)
            return true
        }
        let start = frames.count
        body.withUnsafeBytes { frames.appendFrame(header, body: $0, compressor: compressor) }
        compressed.before += UInt64(body.count)
        compressed.after += UInt64(frames.count - start - FrameHeader.size)
        return true
    }

    /// The connection takes nothing more now: the frames stay here until it does.
    package func hold() { isHeld = true }

    /// Hands the bytes to `send` and forgets them.
    package func drain(_ send: (UnsafeRawBufferPointer) -> Void) {
        close()
        isHeld = false
        send(UnsafeRawBufferPointer(frames.readable))
        frames.removeAll()
        frames.shrink(keeping: 1 << 20)
    }

    /// Puts them behind what waits in `output`, which costs nothing when that is empty.
    package func drain(into output: inout IOBuffer) {
        guard output.isEmpty else { return drain { output.append($0) } }
        close()
        isHeld = false
        swap(&output, &frames)
        frames.shrink(keeping: 1 << 20)
    }

    package func removeAll() {
        open = nil
        isHeld = false
        frames.removeAll()
    }
}
