package import GrepvineDistCore

/// The records of a few partitions, or of a part of a large one, for a search that cannot keep a
/// snapshot of the whole store (docs/design/grep.md).
package struct StoreSlice {
    package let segments: [SegmentSnapshot]
    /// The number of partitions that it covers, of which the only one may be covered in part.
    package let partitionCount: Int
    /// The memory that the slice takes; 0 if `segments` are those of the store.
    package let copiedBytes: Int
    /// The bucket with which the next slice continues the partition; 0 if none is left.
    package var nextBucket = 0

    /// The number of buckets into which the hash of their keys divides a partition's documents.
    fileprivate static let bucketCount = 4096
    /// The memory that the snapshot and the scan of a single record on disk take at most.
    fileprivate static let bytesPerColdRecord = 2 << 10
}

extension RecordStore {
    /// Returns a slice that begins with the first of `partitions`, and has about `maxBytes`. Its
    /// records are copied, so it keeps no segment in memory. Only a partition with a very large
    /// document gets an ordinary snapshot.
    ///
    /// - Parameter firstBucket: The `nextBucket` of the previous slice.
    /// - Returns: Nil if the rest of a divided partition cannot be copied.
    package func slice(of partitions: ArraySlice<Partition>, from firstBucket: Int, maxBytes: Int)
        -> StoreSlice?
    {
        var records: [RecordView] = []
        var size = 0
        var count = 0
        for partition in partitions where size < maxBytes {
            let before = (count: records.count, size: size)
            var stubs: [RecordView] = []
            forEachRecord(in: partition) { indexed in
                guard !indexed.isTombstone else { return }
                if let record = fullRecordInMemory(of: indexed) {
                    records.append(record)
                    size += record.size
                } else {
                    stubs.append(indexed)
                }
            }
            guard size > 4 * maxBytes || firstBucket > 0 else {
                count += 1
                continue
            }
            guard count > 0 else {
                let part = part(of: records + stubs, from: firstBucket, maxBytes: maxBytes)
                return part ?? (firstBucket == 0 ? uncopiedSlice(partitionCount: 1) : nil)
            }
            records.removeLast(records.count - before.count)
            size = before.size
            break
        }
        guard let copy = copy(records, size: size) else {
            return uncopiedSlice(partitionCount: count)
        }
        // Spilled values are searched in their files, which take no memory.
        let cold = hasColdValues ? snapshot().filter(\.isCold) : []
        costlyInvariant(
            hasAllValues(of: partitions.prefix(count), in: cold + copy), rule: "G2",
            "a slice lacks a value of one of its partitions")
        return StoreSlice(segments: cold + copy, partitionCount: count, copiedBytes: size)
    }

    /// Returns nil if the record is only on disk. A segment stays in memory until its last record
    /// has a stub, so a stub does not imply that.
    private func fullRecordInMemory(of indexed: RecordView) -> RecordView? {
        guard indexed.isStub else { return indexed }
        return table.segments.states[indexed.coldAddress.segment].isCold ? nil : indexed.coldRecord
    }

    /// Whether each value of the partitions is in one of the snapshots. No file is read.
    private func hasAllValues(of partitions: ArraySlice<Partition>, in snapshots: [SegmentSnapshot])
        -> Bool
    {
        let serials = Set(snapshots.map(\.serial))
        var missing: Set<[UInt8]> = []
        for partition in partitions {
            forEachRecord(in: partition) { record in
                let isInFile =
                    record.isStub
                    && serials.contains(table.segments.states[record.coldAddress.segment].serial)
                if !record.isTombstone, !isInFile { missing.insert(Array(record.key)) }
            }
        }
        for snapshot in snapshots where !snapshot.isCold {
            snapshot.forEachRecord { record in
                missing.remove(Array(record.key))
                return true
            }
        }
        return missing.isEmpty
    }

    /// Copies the next buckets of a partition's records. Returns nil instead of beginning a
    /// partition with a bucket of more than 16 slices.
    ///
    /// A record can move between memory and disk from one part to the next, so the buckets divide
    /// the records on disk too. Each of those is searched in its file, as a snapshot of its own.
    private func part(of records: [RecordView], from first: Int, maxBytes: Int) -> StoreSlice? {
        let buckets = records.map { bucket(of: $0) }
        var sizes = [Int](repeating: 0, count: StoreSlice.bucketCount)
        for (record, bucket) in zip(records, buckets) {
            sizes[bucket] += record.isStub ? StoreSlice.bytesPerColdRecord : record.size
        }
        guard first > 0 || sizes.allSatisfy({ $0 <= 16 * maxBytes }) else { return nil }
        // Each part visits all records of the partition, so it is as large as a slice may be.
        var end = first
        var size = 0
        while end < sizes.count, size == 0 || sizes[end] == 0 || size + sizes[end] <= 4 * maxBytes {
            size += sizes[end]
            end += 1
        }
        let chosen = zip(records, buckets).filter { (first..<end).contains($1) }.map(\.0)
        let cold = chosen.filter(\.isStub).map { excerpt(of: $0) }
        let copiedBytes = size - cold.count * StoreSlice.bytesPerColdRecord
        return copy(chosen.filter { !$0.isStub }, size: copiedBytes).map {
            StoreSlice(
                segments: cold + $0, partitionCount: 1, copiedBytes: size,
                nextBucket: end % sizes.count)
        }
    }

    private func excerpt(of stub: RecordView) -> SegmentSnapshot {
        let state = table.segments.states[stub.coldAddress.segment]
        guard let segment = state.segment, state.isCold else {
            invariantFailure(rule: "D3", "the record at \(stub.coldAddress) is on disk")
        }
        return SegmentSnapshot(
            recordOf: stub, in: segment, serial: state.serial, table.dictionaries.all)
    }

    /// A chunk is in the bucket of its collection.
    private func bucket(of record: RecordView) -> Int {
        let key = record.key.bytes
        let start = record.contentType.isChunk ? InternalKey.collectionOffset(inChunk: key) : nil
        let name = key.extracting((start ?? 0)..<key.byteCount)
        return Int(FastHash.hash(name, secret: configuration.seed) % UInt64(StoreSlice.bucketCount))
    }

    /// Returns nil if there is no memory for the copy.
    private func copy(_ records: [RecordView], size: Int) -> [SegmentSnapshot]? {
        guard size > 0 else { return [] }
        return SegmentSnapshot(copying: records, size: size, table.dictionaries.all).map { [$0] }
    }

    private func uncopiedSlice(partitionCount: Int) -> StoreSlice {
        StoreSlice(segments: snapshot(), partitionCount: partitionCount, copiedBytes: 0)
    }
}
