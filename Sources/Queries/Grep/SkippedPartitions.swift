import GrepvineDistCore

/// The requested partitions that a replica declined to search, grouped by reason.
struct SkippedPartitions: Equatable, WireStruct {
    static let layout = WireLayout(Self.init, \.unavailable, \.stale, \.missingKeys)

    /// Partitions of which the node is not an established owner, that it is still recovering, or
    /// that were assigned in an epoch with other owners (rule M1).
    var unavailable = PartitionSet()
    /// Partitions in which the replica lacks a version that the query requires (rule G4), may
    /// have missed writes, or lacks a chunk of a collection that the query covers.
    var stale = PartitionSet()
    /// Keys that the query requires at a minimum version, but of which the replica has no record at
    /// all. If no owner has a record, the key counts as deleted.
    var missingKeys: [GrepvineKey] = []

    var isEmpty: Bool { unavailable.isEmpty && stale.isEmpty }

    /// The partitions that are skipped for any reason.
    var partitions: PartitionSet {
        var partitions = unavailable
        partitions.formUnion(stale)
        return partitions
    }

    mutating func formUnion(_ other: SkippedPartitions) {
        unavailable.formUnion(other.unavailable)
        stale.formUnion(other.stale)
        missingKeys += other.missingKeys
    }

    var isValid: Bool { missingKeys.count <= GrepQuery.maxKeyVersions }
}
