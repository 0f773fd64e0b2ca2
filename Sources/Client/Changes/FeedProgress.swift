import GrepvineDistCore

/// The position of a reader across the streams that it opens: where the next stream begins, and
/// which of its events are new.
///
/// A stream has no cursor while it lists the existing keys. The reader therefore takes a cursor
/// before the listing. If the listing is interrupted, it lists again, skips the versions that it
/// has delivered, and then reads the changes from that cursor. The last key is not enough for this,
/// because a node lists temporarily unreachable partitions after all others.
struct FeedProgress {
    private enum Phase {
        /// The reader waits for the cursor that precedes the listing.
        case anchoring
        case listing
        case following
    }

    /// The age, at the start of the listing, above which a version is not expected as a change.
    /// Leaving such versions out of `delivered` keeps a long listing from displacing the others.
    private static let settledAge = Duration.seconds(60)

    /// The number of existing keys up to which an interrupted listing can be resumed. Their hashes
    /// take 16 MiB.
    static let maxListedKeys = 1_000_000

    private let maxListedKeys: Int
    private var phase: Phase
    private var cursor: String?
    private var delivered = DeliveredVersions()
    private var lastFlush = GrepvineVersion.zero
    private var settledBefore: GrepvineTime?
    /// The hashes of the keys and versions that the listing has delivered, up to the limit.
    private var listed: Set<Int> = []
    /// Whether a new stream can continue without repeating the listing's keys.
    private(set) var canResume = true
    /// Whether an interrupted listing has delivered keys.
    private var isRelisting = false

    init(_ start: GrepvineFeedStart, maxListedKeys: Int = Self.maxListedKeys) {
        self.maxListedKeys = maxListedKeys
        phase = start == .existing ? .anchoring : .following
        if case .cursor(let given) = start { cursor = given }
    }

    /// The cursor that resumes after everything delivered; nil until the listing has ended.
    var checkpoint: String? { phase == .following ? cursor : nil }

    /// Returns the start of a new stream, whose batches follow.
    mutating func beginStream() -> GrepvineFeedStart {
        delivered.beginStream()
        isRelisting = !listed.isEmpty
        return phase == .listing ? .existing : cursor.map(GrepvineFeedStart.cursor) ?? .now
    }

    /// Removes the events that must not be delivered from a batch, and advances past it. Returns
    /// false if the stream must be replaced by a new one.
    mutating func advance(past batch: inout ChangeBatch, at time: GrepvineTime?) -> Bool {
        if phase == .anchoring {
            if let anchor = batch.cursor {
                phase = .listing
                cursor = anchor
                settledBefore = time.map { $0 + (.zero - Self.settledAge) }
            }
            batch.events = []
            batch.cursor = nil
            batch.isCaughtUp = false
            return phase == .anchoring
        }
        var rewinds = false
        if phase == .listing, isRelisting,
            let end = batch.events.firstIndex(of: .endOfExisting)
        {
            batch.events.removeSubrange((end + 1)...)
            batch.cursor = cursor
            batch.isCaughtUp = false
            rewinds = true
        }
        batch.events = batch.events.filter { admit($0) }
        if phase == .listing {
            batch.cursor = nil
            batch.isCaughtUp = false
        }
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
        case .move, .gap: return true
        case .endOfExisting:
            phase = .following
            listed = []
            canResume = true
            return true
        }
    }

    private mutating func admit(_ key: GrepvineKey, _ version: GrepvineVersion, isGone: Bool)
        -> Bool
    {
        if phase == .listing {
            let hash = GrepQuery.KeyVersion(key, version).hashValue
            guard !listed.contains(hash) else { return false }
            if listed.count < maxListedKeys { listed.insert(hash) } else { canResume = false }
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
        case .flush, .move, .gap, .endOfExisting: false
        }
    }
}
