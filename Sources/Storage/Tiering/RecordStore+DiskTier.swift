package import GrepvineDistCore

/// The calls by which a node reads values that may be on disk, and drives the `DiskTier`.
extension RecordStore {
    /// Returns the record of a key for a caller that will read its value. It is verified if it was
    /// spilled, and decompressed. If it is corrupt, it is removed and the result is nil.
    package mutating func load(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard let record = access(key, hash) else { return nil }
        if let original = original(of: record) { return original }
        if let slot = table.slot(of: key, hash) {
            diskTier.dropCorrupt(RecordAddress(slot: slot.pointee), hash, in: &table)
        }
        return nil
    }

    /// Verifies the record of a key that a reader reported as corrupt, and removes it if it is.
    package mutating func dropCorrupt(_ key: GrepvineKey) {
        key.bytes.withUnsafeBytes { _ = load($0, hash(of: $0, partition: Partition(of: key))) }
    }

    /// Loads the valid records of a corrupt segment on disk into memory, and drops the others.
    package mutating func salvage(serial: UInt64) {
        let number = table.segments.states.firstIndex { $0.isCold && $0.serial == serial }
        if let number { _ = diskTier.salvage(number, in: &table, under: pressure) }
    }

    package var hasCorruptRecords: Bool { diskTier.hasCorruptRecords }

    /// Returns the partition of each record that was found corrupt on disk and removed since the
    /// last call.
    package mutating func takeCorruptPartitions() -> [Partition] {
        diskTier.takeCorruptPartitions()
    }

    /// Under `s3fifo`, returns the values that are only on disk to memory, or evicts them if they do
    /// not fit.
    package mutating func reclaimSpilledValues() {
        guard diskTier.reclaimValues(in: table, under: pressure) else { return }
        for partition in Partition.all {
            for (key, version) in diskTier.evictableValues(of: partition, in: table) {
                key.withUnsafeBytes { key in
                    _ = evictRecord(of: key, hash(of: key, partition: partition), upTo: version)
                }
            }
        }
    }
}
