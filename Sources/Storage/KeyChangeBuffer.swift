package import GrepvineDistCore

/// One change to a key that clients can see or to a watched tag, as one replica has stored it.
package struct KeyChange {
    package enum Kind: Equatable, Sendable {
        case written(GrepvineContentType)
        case deleted, expired
        /// The value was removed without a tombstone: by eviction, with its partition, or
        /// because it was corrupt.
        case removed
        /// A tombstone was stored for a key that had no value on this replica.
        case absentKeyDeleted
    }

    package let key: GrepvineKey
    package let partition: Partition
    /// The version of the new record, or of the value that has expired or was removed.
    package let version: GrepvineVersion
    package let kind: Kind
    /// Whether anti-entropy or recovery copied the record from another owner.
    package let isCopy: Bool
    /// Whether the new record is a value that expires.
    package fileprivate(set) var hasExpiry = false
    /// Whether the new record is the tombstone that `volatile-s3fifo` leaves.
    package fileprivate(set) var isEviction = false
}

/// The source of all changes to a store's keys (rule I1). It records only what its listeners have
/// asked for, and reports it when it has had to drop changes. The journal gets its changes
/// directly, so the limits of a batch do not apply to it.
package struct KeyChangeBuffer {
    /// Selects changes of all keys by their kind. Each level includes the previous one.
    package enum Filter: Int, Comparable, Sendable {
        case none
        /// Deletions and expirations.
        case removals
        /// Writes too, and deletes of absent keys.
        case writes
        /// Also the values that are removed without a tombstone.
        case all

        package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    /// A consumer that has a filter of its own.
    package enum Listener: Int, CaseIterable {
        case keyspaceNotifications, broadcastTracking
    }

    /// The changes since the last call of `take`, in the order in which they were stored.
    package struct Batch {
        package fileprivate(set) var changes: [KeyChange] = []
        /// The number of changes that did not fit, and their partitions.
        package fileprivate(set) var droppedCount = 0
        package fileprivate(set) var incomplete = PartitionSet()
        /// Whether FLUSHALL was applied, which may have removed any key.
        package fileprivate(set) var hasFlush = false
        fileprivate var keyBytes = 0
    }

    private static let maxChanges = 10_000
    private static let maxKeyBytes = 8 << 20

    /// Whether changes are recorded. Without listeners, a write checks only this flag.
    private(set) var isActive = false
    /// Whether `take` has anything to return.
    package private(set) var hasBatch = false
    /// The widest of the listeners' filters.
    package private(set) var filter = Filter.none
    private var filters = Listener.allCases.map { _ in Filter.none }
    /// The keys whose changes are recorded whatever the filter is. Keys with equal hashes are
    /// counted.
    private var watched: [KeyHash: Int] = [:]
    private var batch = Batch()
    /// The journal of the change feed; nil while that has no readers.
    package var journal: ChangeJournal? { didSet { updateActivity() } }

    private mutating func updateActivity() {
        isActive = filter > .none || !watched.isEmpty || journal != nil
    }

    package mutating func setFilter(_ filter: Filter, for listener: Listener) {
        filters[listener.rawValue] = filter
        self.filter = filters.reduce(.none, max)
        updateActivity()
    }

    package mutating func watch(_ hash: KeyHash) {
        watched[hash, default: 0] += 1
        isActive = true
    }

    package mutating func unwatch(_ hash: KeyHash) {
        watched[hash] = watched[hash].flatMap { $0 > 1 ? $0 - 1 : nil }
        if watched.isEmpty { unwatchAll() }
    }

    package mutating func unwatchAll() {
        watched = [:]
        updateActivity()
    }

    /// Records that FLUSHALL was applied. The removed values are not reported.
    mutating func recordFlush(upTo limit: HybridTimestamp) {
        batch.hasFlush = true
        hasBatch = true
        journal?.appendFlush(upTo: .upperBound(limit))
    }

    package mutating func take() -> Batch {
        invariant(
            batch.changes.count <= Self.maxChanges
                && (batch.droppedCount == 0 || !batch.incomplete.isEmpty), rule: "I1",
            "a batch of \(batch.changes.count) changes is bounded, and reports those that it drops"
        )
        defer {
            batch = Batch()
            hasBatch = false
        }
        return batch
    }

    /// Records the changes that a new record makes.
    @inline(never)
    mutating func record(
        _ source: RecordWriter.Source, _ hash: KeyHash, replacing stored: RecordView?, isCopy: Bool
    ) {
        // Several owners can evict the same value, and the later tombstone changes nothing.
        guard stored?.version != source.version else { return }
        if let journal, !journal.isPaused, journal.records(source.key, source.contentType) {
            journal.record(source, hash, replacing: stored)
        }
        guard filter > .none || !watched.isEmpty else { return }
        var kind: KeyChange.Kind =
            source.kind == .value ? .written(source.contentType) : .absentKeyDeleted
        if let stored, !stored.isTombstone {
            if stored.isExpired(at: source.version.clock.wall) {
                append(.expired, stored.key, hash, stored.version, isCopy: isCopy)
            } else if source.kind == .tombstone {
                kind = .deleted
            }
        }
        let count = batch.changes.count
        append(kind, source.key, hash, source.version, isCopy: isCopy)
        guard batch.changes.count > count else { return }
        batch.changes[count].hasExpiry = source.expiry != nil
        batch.changes[count].isEviction = stored?.version.afterEviction == source.version
    }

    /// Records that a stored value has expired or is being removed.
    @inline(never)
    mutating func record(_ kind: KeyChange.Kind, of stored: RecordView, _ hash: KeyHash) {
        guard !stored.isTombstone else { return }
        // An expired value can be purged or evicted before the scan has made it a tombstone.
        if let journal, kind == .expired || stored.isExpired(at: journal.now),
            journal.records(stored.key, stored.contentType)
        {
            journal.recordExpiry(of: stored, hash)
        }
        append(kind, stored.key, hash, stored.version, isCopy: false)
    }

    private mutating func append(
        _ kind: KeyChange.Kind, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ version: GrepvineVersion,
        isCopy: Bool
    ) {
        let needed: Filter =
            switch kind {
            case .deleted, .expired: .removals
            case .written, .absentKeyDeleted: .writes
            case .removed: .all
            }
        guard filter >= needed && !TagKey.contains(key) || watched[hash] != nil,
            !InternalKey.contains(key)
        else { return }
        hasBatch = true
        guard batch.changes.count < Self.maxChanges, batch.keyBytes < Self.maxKeyBytes else {
            batch.droppedCount += 1
            return batch.incomplete.insert(hash.partition)
        }
        batch.keyBytes += key.count
        batch.changes.append(
            KeyChange(
                key: GrepvineKey(Array(key)), partition: hash.partition, version: version,
                kind: kind,
                isCopy: isCopy))
    }
}
