import CLinux
package import GrepvineDistCore

/// The versions that this store recently held and has since replaced or removed. When a write is
/// retried, a replica can report that it once stored that version, so the coordinator does not
/// rewrite a value that clients may already have read and overwritten (W2).
///
/// The history is a fixed-size, direct-mapped table. Each entry also keeps the highest timestamp
/// displaced from it; for versions up to that timestamp the result is unknown.
struct PastVersions: ~Copyable {
    /// One table entry, initially all zeroes.
    private struct Place {
        var version: Version
        /// The highest timestamp that was displaced from this entry.
        var forgotten: HybridClock
    }

    private static let count = 1 << 16
    /// The entry stride, chosen so that no entry spans two cache lines and the table fits one 2 MiB
    /// huge page.
    private static let placeBytes = 32

    /// The table's memory, mapped on first use.
    private var memory: MemorySegment?
    private var places: UnsafeMutableRawPointer?
    /// The timestamp up to which versions may have been stored in a previous boot; nil while the
    /// history is disabled.
    private var start: HybridClock?
    /// Recently added versions, buffered here while their table entries are prefetched.
    private let latest = UnsafeMutableBufferPointer<Version>.allocate(capacity: 32)
    private var latestCount = 0

    deinit { latest.deallocate() }

    /// Starts recording. Versions up to `start` may have been stored and replaced earlier.
    mutating func begin(after start: HybridClock) { self.start = start }

    var hasBegun: Bool { start != nil }

    @inline(__always)
    mutating func note(_ version: Version) {
        guard hasBegun else { return }
        grepvine_prefetch(place(of: version))
        latest[latestCount] = version
        latestCount += 1
        if latestCount == latest.count { keepLatest() }
    }

    private mutating func keepLatest() {
        if places == nil {
            memory = MemorySegment(bytes: Self.count * Self.placeBytes)
            places = memory?.base
        }
        for version in latest {
            guard let place = place(of: version) else { preconditionFailure("cannot allocate 2 MiB for the version history") }
            let old = place.pointee
            guard old.version != version else { continue }
            let forgotten = max(old.forgotten, old.version.clock)
            place.pointee = Place(version: version, forgotten: forgotten)
        }
        latestCount = 0
    }

    /// Returns whether the version was once stored here and then replaced or removed; nil if that
    /// is no longer known.
    ///
    /// - Parameter isFromThisBoot: The version was assigned in this boot, so no previous boot can
    ///   have stored it.
    func contains(_ version: Version, isOwn: Bool) -> Bool? {
        guard let start else { return nil }
        if latest[..<latestCount].contains(version) { return true }
        var forgotten = isOwn ? HybridClock(rawValue: 0) : start
        if let place = place(of: version)?.pointee {
            if place.version == version { return true }
            forgotten = max(forgotten, place.forgotten)
        }
        return version.clock > forgotten ? false : nil
    }

    @inline(__always)
    private func place(of version: Version) -> UnsafeMutablePointer<Place>? {
        let hash = Int(truncatingIfNeeded: Mix.fold(version.clock.rawValue, version.origin))
        let offset = (hash & (Self.count - 1)) * Self.placeBytes
        return places?.advanced(by: offset).assumingMemoryBound(to: Place.self)
    }
}

extension RecordStore {
    /// Starts recording replaced versions, which other replicas and coordinators may query.
    /// Versions up to `start` may have been stored in a previous boot.
    package mutating func rememberPast(after start: HybridClock) { past.begin(after: start) }

    /// Whether replaced versions are recorded. False on a node that has never had peers.
    package var remembersPast: Bool { past.hasBegun }

    /// Records the version of an atomic command that arrived after a newer one. The command still
    /// counts as applied just before the newer write, because its promise kept older writes out.
    package mutating func noteOvertaken(_ version: Version) { past.note(version) }

    /// Returns whether the version was once stored here and then replaced or removed; nil if that
    /// is no longer known.
    ///
    /// - Parameter isFromThisBoot: This node assigned the version in its current boot.
    package func held(_ version: Version, isOwn: Bool = false) -> Bool? {
        past.contains(version, isOwn: isOwn)
    }
}
