import CLinux
package import GrepvineDistCore

/// Versions that were stored here and made room for newer ones lately. An owner that is asked once
/// more to take such a version can say that it had it, so that its writer does not write again what
/// others have already read and replaced (W2).
///
/// A table of fixed size, in which each version has one place. What is driven out of its place
/// leaves its stamp behind: of versions up to that one the table no longer knows whether they were
/// here.
struct PastVersions: ~Copyable {
    /// All zeroes at first.
    private struct Place {
        var version: Version
        /// The highest stamp that was driven out.
        var forgotten: HybridClock
    }

    private static let count = 1 << 16
    /// No place lies across two cache lines, and the table fits one large page of 2 MiB.
    private static let placeBytes = 32

    /// Mapped when it is first needed.
    private var memory: MemorySegment?
    private var places: UnsafeMutableRawPointer?
    /// Versions up to this one may have been here in an earlier life; nil while nothing is to be
    /// remembered.
    private var start: HybridClock?
    /// The latest versions. They wait here while their places are fetched from memory.
    private let latest = UnsafeMutableBufferPointer<Version>.allocate(capacity: 32)
    private var latestCount = 0

    deinit { latest.deallocate() }

    /// Remembers from now on. Up to `start` versions may have been here and gone before.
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
            guard let place = place(of: version) else { preconditionFailure("no memory for 2 MiB") }
            let old = place.pointee
            guard old.version != version else { continue }
            let forgotten = max(old.forgotten, old.version.clock)
            place.pointee = Place(version: version, forgotten: forgotten)
        }
        latestCount = 0
    }

    /// Whether the version was here and made room for another one; nil when that is forgotten.
    ///
    /// - Parameter isOwn: it was stamped in this life, so that no earlier one can have had it.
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
    /// Versions that make room for others are remembered from now on, because other owners and
    /// coordinators will ask. Up to `start` they may have been here in an earlier life.
    package mutating func rememberPast(after start: HybridClock) { past.begin(after: start) }

    /// False for a node that has always been alone.
    package var remembersPast: Bool { past.hasBegun }

    /// The version of an operation came when something newer was here already. It took effect all
    /// the same, just before that, because nothing older had come in since it was promised.
    package mutating func noteOvertaken(_ version: Version) { past.note(version) }

    /// Whether this version was stored here and made room for a newer one, or went; nil when that
    /// is forgotten.
    ///
    /// - Parameter isOwn: this life of the node has stamped it.
    package func held(_ version: Version, isOwn: Bool = false) -> Bool? {
        past.contains(version, isOwn: isOwn)
    }
}
