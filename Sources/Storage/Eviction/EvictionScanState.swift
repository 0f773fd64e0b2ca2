import GrepvineDistCore

/// The state of the eviction scan (rule E1): S3-FIFO applied to log segments.
///
/// Segments wait in two FIFO queues: the small one for recent writes, and the main one for segments
/// that survived a scan. Records that were read stay in place, and the segment moves to the back of
/// the main queue. The other records are evicted, and compaction reclaims their space.
struct EvictionScanState {
    /// The number of the segment being scanned; 0 for none. `serial` detects reuse of the number,
    /// and `position` is the scan offset.
    private var victim = 0
    private var serial: UInt64 = 0
    private(set) var position = 0
    private var debt = WorkDebt()
    /// The segment bytes scanned since memory use rose above the hard threshold.
    private var urgentBytes = 0
    /// The bytes of read values that the scan has passed, less `sparedPerVictimByte` for each byte
    /// evicted from the main queue. It is at its maximum while the store fills.
    private var lead = Int.max
    /// The number of partitions whose frequencies were capped while the store filled.
    private var cappedPartitions = 0
    private(set) var mode: EvictionMode
    /// The bytes that clients have written to a store that was half full, as a sum that decays
    /// within a few seconds.
    private(set) var recentBytes = 0
    /// The bytes that were evicted, as a sum that decays in the same way.
    private(set) var recentlyEvictedBytes = 0
    /// The bytes still to evict for another owner.
    private(set) var requestedBytes = 0
    /// The bytes of the chunks that await deletion, because `volatile-s3fifo` evicted their root.
    private(set) var orphanedBytes = 0
    /// Whether this node makes the eviction decisions for a partition, indexed by partition number.
    private var isDecider = [Bool](repeating: true, count: Partition.count)
    /// The serials of the segments that hold no candidate, by number.
    private var skippedSegments: [Int: UInt64] = [:]

    /// The number of scans after which even the most popular record is evicted.
    private static let maxPasses = 5
    /// Above the usual ratio of the bytes that the scan spares to those that the main queue loses.
    private static let sparedPerVictimByte = 8
    /// The bytes that eviction scans per byte written. The urgent ratio completes `maxPasses`
    /// between the hard threshold and the capacity.
    private static let scanRatio = 8
    private static let urgentScanRatio = 64 * maxPasses

    init(_ configuration: StoreConfiguration) {
        mode = configuration.spills ? .spilling : .evicting
        // Nothing can be deleted while the log is being loaded.
        if configuration.evictsOnlyExpiring { mode = .paused }
    }

    /// Changes the mode, and abandons the scan.
    mutating func setMode(_ mode: EvictionMode) {
        self.mode = mode
        victim = 0
        skippedSegments = [:]
    }

    func decides(_ hash: KeyHash) -> Bool { isDecider[hash.tableNumber] }

    mutating func decide(for partitions: [Partition]) {
        if partitions.contains(where: { !isDecider[Int($0.number)] }) {
            skippedSegments = [:]
            urgentBytes = 0
        }
        for number in 0..<Partition.count { isDecider[number] = false }
        for partition in partitions { isDecider[Int(partition.number)] = true }
    }

    /// Returns the number of the segment being scanned; 0 if there is none or it has been freed.
    @inline(__always)
    func victim(in segments: borrowing SegmentTable) -> Int {
        segments.number(victim, ifSerialIs: serial)
    }

    /// Starts on the next segment, and returns its number; nil if there is no candidate.
    ///
    /// - Parameter smallShare: The share of the live bytes that the small queue should hold.
    mutating func beginScan(in segments: borrowing SegmentTable, smallShare: Double) -> Int? {
        guard
            let number = segments.nextToEvict(
                isSpilling: mode == .spilling, smallShare: smallShare, skipping: skippedSegments)
        else { return nil }
        victim = number
        serial = segments.states[number].serial
        position = 0
        // The scan undoes this when it finds a candidate.
        if mode != .spilling { skippedSegments[number] = serial }
        return number
    }

    mutating func resume(at offset: Int) { position = offset }

    mutating func endScan() { victim = 0 }

    /// Notes that a segment has a record that may be evicted.
    mutating func didFindCandidate(in number: Int) {
        if !skippedSegments.isEmpty { skippedSegments[number] = nil }
    }

    mutating func didScan(_ bytes: Int, isUrgent: Bool) {
        urgentBytes = isUrgent ? urgentBytes + bytes : 0
    }

    /// Returns whether the scan finds so few victims that it may reach a record again before any
    /// client has had the time to read it.
    func isAheadOfReads(liveBytes: Int) -> Bool { lead > liveBytes / 4 }

    mutating func didSpare(_ bytes: Int, liveBytes: Int) { lead = min(lead, liveBytes / 2) + bytes }

    mutating func willEvictFromMain(_ bytes: Int, liveBytes: Int) {
        lead = max(0, min(lead, liveBytes / 2) - Self.sparedPerVictimByte * bytes)
    }

    /// Follows a store that is filling, and returns the numbers of the partitions whose frequencies
    /// a write of `size` bytes must cap. Each is due once, between 11/16 and 13/16 of the threshold.
    mutating func partitionsToCap(writing size: Int, usedBytes: Int, threshold: Int) -> Range<Int> {
        let step = max(1, threshold / 8 / Partition.count)
        let missing = threshold / 16 * 13 - usedBytes
        if missing > 0 { lead = .max }
        let due = missing > 0 ? max(0, Partition.count - missing / step) : Partition.count
        // Small changes of the size start no new round.
        if due < cappedPartitions - Partition.count / 8 { cappedPartitions = due }
        let start = cappedPartitions
        if due > start { cappedPartitions = min(due, start + 1 + 2 * size / step) }
        return start..<cappedPartitions
    }

    /// Returns whether urgent scans have passed over all records often enough to evict any of them.
    func isStuck(liveBytes: Int) -> Bool { urgentBytes > Self.maxPasses * liveBytes }

    /// Counts a write that needs room. Returns the bytes to scan now, if any.
    mutating func charge(_ size: Int, isUrgent: Bool) -> Int? {
        debt.add(size * (isUrgent ? Self.urgentScanRatio : Self.scanRatio))
    }

    /// Returns the bytes after whose eviction the writes that owe a scan of `debt` bytes have done
    /// their share. It exceeds what they have written, so that a backlog shrinks.
    static func share(forDebt debt: Int) -> Int { debt / scanRatio / 4 * 5 }

    /// The bytes that clients write in a tick, at their recent rate.
    var bytesPerTick: Int { recentBytes / 32 }

    mutating func didFindRoom() {
        debt = WorkDebt()
        urgentBytes = 0
    }

    mutating func willWrite(_ bytes: Int) { recentBytes += bytes }

    mutating func request(_ bytes: Int) { requestedBytes = max(requestedBytes, bytes) }

    mutating func willEvict(_ bytes: Int) {
        recentlyEvictedBytes += bytes
        requestedBytes = max(0, requestedBytes - bytes)
    }

    /// Counts chunks that have lost their root, or their deletion if `bytes` is negative.
    mutating func countOrphans(_ bytes: Int) { orphanedBytes = max(0, orphanedBytes + bytes) }

    mutating func tick() {
        recentBytes = recentBytes / 32 * 31
        recentlyEvictedBytes = recentlyEvictedBytes / 32 * 31
        requestedBytes = requestedBytes / 8 * 7
        orphanedBytes = orphanedBytes / 32 * 31
    }
}

/// The policy for values that were not read recently, when a store nears its memory limit.
package enum EvictionMode: Sendable {
    case evicting
    /// Values leave memory but remain readable from the log.
    case spilling
    /// Values stay in memory, and writes are rejected at the limit.
    case paused
}

extension SegmentTable {
    /// Returns the next segment to scan for eviction: the oldest sealed one of the small queue if
    /// that queue holds over its share of the live bytes, otherwise of the main queue. Falls back
    /// to the other queue; nil if there is no candidate.
    fileprivate func nextToEvict(
        isSpilling: Bool, smallShare: Double, skipping skipped: [Int: UInt64]
    ) -> Int? {
        var newBytes = 0
        var skippedBytes = 0
        var oldest: (new: Int?, main: Int?)
        for number in inMemory
        where states[number].holdsFullRecords
            && !(isSpilling && states[number].queue == .unspillable)
        {
            let state = states[number]
            guard skipped[number] != state.serial else {
                skippedBytes += state.liveBytes
                continue
            }
            if state.isInSmallQueue { newBytes += state.liveBytes }
            guard !state.isOpen else { continue }
            if state.queue == .main {
                if isEarlier(number, oldest.main) { oldest.main = number }
            } else if isEarlier(number, oldest.new) {
                oldest.new = number
            }
        }
        let hasTooManyNew =
            Double(newBytes) > smallShare
            * Double(totals.usedBytes - totals.deadBytes - skippedBytes)
        return hasTooManyNew ? oldest.new ?? oldest.main : oldest.main ?? oldest.new
    }

    private func isEarlier(_ number: Int, _ other: Int?) -> Bool {
        other.map { states[number].queuePosition < states[$0].queuePosition } ?? true
    }
}
