package import GrepvineDistCore

/// Identifies an atomic command that was forwarded to a proposer: the forwarding node and the
/// request ID of its frame.
package struct ForwardedCommandID: Hashable {
    let node: NodeID
    let requestID: UInt64
}

/// A replica's short-lived cache of the replies to forwarded atomic commands (rule C6).
///
/// The proposer sends the replies along with the record that the commands produced. If the proposer
/// fails, the forwarding node queries the other replicas to learn whether its command was applied
/// and what it returned (rule C6).
///
/// The cache consists of two append-only byte logs; the older one is dropped when the newer one is
/// full. The logs are indexed only when a query arrives.
package struct ReplyCache {
    struct CachedReply {
        /// The version of the record that the reply was sent with.
        let version: GrepvineVersion
        /// The encoded response; nil if it exceeded `maxReplySize` and was not replicated.
        let response: [UInt8]?
    }

    private struct Log {
        var bytes: [UInt8] = []
        var newest = HybridTimestamp(rawValue: 0)
    }

    /// Maximum size of one log, in bytes.
    private static let maxLogSize = 8 << 20
    /// Maximum size of one cached reply, in bytes.
    static let maxReplySize = 64 << 10

    private let retention: Duration
    private var recent = Log()
    private var previous = Log()
    /// When the newer of the cache's two reply buffers, `recent`, was started.
    private var lastRotation = Instant.start
    /// Replies with versions up to this timestamp may have been dropped.
    private var droppedUpTo = HybridTimestamp(rawValue: .max)
    /// Lookup table for the replies in the buffer `previous` and in the first `indexedBytes` of the
    /// buffer `recent`. It is built on the first query.
    private var table: [ForwardedCommandID: CachedReply]?
    private var indexedBytes = 0

    /// - Parameter retention: How long after its start a command may still write.
    init(retention: Duration) { self.retention = retention }

    /// Marks replies with versions up to `start` as possibly lost, because a previous boot of this
    /// node may have received them.
    mutating func begin(after start: HybridTimestamp) { droppedUpTo = start }

    /// Whether the cache still has every reply that it received with a version above `timestamp`.
    func isComplete(after timestamp: HybridTimestamp) -> Bool { droppedUpTo <= timestamp }

    // MARK: Storing

    mutating func store(
        _ replies: UnsafeRawBufferPointer, of version: GrepvineVersion, now: Instant
    ) {
        guard !replies.isEmpty else { return }
        if recent.bytes.count + replies.count > Self.maxLogSize || lastRotation + retention < now {
            rotate(now)
        }
        let header = (
            version.clock.rawValue.littleEndian, version.origin.littleEndian,
            UInt32(clamping: replies.count).littleEndian
        )
        withUnsafeBytes(of: header) { recent.bytes += $0 }
        recent.bytes += replies
        recent.newest = max(recent.newest, version.clock)
    }

    /// Frees the cached replies that are too old to be queried.
    package mutating func expire(now: Instant) {
        guard lastRotation + retention < now, !recent.bytes.isEmpty || !previous.bytes.isEmpty
        else { return }
        rotate(now)
    }

    /// Drops both logs, as if they had overflowed.
    mutating func removeAll(now: Instant) { for _ in 0..<2 { rotate(now) } }

    private mutating func rotate(_ now: Instant) {
        droppedUpTo = max(droppedUpTo, previous.newest)
        previous = recent
        recent = Log()
        lastRotation = now
        table = nil
        indexedBytes = 0
    }

    // MARK: Lookup

    mutating func reply(to id: ForwardedCommandID) -> CachedReply? {
        invariant(table != nil || indexedBytes == 0, rule: "C6", "a new table covers both logs")
        if table == nil {
            table = [:]
            addToTable(previous.bytes[...])
        }
        addToTable(recent.bytes[indexedBytes...])
        indexedBytes = recent.bytes.count
        return table?[id]
    }

    private mutating func addToTable(_ log: ArraySlice<UInt8>) {
        var reader = ByteReader(log)
        while let version = reader.readVersion(),
            let count = reader.readUInt32(), let replies = reader.read(count: Int(count))
        {
            for (id, response) in ForwardedReplyCodec(replies) {
                // A preempted proposer writes again with a higher ballot; keep the latest reply.
                guard version >= table?[id]?.version ?? .zero else { continue }
                table?[id] = CachedReply(version: version, response: response)
            }
        }
        invariant(reader.remaining == 0, rule: "C6", "a lookup sees every cached reply")
    }
}

/// Encodes and iterates over the replies to forwarded commands that follow the header of a `write`
/// message.
///
/// Each entry holds the forwarding node (16 bytes), its request ID (8), the response length (4) and
/// the response. Iteration stops at the first malformed entry.
struct ForwardedReplyCodec: Sequence, IteratorProtocol {
    private var reader: ByteReader

    init(_ bytes: ArraySlice<UInt8>) { reader = ByteReader(bytes) }

    mutating func next() -> (id: ForwardedCommandID, response: [UInt8]?)? {
        guard let node = reader.readNodeID(),
            let requestID = reader.readUInt64(), let count = reader.readUInt32()
        else { return nil }
        let id = ForwardedCommandID(node: node, requestID: requestID)
        guard count != .max else { return (id, nil) }
        return reader.read(count: Int(count)).map { (id, Array($0)) }
    }

    static func write(_ response: [UInt8], to id: ForwardedCommandID, in bytes: inout ByteWriter) {
        bytes.write(id.node)
        bytes.write(id.requestID)
        guard response.count <= ReplyCache.maxReplySize else { return bytes.write(UInt32.max) }
        bytes.write(UInt32(response.count))
        bytes.write(raw: response)
    }

    static func write(_ reply: CompactReply, to id: ForwardedCommandID, in bytes: inout ByteWriter)
    {
        bytes.write(id.node)
        bytes.write(id.requestID)
        bytes.write(UInt32(reply.size))
        reply.write(to: &bytes)
    }
}
