import CLinux
import GrepvineDistCore

/// The hash index from keys to record addresses: extendible hashing with one directory of pages per
/// partition.
///
/// A page is an array of cache lines with eight slots each, probed linearly from line to line. A
/// slot holds a 16-bit fingerprint, a 2-bit frequency and a `RecordAddress`. A full page grows
/// up to `pageLines` and then splits on the next hash bit, so an insertion costs at most one page
/// and a copy of one partition's directory, regardless of the key count. Pages are never merged; a
/// partition's pages are rebuilt when most of its keys have been removed.
///
/// `@unchecked Sendable`: the index is the sole owner of its memory and is noncopyable.
struct KeyIndex: ~Copyable, @unchecked Sendable {
    /// The number of slots in use.
    private(set) var count = 0
    private(set) var bytes = 0

    let tables: UnsafeMutablePointer<PartitionKeyIndex>
    let pageLines: Int
    private var slotCache = IndexSlotCache()
    private let seed: UInt64
    private let hashMask: UInt64

    init(_ configuration: StoreConfiguration) {
        tables = .allocate(capacity: Partition.count)
        tables.initialize(repeating: PartitionKeyIndex(), count: Partition.count)
        pageLines = configuration.pageLines
        seed = configuration.seed
        hashMask = configuration.hashMask | ~0 << 54
        bytes = Self.emptyBytes
    }

    deinit {
        for number in 0..<Partition.count { tables[number].free() }
        tables.deallocate()
    }

    private static let emptyBytes = Partition.count * MemoryLayout<PartitionKeyIndex>.stride

    /// The bytes used by pages and directories, excluding the fixed per-partition overhead.
    var pageBytes: Int { bytes - Self.emptyBytes }

    func hash(of key: UnsafeRawBufferPointer, _ partition: Partition) -> KeyHash {
        KeyHash(bits: KeyHash(key.bytes, partition: partition, seed: seed).bits & hashMask)
    }

    func hash(of record: RecordView) -> KeyHash { hash(of: record.key, record.partition) }

    /// Returns the page for a hash. An empty page has no slots.
    @inline(__always)
    func page(_ hash: KeyHash) -> IndexPage {
        let table = tables[hash.tableNumber]
        guard let pages = table.pages else { return IndexPage() }
        return pages[hash.directoryIndex(depth: table.depth)]
    }

    @inline(__always)
    func prefetchDirectory(_ hash: KeyHash) {
        let table = tables[hash.tableNumber]
        guard let pages = table.pages else { return }
        grepvine_prefetch(pages + hash.directoryIndex(depth: table.depth))
    }

    @inline(__always)
    func prefetch(_ hash: KeyHash) {
        let page = page(hash)
        guard let slots = page.slots else { return }
        let line = slots + page.homeLine(hash.fingerprint) * IndexPage.lineSlots
        grepvine_prefetch(line)
        // Prefetch the next cache line of slots too: index pages are kept nearly full, so many keys
        // have overflowed into it.
        grepvine_prefetch(line + IndexPage.lineSlots)
    }

    /// Returns the address in the first slot whose fingerprint matches, which is almost always the
    /// key's record. No record is read. The slot is cached for the lookup that follows.
    @inline(__always)
    func likelyAddress(_ hash: KeyHash) -> RecordAddress? {
        guard let slot = firstSlot(of: hash, where: { _ in true }) else { return nil }
        slotCache[hash] = slot
        return RecordAddress(slot: slot.pointee)
    }

    /// Returns the slot of a key. The pointer is valid until the next insertion or removal.
    @inline(__always)
    func slot(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, _ bases: SegmentBaseAddresses
    ) -> UnsafeMutablePointer<UInt64>? {
        if let slot = slotCache[hash], bases.record(RecordAddress(slot: slot.pointee)).hasKey(key) {
            return slot
        }
        return firstSlot(of: hash) { bases.record($0).hasKey(key) }
    }

    /// Returns the slot that points at `address`, without reading any record.
    func slot(at address: RecordAddress, _ hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        firstSlot(of: hash) { $0.bits == address.bits }
    }

    /// Probes the slots with the hash's fingerprint and returns the first whose address satisfies
    /// `isMatch`.
    @inline(__always)
    func firstSlot(
        of hash: KeyHash, where isMatch: (RecordAddress) -> Bool
    ) -> UnsafeMutablePointer<UInt64>? {
        let page = page(hash)
        guard let slots = page.slots else { return nil }
        var line = page.homeLine(hash.fingerprint)
        for _ in 0..<Int(page.lines) {
            let start = slots + line * IndexPage.lineSlots
            // Compare all eight slots at once: a branch per slot would be mispredicted for almost
            // every key.
            var matches = grepvine_match_slots(start, UInt16(hash.fingerprint))
            while matches != 0 {
                let slot = start + matches.trailingZeroBitCount
                if slot.pointee != 0, isMatch(RecordAddress(slot: slot.pointee)) { return slot }
                matches &= matches &- 1
            }
            if start[IndexPage.lineSlots - 1] == 0 { return nil }
            line = line + 1 == Int(page.lines) ? 0 : line + 1
        }
        return nil
    }

    /// Preallocates pages for the expected number of keys, to avoid growing and splitting them.
    mutating func reserve(_ keys: Int) {
        let keysPerPartition = keys / Partition.count
        for number in 0..<Partition.count where keysPerPartition > 0 {
            let table = tables + number
            bytes += table.pointee.reserve(keysPerPartition, pageLines)
        }
    }

    /// Inserts a key that is not yet in the index.
    mutating func insert(_ hash: KeyHash, _ address: RecordAddress, _ bases: SegmentBaseAddresses) {
        insert(hash, hash.fingerprint << 48 | address.bits, bases)
    }

    /// Inserts an already encoded slot value for a key that is not yet in the index.
    mutating func insert(_ hash: KeyHash, _ slot: UInt64, _ bases: SegmentBaseAddresses) {
        let table = tables + hash.tableNumber
        slotCache.removeAll()
        bytes += ensureCapacity(in: table, hash, bases)
        let page = table.pointee.canonicalPage(hash)
        page.pointee.insert(slot)
        page.pointee.count += 1
        table.pointee.count += 1
        count += 1
    }

    /// Removes a slot that was found by a lookup with the same hash.
    mutating func remove(_ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash) {
        let table = tables + hash.tableNumber
        let page = table.pointee.canonicalPage(hash)
        slotCache.removeAll()
        page.pointee.remove(slot)
        page.pointee.count -= 1
        table.pointee.count -= 1
        count -= 1
    }

    /// Frees a partition's pages. `bytes` must be their current size.
    mutating func freePages(_ table: UnsafeMutablePointer<PartitionKeyIndex>, _ bytes: Int) {
        count -= table.pointee.count
        self.bytes -= bytes
        slotCache.removeAll()
        table.pointee.free()
    }

    mutating func removeAll() {
        for table in tables..<tables + Partition.count { table.pointee.free() }
        slotCache.removeAll()
        count = 0
        bytes = Self.emptyBytes
    }

    /// Points a slot at a new record address, keeping its fingerprint and frequency.
    @inline(__always)
    static func move(_ slot: UnsafeMutablePointer<UInt64>, to address: RecordAddress) {
        slot.pointee = slot.pointee & ~RecordAddress.mask | address.bits
    }
}

extension UnsafeMutablePointer<UInt64> {
    /// The count of recent reads in a slot of the key index, which the eviction scan lowers.
    @inline(__always)
    var frequency: Int {
        get { Int(pointee >> 46 & 3) }
        nonmutating set { pointee = pointee & ~(3 << 46) | UInt64(newValue) << 46 }
    }

    @inline(__always)
    func countRead() { if frequency < 3 { pointee += 1 << 46 } }

    /// Lets the record survive the next eviction scan.
    @inline(__always)
    func markAsRead() { if frequency == 0 { frequency = 1 } }
}

extension SegmentBaseAddresses {
    /// Prefetches a record's header and a short key, which may span two cache lines.
    @inline(__always)
    func prefetchHeader(at address: RecordAddress) {
        grepvine_prefetch(pointer(address))
        grepvine_prefetch(pointer(address) + 48)
    }
}

extension KeyHash {
    /// The low 16 bits of the hash. The directory uses the high bits.
    @inline(__always)
    var fingerprint: UInt64 { bits & 0xffff }

    @inline(__always)
    var tableNumber: Int { Int(bits >> 54) }

    /// Returns the index of this hash in a directory with 2^depth entries.
    @inline(__always)
    func directoryIndex(depth: Int) -> Int { Int((bits & (1 << 54 - 1)) >> UInt64(54 - depth)) }

    /// The maximum directory depth: the hash bits not used by the partition number and the
    /// fingerprint.
    static let maxDepth = 54 - 16
}

extension KeyIndex {
    /// Returns the page that covers the hash `bits`, and the first hash after that page (nil at the
    /// end of the hash space).
    func pageRange(at bits: UInt64) -> (page: IndexPage, next: UInt64?) {
        let page = page(KeyHash(bits: bits))
        let span: UInt64 = 1 << (54 - UInt64(page.depth))
        let next = (bits & ~(span - 1)) &+ span
        return (page, next == 0 ? nil : next)
    }

    /// Visits the address of every record whose slot matches the hash's fingerprint.
    func forEachCandidate(for hash: KeyHash, _ visit: (RecordAddress) -> Void) {
        _ = firstSlot(of: hash) { address in
            visit(address)
            return false
        }
    }

    /// Visits every occupied slot of a partition. The visitor must not modify the index.
    ///
    /// - Parameter bases: If given, records are prefetched for a visitor that reads them.
    func forEachSlot(
        in partition: Partition, prefetchingFrom bases: SegmentBaseAddresses? = nil,
        _ visit: (UnsafeMutablePointer<UInt64>) -> Void
    ) {
        let first = UInt64(partition.number) << 54
        var position: UInt64? = first
        while let start = position, start >> 54 == UInt64(partition.number) {
            let (page, next) = pageRange(at: start)
            if let bases { page.prefetchRecords(bases) }
            if let slots = page.slots {
                for number in 0..<page.slotCount where slots[number] != 0 { visit(slots + number) }
            }
            position = next
        }
    }
}
