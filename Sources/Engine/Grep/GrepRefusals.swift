import GrepvineDistCore

/// The requested partitions that a replica declined to search, grouped by reason.
struct GrepRefusals: Equatable {
    /// Partitions that the node does not own in its topology, or is still recovering.
    var foreign = PartitionSet()
    /// Partitions in which the replica lacks a version that the query requires (G4), or may have
    /// missed writes.
    var behind = PartitionSet()
    /// Keys with a required version for which the replica has no record at all. If no owner has a
    /// record, the key counts as deleted.
    var lacking: [Key] = []

    var isEmpty: Bool { foreign.isEmpty && behind.isEmpty }

    /// All skipped partitions.
    var partitions: PartitionSet {
        var partitions = foreign
        partitions.formUnion(behind)
        return partitions
    }
}

extension GrepRefusals {
    func write(to body: inout ByteWriter) {
        foreign.write(to: &body)
        behind.write(to: &body)
        body.write(UInt16(lacking.count))
        for key in lacking { body.write(medium: key.bytes) }
    }

    init?(reading reader: inout ByteReader) {
        guard let foreign = PartitionSet(reading: &reader),
            let behind = PartitionSet(reading: &reader), let count = reader.readUInt16(),
            count <= GrepQuery.mostSeen
        else { return nil }
        for _ in 0..<count {
            guard let key = reader.readMedium() else { return nil }
            lacking.append(Key(Array(key)))
        }
        (self.foreign, self.behind) = (foreign, behind)
    }
}
