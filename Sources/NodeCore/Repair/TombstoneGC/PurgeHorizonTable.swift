package import GrepvineDistCore

/// The tombstone GC state of one partition on one replica: the timestamp up to which writes are
/// rejected (the purge horizon), and the one up to which tombstones may have been purged (the
/// stable point) (rules T2–T4).
package struct PurgeHorizon: Hashable, Sendable {
    /// The purge horizon. Writes with a timestamp at or below it are rejected, except for copies
    /// from another replica that enforces the same horizon.
    package var limit: HybridTimestamp
    /// The stable point. All replicas in a GC round held identical data up to this timestamp, so
    /// tombstones up to it may have been purged. Never above `limit`.
    package var stable: HybridTimestamp

    package init(limit: HybridTimestamp, stable: HybridTimestamp) {
        self.limit = max(limit, stable)
        self.stable = stable
    }

    package static let none = PurgeHorizon(
        limit: HybridTimestamp(rawValue: 0), stable: HybridTimestamp(rawValue: 0))
}

/// The timestamp up to which a tombstone GC round purges also encodes the kind of round. Its
/// logical counter is 0 for a full round, in which all owners take part. For a partial round, which
/// excludes an owner, the counter is non-zero and identifies the round (rule T5).
extension HybridTimestamp {
    package var isFullRoundLimit: Bool { rawValue & 0xffff == 0 }

    /// Returns the timestamp up to which a partial GC round (one that excludes an owner) purges:
    /// this timestamp's millisecond, with a non-zero logical counter derived from `number`.
    package func partialLimit(round number: UInt64) -> HybridTimestamp {
        HybridTimestamp(rawValue: rawValue & ~0xffff | (1 + number % 0xffff))
    }
}

/// The purge horizons of all partitions on one node. They share the lifetime of the records: a node
/// that loses its data also loses its horizons.
package struct PurgeHorizonTable: Sendable {
    private var horizons = [PurgeHorizon](repeating: .none, count: Partition.count)
    /// Per partition, the highest timestamp up to which this node, while in sync, has reported its
    /// data to a GC round of all owners. An agreement to purge up to that timestamp therefore
    /// includes this node.
    private var reportedUpTo = [HybridTimestamp](
        repeating: HybridTimestamp(rawValue: 0), count: Partition.count)
    /// Per partition, the purge timestamps of the partial GC rounds (those that exclude an owner)
    /// that this node has joined, from the stable point on. Only an agreement on exactly one of
    /// these is known to include this node, which may have been excluded from any other. There can
    /// be several, because a round may begin before this node has heard the last one's result.
    private var partialRounds: [Partition: [HybridTimestamp]] = [:]
    private static let maxPartialRounds = 8

    /// The highest horizon of any partition.
    private var highestLimit = HybridTimestamp(rawValue: 0)

    /// Partitions whose entry has changed since it was last persisted.
    package private(set) var unpersisted: Set<Partition> = []

    /// The complete state of one partition, for persistence.
    package struct Entry: Hashable, Sendable {
        package let partition: Partition
        package let horizon: PurgeHorizon
        package let reportedUpTo: HybridTimestamp
        package let partialRounds: [HybridTimestamp]
    }

    package func entry(of partition: Partition) -> Entry {
        let number = Int(partition.number)
        return Entry(
            partition: partition, horizon: horizons[number], reportedUpTo: reportedUpTo[number],
            partialRounds: partialRounds[partition] ?? [])
    }

    /// The entries of all partitions that have a horizon.
    package var entries: [Entry] {
        Partition.all.filter { self[$0] != .none }.map { entry(of: $0) }
    }

    package mutating func restore(_ entry: Entry) {
        let number = Int(entry.partition.number)
        horizons[number] = entry.horizon
        reportedUpTo[number] = entry.reportedUpTo
        partialRounds[entry.partition] = entry.partialRounds
        highestLimit = max(highestLimit, entry.horizon.limit)
    }

    package mutating func markPersisted(_ partition: Partition) { unpersisted.remove(partition) }

    package subscript(_ partition: Partition) -> PurgeHorizon { horizons[Int(partition.number)] }

    /// Whether a timestamp is at or below the partition's horizon. Recent timestamps need no table
    /// lookup.
    package func rejects(_ clock: HybridTimestamp, in partition: Partition) -> Bool {
        clock <= highestLimit && clock <= horizon(of: partition)
    }

    package func horizon(of partition: Partition) -> HybridTimestamp {
        horizons[Int(partition.number)].limit
    }

    /// Raises the horizon, so that writes with timestamps up to `limit` are rejected. This is
    /// always safe.
    package mutating func raise(_ partition: Partition, to limit: HybridTimestamp) {
        let number = Int(partition.number)
        guard horizons[number].limit < limit else { return }
        horizons[number].limit = limit
        highestLimit = max(highestLimit, limit)
        unpersisted.insert(partition)
    }

    /// Raises the horizon to `limit` and records that this node takes part in the GC round. Call it
    /// before reporting the partition's data up to `limit`.
    package mutating func joinRound(_ partition: Partition, upTo limit: HybridTimestamp) {
        raise(partition, to: limit)
        unpersisted.insert(partition)
        let number = Int(partition.number)
        if limit.isFullRoundLimit {
            reportedUpTo[number] = max(reportedUpTo[number], limit)
        } else {
            let others = partialRounds[partition, default: []].filter {
                $0 != limit && $0 >= horizons[number].stable
            }
            partialRounds[partition] = (others + [limit]).suffix(Self.maxPartialRounds)
        }
    }

    /// Records that tombstones up to `limit` may be purged, after a GC round found that its
    /// replicas hold identical data up to that timestamp. Returns false and changes nothing if this
    /// node did not take part with its current data.
    package mutating func markStable(_ partition: Partition, upTo limit: HybridTimestamp) -> Bool {
        let number = Int(partition.number)
        guard
            limit.isFullRoundLimit
                ? reportedUpTo[number] >= limit : partialRounds[partition]?.contains(limit) == true
        else {
            return false
        }
        raise(partition, to: limit)
        unpersisted.insert(partition)
        horizons[number].stable = max(horizons[number].stable, limit)
        return true
    }

    /// Treats a partition that has no local data up to the timestamp `limit` as purged up to there.
    /// Records that old are then accepted only from replicas whose tombstone GC has advanced at
    /// least as far.
    package mutating func reset(_ partition: Partition, above limit: HybridTimestamp) {
        let number = Int(partition.number)
        if limit > horizons[number].stable {
            // Forget which tombstone GC rounds this node took part in: it no longer has the data
            // that it reported in them.
            reportedUpTo[number] = HybridTimestamp(rawValue: 0)
            partialRounds[partition] = nil
        }
        joinRound(partition, upTo: limit)
        horizons[number].stable = max(horizons[number].stable, limit)
    }

    /// Whether to accept a record with timestamp `clock` from a replica whose GC state was
    /// `sender`.
    ///
    /// Tombstones up to `stable` may have been purged here. A record that old is accepted only if
    /// the sender's `stable` is at least as high, so that a deleted value cannot reappear. For a
    /// newer record that is still at or below the purge horizon, the sender must have the same
    /// horizon, or a `stable` that has reached it.
    package func admits(
        _ clock: HybridTimestamp, of partition: Partition, from sender: PurgeHorizon
    ) -> Bool {
        let own = horizons[Int(partition.number)]
        if clock > own.limit { return true }
        if clock <= own.stable { return sender.stable >= own.stable }
        return sender.limit == own.limit || sender.stable >= own.limit
    }
}
