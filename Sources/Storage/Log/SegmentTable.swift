import GrepvineDistCore

/// The segments of a store, indexed by number. Allocates record space, tracks dead records, frees
/// segments and accounts for their memory.
///
/// `@unchecked Sendable`: the table is the sole owner of its memory and is noncopyable.
struct SegmentTable: ~Copyable, @unchecked Sendable {
    private(set) var states = [SegmentState()]
    private(set) var bases = SegmentBaseAddresses(pointers: .allocate(capacity: 64))
    private var basesCapacity = 64
    private var freeNumbers: [Int] = []
    /// The number of the open segment of each `SegmentCategory`; 0 for none.
    private var open = InlineArray<5, Int>(repeating: 0)
    /// Freed segments retained for reuse, so that steady writing needs no `mmap` and no page faults.
    private var spares: [MemorySegment] = []
    /// The number of `releaseIdleSpare` calls since a freed segment was last retained for reuse.
    private var spareAge = 0
    /// Segments with lower serial numbers hold bytes that must go, and never become spares.
    private var firstReusableSerial: UInt64 = 0
    let maxSegmentSize: Int
    let firstSegmentSize: Int

    private(set) var totals = SegmentTotals()
    private var lastSerial: UInt64 = 0
    /// The write-ahead log; nil if the store is not persistent.
    private(set) var segmentLog: (any WriteAheadLogStorage)?
    private(set) var isPersistent = false
    /// Whether a segment was taken from the log's reserve, which has not been refilled since.
    private var isUsingReserve = false
    private var unpersisted = UnpersistedRanges()
    /// The position in the last `LogMarker.synced`.
    private var markedSync: LogPosition?
    /// The serial numbers of freed segments that may be deleted from the log.
    private(set) var freed: [UInt64] = []
    private var lastQueuePosition: UInt64 = 0
    /// The huge page that the appends of each `SegmentCategory` will reach next, until the caller
    /// takes it for prefaulting.
    private var upcoming = InlineArray<5, HugePageToPrefault?>(repeating: nil)
    /// The category whose open segment is nearly full, so that its successor should be prefaulted.
    private var nearlyFull: SegmentCategory?
    private var usesHugePages = true
    private var residents = SegmentNumbers()
    private var coldWithoutIndex = SegmentNumbers()
    /// The calls of `releaseIdleSpare` for which a failed mapping is still reported.
    private var mappingFailureTicks = 0

    /// The most cold segments among which compaction or indexing chooses, so that a choice costs the
    /// same in a log of any length.
    static let maxColdCandidates = 1024

    init(maxSegmentSize: Int, firstSegmentSize: Int) {
        self.maxSegmentSize = maxSegmentSize
        self.firstSegmentSize = min(firstSegmentSize, maxSegmentSize)
        bases.pointers.initialize(repeating: nil, count: basesCapacity)
    }

    deinit { bases.pointers.deallocate() }

    /// Records larger than this get a dedicated segment, so that sealing a segment wastes little
    /// space. With many segments on disk, mappings are scarcer than that space.
    private var maxSharedRecordSize: Int {
        totals.count - inMemory.count < 1024 ? maxSegmentSize / 8 : maxSegmentSize / 4
    }

    /// The numbers of the segments that are not cold, in ascending order.
    var inMemory: [Int] { residents.elements }

    /// The numbers of the segments to consider for a new search index.
    var indexCandidates: [Int] {
        inMemory + coldWithoutIndex.elements.prefix(Self.maxColdCandidates)
    }

    /// What the last attempt to add a segment has lacked, if that was recent.
    var shortage: Shortage? { mappingFailureTicks > 0 ? .mappings : segmentLog?.shortage }

    mutating func takeUpcomingPage() -> HugePageToPrefault? {
        guard usesHugePages else { return nil }
        for queue in upcoming.indices {
            if let page = upcoming[queue].take() { return page }
        }
        return nil
    }

    var wantsSpare: Bool { nearlyFull != nil }

    /// Maps the next segment ahead of its use, so that its first page can be prefaulted.
    mutating func prepareSpare(isAffordable: Bool) {
        guard let queue = nearlyFull.take(), isAffordable, usesHugePages, spares.isEmpty,
            let segment = MemorySegment(bytes: maxSegmentSize)
        else { return }
        retainAsSpare(segment)
        upcoming[queue.rawValue] = HugePageToPrefault(in: segment, at: 0)
    }

    mutating func use(hugePages: Bool) {
        guard hugePages != usesHugePages else { return }
        usesHugePages = hugePages
        upcoming = InlineArray(repeating: nil)
        for state in states where hugePages ? !state.isCold : state.isOpen {
            state.segment?.use(hugePages: hugePages)
        }
    }

    /// Returns the number of a segment, or 0 if it has been freed and the number may be reused.
    @inline(__always)
    func number(_ number: Int, ifSerialIs serial: UInt64) -> Int {
        number != 0 && states[number].serial == serial ? number : 0
    }

    /// Prefetches the bitmap word that `markDead` will write.
    @inline(__always)
    func prefetchDeadBit(of address: RecordAddress) {
        states[address.segment].dead.prefetch(address.offset)
    }

    /// Returns the bytes that `append` would have to map for a record of `size` bytes; usually 0.
    func bytesToMap(for size: Int) -> Int {
        if size <= maxSharedRecordSize {
            let number = open[SegmentCategory.new.rawValue]
            if number != 0, states[number].tail + size <= states[number].capacity { return 0 }
            if let spare = spares.last, spare.capacity >= size { return 0 }
        }
        return MemorySegment.footprint(of: newSegmentSize(for: size))
    }

    /// Allocates space for a record of `size` bytes; nil if memory or log space is exhausted.
    mutating func append(
        _ size: Int, to queue: SegmentCategory = .new, mayUseReserve: Bool = false
    ) -> RecordAddress? {
        if isUsingReserve, !mayUseReserve, queue != .stubs {
            guard segmentLog?.refillReserve() ?? true else { return nil }
            isUsingReserve = false
        }
        if size > maxSharedRecordSize {
            guard let number = addDedicated(for: size, queue, mayUseReserve) else { return nil }
            defer { unpersisted.splitOpenSegments(states) }
            return allocate(size, from: number)
        }
        let number = open[queue.rawValue]
        if number != 0, states[number].tail + size <= states[number].capacity {
            return allocate(size, from: number)
        }
        guard let number = openNext(for: size, queue, mayUseReserve) else { return nil }
        return allocate(size, from: number)
    }

    /// Moves a segment to the back of the main queue.
    mutating func moveToMainQueue(_ number: Int) {
        states[number].queue = .main
        moveToBack(number)
    }

    private mutating func moveToBack(_ number: Int) {
        lastQueuePosition += 1
        states[number].queuePosition = lastQueuePosition
    }

    /// Returns whether the record at `address` can be overwritten in place, which requires that no
    /// snapshot, log copy or search index depends on its bytes. If so, counts `size` bytes as
    /// overwritten.
    mutating func prepareOverwrite(_ address: RecordAddress, _ size: Int) -> Bool {
        let number = address.segment
        guard !isPersistent, isKnownUniquelyReferenced(&states[number].segment),
            address.offset >= states[number].searchIndex?.covered ?? 0
        else { return false }
        states[number].indexing.didOverwrite(size)
        states[number].compression.wasOverwritten = true
        states[number].segment?.memo?.clear(at: address.offset)
        return true
    }

    /// Marks the record at `address` as dead. Frees a sealed segment when its last record dies.
    mutating func markDead(_ address: RecordAddress, _ size: Int) {
        let number = address.segment
        costlyInvariant(
            !states[number].isFree && !states[number].dead.contains(address.offset), rule: "W6",
            "the record at \(address) is freed once")
        if states[number].indexedBytes > 0,
            address.offset < states[number].searchIndex?.covered ?? 0
        {
            setIndexedBytes(max(0, states[number].indexedBytes - size), of: number)
        }
        let wasMostlyDead = states[number].isMostlyDead
        states[number].deadBytes += size
        var isEmpty = false
        if states[number].isCold {
            totals.coldDeadBytes += size
            isEmpty = states[number].deadBytes >= states[number].tail
        } else {
            totals.deadBytes += size
            if !states[number].isOpen {
                totals.sealedDeadBytes += size
                if !wasMostlyDead, states[number].isMostlyDead { totals.mostlyDeadCount += 1 }
                isEmpty = states[number].deadBytes == states[number].tail
            }
        }
        if isEmpty { return free(number) }
        totals.bitmapBytes += states[number].dead.insert(
            address.offset, capacity: states[number].capacity)
    }

    mutating func updateCompression(_ number: Int, _ change: (inout CompressionProgress) -> Void) {
        change(&states[number].compression)
    }

    mutating func tickIndexing() {
        for number in states.indices where !states[number].isFree {
            let tail = states[number].tail
            let deadBytes = states[number].deadBytes
            states[number].indexing.tick(tail: tail, deadBytes: deadBytes)
        }
    }

    /// Notes that there was no memory for a segment's search index.
    mutating func discard(_ index: SerializedSearchIndex, of number: Int) {
        states[number].indexing.didDiscard(indexOf: index.footprint)
    }

    /// Sets a segment's search index, replacing any previous one.
    mutating func attach(_ index: SerializedSearchIndex, to number: Int) {
        totals.searchIndexBytes += index.footprint - (states[number].searchIndex?.footprint ?? 0)
        states[number].searchIndex = index
        classify(number)
        states[number].indexing.didAttachIndex()
        states[number].segment?.memo?.clear()
        setIndexedBytes(max(0, index.covered - states[number].deadBytes), of: number)
    }

    /// Removes the search index of one segment. Returns false if no segment has one.
    mutating func removeSearchIndex() -> Bool {
        guard let number = states.firstIndex(where: { $0.searchIndex != nil }) else { return false }
        change(number) {
            $0.searchIndex = nil
            $0.indexedBytes = 0
        }
        return true
    }

    private mutating func setIndexedBytes(_ bytes: Int, of number: Int) {
        totals.indexedBytes += bytes - exchange(&states[number].indexedBytes, with: bytes)
    }

    mutating func removeAll() {
        if isPersistent { freed += states.filter { $0.holdsFullRecords }.map(\.serial) }
        unpersisted.removeAll()
        states = [SegmentState()]
        bases.pointers.update(repeating: nil, count: basesCapacity)
        freeNumbers = []
        residents = SegmentNumbers()
        coldWithoutIndex = SegmentNumbers()
        spares = []
        open = InlineArray(repeating: 0)
        totals = SegmentTotals()
    }

    /// Marks all records as dead except the given ones, and frees the sealed segments that have none
    /// of those. Returns the freed segments, so that the caller decides where they are unmapped.
    mutating func removeAll(except kept: [(address: RecordAddress, size: Int)]) -> [SegmentState] {
        let keptBySegment = Dictionary(grouping: kept, by: \.address.segment)
        var removed: [SegmentState] = []
        for number in states.indices where !states[number].isFree {
            let live = keptBySegment[number] ?? []
            guard states[number].isOpen || !live.isEmpty else {
                removed.append(states[number])
                free(number)
                continue
            }
            change(number) { state in
                let covered = state.searchIndex?.covered ?? 0
                state.deadBytes = live.reduce(state.tail) { $0 - $1.size }
                state.indexedBytes = live.reduce(0) {
                    $0 + ($1.address.offset < covered ? $1.size : 0)
                }
                state.dead = DeadRecordBitmap(
                    below: state.tail, except: live.map(\.address.offset), capacity: state.capacity)
            }
        }
        return removed
    }

    mutating func allocate(_ size: Int, from number: Int) -> RecordAddress {
        let offset = states[number].tail
        if isPersistent, !states[number].hasUnpersistedBytes, states[number].queue != .stubs {
            states[number].hasUnpersistedBytes = true
            unpersisted.begin(number, states[number])
        }
        states[number].tail += size
        let start = bases.pointer(RecordAddress(segment: number, offset: offset))
        let remaining = states[number].capacity - offset
        let lead = Int(HugePageToPrefault.size / 2)
        if let page = HugePageToPrefault(appending: size, at: start, remaining: remaining) {
            upcoming[states[number].queue.rawValue] = page
        } else if remaining > lead, remaining - size <= lead, states[number].isOpen,
            totals.usedBytes >= maxSegmentSize, maxSegmentSize >= 4 * lead
        {
            nearlyFull = states[number].queue
        }
        totals.usedBytes += size
        if !states[number].isOpen { totals.sealedBytes += size }
        return RecordAddress(segment: number, offset: offset)
    }

    /// Enters a record that was just written in its segment's zone map.
    @inline(__always)
    mutating func didWrite(at address: RecordAddress) {
        let record = bases.record(address)
        states[address.segment].zoneMap.insert(record, at: address.offset)
    }

    private mutating func openNext(
        for size: Int, _ queue: SegmentCategory, _ mayUseReserve: Bool, isSmall: Bool = false
    )
        -> Int?
    {
        let previous = isPersistent && queue == .new ? extent(ofOpen: .new) : nil
        let needed = size + (previous == nil ? 0 : LogMarker.linkSize)
        let segment: MemorySegment?
        if isSmall {
            segment = nil
        } else if let spare = takeSpare(for: needed) {
            segment = spare
        } else {
            let bytes = max(newSegmentSize(for: size), needed + MemorySegment.padding)
            segment = MemorySegment(bytes: bytes, usesHugePages: usesHugePages)
        }
        // On a nearly full disk, fall back to a small segment.
        let minSize = max(needed + MemorySegment.padding, firstSegmentSize)
        guard
            let number = add(segment, queue, false)
                ?? (isPersistent ? add(MemorySegment(bytes: minSize), queue, mayUseReserve) : nil)
        else { return nil }
        seal(open[queue.rawValue])
        open[queue.rawValue] = number
        states[number].isOpen = true
        moveToBack(number)
        if let previous { append(.follows(previous)) }
        return number
    }

    /// Seals an open segment that compression has emptied, so that compaction can free it.
    mutating func sealIfMostlyDead(_ number: Int) {
        let queue = states[number].queue
        guard states[number].isOpen, states[number].isMostlyDead,
            states[number].deadBytes >= firstSegmentSize / 2
        else { return }
        // A log's next file must name the end of this one.
        guard !isPersistent else {
            _ = openNext(for: 0, queue, false, isSmall: true)
            return
        }
        open[queue.rawValue] = 0
        seal(number)
    }

    /// Ends all appends to the memory and files in use. Returns false if the log has no space.
    mutating func sealAll() -> Bool {
        firstReusableSerial = nextSerial
        releaseSpare()
        // A log's next file must name the end of this one.
        if isPersistent, openNext(for: 0, .new, true, isSmall: true) == nil { return false }
        for queue in open.indices where states[open[queue]].serial < firstReusableSerial {
            seal(open[queue])
            open[queue] = 0
        }
        return true
    }

    private mutating func seal(_ number: Int) {
        guard number != 0 else { return }
        change(number) { $0.isOpen = false }
        // Its last records need time to be read before a scan, however long it has been open.
        moveToBack(number)
        if states[number].deadBytes == states[number].tail { free(number) }
    }

    private mutating func add(
        _ segment: MemorySegment?, _ queue: SegmentCategory, _ mayUseReserve: Bool
    ) -> Int? {
        mappingFailureTicks = segment == nil ? 100 : 0
        guard let segment else { return nil }
        lastSerial += 1
        if queue != .stubs, let segmentLog, !segmentLog.begin(lastSerial, segment) {
            guard mayUseReserve, segmentLog.beginFromReserve(lastSerial, segment) else {
                return nil
            }
            isUsingReserve = true
        }
        return add(segment, lastSerial, queue)
    }

    private mutating func add(
        _ segment: MemorySegment, _ serial: UInt64, _ queue: SegmentCategory
    ) -> Int? {
        let number = freeNumbers.popLast() ?? states.count
        guard number < RecordAddress.maxSegments else { return nil }
        if number == states.count {
            states.append(SegmentState())
            if number == basesCapacity { growBases() }
        }
        lastQueuePosition += 1
        states[number].queuePosition = lastQueuePosition
        states[number].segment = segment
        states[number].capacity = segment.capacity
        states[number].serial = serial
        states[number].queue = queue
        bases.pointers[number] = segment.base
        totals.count(states[number], by: 1)
        classify(number)
        return number
    }

    private mutating func growBases() {
        let grown = UnsafeMutablePointer<UnsafeMutableRawPointer?>.allocate(
            capacity: 2 * basesCapacity)
        grown.moveInitialize(from: bases.pointers, count: basesCapacity)
        (grown + basesCapacity).initialize(repeating: nil, count: basesCapacity)
        bases.pointers.deallocate()
        bases = SegmentBaseAddresses(pointers: grown)
        basesCapacity *= 2
    }

    private mutating func free(_ number: Int) {
        var state = SegmentState()
        swap(&state, &states[number])
        invariant(
            !state.isFree && !state.isOpen, "segment \(number) is freed once, after it was sealed")
        if isPersistent, state.holdsFullRecords { freed.append(state.serial) }
        if state.hasUnpersistedBytes { unpersisted.end(number, at: state.tail) }
        bases.pointers[number] = nil
        freeNumbers.append(number)
        totals.count(state, by: -1)
        classify(number)
        if !state.isCold, state.serial >= firstReusableSerial { retainAsSpare(state.segment) }
        auditTotals(after: state.serial)
    }

    /// Changes a segment in a way that affects several totals.
    private mutating func change(_ number: Int, _ body: (inout SegmentState) -> Void) {
        totals.count(states[number], by: -1)
        body(&states[number])
        totals.count(states[number], by: 1)
        classify(number)
    }

    private mutating func classify(_ number: Int) {
        let isCold = states[number].isCold
        let isIndexed = states[number].searchIndex?.covered == states[number].tail
        residents.set(number, isMember: !isCold && !states[number].isFree)
        coldWithoutIndex.set(number, isMember: isCold && !isIndexed)
    }

    /// Compares the totals with a recount, so rarely that each call costs about eight segments.
    private func auditTotals(after serial: UInt64) {
        costlyInvariant(
            serial % UInt64(states.count / 8 + 1) != 0 || totals == recountedTotals, rule: "W6",
            "the segments take \(recountedTotals), but are counted as \(totals)")
        costlyInvariant(
            serial % UInt64(states.count / 8 + 1) != 0
                || inMemory == states.indices.filter { !states[$0].isFree && !states[$0].isCold },
            "exactly the segments \(inMemory) are in memory")
    }

    private var recountedTotals: SegmentTotals {
        var recount = SegmentTotals()
        for state in states where !state.isFree { recount.count(state, by: 1) }
        recount.mappedBytes += spareBytes
        return recount
    }

    /// The memory of the segments that are retained for reuse.
    var spareBytes: Int { spares.count * MemorySegment.footprint(of: maxSegmentSize) }

    /// Compaction frees segments in bursts. That matters for those that are too small for a huge
    /// page, whose page faults took a seventh of a full cache's CPU time.
    private var maxSpares: Int { maxSegmentSize < HugePageToPrefault.size ? 3 : 1 }

    /// Returns a spare with room for `size` bytes, if there is one.
    private mutating func takeSpare(for size: Int) -> MemorySegment? {
        while spares.last?.capacity ?? 0 >= max(1, size) {
            var spare = spares.removeFirst()
            totals.mappedBytes -= spare.footprint
            // A snapshot may still be reading it.
            guard isKnownUniquelyReferenced(&spare) else { continue }
            spare.memo?.clear()
            return spare
        }
        return nil
    }

    /// Retains a freed segment as a spare if it is full-sized.
    private mutating func retainAsSpare(_ segment: MemorySegment?) {
        guard spares.count < maxSpares, let segment,
            segment.footprint == MemorySegment.footprint(of: maxSegmentSize)
        else { return }
        spares.append(segment)
        spareAge = 0
        totals.mappedBytes += segment.footprint
    }

    /// Releases the spares (freed segments retained for reuse) after about five seconds, along with
    /// the unused pages of open segments, which may be reused spares. Call about ten times per
    /// second.
    mutating func releaseIdleSpare() {
        mappingFailureTicks = max(0, mappingFailureTicks - 1)
        spareAge += 1
        guard spareAge == 51 else { return }
        for state in states where state.isOpen { state.segment?.releasePages(behind: state.tail) }
        releaseSpare()
    }

    mutating func releaseSpare() {
        totals.mappedBytes -= spareBytes
        spares = []
    }

    /// Returns the size of the next segment. Sizes grow with the data already stored, so that a
    /// small store uses little memory.
    private func newSegmentSize(for size: Int) -> Int {
        let minSize = size + MemorySegment.padding
        return size > maxSharedRecordSize
            ? minSize : max(minSize, min(maxSegmentSize, max(firstSegmentSize, totals.usedBytes)))
    }

    /// Appends a copy of a record or a stub. Returns nil if there is no space.
    mutating func append(
        copyOf record: RecordView, to queue: SegmentCategory, mayUseReserve: Bool = false
    ) -> RecordAddress? {
        let size = record.footprint
        guard let address = append(size, to: queue, mayUseReserve: mayUseReserve) else {
            return nil
        }
        bases.pointer(address).copyMemory(from: record.start, byteCount: size)
        didWrite(at: address)
        return address
    }
}

/// Persistence of segments in the write-ahead log (`WriteAheadLogStorage`).
extension SegmentTable {
    mutating func persist(with segmentLog: any WriteAheadLogStorage) {
        self.segmentLog = segmentLog
        isPersistent = true
    }

    mutating func inheritLog(freed: [UInt64], next: UInt64) {
        self.freed += freed
        lastSerial = max(lastSerial, next - 1)
    }

    /// Adds a file that is not a segment to the log. Returns its serial; nil if there is no space.
    mutating func addFile(_ content: MemorySegment, length: Int) -> UInt64? {
        lastSerial += 1
        guard segmentLog?.begin(lastSerial, content) == true else { return nil }
        unpersisted.add(content, serial: lastSerial, length: length)
        unpersisted.splitOpenSegments(states)
        return lastSerial
    }

    var hasUnpersisted: Bool { !unpersisted.entries.isEmpty }

    /// Passes all bytes not yet written to the log to `body`, and marks them as persisted.
    mutating func drainUnpersisted(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        for range in unpersisted.entries {
            let count = (range.end ?? states[range.number].tail) - range.start
            let bytes = UnsafeRawBufferPointer(
                start: range.segment.base + range.start, count: count)
            if count > 0 { body(range.serial, range.start, bytes) }
            if range.end == nil { states[range.number].hasUnpersistedBytes = false }
        }
        unpersisted.removeAll()
    }

    mutating func takeFreed() -> [UInt64] {
        unpersisted.remove(serials: freed)
        defer { freed = [] }
        return freed
    }

    var nextSerial: UInt64 { lastSerial + 1 }

    /// Releases a sealed segment's memory, so that its records are read from disk. The index must
    /// hold only their stubs (in-memory pointers to the copies on disk). Returns false if the
    /// segment is not fully persisted or its log file cannot be memory-mapped.
    mutating func spill(_ number: Int) -> Bool {
        let state = states[number]
        guard let segmentLog, let segment = state.segment, !state.isOpen,
            !state.hasUnpersistedBytes,
            segmentLog.spill(state.serial, segment)
        else { return false }
        change(number) { $0.isCold = true }
        auditTotals(after: state.serial)
        return true
    }

    /// Adds a sealed segment that a previous boot persisted. Returns its number; nil if segment
    /// numbers are exhausted.
    mutating func adopt(_ persisted: PersistedSegment) -> Int? {
        lastSerial = max(lastSerial, persisted.serial)
        guard let number = add(persisted.segment, persisted.serial, .main) else { return nil }
        change(number) {
            $0.tail = persisted.tail
            $0.isCold = persisted.isCold
        }
        return number
    }

    /// Schedules a file that holds none of the table's segments for deletion from the log.
    mutating func discard(_ serial: UInt64) {
        lastSerial = max(lastSerial, serial)
        freed.append(serial)
    }
}

/// The markers and the checkpoint's entries from which a restart finds the valid part of the log.
extension SegmentTable {
    var deadRecords: [UInt64: DeadRecordBitmap] {
        var dead: [UInt64: DeadRecordBitmap] = [:]
        for state in states where state.holdsFullRecords { dead[state.serial] = state.dead }
        return dead
    }

    var logEnd: LogPosition {
        LogPosition(
            nextSerial: nextSerial, head: extent(ofOpen: .new), main: extent(ofOpen: .main),
            unspillable: extent(ofOpen: .unspillable), compressed: extent(ofOpen: .compressed))
    }

    private func extent(ofOpen queue: SegmentCategory) -> LogPosition.Extent {
        let number = open[queue.rawValue]
        return LogPosition.Extent(serial: states[number].serial, length: states[number].tail)
    }

    /// Marks a sync in the log, at most once per 16 KiB of a file. Without the markers, a restart
    /// would take a corrupt record anywhere after the last checkpoint for the end of the log.
    mutating func recordSync(upTo position: LogPosition) {
        if let markedSync, position.nextSerial == markedSync.nextSerial,
            position.head.length < markedSync.head.length + 16 << 10
        {
            return
        }
        guard hasRoom(forMarkerOf: LogMarker.synced(position).record.encodedSize) else { return }
        markedSync = position
        append(.synced(position))
    }

    /// Adds a segment for one large record. A marker among the new records gives its place.
    private mutating func addDedicated(
        for size: Int, _ queue: SegmentCategory, _ mayUseReserve: Bool
    )
        -> Int?
    {
        let needsMarker = isPersistent && queue == .new
        if needsMarker, !hasRoom(forMarkerOf: LogMarker.linkSize) {
            guard openNext(for: LogMarker.linkSize, .new, mayUseReserve) != nil else { return nil }
        }
        let segment = MemorySegment(bytes: newSegmentSize(for: size))
        guard let number = add(segment, queue, mayUseReserve) else { return nil }
        if needsMarker { append(.includes(.init(serial: states[number].serial, length: size))) }
        return number
    }

    private func hasRoom(forMarkerOf size: Int) -> Bool {
        let number = open[SegmentCategory.new.rawValue]
        return states[number].tail + size <= states[number].capacity
    }

    /// Writes a marker to the open segment for new records, which must have room for it.
    private mutating func append(_ marker: LogMarker) {
        marker.record.withSource { source in
            let address = allocate(source.size, from: open[SegmentCategory.new.rawValue])
            RecordWriter.write(source, at: bases.pointer(address))
            markDead(address, source.size)
        }
    }
}

extension SegmentTable {
    func hasValidStub(at address: RecordAddress) -> Bool {
        guard states[address.segment].queue == .stubs else { return false }
        let record = bases.record(address)
        return record.footprint <= writtenBytes(at: address).count && record.isValidStub
    }

    func writtenBytes(at address: RecordAddress) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: bases.pointer(address), count: states[address.segment].tail - address.offset)
    }
}

/// The sums over a table's segments, from which the store knows its use of memory (rule W6).
struct SegmentTotals: Equatable {
    fileprivate(set) var count = 0
    /// The total and dead bytes of segments spilled to disk. The other byte counters cover memory
    /// only.
    fileprivate(set) var coldBytes = 0
    fileprivate(set) var coldDeadBytes = 0
    /// The bytes of all records in memory segments, live or dead.
    fileprivate(set) var usedBytes = 0
    fileprivate(set) var deadBytes = 0
    /// The bytes mapped for memory segments, including a freed one that is retained for reuse.
    fileprivate(set) var mappedBytes = 0
    /// The bytes used by dead-record bitmaps.
    fileprivate(set) var bitmapBytes = 0
    /// The bytes of live and dead records in sealed segments, which are the ones eligible for
    /// compaction.
    fileprivate(set) var sealedBytes = 0
    fileprivate(set) var sealedDeadBytes = 0
    /// The number of sealed segments that are more than half dead.
    fileprivate(set) var mostlyDeadCount = 0
    /// The bytes of memory used by search indexes.
    fileprivate(set) var searchIndexBytes = 0
    /// The bytes of the live records that search indexes cover, in memory or on disk.
    fileprivate(set) var indexedBytes = 0

    /// Adds a segment (1) or removes it (-1).
    fileprivate mutating func count(_ state: SegmentState, by sign: Int) {
        let bytes = sign * state.tail
        let dead = sign * state.deadBytes
        count += sign
        bitmapBytes += sign * state.dead.bytes
        searchIndexBytes += sign * (state.searchIndex?.footprint ?? 0)
        indexedBytes += sign * state.indexedBytes
        guard !state.isCold else {
            coldBytes += bytes
            coldDeadBytes += dead
            return
        }
        mappedBytes += sign * (state.segment?.footprint ?? 0)
        usedBytes += bytes
        deadBytes += dead
        guard !state.isOpen else { return }
        sealedBytes += bytes
        sealedDeadBytes += dead
        if state.isMostlyDead { mostlyDeadCount += sign }
    }
}
