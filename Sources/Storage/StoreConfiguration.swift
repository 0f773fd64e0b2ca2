/// Sizes and memory policy of a `RecordStore`. The defaults suit a server; tests use much smaller
/// values.
package struct StoreConfiguration: Sendable {
    /// The maximum size of a memory segment in bytes, from 4 KiB to 128 MiB.
    package var segmentSize: Int
    /// The size of the first segment in bytes. Later segments grow with the store, so that an idle
    /// node uses little memory.
    package var firstSegmentSize: Int
    /// The memory limit for segments and indexes together, in bytes; nil for no limit. At the
    /// limit, writes are rejected as `overloaded`. An eighth is reserved as headroom for dead bytes
    /// and compaction.
    package var memoryLimit: Int?
    /// The bytes by which the reserve for removals and transactions may exceed `memoryLimit`; nil
    /// if the process has room for the whole reserve.
    package var maxExcess: Int?
    /// Whether values that have not been read recently are evicted near the memory limit, so that
    /// writes keep succeeding (rule E1).
    package var evicts: Bool
    /// Whether eviction takes only keys that have an expiry, and leaves tombstones.
    package var evictsOnlyExpiring = false
    /// Whether values that have not been read recently are spilled to disk: they leave memory but
    /// remain readable from the log.
    package var spills: Bool
    /// Whether memory is set aside for the search indexes that have not been built yet.
    package var reservesSearchIndexes = false
    package var compression = CompressionMode.off
    /// The new bytes that an open segment must have before they are compressed. Fewer would be too
    /// few to train a dictionary on.
    package var minCompressionBytes = 64 << 10
    /// The number of evicted keys recorded per partition; nil to derive it from the memory limit.
    package var evictionHistorySize: Int?
    /// The seed of the key hash, which prevents clients from crafting keys that collide in one
    /// index page.
    package var seed: UInt64
    /// The number of eight-slot cache lines to which an index page grows before it splits.
    package var pageLines: Int
    /// A mask applied to key hashes. All ones, except in tests that force collisions.
    package var hashMask: UInt64

    package init(
        segmentSize: Int = 32 << 20, firstSegmentSize: Int = 1 << 20, memoryLimit: Int? = nil,
        evicts: Bool = false, spills: Bool = false, evictionHistorySize: Int? = nil, seed: UInt64,
        pageLines: Int = 32,
        hashMask: UInt64 = .max
    ) {
        precondition(
            segmentSize >= 4096 && segmentSize <= 128 << 20,
            "segment size \(segmentSize) is outside the range of 4 KiB to 128 MiB")
        precondition(
            pageLines >= 2 && pageLines <= 1024,
            "index page size \(pageLines) is outside the range of 2 to 1024 lines")
        self.segmentSize = segmentSize
        self.firstSegmentSize = firstSegmentSize
        self.memoryLimit = memoryLimit
        self.evicts = evicts && memoryLimit != nil
        self.spills = spills && !evicts && memoryLimit != nil
        self.evictionHistorySize = evictionHistorySize
        self.seed = seed
        self.pageLines = pageLines
        self.hashMask = hashMask
    }

    /// Whether rarely read values leave memory near the limit, by eviction or by spilling.
    var evictsOrSpills: Bool { evicts || spills }

    /// The segment size, capped at 1/64 of the memory limit (but at least 4 KiB) so that compaction
    /// always has several segments to work with.
    var effectiveSegmentSize: Int {
        guard let memoryLimit else { return segmentSize }
        return min(segmentSize, max(4096, memoryLimit / 64))
    }
}
