package import GrepvineDistCore

/// The witnesses in a store (rule E3), and the calls by which a node drives the `Demoter`.
extension RecordStore {
    package var hasWitnesses: Bool { counters.totals.witnesses > 0 }

    package func hasWitnesses(in partition: Partition) -> Bool { counters[partition].witnesses > 0 }

    package var partitionsWithWitnesses: PartitionSet {
        hasWitnesses ? PartitionSet(Partition.all.filter { hasWitnesses(in: $0) }) : PartitionSet()
    }

    package func hasWitness(of key: GrepvineKey, _ version: GrepvineVersion) -> Bool {
        find(key).map { $0.isWitness && $0.version == version } ?? false
    }

    /// Returns the key's record if it is a witness. Costs no lookup in a partition without any.
    @inline(__always)
    package func witness(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> RecordView? {
        guard hasWitnesses, hasWitnesses(in: hash.partition) else { return nil }
        return find(key, hash).flatMap { $0.isWitness ? $0 : nil }
    }

    /// Whether the key is read so often that every owner should have its value.
    package func isPopular(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Bool {
        index.slot(of: key, hash, segments.bases)?.isPopular ?? false
    }

    /// The number of segments that the store has sealed.
    package var sealCount: UInt64 { segments.sealCount }

    /// Appends the witness of a stored value that an owner other than its holder would demote.
    /// Returns false for any other record.
    package func appendWitness(of record: RecordView, to output: inout [UInt8]) -> Bool {
        guard record.mayBecomeWitness(minLength: configuration.minWitnessLength),
            !isPopular(record.key, hash(of: record)),
            let witness = Demoter.makeWitness(of: record, in: self)
        else { return false }
        let offset = output.count
        output.append(contentsOf: repeatElement(0, count: record.witnessSize))
        output.withUnsafeMutableBytes {
            record.write(witness, at: $0.baseAddress.unsafelyUnwrapped + offset)
        }
        return true
    }

    /// Returns a copy of the stored value under the version of a newer witness of the same bytes.
    /// Other owners write such a witness when they fence the key without its holder (rule E6).
    @inline(never)
    func storedValue(rewrittenBy rewrite: RecordView, _ hash: KeyHash) -> Record? {
        guard let stored = find(rewrite.key, hash), stored.version < rewrite.version,
            !stored.isTombstone, !stored.isWitness, stored.valueLength == rewrite.valueLength,
            let value = original(of: stored)?.value, Witness(of: value.bytes) == rewrite.witness
        else { return nil }
        return Record(
            key: GrepvineKey(Array(rewrite.key)), version: rewrite.version, expiry: rewrite.expiry,
            contentType: rewrite.contentType, value: Array(value), stamp: rewrite.stamp)
    }

    /// The partitions whose values another owner holds.
    package var demotablePartitions: PartitionSet { demoter.partitions }

    /// Lets the store demote the values that it had in these partitions at the mark, and no others.
    package mutating func allowDemotion(in partitions: PartitionSet, upTo mark: DemotionMark) {
        demoter.allow(in: partitions, upTo: mark, in: &self)
    }

    /// Ends demotion in all other partitions.
    package mutating func restrictDemotion(to partitions: PartitionSet) {
        demoter.restrict(to: partitions)
    }

    /// Evicts a witness whose value no owner has, and notifies the other owners.
    package mutating func evictWitness(_ key: GrepvineKey, _ version: GrepvineVersion) -> Bool {
        guard hasWitness(of: key, version) else { return false }
        key.bytes.withUnsafeBytes { evictor.notices.queueForOwners($0, version) }
        evictor.evict(key, in: &self)
        return true
    }
}
