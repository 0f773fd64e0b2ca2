import GrepvineDistCore
import GrepvineStorage

/// The partitions in which this node has stored records while another owner was unreachable. If this
/// node's log is damaged later, that owner's log is no substitute for it (docs/design/storage.md).
struct MissedWrites {
    private(set) var partitions: [NodeID: PartitionSet] = [:]
    /// The other partitions of each unreachable owner, with their digests when it was last reachable.
    private var digests: [NodeID: [(partition: Partition, digest: PartitionDigest)]] = [:]

    var records: [MetadataRecord] {
        partitions.sorted { $0.key < $1.key }.map { .missedWrites($0.value, by: $0.key) }
    }

    func owners(of partition: Partition) -> [NodeID] {
        partitions.filter { $0.value.contains(partition) }.keys.sorted()
    }

    mutating func restore(_ missed: PartitionSet, by member: NodeID) {
        partitions[member] = missed.isEmpty ? nil : missed
    }

    /// Watches these partitions of an unreachable owner, and no others.
    mutating func watch(_ shared: [Partition], of member: NodeID, in store: borrowing RecordStore) {
        let missed = partitions[member] ?? PartitionSet()
        let earlier = Dictionary(
            uniqueKeysWithValues: (digests[member] ?? []).map { ($0.partition, $0.digest) })
        var watched: [(partition: Partition, digest: PartitionDigest)] = []
        for partition in shared where !missed.contains(partition) {
            watched.append((partition, earlier[partition] ?? store.digest(of: partition)))
        }
        digests[member] = watched.isEmpty ? nil : watched
    }

    /// Notes the watched partitions that have changed. Returns the records to log.
    mutating func update(from store: borrowing RecordStore) -> [MetadataRecord] {
        guard !digests.isEmpty else { return [] }
        var changes: [MetadataRecord] = []
        for member in digests.keys.sorted() {
            var missed = partitions[member] ?? PartitionSet()
            let before = missed
            for (partition, digest) in digests[member] ?? []
            where store.digest(of: partition) != digest {
                missed.insert(partition)
            }
            guard missed != before else { continue }
            partitions[member] = missed
            digests[member]?.removeAll { missed.contains($0.partition) }
            changes.append(.missedWrites(missed, by: member))
        }
        return changes
    }

    /// Forgets all members but these. Returns the records to log.
    mutating func keep(only members: [NodeID]) -> [MetadataRecord] {
        let returned = partitions.keys.filter { !members.contains($0) }.sorted()
        for member in returned { partitions[member] = nil }
        digests = digests.filter { members.contains($0.key) }
        return returned.map { .missedWrites(PartitionSet(), by: $0) }
    }
}
