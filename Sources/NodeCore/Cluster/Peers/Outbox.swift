package import GrepvineTransport

/// Bounded send buffer of encoded frames for one peer (rule W6).
package final class Outbox {
    private let limit: Int
    /// The size in bytes from which a blocked outbox takes nothing more.
    var blockedLimit = Int.max
    private var frames = IOBuffer()
    /// Compresses frame bodies; nil if traffic to this peer is not compressed.
    var compressor: BodyCompressor?
    /// Set while the node has a current span.
    var tracer: FrameTracer?
    /// Total size in bytes of the compressed bodies, before and after compression.
    package private(set) var compressed = (before: UInt64(0), after: UInt64(0))
    /// Number of frames and batch items dropped because the buffer was full.
    package private(set) var dropped: UInt64 = 0

    /// The last frame, while items can still be added to it, and its start offset.
    private var openFrame: (header: FrameHeader, mark: Int)?
    /// The batch frames of other kinds that are filled at the same time, one for each kind in use.
    private var sideFrames: [SideFrame] = []
    /// The total size of the side frames that have items, with their headers.
    private var sideBytes = 0

    /// A batch frame that follows the open frame when that is closed.
    private final class SideFrame {
        var header: FrameHeader
        var body = IOBuffer()

        init(_ header: FrameHeader) { self.header = header }
    }

    init(limit: Int) { self.limit = limit }

    /// Whether the connection is backed up with unsent data, in which case a retry would only
    /// lengthen the queue.
    package private(set) var isBlocked = false

    package var isEmpty: Bool { frames.isEmpty }

    package var count: Int { frames.count + sideBytes }

    /// Whether the outbox is not blocked and less than half full.
    var hasCapacity: Bool { !isBlocked && count < limit / 2 }

    @inline(__always)
    private func fits(_ size: Int) -> Bool {
        size <= FrameHeader.maxBodySize && count + FrameHeader.size + size <= limit
            && !(isBlocked && count >= blockedLimit)
    }

    /// Appends an item (an ID and an optional payload); see `beginItem`. Returns false if it does
    /// not fit.
    @discardableResult
    func add(
        _ header: @autoclosure () -> FrameHeader, _ kind: some RawRepresentable<UInt8>,
        _ id: UInt64, _ payload: UnsafeRawBufferPointer = .init(start: nil, count: 0)
    ) -> Bool {
        var item = beginItem(header(), kind.rawValue, id, size: payload.count)
        item?.write(payload)
        return item != nil
    }

    /// Appends an item's ID to the batch frame of its kind, and returns the space for `size` more
    /// bytes, which the caller must fill at once. Items of one kind stay in order, and all of them
    /// precede the next frame that `append` adds. Releases keep their order with all other items,
    /// because one that overtook its prepare would be lost.
    ///
    /// - Returns: Nil if the item does not fit, and is left to the request's retry.
    @inline(__always)
    func beginItem(_ header: @autoclosure () -> FrameHeader, _ kind: UInt8, _ id: UInt64, size: Int)
        -> ItemWriter?
    {
        joinOpenFrame(kind, id, size: size) ?? beginFrame(header(), kind, id, size: size)
    }

    /// Returns nil unless the open frame is of this kind, and takes the item.
    private func joinOpenFrame(_ kind: UInt8, _ id: UInt64, size: Int) -> ItemWriter? {
        guard let (open, mark) = openFrame, open.kind == kind, fits(8 + size),
            max(count - mark, size) <= Self.maxBatchFrameSize
        else { return nil }
        return frames.beginItem(id, size: size)
    }

    /// Begins an item in a new frame, or in a side frame.
    @inline(never)
    private func beginFrame(_ header: FrameHeader, _ kind: UInt8, _ id: UInt64, size: Int)
        -> ItemWriter?
    {
        guard fits(8 + size) else {
            dropped += 1
            return nil
        }
        let release = PeerMessageKind.promiseRelease.rawValue
        if let (open, mark) = openFrame,
            max(count - mark, size) > Self.maxBatchFrameSize
                || (open.kind == release) != (kind == release)
                || size >= Self.minUncopiedItemSize && open.kind != kind
        {
            closeFrame()
        }
        if openFrame == nil { openFrame = (stamp(header, id), frames.beginFrame()) }
        guard openFrame?.header.kind == kind else { return beginSideItem(header, kind, id, size) }
        return frames.beginItem(id, size: size)
    }

    private func beginSideItem(
        _ header: FrameHeader, _ kind: UInt8, _ id: UInt64, _ size: Int
    ) -> ItemWriter {
        let index = sideFrames.firstIndex { $0.header.kind == kind } ?? sideFrames.count
        if index == sideFrames.count { sideFrames.append(SideFrame(header)) }
        let frame = sideFrames[index]
        if frame.body.isEmpty {
            frame.header = stamp(header, id)
            sideBytes += FrameHeader.size
        }
        sideBytes += 8 + size
        return frame.body.beginItem(id, size: size)
    }

    private func stamp(_ header: FrameHeader, _ id: UInt64) -> FrameHeader {
        tracer?.stamp(header, id) ?? header
    }

    /// Size in bytes from which an item starts a new frame instead of joining a side frame, whose
    /// items are copied twice.
    private static let minUncopiedItemSize = 4 << 10

    /// Size in bytes above which the batch frames that are being filled take no more items.
    private static let maxBatchFrameSize = 256 << 10

    /// Ends the batch frames, so that further items get a new header.
    package func closeFrame() {
        guard let (header, mark) = openFrame else { return }
        openFrame = nil
        let size = frames.count - mark - FrameHeader.size
        if compressor != nil, size >= BodyCompressor.threshold {
            let body = Array(frames.readable[(mark + FrameHeader.size)...])
            frames.truncate(to: mark)
            body.withUnsafeBytes { appendFrame(header, $0) }
        } else {
            frames.endFrame(mark, header)
        }
        guard sideBytes > 0 else { return }
        for frame in sideFrames where !frame.body.isEmpty {
            appendFrame(frame.header, UnsafeRawBufferPointer(frame.body.readable))
        }
        removeSideItems()
    }

    private func removeSideItems() {
        for frame in sideFrames {
            frame.body.removeAll()
            frame.body.shrink(keeping: 64 << 10)
        }
        sideBytes = 0
    }

    /// Appends a frame. Returns false if it does not fit, in which case it is definitely not sent.
    func append(_ header: FrameHeader, _ body: [UInt8]) -> Bool {
        closeFrame()
        guard fits(body.count) else {
            dropped += 1
            return false
        }
        body.withUnsafeBytes { appendFrame(stamp(header, header.requestID), $0) }
        return true
    }

    private func appendFrame(_ header: FrameHeader, _ body: UnsafeRawBufferPointer) {
        guard let compressor, body.count >= BodyCompressor.threshold else {
            return frames.appendFrame(header, body: body)
        }
        let start = frames.count
        frames.appendFrame(header, body: body, compressor: compressor)
        compressed.before += UInt64(body.count)
        compressed.after += UInt64(frames.count - start - FrameHeader.size)
    }

    /// Records that the connection cannot take more data; frames stay buffered until the next
    /// drain.
    package func markBlocked() { isBlocked = true }

    /// Passes the buffered bytes to `send` and empties the outbox.
    package func drain(_ send: (UnsafeRawBufferPointer) -> Void) {
        closeFrame()
        isBlocked = false
        send(UnsafeRawBufferPointer(frames.readable))
        frames.removeAll()
        frames.shrink(keeping: 1 << 20)
    }

    /// Moves the buffered bytes to the end of `output`, without copying if `output` is empty.
    package func drain(into output: inout IOBuffer) {
        guard output.isEmpty else { return drain { output.append($0) } }
        closeFrame()
        isBlocked = false
        swap(&output, &frames)
        frames.shrink(keeping: 1 << 20)
    }

    package func removeAll() {
        openFrame = nil
        isBlocked = false
        frames.removeAll()
        removeSideItems()
    }
}

extension IOBuffer {
    @inline(__always)
    fileprivate mutating func beginItem(_ id: UInt64, size: Int) -> ItemWriter {
        var item = ItemWriter(
            UnsafeMutableRawBufferPointer(rebasing: prepare(8 + size)[..<(8 + size)]))
        commit(8 + size)
        item.write(id)
        return item
    }
}
