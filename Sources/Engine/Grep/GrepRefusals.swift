import GrepvineDistCore

/// The partitions that an owner was asked for and does not search, and why.
struct GrepRefusals: Equatable {
    /// Partitions that the node does not own at its epoch, or is still recovering.
    var foreign = PartitionSet()
    /// Partitions where the owner lacks versions the query names (G4), or may have missed writes.
    var behind = PartitionSet()
    /// The named keys among those of which it holds nothing at all: when no owner does, the key is
    /// gone.
    var lacking: [Key] = []

    var isEmpty: Bool { foreign.isEmpty && behind.isEmpty }

    /// All that is refused.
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
