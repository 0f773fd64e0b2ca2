import GrepvineDataTypes
import GrepvineDistCore

/// The records that a replica keeps out of its store while it recovers from a power failure,
/// because they would replace its last complete version of a large collection
/// (docs/design/storage.md): roots whose chunks it lacks, and the tombstones of chunks.
///
/// All owners may have lost the rest of the change to which such a record belongs. Recovery shows
/// whether they have.
struct WithheldRecords {
    /// A withheld record.
    struct Entry {
        let record: Record
        /// Whether the record came from a peer, and not from this node's log.
        let isReceived: Bool
    }

    /// The versions of each key, newest first.
    private var entries: [Partition: [GrepvineKey: [Entry]]] = [:]
    /// For each partition with roots from the log, the owners whose chunks have been copied.
    private var copiedOwners: [Partition: Set<NodeID>] = [:]
    private var restartedAt = Instant.start
    /// Whether records from peers are withheld too.
    private(set) var isActive = false

    /// Time after which an operating system has written a record back, under every fsync policy.
    private static let maxUnsyncedAge = Duration.seconds(600)

    /// Returns the timestamp up to which no owner can have lost a record in a power failure.
    ///
    /// - Parameter latest: The latest timestamp that this node has seen.
    static func settled(before latest: HybridTimestamp) -> HybridTimestamp {
        HybridTimestamp(latest.wall + (.zero - maxUnsyncedAge))
    }

    mutating func start(afterRestartAt time: Instant) {
        restartedAt = time
        isActive = true
    }

    mutating func stop() { isActive = false }

    /// Whether a write began before this node restarted. Recovery finds all that remains of such a
    /// write (rule R5).
    func precedesRestart(_ clock: HybridTimestamp, at now: MonotonicAndWallTime) -> Bool {
        now.wall - clock.wall > (now.instant - restartedAt) + VersionClock.tolerance
    }

    var partitions: [Partition] { entries.keys.sorted { $0.number < $1.number } }

    /// The withheld versions of each key of a partition, newest first.
    func versions(in partition: Partition) -> [[Entry]] {
        entries[partition]?.sorted { $0.key < $1.key }.map(\.value) ?? []
    }

    /// The roots that a checkpoint must keep. Another recovery would receive the others again.
    var loggedRoots: [Record] {
        partitions.flatMap { versions(in: $0).joined() }.filter { !$0.isReceived }.map(\.record)
    }

    mutating func insert(_ record: Record, isReceived: Bool) {
        let partition = Partition(of: record.key)
        var versions = entries[partition]?.removeValue(forKey: record.key) ?? []
        versions.removeAll { $0.record.version == record.version && $0.isReceived == isReceived }
        let index = versions.firstIndex { $0.record.version < record.version } ?? versions.count
        versions.insert(Entry(record: record, isReceived: isReceived), at: index)
        entries[partition, default: [:]][record.key] = versions
        if !isReceived { copiedOwners[partition] = [] }
    }

    /// Removes the records of a partition that satisfy the predicate, and returns their number.
    @discardableResult
    mutating func removeAll(in partition: Partition, where isRemoved: (Record) -> Bool) -> Int {
        guard let before = entries[partition] else { return 0 }
        let after = before.mapValues { $0.filter { !isRemoved($0.record) } }.filter { !$1.isEmpty }
        entries[partition] = after.isEmpty ? nil : after
        if after.isEmpty { copiedOwners[partition] = nil }
        return before.values.joined().count - after.values.joined().count
    }

    mutating func recordCopy(of partition: Partition, from owner: NodeID) {
        copiedOwners[partition]?.insert(owner)
    }

    /// The owners that may still have the chunks of a root from this node's log.
    func uncopiedOwners(of partition: Partition, _ context: NodeContext) -> [NodeID] {
        guard let copied = copiedOwners[partition], let topology = context.topology else {
            return []
        }
        let id = context.id
        return topology.establishedOwners(of: partition).filter { $0 != id && !copied.contains($0) }
    }
}

extension Record {
    /// The keys of the chunks that this record lists, if it is the root of a large collection.
    var chunkKeys: [GrepvineKey] {
        guard kind == .value, contentType.isChunked else { return [] }
        return RootRecord.chunkNames(in: value).map { InternalKey.chunk($0, of: key) }
    }
}
