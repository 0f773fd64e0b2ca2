package import GrepvineDistCore

/// Eviction counters since startup, by cause.
package struct EvictionCounts: Hashable, Sendable {
    /// Values evicted because they had not been read recently.
    package var unread: UInt64 = 0
    package var expired: UInt64 = 0
    /// Values evicted because another owner of the partition reported that it had evicted them.
    package var byPeer: UInt64 = 0
    /// Values spilled to disk. These remain readable and are not included in `total`.
    package var spilled: UInt64 = 0

    package init() {}

    package var total: UInt64 { unread + expired + byPeer }
}

/// The state of the eviction scan (rule E1): S3-FIFO applied to log segments.
///
/// Segments wait in two FIFO queues: the small one for recent writes, and the main one for segments
/// that survived a scan. Records that were read stay in place, and the segment moves to the back of
/// the main queue. The other records are evicted, and compaction reclaims their space.
struct EvictionScanState {
    /// The number of the segment being scanned; 0 for none. `serial` detects reuse of the number,
    /// and `position` is the scan offset.
    var victim = 0
    var serial: UInt64 = 0
    var position = 0
    /// The eviction work still owed for recent writes, in segment bytes to scan.
    var debt = 0
    /// The segment bytes scanned since memory use rose above the hard threshold.
    var urgentBytes = 0
    var mode: EvictionMode
    var counts = EvictionCounts()
    var history: EvictionHistory
    var ghosts = GhostQueue()
    /// The bytes that clients have written to a store that was half full, as a sum that decays
    /// within a few seconds.
    var recentBytes = 0
    var written = TurnoverMeter()
    var evicted = TurnoverMeter()
    /// The bytes still to evict for another owner.
    var requestedBytes = 0
    /// The bytes of the chunks that await deletion, because `volatile-s3fifo` evicted their root.
    var orphanedBytes = 0
    /// Whether this node makes the eviction decisions for a partition, indexed by partition number.
    var isDecider = [Bool](repeating: true, count: Partition.count)
    /// Encoded `PeerEvictionNotice`s waiting to be sent to the other owners; see
    /// `takeEvictionNotices`.
    var pendingNotices: [UInt8] = []
    var notifiesOwners = false
    /// Batches of notices that wait to be logged; see `takeUnloggedEvictions`.
    var unloggedNotices: [[UInt8]] = []
    /// The serials of the segments that hold no candidate, by number.
    var skippedSegments: [Int: UInt64] = [:]
    var time = GrepvineTime(milliseconds: 0)

    /// The number of scans after which even the most popular record is evicted.
    static let maxPasses = 4
    /// The bytes that eviction scans per byte written. The urgent ratio completes `maxPasses`
    /// between the hard threshold and the capacity.
    static let scanRatio = 8
    static let urgentScanRatio = 64 * maxPasses
    static let batchBytes = 16 << 10
    /// The limit of `pendingNotices` in bytes. Eviction pauses while it is reached.
    static let maxNoticeBytes = 256 << 10
    /// The size at which a batch for the log ends, so that it needs no file of its own.
    private static let logBatchBytes = 2 << 10

    init(_ configuration: StoreConfiguration) {
        mode = configuration.spills ? .spilling : .evicting
        // Nothing can be deleted while the log is being loaded.
        if configuration.evictsOnlyExpiring { mode = .paused }
        let entries = configuration.evictionHistorySize.map { $0 * Partition.count }
        history = EvictionHistory(
            capacity: entries ?? (configuration.memoryLimit ?? 1 << 29) / 1024,
            preallocate: configuration.evicts && !configuration.evictsOnlyExpiring)
    }

    var canQueueNotice: Bool { pendingNotices.count < Self.maxNoticeBytes }

    mutating func queueNotice(
        _ key: UnsafeRawBufferPointer, _ version: GrepvineVersion, expiry: GrepvineTime? = nil
    ) {
        guard notifiesOwners else { return }
        PeerEvictionNotice.append(key, version, expiry: expiry, to: &pendingNotices)
    }

    mutating func queueForLog(_ key: UnsafeRawBufferPointer, _ version: GrepvineVersion) {
        if unloggedNotices.last?.count ?? .max >= Self.logBatchBytes { unloggedNotices.append([]) }
        PeerEvictionNotice.append(key, version, to: &unloggedNotices[unloggedNotices.count - 1])
    }
}

/// The encoding of one eviction decision for other owners: timestamp, origin, key length, expiry
/// and key. Only `volatile-s3fifo` sends an expiry, and the notice then describes a tombstone.
package enum PeerEvictionNotice {
    static let headerSize = 26

    package static func append(
        _ key: UnsafeRawBufferPointer, _ version: GrepvineVersion, expiry: GrepvineTime? = nil,
        to bytes: inout [UInt8]
    ) {
        let time = expiry?.milliseconds ?? 0
        withUnsafeBytes(of: version.clock.rawValue.littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: version.origin.littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: UInt16(key.count).littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: time.littleEndian) { bytes.append(contentsOf: $0) }
        bytes.append(contentsOf: key)
    }

    /// Decodes the first notice in `bytes` and returns it with its encoded size; nil if it is
    /// truncated or invalid.
    package static func first(
        of bytes: UnsafeRawBufferPointer
    ) -> (key: UnsafeRawBufferPointer, version: GrepvineVersion, expiry: GrepvineTime?, size: Int)?
    {
        guard bytes.count > headerSize else { return nil }
        func load<Field: FixedWidthInteger & BitwiseCopyable>(
            _ offset: Int, as field: Field.Type
        ) -> Field {
            Field(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: field))
        }
        let (length, time) = (Int(load(16, as: UInt16.self)), load(18, as: Int64.self))
        guard length > 0, bytes.count >= headerSize + length, time >= 0 else { return nil }
        let version = GrepvineVersion(
            clock: HybridTimestamp(rawValue: load(0, as: UInt64.self)),
            origin: load(8, as: UInt64.self)
        )
        let key = UnsafeRawBufferPointer(rebasing: bytes[headerSize..<headerSize + length])
        return (
            key, version, time == 0 ? nil : GrepvineTime(milliseconds: time), headerSize + length
        )
    }
}
