import CLinux
import GrepvineDistCore

/// Finds records by key: extendible hashing, one directory of pages per partition.
///
/// A page is a run of cache lines of eight slots with linear probing from line to line; a slot is
/// 16 bits of hash, one that says whether the key was read, and a 47-bit `RecordAddress`. A page
/// that fills grows up to `pageLines`, then splits by the next bit of the hash, so no insertion
/// costs more than one page and a copy of one partition's directory, however many keys there are.
/// Pages do not merge one by one: when most keys of a partition have gone, all of its pages are
/// made anew.
///
/// `@unchecked Sendable`: it owns its memory alone, and cannot be copied.
struct KeyIndex: ~Copyable, @unchecked Sendable {
    /// Slots in use, and bytes that pages and directories take.
    private(set) var count = 0
    private(set) var bytes = 0

    let tables: UnsafeMutablePointer<IndexTable>
    let pageLines: Int
    private var guesses = SlotGuesses()
    private let seed: UInt64
    private let hashMask: UInt64

    init(_ configuration: StoreConfiguration) {
        tables = .allocate(capacity: Partition.count)
        tables.initialize(repeating: IndexTable(), count: Partition.count)
        pageLines = configuration.pageLines
        seed = configuration.seed
        hashMask = configuration.hashMask | ~0 << 54
        bytes = Self.emptyBytes
    }

    deinit {
        for number in 0..<Partition.count { tables[number].free() }
        tables.deallocate()
    }

    private static let emptyBytes = Partition.count * MemoryLayout<IndexTable>.stride

    /// Bytes of the key index that grow with the number of keys.
    var pageBytes: Int { bytes - Self.emptyBytes }

    func hash(of key: UnsafeRawBufferPointer, _ partition: Partition) -> KeyHash {
        KeyHash(
            bits: KeyHash(key.bytes, partition: partition, seed: seed).bits & hashMask)
    }

    func hash(of record: RecordView) -> KeyHash { hash(of: record.key, record.partition) }

    /// The page that a hash belongs to. Empty pages have no slots.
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
        let line = slots + page.home(hash.fingerprint) * IndexPage.lineSlots
        grepvine_prefetch(line)
        // Pages are kept full, so that many keys have gone on to the next line.
        grepvine_prefetch(line + IndexPage.lineSlots)
    }

    /// Where the first record lies that may be that of a hash; nearly always it is. No record is
    /// read. The slot is remembered for the look-up that will follow.
    @inline(__always)
    func guess(_ hash: KeyHash) -> RecordAddress? {
        guard let slot = firstSlot(of: hash, where: { _ in true }) else { return nil }
        guesses[hash] = slot
        return RecordAddress(slot: slot.pointee)
    }

    /// The slot of a key; valid until the next insertion or removal.
    @inline(__always)
    func slot(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, _ bases: SegmentBases
    ) -> UnsafeMutablePointer<UInt64>? {
        if let slot = guesses[hash], bases.record(RecordAddress(slot: slot.pointee)).hasKey(key) {
            return slot
        }
        return firstSlot(of: hash) { bases.record($0).hasKey(key) }
    }

    /// The slot that holds exactly this address; no record is read.
    func slot(at address: RecordAddress, _ hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        firstSlot(of: hash) { $0.bits == address.bits }
    }

    /// Probes the slots with the fingerprint of a hash until one is meant.
    @inline(__always)
    func firstSlot(
        of hash: KeyHash, where isMeant: (RecordAddress) -> Bool
    ) -> UnsafeMutablePointer<UInt64>? {
        let page = page(hash)
        guard let slots = page.slots else { return nil }
        var line = page.home(hash.fingerprint)
        for _ in 0..<Int(page.lines) {
            let start = slots + line * IndexPage.lineSlots
            // No branch for each slot: the processor would guess wrong for nearly every key.
            var matches = grepvine_match_slots(start, UInt16(hash.fingerprint))
            while matches != 0 {
                let slot = start + matches.trailingZeroBitCount
                if slot.pointee != 0, isMeant(RecordAddress(slot: slot.pointee)) { return slot }
                matches &= matches &- 1
            }
            if start[IndexPage.lineSlots - 1] == 0 { return nil }
            line = line + 1 == Int(page.lines) ? 0 : line + 1
        }
        return nil
    }

    /// Makes pages for so many keys that are to come, which saves growing and splitting them.
    mutating func reserve(_ keys: Int) {
        let share = keys / Partition.count
        for number in 0..<Partition.count where share > 0 {
            bytes += tables[number].reserve(share, pageLines)
        }
    }

    /// Adds a key that is not there.
    mutating func insert(_ hash: KeyHash, _ address: RecordAddress, _ bases: SegmentBases) {
        insert(hash, hash.fingerprint << 48 | address.bits, bases)
    }

    /// Adds a key that is not there, given its already encoded slot.
    mutating func insert(_ hash: KeyHash, _ slot: UInt64, _ bases: SegmentBases) {
        let table = tables + hash.tableNumber
        guesses.removeAll()
        bytes += makeRoom(in: table, hash, bases)
        let page = table.pointee.canonicalPage(hash)
        page.pointee.place(slot)
        page.pointee.count += 1
        table.pointee.count += 1
        count += 1
    }

    /// Takes out what `slot` found for the same hash.
    mutating func remove(_ slot: UnsafeMutablePointer<UInt64>, _ hash: KeyHash) {
        let table = tables + hash.tableNumber
        let page = table.pointee.canonicalPage(hash)
        guesses.removeAll()
        page.pointee.vacate(slot)
        page.pointee.count -= 1
        table.pointee.count -= 1
        count -= 1
    }

    /// Frees the pages of a partition, which take so many bytes.
    mutating func forget(_ table: UnsafeMutablePointer<IndexTable>, _ bytes: Int) {
        count -= table.pointee.count
        self.bytes -= bytes
        guesses.removeAll()
        table.pointee.free()
    }

    mutating func removeAll() {
        for number in 0..<Partition.count { tables[number].free() }
        guesses.removeAll()
        count = 0
        bytes = Self.emptyBytes
    }

    /// Set in a slot whose key was read since the bit was cleared (E1).
    static let touched: UInt64 = 1 << 47

    /// Points a slot at where its record is now.
    @inline(__always)
    static func move(_ slot: UnsafeMutablePointer<UInt64>, to address: RecordAddress) {
        slot.pointee = slot.pointee & ~RecordAddress.mask | address.bits
    }
}

extension SegmentBases {
    /// Fetches the header of a record and a short key, which may lie in two cache lines.
    @inline(__always)
    func prefetchHead(at address: RecordAddress) {
        grepvine_prefetch(pointer(address))
        grepvine_prefetch(pointer(address) + 48)
    }
}

extension KeyHash {
    /// The low 16 bits: the directory uses the high ones.
    @inline(__always)
    var fingerprint: UInt64 { bits & 0xffff }

    @inline(__always)
    var tableNumber: Int { Int(bits >> 54) }

    /// Which entry of a partition's directory of 2^depth pages.
    @inline(__always)
    func directoryIndex(depth: Int) -> Int { Int((bits & (1 << 54 - 1)) >> UInt64(54 - depth)) }

    /// Hash bits that are left for a directory: the rest are partition and fingerprint.
    static let deepest = 54 - 16
}
