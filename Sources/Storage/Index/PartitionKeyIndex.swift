import CLinux
import GrepvineDistCore

/// One partition's part of the key index: an extendible hashing directory with 2^depth entries,
/// allocated with the first key.
struct PartitionKeyIndex {
    var pages: UnsafeMutablePointer<IndexPage>?
    var depth = 0
    var count = 0

    /// Allocates pages for the given number of keys, unless pages already exist. Returns the bytes
    /// allocated.
    mutating func reserve(_ keys: Int, _ pageLines: Int) -> Int {
        guard pages == nil else { return 0 }
        while IndexPage.lines(for: keys >> depth) > pageLines { depth += 1 }
        let pages = UnsafeMutablePointer<IndexPage>.allocate(capacity: 1 << depth)
        for index in 0..<1 << depth {
            let page = IndexPage(lines: IndexPage.lines(for: keys >> depth), depth: depth)
            (pages + index).initialize(to: page)
        }
        self.pages = pages
        return bytes
    }

    /// Frees the pages and the directory.
    mutating func free() {
        guard let pages else { return }
        var index = 0
        while index < 1 << depth {
            pages[index].free()
            index += run(of: pages[index])
        }
        pages.deallocate()
        self = PartitionKeyIndex()
    }

    /// The memory used by the directory and its pages, in bytes.
    var bytes: Int {
        guard let pages else { return 0 }
        var bytes = MemoryLayout<IndexPage>.stride << depth
        var index = 0
        while index < 1 << depth {
            bytes += pages[index].bytes
            index += run(of: pages[index])
        }
        return bytes
    }

    /// Returns the number of consecutive directory entries that refer to `page`.
    func run(of page: IndexPage) -> Int { 1 << (depth - Int(page.depth)) }

    /// Returns the first directory entry of the page for a hash, which is the entry that holds the
    /// page's key count.
    @inline(__always)
    func canonicalPage(_ hash: KeyHash) -> UnsafeMutablePointer<IndexPage> {
        guard let pages else { preconditionFailure("partition index has no pages") }
        let index = hash.directoryIndex(depth: depth)
        return pages + (index & ~(run(of: pages[index]) - 1))
    }

    /// Whether the directory may double. Its size is bounded by the key count, even if many hashes
    /// collide.
    var canDouble: Bool { depth < KeyHash.maxDepth && 8 << depth <= count }

    /// Doubles the directory and returns the number of bytes added.
    mutating func doubleDirectory() -> Int {
        guard let pages else { preconditionFailure("partition index has no pages") }
        let size = 1 << depth
        let doubled = UnsafeMutablePointer<IndexPage>.allocate(capacity: 2 * size)
        for index in 0..<size {
            (doubled + 2 * index).initialize(repeating: pages[index], count: 2)
        }
        pages.deallocate()
        self.pages = doubled
        depth += 1
        return size * MemoryLayout<IndexPage>.stride
    }
}

extension KeyIndex {
    /// Rebuilds a partition's pages if most of their slots are unused after removals.
    mutating func shrink(_ partition: Partition, _ bases: SegmentBaseAddresses) {
        let table = tables + Int(partition.number)
        let bytes = table.pointee.bytes
        let count = table.pointee.count
        guard count == 0 || bytes > 1024 && count * 64 < bytes else { return }
        var slots: [UInt64] = []
        slots.reserveCapacity(count)
        forEachSlot(in: partition) { slots.append($0.pointee) }
        rebuild(partition, from: slots, bases)
    }

    /// Replaces a partition's pages by new ones that hold only these slots.
    mutating func rebuild(
        _ partition: Partition, from slots: [UInt64], _ bases: SegmentBaseAddresses
    ) {
        let table = tables + Int(partition.number)
        freePages(table, table.pointee.bytes)
        for slot in slots {
            insert(hash(of: bases.record(RecordAddress(slot: slot))), slot, bases)
        }
    }

    /// Grows or splits pages until one more key with this hash fits. Returns the number of bytes
    /// added to the index.
    func ensureCapacity(
        in table: UnsafeMutablePointer<PartitionKeyIndex>, _ hash: KeyHash,
        _ bases: SegmentBaseAddresses
    ) -> Int {
        var grown = 0
        if table.pointee.pages == nil {
            table.pointee.pages = .allocate(capacity: 1)
            table.pointee.pages?.initialize(to: IndexPage())
            grown += MemoryLayout<IndexPage>.stride
        }
        while true {
            let page = table.pointee.canonicalPage(hash)
            guard page.pointee.isFull else { return grown }
            if page.pointee.lines < pageLines {
                grown += grow(page, in: table.pointee, limit: pageLines)
            } else if Int(page.pointee.depth) < table.pointee.depth {
                grown += split(page, in: table.pointee, bases)
            } else if table.pointee.canDouble {
                grown += table.pointee.doubleDirectory()
            } else {
                grown += grow(page, in: table.pointee, limit: IndexPage.maxLines)
            }
        }
    }

    private func grow(
        _ page: UnsafeMutablePointer<IndexPage>, in table: PartitionKeyIndex, limit: Int
    ) -> Int {
        let old = page.pointee
        let lines = min(limit, max(Int(old.lines) + 1, IndexPage.lines(for: Int(old.count) + 1)))
        precondition(
            lines > old.lines,
            "index page overflow: too many keys of one partition have colliding hashes")
        var new = IndexPage(lines: lines, depth: Int(old.depth))
        for slot in UnsafeBufferPointer(start: old.slots, count: old.slotCount) where slot != 0 {
            new.insert(slot)
        }
        new.count = old.count
        page.update(repeating: new, count: table.run(of: old))
        old.free()
        return new.bytes - old.bytes
    }

    /// Splits a page on the next bit of its keys' hashes. Slots do not store that bit, so the
    /// records are prefetched together and their keys rehashed.
    private func split(
        _ page: UnsafeMutablePointer<IndexPage>, in table: PartitionKeyIndex,
        _ bases: SegmentBaseAddresses
    ) -> Int {
        let old = page.pointee
        guard let slots = old.slots else {
            preconditionFailure("cannot split an index page without slots")
        }
        for index in 0..<old.slotCount where slots[index] != 0 {
            grepvine_prefetch(bases.pointer(RecordAddress(slot: slots[index])))
        }
        let half = table.run(of: old) / 2
        var new = (IndexPage(), IndexPage())
        withUnsafeTemporaryAllocation(of: Bool.self, capacity: old.slotCount) { upper in
            var counts = (0, 0)
            for index in 0..<old.slotCount where slots[index] != 0 {
                let record = bases.record(RecordAddress(slot: slots[index]))
                let isUpper = self.hash(of: record).bits >> UInt64(53 - old.depth) & 1 == 1
                upper.initializeElement(at: index, to: isUpper)
                if isUpper { counts.1 += 1 } else { counts.0 += 1 }
            }
            let depth = Int(old.depth) + 1
            new.0 = IndexPage(lines: lines(counts.0), depth: depth)
            new.1 = IndexPage(lines: lines(counts.1), depth: depth)
            for index in 0..<old.slotCount where slots[index] != 0 {
                if upper[index] { new.1.insert(slots[index]) } else { new.0.insert(slots[index]) }
            }
            new.0.count = UInt32(counts.0)
            new.1.count = UInt32(counts.1)
        }
        page.update(repeating: new.0, count: half)
        (page + half).update(repeating: new.1, count: half)
        old.free()
        return new.0.bytes + new.1.bytes - old.bytes
    }

    /// Returns the number of eight-slot cache lines for one half of a split index page. It exceeds
    /// the usual maximum, `pageLines`, only if the `count` keys would not fit otherwise.
    private func lines(_ count: Int) -> Int {
        max(min(pageLines, IndexPage.lines(for: count)), (count + 6) / 7)
    }
}
