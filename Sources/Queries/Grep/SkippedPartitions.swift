import GrepvineDistCore

/// The requested partitions that a replica declined to search, grouped by reason.
struct SkippedPartitions: Equatable {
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

    /// All skipped partitions.
    var partitions: PartitionSet {
        var partitions = unavailable
        partitions.formUnion(stale)
        return partitions
    }
}

extension SkippedPartitions {
    func write(to body: inout ByteWriter) {
        unavailable.write(to: &body)
        stale.write(to: &body)
        body.write(UInt16(missingKeys.count))
        for key in missingKeys { body.write(uint16Prefixed: key.bytes) }
    }

    init?(reading reader: inout ByteReader) {
        guard let unavailable = PartitionSet(reading: &reader),
            let stale = PartitionSet(reading: &reader), let count = reader.readUInt16(),
            count <= GrepQuery.maxKeyVersions
        else { return nil }
        for _ in 0..<count {
            guard let key = reader.readUInt16Prefixed() else { return nil }
            missingKeys.append(GrepvineKey(Array(key)))
        }
        (self.unavailable, self.stale) = (unavailable, stale)
    }
}
