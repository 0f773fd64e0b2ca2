/// The memory that the pending requests of one RPC connection hold.
struct PendingRequestSizes {
    private struct Entry {
        var frameBytes = 0
        var replyBytes = 0
        /// The number of requests with this ID. Nothing keeps a client from repeating one.
        var count = 0
    }

    /// The size that is assumed for every request, so that most need no entry.
    private static let baseSize = 512

    private var entries: [UInt64: Entry] = [:]
    private var largeFrameBytes = 0
    private(set) var count = 0
    /// The expected size of the replies, which are reserved when their reads begin.
    private(set) var replyBytes = 0

    /// The size of the requests themselves.
    var frameBytes: Int { largeFrameBytes + count * Self.baseSize }

    /// - Parameter frameBytes: The size of the request's frame after decompression.
    mutating func add(_ id: UInt64, frameBytes: Int, replyBytes: Int) {
        count += 1
        guard frameBytes + replyBytes > Self.baseSize || !entries.isEmpty && entries[id] != nil
        else { return }
        var entry = entries[id] ?? Entry()
        entry.frameBytes += frameBytes
        entry.replyBytes += replyBytes
        entry.count += 1
        entries[id] = entry
        largeFrameBytes += frameBytes
        self.replyBytes += replyBytes
    }

    /// Requests that share an ID are released with the last of them.
    mutating func remove(_ id: UInt64) {
        count -= 1
        guard !entries.isEmpty, var entry = entries.removeValue(forKey: id) else { return }
        entry.count -= 1
        guard entry.count == 0 else {
            entries[id] = entry
            return
        }
        largeFrameBytes -= entry.frameBytes
        replyBytes -= entry.replyBytes
    }

    mutating func releaseSpareCapacity() {
        if entries.isEmpty { entries = [:] }
    }
}
