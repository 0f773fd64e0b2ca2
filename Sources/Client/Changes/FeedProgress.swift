import GrepvineDistCore

/// The position of a reader across the streams that it opens: where the next stream begins, and
/// which of its events are new.
///
/// A stream has no cursor while it lists the existing keys. The reader therefore takes a cursor
/// before the listing. If the listing is interrupted, it lists again, skips the keys up to the last
/// one that it delivered, and then reads the changes from that cursor.
struct FeedProgress {
    private enum Phase {
        /// The reader waits for the cursor that precedes the listing.
        case anchoring
        case listing
        case following
    }

    /// The age at the start of the listing from which a version is not expected among the changes.
    /// Leaving such versions out of `delivered` keeps a long listing from displacing the others.
    private static let settledAge = Duration.seconds(60)

    private var phase: Phase
    private var cursor: String?
    private var delivered = DeliveredVersions()
    private var lastFlush = Version.zero
    private var settledBefore: WallTime?
    private var lastListedKey: Key?
    /// The last key of the interrupted listings; nil if they delivered none.
    private var skipsThrough: Key?

    init(_ start: GrepvineFeedStart) {
        phase = start == .existing ? .anchoring : .following
        if case .cursor(let given) = start { cursor = given }
    }

    /// The cursor that resumes after everything delivered; nil until the listing has ended.
    var checkpoint: String? { phase == .following ? cursor : nil }

    /// Returns the start of a new stream, whose batches follow.
    mutating func beginStream() -> GrepvineFeedStart {
        delivered.beginStream()
        skipsThrough = lastListedKey
        return phase == .listing ? .existing : cursor.map(GrepvineFeedStart.cursor) ?? .now
    }

    /// Removes the events that must not be delivered from a batch, and advances past it. Returns
    /// false if the stream must be replaced by a new one.
    mutating func advance(past batch: inout ChangeBatch, at time: WallTime?) -> Bool {
        if phase == .anchoring {
            if let anchor = batch.cursor {
                (phase, cursor) = (.listing, anchor)
                settledBefore = time.map { $0 + (.zero - Self.settledAge) }
            }
            (batch.events, batch.cursor, batch.isCaughtUp) = ([], nil, false)
            return phase == .anchoring
        }
        var rewinds = false
        if phase == .listing, skipsThrough != nil,
            let end = batch.events.firstIndex(of: .endOfExisting)
        {
            batch.events.removeSubrange((end + 1)...)
            (batch.cursor, batch.isCaughtUp, rewinds) = (cursor, false, true)
        }
        batch.events = batch.events.filter { admit($0) }
        if phase == .listing { (batch.cursor, batch.isCaughtUp) = (nil, false) }
        cursor = batch.cursor ?? cursor
        return !rewinds
    }

    private mutating func admit(_ event: ChangeEvent) -> Bool {
        switch event {
        case .change(let change):
            return admit(change.key, change.version, isGone: change.kind != .set)
        case .hit(let hit): return admit(hit.key, hit.version, isGone: false)
        case .flush(let version):
            defer { lastFlush = max(lastFlush, version) }
            return version > lastFlush
        case .gap: return true
        case .endOfExisting:
            phase = .following
            return true
        }
    }

    private mutating func admit(_ key: Key, _ version: Version, isGone: Bool) -> Bool {
        if phase == .listing {
            if let skipsThrough, key <= skipsThrough { return false }
            lastListedKey = key
            if let settledBefore, version.clock.wall < settledBefore { return true }
        }
        return delivered.insert(key, version, isGone: isGone)
    }
}

extension ChangeEvent {
    /// Whether the event is a change or a hit.
    package var isUpdate: Bool {
        switch self {
        case .change, .hit: true
        case .flush, .gap, .endOfExisting: false
        }
    }
}
