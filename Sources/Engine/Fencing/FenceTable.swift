package import GrepvineDistCore

/// How far an owner has agreed with the others about what a partition holds (T2–T4).
package struct FenceMark: Hashable, Sendable {
    /// What is stamped up to here is refused, unless it comes from another owner that refuses the
    /// same.
    package var fence: HybridClock
    /// All owners that took part once held the same of what is stamped up to here; its tombstones
    /// may be gone. Never above the fence.
    package var stable: HybridClock

    package init(fence: HybridClock, stable: HybridClock) {
        self.fence = max(fence, stable)
        self.stable = stable
    }

    package static let none = FenceMark(
        fence: HybridClock(rawValue: 0), stable: HybridClock(rawValue: 0))
}

/// The limit of a round names the round itself when some owner is left out of it (T5): its count,
/// which is 0 in that of a round of all owners, is a number then.
extension HybridClock {
    package var isOfAllOwners: Bool { rawValue & 0xffff == 0 }

    /// The limit of a round without some owner, in the same millisecond.
    package func ofSomeOwners(round number: UInt64) -> HybridClock {
        HybridClock(rawValue: rawValue & ~0xffff | (1 + number % 0xffff))
    }
}

/// The fences of one node. They live as long as the records that they speak of: a node that loses
/// its memory has neither.
package struct FenceTable: Sendable {
    private var marks = [FenceMark](repeating: .none, count: Partition.count)
    /// Up to here this node has told, with its memory whole, what it holds: if all owners agree on
    /// that, then it is among them.
    private var vouched = [HybridClock](
        repeating: HybridClock(rawValue: 0), count: Partition.count)
    /// The latest round without some owner in which it told that. Whoever was left out of such a
    /// round may have spoken for more in another one, so that only the round itself counts.
    private var joined = [HybridClock](
        repeating: HybridClock(rawValue: 0), count: Partition.count)

    /// No partition has a higher fence.
    private var highest = HybridClock(rawValue: 0)

    /// Partitions about which something has changed, for a node that keeps all of it on a disk.
    package private(set) var changed: Set<Partition> = []

    package init() {}

    /// All that the table knows of one partition.
    package struct Entry: Hashable, Sendable {
        package let partition: Partition
        package let mark: FenceMark
        package let vouched: HybridClock
        package let joined: HybridClock

        package init(
            _ partition: Partition, mark: FenceMark, vouched: HybridClock, joined: HybridClock
        ) {
            self.partition = partition
            self.mark = mark
            self.vouched = vouched
            self.joined = joined
        }
    }

    package func entry(of partition: Partition) -> Entry {
        let number = Int(partition.number)
        return Entry(
            partition, mark: marks[number], vouched: vouched[number], joined: joined[number])
    }

    /// The entries of all partitions that have a fence.
    package var entries: [Entry] {
        Partition.all.filter { self[$0] != .none }.map { entry(of: $0) }
    }

    package mutating func restore(_ entry: Entry) {
        let number = Int(entry.partition.number)
        (marks[number], vouched[number], joined[number]) = (entry.mark, entry.vouched, entry.joined)
        highest = max(highest, entry.mark.fence)
    }

    package mutating func wasKept(_ partition: Partition) { changed.remove(partition) }

    package subscript(_ partition: Partition) -> FenceMark { marks[Int(partition.number)] }

    /// Whether a stamp is at or behind the fence. A fresh one is judged without reading the table.
    package func stops(_ clock: HybridClock, in partition: Partition) -> Bool {
        clock <= highest && clock <= fence(of: partition)
    }

    package func fence(of partition: Partition) -> HybridClock {
        marks[Int(partition.number)].fence
    }

    /// Refuses from now on what is stamped up to `limit`, which is always safe.
    package mutating func raise(_ partition: Partition, to limit: HybridClock) {
        let number = Int(partition.number)
        guard marks[number].fence < limit else { return }
        marks[number].fence = limit
        highest = max(highest, limit)
        changed.insert(partition)
    }

    /// Raises the fence to `limit` before this node tells a round what it holds up to there.
    package mutating func vouch(_ partition: Partition, upTo limit: HybridClock) {
        raise(partition, to: limit)
        changed.insert(partition)
        let number = Int(partition.number)
        if limit.isOfAllOwners {
            vouched[number] = max(vouched[number], limit)
        } else {
            joined[number] = limit
        }
    }

    /// Records that the owners in a round hold the same up to `limit`. Returns false and changes
    /// nothing if this node did not take part with the data it has now.
    package mutating func settle(_ partition: Partition, upTo limit: HybridClock) -> Bool {
        let number = Int(partition.number)
        guard limit.isOfAllOwners ? vouched[number] >= limit : joined[number] == limit else {
            return false
        }
        raise(partition, to: limit)
        changed.insert(partition)
        marks[number].stable = max(marks[number].stable, limit)
        return true
    }

    /// This node holds nothing up to `limit` but what it takes from owners that know better.
    package mutating func begin(_ partition: Partition, above limit: HybridClock) {
        let number = Int(partition.number)
        if limit > marks[number].stable {
            // What it spoke for before it has forgotten.
            (vouched[number], joined[number]) = (HybridClock(rawValue: 0), HybridClock(rawValue: 0))
        }
        vouch(partition, upTo: limit)
        marks[number].stable = max(marks[number].stable, limit)
    }

    /// Whether a copy may come in that another owner sent when it stood at `sender`.
    ///
    /// What all owners agreed on comes only from an owner that took part in as much, for then no
    /// tombstone that is gone here deleted it. Between stable point and fence two owners that stand
    /// at the same fence reconcile what they held when they raised it.
    package func admits(
        _ clock: HybridClock, of partition: Partition, from sender: FenceMark
    ) -> Bool {
        let own = marks[Int(partition.number)]
        if clock > own.fence { return true }
        if clock <= own.stable { return sender.stable >= own.stable }
        return sender.fence == own.fence || sender.stable >= own.fence
    }
}
