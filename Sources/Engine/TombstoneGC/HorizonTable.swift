package import GrepvineDistCore

/// The tombstone GC state of one partition on one replica: its purge horizon and its stable point
/// (rules T2–T4).
package struct PurgeHorizon: Hashable, Sendable {
    /// The purge horizon. Writes with a timestamp at or below it are rejected, except for copies
    /// from another replica that enforces the same horizon.
    package var limit: HybridClock
    /// The stable point. All replicas in a GC round held identical data up to this timestamp, so
    /// tombstones up to it may have been purged. Never above `limit`.
    package var stable: HybridClock

    package init(limit: HybridClock, stable: HybridClock) {
        self.limit = max(limit, stable)
        self.stable = stable
    }

    package static let none = PurgeHorizon(
        limit: HybridClock(rawValue: 0), stable: HybridClock(rawValue: 0))
}

/// Encoding of the kind of a tombstone GC round in its limit timestamp. The logical counter is 0
/// for a full round, in which all owners take part. For a partial round, which excludes an owner,
/// it is non-zero and identifies the round (rule T5).
extension HybridClock {
    package var isFullRoundLimit: Bool { rawValue & 0xffff == 0 }

    /// Returns the limit for a partial round, in the same millisecond as this timestamp.
    package func partialLimit(round number: UInt64) -> HybridClock {
        HybridClock(rawValue: rawValue & ~0xffff | (1 + number % 0xffff))
    }
}

/// The purge horizons of all partitions on one node. They share the lifetime of the records: a node
/// that loses its data also loses its horizons.
package struct HorizonTable: Sendable {
    private var horizons = [PurgeHorizon](repeating: .none, count: Partition.count)
    /// Per partition, the highest limit up to which this node has reported its data to a full GC
    /// round while in sync. Agreement up to that limit therefore includes this node.
    private var reportedUpTo = [HybridClock](
        repeating: HybridClock(rawValue: 0), count: Partition.count)
    /// Per partition, the limit of the latest partial round that this node joined. Only that exact
    /// round is valid, because an excluded owner may have reported a higher limit in another round.
    private var lastPartialRound = [HybridClock](
        repeating: HybridClock(rawValue: 0), count: Partition.count)

    /// The highest horizon of any partition.
    private var highestLimit = HybridClock(rawValue: 0)

    /// Partitions whose entry has changed since it was last persisted.
    package private(set) var unpersisted: Set<Partition> = []

    package init() {}

    /// The complete state of one partition, for persistence.
    package struct Entry: Hashable, Sendable {
        package let partition: Partition
        package let horizon: PurgeHorizon
        package let reportedUpTo: HybridClock
        package let lastPartialRound: HybridClock

        package init(
            _ partition: Partition, horizon: PurgeHorizon, reportedUpTo: HybridClock,
            lastPartialRound: HybridClock
        ) {
            self.partition = partition
            self.horizon = horizon
            self.reportedUpTo = reportedUpTo
            self.lastPartialRound = lastPartialRound
        }
    }

    package func entry(of partition: Partition) -> Entry {
        let number = Int(partition.number)
        return Entry(
            partition, horizon: horizons[number], reportedUpTo: reportedUpTo[number],
            lastPartialRound: lastPartialRound[number])
    }

    /// The entries of all partitions that have a horizon.
    package var entries: [Entry] {
        Partition.all.filter { self[$0] != .none }.map { entry(of: $0) }
    }

    package mutating func restore(_ entry: Entry) {
        let number = Int(entry.partition.number)
        (horizons[number], reportedUpTo[number], lastPartialRound[number]) = (
            entry.horizon, entry.reportedUpTo, entry.lastPartialRound
        )
        highestLimit = max(highestLimit, entry.horizon.limit)
    }

    package mutating func markPersisted(_ partition: Partition) { unpersisted.remove(partition) }

    package subscript(_ partition: Partition) -> PurgeHorizon { horizons[Int(partition.number)] }

    /// Whether a timestamp is at or below the partition's horizon. Recent timestamps need no table
    /// lookup.
    package func rejects(_ clock: HybridClock, in partition: Partition) -> Bool {
        clock <= highestLimit && clock <= horizon(of: partition)
    }

    package func horizon(of partition: Partition) -> HybridClock {
        horizons[Int(partition.number)].limit
    }

    /// Raises the horizon, so that writes with timestamps up to `limit` are rejected. This is
    /// always safe.
    package mutating func raise(_ partition: Partition, to limit: HybridClock) {
        let number = Int(partition.number)
        guard horizons[number].limit < limit else { return }
        horizons[number].limit = limit
        highestLimit = max(highestLimit, limit)
        unpersisted.insert(partition)
    }

    /// Raises the horizon to `limit` and records that this node takes part in the GC round. Call it
    /// before reporting the partition's data up to `limit`.
    package mutating func joinRound(_ partition: Partition, upTo limit: HybridClock) {
        raise(partition, to: limit)
        unpersisted.insert(partition)
        let number = Int(partition.number)
        if limit.isFullRoundLimit {
            reportedUpTo[number] = max(reportedUpTo[number], limit)
        } else {
            lastPartialRound[number] = limit
        }
    }

    /// Advances the stable point after a GC round found that its replicas hold identical data up to
    /// `limit`. Returns false and changes nothing if this node did not take part with its current
    /// data.
    package mutating func markStable(_ partition: Partition, upTo limit: HybridClock) -> Bool {
        let number = Int(partition.number)
        guard
            limit.isFullRoundLimit
                ? reportedUpTo[number] >= limit : lastPartialRound[number] == limit
        else {
            return false
        }
        raise(partition, to: limit)
        unpersisted.insert(partition)
        horizons[number].stable = max(horizons[number].stable, limit)
        return true
    }

    /// Sets the horizon and the stable point to at least `limit` for a partition that has no local
    /// data up to `limit`. Such data is then accepted only from replicas that are at least as far
    /// ahead.
    package mutating func reset(_ partition: Partition, above limit: HybridClock) {
        let number = Int(partition.number)
        if limit > horizons[number].stable {
            // The node no longer has the data that it reported in earlier rounds.
            (reportedUpTo[number], lastPartialRound[number]) = (
                HybridClock(rawValue: 0), HybridClock(rawValue: 0)
            )
        }
        joinRound(partition, upTo: limit)
        horizons[number].stable = max(horizons[number].stable, limit)
    }

    /// Whether to accept a record with timestamp `clock` from a replica whose GC state was
    /// `sender`.
    ///
    /// A record at or below the stable point is accepted only if the sender's stable point is at
    /// least as high, so that a purged tombstone cannot let a deleted value reappear. Between the
    /// stable point and the horizon, the sender must have the same horizon or be stable up to it.
    package func admits(
        _ clock: HybridClock, of partition: Partition, from sender: PurgeHorizon
    ) -> Bool {
        let own = horizons[Int(partition.number)]
        if clock > own.limit { return true }
        if clock <= own.stable { return sender.stable >= own.stable }
        return sender.limit == own.limit || sender.stable >= own.limit
    }
}
