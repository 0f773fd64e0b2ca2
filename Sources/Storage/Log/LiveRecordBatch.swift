import CLinux
import GrepvineDistCore

/// A batch of live records from one segment, with their addresses and key hashes, to be compacted,
/// evicted or spilled.
struct LiveRecordBatch {
    fileprivate static let capacity = 32
    /// The number of bytes scanned and prefetched before any of their records is moved.
    fileprivate static let maxBytes = 4 << 10
    /// How many bytes ahead of the scan to prefetch, including across page boundaries.
    fileprivate static let prefetchDistance = 1 << 10

    private(set) var count = 0
    /// The offset just past the last record scanned.
    fileprivate(set) var end: Int
    private var records = InlineArray<32, (from: RecordAddress, hash: KeyHash)>(
        repeating: (RecordAddress(slot: 0), KeyHash(bits: 0)))

    init(start: Int) { end = start }

    @inline(__always)
    fileprivate mutating func append(_ from: RecordAddress, _ hash: KeyHash) {
        records[count] = (from, hash)
        count += 1
    }

    /// The getter is mutating because the compiler would otherwise copy the entire group on each
    /// access.
    subscript(number: Int) -> (from: RecordAddress, hash: KeyHash) {
        @inline(__always) mutating get { records[number] }
    }
}

extension RecordTable {
    /// Collects the next few live records of a segment and prefetches their index entries in
    /// stages.
    @inline(__always)
    func group(in number: Int, from start: Int) -> LiveRecordBatch {
        let tail = segments.states[number].tail
        var group = LiveRecordBatch(start: start)
        while group.end < tail, group.end - start < LiveRecordBatch.maxBytes,
            group.count < LiveRecordBatch.capacity
        {
            let from = RecordAddress(segment: number, offset: group.end)
            let record = segments.bases.record(from)
            grepvine_prefetch(record.start + LiveRecordBatch.prefetchDistance)
            if !segments.states[number].dead.contains(group.end) {
                let hash = index.hash(of: record)
                index.prefetchDirectory(hash)
                group.append(from, hash)
            }
            group.end += record.footprint
        }
        for number in 0..<group.count { index.prefetch(group[number].hash) }
        return group
    }
}
