import CLinux
import GrepvineDistCore

/// The versions that this store recently held and has since replaced or removed. When a write is
/// retried, a replica can report that it once stored that version, so the coordinator does not
/// rewrite a value that clients may already have read and overwritten (rule W2).
///
/// The history is a three-way set-associative table of fixed size. Each entry also keeps the
/// highest timestamp displaced from it; for versions up to that timestamp the result is unknown.
/// With one version per entry, a burst of a few hundred would already displace some of its own.
struct SupersededVersions: ~Copyable {
    /// One table entry, initially all zeroes.
    private struct Entry {
        /// The versions, newest first.
        var versions: (GrepvineVersion, GrepvineVersion, GrepvineVersion)
        /// The highest timestamp of any version that a colliding version has pushed out of this
        /// table entry.
        var maxDisplaced: HybridTimestamp

        func contains(_ version: GrepvineVersion) -> Bool {
            versions.0 == version || versions.1 == version || versions.2 == version
        }
    }

    private static let count = 1 << 15
    /// The entry stride, chosen so that no entry spans two cache lines and the table fits one 2 MiB
    /// huge page.
    private static let entryBytes = 64

    /// The timestamp up to which versions were removed without being recorded, as by a flush.
    private var floor = HybridTimestamp(rawValue: 0)
    /// The table's memory, mapped on first use.
    private var memory: MemorySegment?
    private var entries: UnsafeMutableRawPointer?
    /// The timestamp up to which versions may have been stored in a previous boot; nil while the
    /// history is disabled.
    private var start: HybridTimestamp?
    /// Recently added versions, buffered here while their table entries are prefetched.
    private let pending = UnsafeMutableBufferPointer<GrepvineVersion>.allocate(capacity: 32)
    private var pendingCount = 0

    deinit { pending.deallocate() }

    /// Starts recording. Versions up to `start` may have been stored and replaced earlier.
    mutating func enable(after start: HybridTimestamp) { self.start = start }

    var isEnabled: Bool { start != nil }

    /// Records the version of a replaced or removed record, unless it is a chunk. A chunk has the
    /// version of the root that is written after it, which this store may never have accepted.
    @inline(__always)
    mutating func insert(versionOf record: RecordView) {
        if !record.contentType.isChunk { insert(record.version) }
    }

    @inline(__always)
    mutating func insert(_ version: GrepvineVersion) {
        guard isEnabled else { return }
        grepvine_prefetch(entry(of: version))
        pending[pendingCount] = version
        pendingCount += 1
        if pendingCount == pending.count { flushPending() }
    }

    /// Makes the result of `contains` unknown for a version that is not in the table.
    mutating func markUncertain(_ version: GrepvineVersion) {
        guard let entry = allocatedEntry(of: version) else { return }
        entry.pointee.maxDisplaced = max(entry.pointee.maxDisplaced, version.clock)
    }

    /// Makes the result of `contains` unknown for all versions up to a timestamp that are not in the
    /// table.
    mutating func markUncertain(upTo clock: HybridTimestamp) { floor = max(floor, clock) }

    /// Returns nil if the table cannot be mapped, and then makes the version uncertain.
    @inline(__always)
    private mutating func allocatedEntry(of version: GrepvineVersion)
        -> UnsafeMutablePointer<Entry>?
    {
        if entries == nil {
            memory = MemorySegment(bytes: Self.count * Self.entryBytes)
            entries = memory?.base
        }
        guard let entry = entry(of: version) else {
            markUncertain(upTo: version.clock)
            return nil
        }
        return entry
    }

    private mutating func flushPending() {
        for version in pending {
            guard let entry = allocatedEntry(of: version) else { continue }
            let old = entry.pointee
            guard !old.contains(version) else { continue }
            entry.pointee = Entry(
                versions: (version, old.versions.0, old.versions.1),
                maxDisplaced: max(old.maxDisplaced, old.versions.2.clock))
        }
        pendingCount = 0
    }

    /// Returns whether the version was once stored here and then replaced or removed; nil if that
    /// is no longer known.
    ///
    /// - Parameter isFromThisBoot: The version was assigned in this boot, so no previous boot can
    ///   have stored it.
    func contains(_ version: GrepvineVersion, isFromThisBoot: Bool) -> Bool? {
        guard let start else { return nil }
        if pending[..<pendingCount].contains(version) { return true }
        var maxDisplaced = isFromThisBoot ? floor : max(floor, start)
        if let entry = entry(of: version)?.pointee {
            if entry.contains(version) { return true }
            maxDisplaced = max(maxDisplaced, entry.maxDisplaced)
        }
        return version.clock > maxDisplaced ? false : nil
    }

    @inline(__always)
    private func entry(of version: GrepvineVersion) -> UnsafeMutablePointer<Entry>? {
        let hash = Int(truncatingIfNeeded: FastHash.fold(version.clock.rawValue, version.origin))
        let offset = (hash & (Self.count - 1)) * Self.entryBytes
        return entries?.advanced(by: offset).assumingMemoryBound(to: Entry.self)
    }
}
