import CLinux
package import GrepvineDistCore

/// Software prefetching that hides memory latency for a batch of keys. A lookup makes four
/// dependent loads: the partition's index, its directory entry, a line of slots and the record.
extension RecordStore {
    /// A key that is about to be accessed, and the kind of access.
    package struct Prefetch {
        /// The kind of access: reading the version, reading the value, or replacing the record.
        package enum Use { case version, value, write }

        package let hash: KeyHash
        let use: Use

        package init(_ hash: KeyHash, for use: Use) {
            self.hash = hash
            self.use = use
        }
    }

    /// Prefetches everything that a short batch will access.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>) { prefetch { _ in batch } }

    /// Prefetches a batch of any length as it is processed; call this before each item. A lookup
    /// makes four dependent memory loads, and each is prefetched eight items ahead of the load that
    /// depends on it.
    package func prefetch(_ batch: UnsafeBufferPointer<Prefetch>, before position: Int) {
        let group = 8
        guard position % group == 0 else { return }
        prefetch { groupsAhead in
            let start = min(position + groupsAhead * group, batch.count)
            return batch.extracting((position == 0 ? 0 : start)..<min(start + group, batch.count))
        }
    }

    /// Prefetches the four dependent loads of a key lookup, one per stage: the partition's index,
    /// its directory entry, the slots and the record.
    ///
    /// - Parameter items: Returns the items for a stage, numbered from 4 (first) down to 1 (last).
    @inline(__always)
    private func prefetch(_ items: (Int) -> UnsafeBufferPointer<Prefetch>) {
        for item in items(4) { grepvine_prefetch(table.index.tables + item.hash.tableNumber) }
        for item in items(3) { table.index.prefetchDirectory(item.hash) }
        for item in items(2) { table.index.prefetch(item.hash) }
        for item in items(1) {
            if item.use == .write { table.counters.prefetchDigest(item.hash) }
            guard let found = table.index.likelyAddress(item.hash) else { continue }
            table.segments.bases.prefetchHeader(at: found)
            guard item.use != .version else { continue }
            if item.use == .write { table.segments.prefetchDeadBit(of: found) }
            // Unlike a copy, decompression waits for one cache line after the other.
            let lines: Int = item.use == .write ? 1 : savedBytes > 0 ? 4 : 2
            for line in 0..<lines {
                grepvine_prefetch(table.segments.bases.pointer(found) + 111 + 64 * line)
            }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Starts to load the cache line at `offset`. An offset outside the buffer is harmless.
    @inline(__always)
    package func prefetch(at offset: Int) {
        if let baseAddress { grepvine_prefetch(baseAddress + offset) }
    }
}
