/// The memory that the pending requests of one RPC connection hold.
struct PendingRequestSizes {
    private struct Entry {
        var frameBytes = 0
        var replyBytes = 0
        /// The number of requests with this ID. Nothing keeps a client from repeating one.
        var count = 0
    }

    /// The size of a request's state in the node, besides its frame.
    private static let baseSize = 512

    private var entries: [UInt64: Entry] = [:]
    private var totalFrameBytes = 0
    private(set) var count = 0
    /// The expected size of the replies, which are reserved when their reads begin.
    private(set) var replyBytes = 0

    /// The size of the requests themselves.
    var frameBytes: Int { totalFrameBytes + count * Self.baseSize }

    /// - Parameter frameBytes: The size of the request's frame after decompression.
    mutating func add(_ id: UInt64, frameBytes: Int, replyBytes: Int) {
        count += 1
        var entry = entries[id] ?? Entry()
        entry.frameBytes += frameBytes
        entry.replyBytes += replyBytes
        entry.count += 1
        entries[id] = entry
        totalFrameBytes += frameBytes
        self.replyBytes += replyBytes
    }

    /// Requests that share an ID are released with the last of them.
    mutating func remove(_ id: UInt64) {
        count -= 1
        guard var entry = entries.removeValue(forKey: id) else { return }
        entry.count -= 1
        guard entry.count == 0 else {
            entries[id] = entry
            return
        }
        totalFrameBytes -= entry.frameBytes
        replyBytes -= entry.replyBytes
    }

    mutating func releaseSpareCapacity() {
        if entries.isEmpty { entries = [:] }
    }
}
