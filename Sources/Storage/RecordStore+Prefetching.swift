import CLinux
package import GrepvineDistCore

/// Hides the latency of memory from a batch of keys. A look-up reads four things, each of which
/// tells where the next one is: the partition's table, its directory, a line of slots, the record.
extension RecordStore {
    /// A key that will be needed soon.
    package struct Prefetch {
        /// What will be done with the record: its version or its value read, or all replaced.
        package enum Use { case version, value, write }

        package let hash: KeyHash
        let use: Use

        package init(_ hash: KeyHash, for use: Use) {
            self.hash = hash
            self.use = use
        }
    }

    /// Fetches all that a short batch will need.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>) { prefetch { _ in batch } }

    /// Fetches a batch of any length while it is worked on: call it before each item is needed.
    /// Each of the four steps runs one group of items ahead of the next.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>, before position: Int) {
        let group = 8
        guard position % group == 0 else { return }
        prefetch { groupsAhead in
            let start = min(position + groupsAhead * group, batch.count)
            return batch.extracting((position == 0 ? 0 : start)..<min(start + group, batch.count))
        }
    }

    /// - Parameter items: for whom to take a step; the first step is 4, the last one 1.
    @inline(__always)
    private func prefetch(_ items: (Int) -> UnsafeBufferPointer<Prefetch>) {
        for item in items(4) { grepvine_prefetch(index.tables + item.hash.tableNumber) }
        for item in items(3) { index.prefetchDirectory(item.hash) }
        for item in items(2) { index.prefetch(item.hash) }
        for item in items(1) {
            if item.use == .write { prefetchDigest(item.hash) }
            guard let found = index.guess(item.hash) else { continue }
            segments.bases.prefetchHead(at: found)
            if item.use != .version { grepvine_prefetch(segments.bases.pointer(found) + 111) }
            if item.use == .write { segments.prefetchDeath(of: found) }
        }
    }

    /// A digest may lie across two cache lines.
    @inline(__always)
    private func prefetchDigest(_ hash: KeyHash) {
        let digest = UnsafeRawPointer(partitions + hash.tableNumber)
        grepvine_prefetch(digest)
        grepvine_prefetch(digest + MemoryLayout<PartitionDigest>.size - 1)
    }
}
