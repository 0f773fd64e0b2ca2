/// The entries of a near cache: a hash table with a limit in bytes.
///
/// Eviction is generalised CLOCK (Smith, 1978). A hit only raises a small counter, and a new entry
/// starts at zero, so a scan evicts its own keys before those that are read repeatedly.
struct NearCacheTable: Sendable {
    /// A cached key with its value or its absence.
    struct Item: Sendable {
        /// The key's bytes; empty in a vacant slot.
        var key: [UInt8] = []
        var hash: UInt64 = 0
        /// Nil if the key is cached as absent.
        var entry: StoredEntry?
        /// The entry's version, or a version that an absent key is known to have reached.
        var version = GrepvineVersion.zero
        /// The end of the time for which the item's own read vouches.
        var usableUntil = Instant.start
        var expiresAt = Instant.distantFuture
        /// The index of the connection that holds the key.
        var holder = 0
        /// The number of batches that this connection had delivered when the item was stored.
        var batchCount: UInt64 = 0
        fileprivate var uses: UInt8 = 0
        /// The number of times that the key is listed for its connection's next poll.
        fileprivate var unreportedHits: UInt8 = 0

        /// The memory that the item takes outside its slot.
        fileprivate var size: Int { itemOverhead + key.count + (entry?.value.count ?? 0) }
    }

    /// The bytes of a slot and its index buckets, including the spare capacity of both arrays.
    static let slotOverhead = 208
    /// The bytes of the headers and padding of an item's two heap allocations.
    static let itemOverhead = 112
    private static let maxUses: UInt8 = 3
    /// The highest count of reads that the nodes' S3-FIFO distinguishes.
    private static let maxUnreportedHits: UInt8 = 3

    private let maxBytes: Int
    private var index = SlotIndex()
    /// At least half of the slots are occupied.
    private var slots: [Item] = []
    private var hand = 0
    private var itemBytes = 0
    private(set) var evictions = 0

    init(maxBytes: Int) { self.maxBytes = maxBytes }

    var count: Int { index.count }

    /// The memory in use, including vacant slots.
    var bytes: Int { itemBytes + slots.count * Self.slotOverhead }

    /// The item in a slot. Any insertion or removal may change the slots of other items.
    subscript(slot: Int) -> Item {
        @inline(__always) _read { yield slots[slot] }
    }

    @inline(__always)
    func slot(of key: RawSpan, hash: UInt64) -> Int? {
        index.slot(of: hash) { slots[$0].key.withRawSpan { $0.hasSameBytes(as: key) } }
    }

    @inline(__always)
    mutating func recordUse(of slot: Int) {
        if slots[slot].uses < Self.maxUses { slots[slot].uses += 1 }
    }

    /// Counts a hit for the next poll. Returns false if reporting it would not affect eviction.
    @inline(__always)
    mutating func countUnreportedHit(of slot: Int) -> Bool {
        guard slots[slot].unreportedHits < Self.maxUnreportedHits, slots[slot].entry != nil else {
            return false
        }
        slots[slot].unreportedHits += 1
        return true
    }

    mutating func resetUnreportedHits(of slot: Int) { slots[slot].unreportedHits = 0 }

    /// Adds an item whose key is not in the table, unless it would take more than a quarter of it.
    mutating func insert(_ item: Item) {
        let size = item.size + Self.slotOverhead
        guard size <= maxBytes / 4 else { return }
        while bytes + (count < slots.count ? item.size : size) > maxBytes { evict() }
        place(item)
    }

    mutating func remove(at slot: Int) {
        vacate(slot)
        compactIfSparse()
    }

    /// Removes the items that satisfy a condition, and returns their number.
    @discardableResult
    mutating func removeAll(where condition: (Item) -> Bool) -> Int {
        let before = count
        for slot in slots.indices where !slots[slot].key.isEmpty && condition(slots[slot]) {
            vacate(slot)
        }
        compactIfSparse()
        return before - count
    }

    private mutating func evict() {
        while true {
            let slot = hand
            hand = (hand + 1) % slots.count
            if slots[slot].uses > 0 {
                slots[slot].uses -= 1
            } else if !slots[slot].key.isEmpty {
                evictions += 1
                return remove(at: slot)
            }
        }
    }

    private mutating func place(_ item: Item) {
        let slot = index.insert(item.hash)
        if slot == slots.count { slots.append(item) } else { slots[slot] = item }
        itemBytes += item.size
    }

    private mutating func vacate(_ slot: Int) {
        index.remove(slots[slot].hash, slot: slot)
        itemBytes -= slots[slot].size
        slots[slot] = Item()
    }

    /// Releases the vacant slots once they are the majority, and keeps the order of eviction.
    private mutating func compactIfSparse() {
        guard count * 2 < slots.count else { return }
        let old = slots
        let start = hand
        index = SlotIndex()
        slots = []
        hand = 0
        itemBytes = 0
        for offset in old.indices where !old[(start + offset) % old.count].key.isEmpty {
            place(old[(start + offset) % old.count])
        }
    }
}
