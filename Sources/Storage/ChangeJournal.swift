package import GrepvineDistCore

/// A bounded log of the keys and versions that a store has changed, without their values.
///
/// Entries are numbered from 0 by their offset. They are stored in blocks, each with fixed-size
/// slots at its start and the keys at its end. At the memory limit the oldest block is reused, so
/// an append allocates only while the journal grows.
///
/// A value that has already expired when it is stored gets an entry for the write and one for the
/// expiry. With the write alone, a reader that has the value would pass that entry, and drop the
/// expiries in the other journals as copies.
package final class ChangeJournal {
    package enum Kind: UInt8, Sendable {
        /// A write of a value, which may have expired since.
        case set
        case delete
        /// The removal of an expired value. The version is that of the value.
        case expire
        /// FLUSHALL up to the version. The key is empty.
        case flush
        /// A `KeyMove`, whose destination is the key. It is no state of that key.
        case move
    }

    /// A view of one entry, valid until the next append.
    package struct Entry {
        package let offset: UInt64
        package let key: UnsafeRawBufferPointer
        fileprivate let slot: UnsafeMutablePointer<Slot>

        package var kind: Kind { slot.pointee.kind }
        package var version: GrepvineVersion { slot.pointee.version }
        package var hash: KeyHash { slot.pointee.hash }
        package var contentType: GrepvineContentType { slot.pointee.contentType }
        /// Whether the journal's `prefilter` rejected the value when the entry was appended.
        package var isRuledOut: Bool { slot.pointee.isRuledOut }
        /// The journal's `now` when the entry was appended.
        package var time: GrepvineTime { slot.pointee.time }

        package var expiry: GrepvineTime? {
            slot.pointee.expiry.milliseconds == 0 ? nil : slot.pointee.expiry
        }

        /// The content of an entry of the kind `move`, whose source is in `hash` and `expiry`.
        package var move: KeyMove {
            let clock = UInt64(bitPattern: slot.pointee.expiry.milliseconds)
            return KeyMove(
                source: hash.bits, sourceClock: HybridTimestamp(rawValue: clock),
                destination: GrepvineKey(Array(key)), version: version,
                wasAbsent: slot.pointee.wasAbsent)
        }
    }

    fileprivate struct Slot {
        let version: GrepvineVersion
        let hash: KeyHash
        let expiry: GrepvineTime
        let time: GrepvineTime
        let keyStart: UInt32
        /// The distance back to the next entry in the index's bucket; 0 at the end of the chain.
        var link: UInt32 = 0
        let keyLength: UInt16
        let kind: Kind
        let contentType: GrepvineContentType
        let isRuledOut: Bool
        var wasAbsent = false
    }

    private struct Block {
        let memory: UnsafeMutableRawBufferPointer
        /// The offset of the block's first entry.
        let first: UInt64
    }

    /// The highest memory limit. The distance between any two entries then fits into a link.
    private static let maxMemoryLimit = 4 << 30

    /// The time that new entries get.
    package var now: GrepvineTime
    /// Set during a bulk copy, whose records are not journaled. Expiries are journaled even then.
    package var isPaused = false
    /// Returns false for a key and a string that no followed grep can match. It runs during the
    /// write, while the value is in the CPU's cache, and only for values of up to 2 KiB.
    package var prefilter:
        ((_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool)?
    /// The offset of the next entry.
    package private(set) var head: UInt64 = 0
    /// The offset of the oldest entry.
    package private(set) var oldest: UInt64 = 0
    /// The time of the journal's creation, or of the last entry that was trimmed.
    package private(set) var oldestTime: GrepvineTime
    /// The version of the highest flush, which may have been trimmed.
    package private(set) var flushedUpTo = GrepvineVersion.zero
    /// The partitions in which a placeholder got no entry. It may have replaced a delete that this
    /// store has never had.
    package private(set) var omittedPlaceholders = PartitionSet()

    private var blocks: [Block] = []
    /// The index of the block that was read last.
    private var lastRead = 0
    /// The last block, and the range of it that lies between its slots and its keys.
    private var tail = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    private var free = (start: 0, end: 0)
    private var blockBytes = 0
    private let blockSize: Int
    private let maxBlockBytes: Int
    /// A lower limit of `blockBytes`, while memory is short.
    private var share = Int.max

    /// The index by key: for each bucket, the offset of its latest entry plus one. It is built on
    /// demand, and needs no update when entries are trimmed.
    private var buckets: [UInt64] = []
    private let bucketCount: Int
    /// The offset of the first entry that is not in the index.
    private var indexed: UInt64 = 0

    /// - Parameter memoryLimit: The limit of `bytes`. Only an entry that is larger exceeds it.
    package init(memoryLimit: Int, now: GrepvineTime) {
        let limit = min(max(256, memoryLimit), Self.maxMemoryLimit)
        self.now = now
        oldestTime = now
        bucketCount = 1 << (Int.bitWidth - 1 - (limit / 128).leadingZeroBitCount)
        maxBlockBytes = limit - bucketCount * 8
        // A trim shifts the array of blocks, so a large journal has larger blocks and not more.
        blockSize = min(max(128, limit / 16), max(64 << 10, limit / 1024))
    }

    deinit { for block in blocks { block.memory.deallocate() } }

    /// The allocated memory.
    package var bytes: Int { blockBytes + buckets.count * 8 }

    /// Whether a change of a record belongs in the journal.
    @inline(__always)
    func records(_ key: UnsafeRawBufferPointer, _ contentType: GrepvineContentType) -> Bool {
        !contentType.isHidden && !InternalKey.contains(key) && !TagKey.contains(key)
    }

    /// Appends the entries for a new record.
    @inline(__always)
    func record(_ source: RecordWriter.Source, _ hash: KeyHash, replacing stored: RecordView?) {
        // A placeholder is a change only where it removes a value (rule F6).
        if source.kind == .tombstone, source.expiry == nil, source.version.isComputeBallot {
            guard let stored, !stored.isTombstone else {
                return omittedPlaceholders.insert(hash.partition)
            }
            if stored.isExpired(at: source.version.clock.wall) {
                return recordExpiry(of: stored, hash)
            }
        }
        let isEviction = stored?.version.afterEviction == source.version
        let isDelete = source.kind == .tombstone && (source.expiry == nil || isEviction)
        append(
            isDelete ? .delete : .set, source.key, hash, source.version,
            contentType: isDelete ? .bytes : source.contentType,
            expiry: isDelete ? nil : source.expiry,
            isRuledOut: rulesOut(source))
        // A copy of an expired value is journaled as its write and its expiry (rule F3).
        if source.kind == .tombstone, !isDelete {
            append(
                .expire, source.key, hash, source.version, contentType: source.contentType,
                expiry: source.expiry)
        }
    }

    func recordExpiry(of stored: RecordView, _ hash: KeyHash) {
        append(
            .expire, stored.key, hash, stored.version, contentType: stored.contentType,
            expiry: stored.expiry)
    }

    @inline(__always)
    private func rulesOut(_ source: RecordWriter.Source) -> Bool {
        guard let prefilter, source.kind == .value, source.value.count <= 2 << 10,
            !source.contentType.isCollection
        else { return false }
        return !prefilter(source.key, source.value)
    }

    package func append(
        _ kind: Kind, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ version: GrepvineVersion,
        contentType: GrepvineContentType = .bytes, expiry: GrepvineTime? = nil,
        isRuledOut: Bool = false
    ) {
        let size = MemoryLayout<Slot>.stride + key.count
        if free.end - free.start < size { addBlock(fitting: size) }
        let base = tail.baseAddress.unsafelyUnwrapped
        free.end -= key.count
        UnsafeMutableRawBufferPointer(start: base + free.end, count: key.count)
            .copyMemory(from: key)
        let slot = Slot(
            version: version, hash: hash, expiry: expiry ?? GrepvineTime(milliseconds: 0),
            time: now,
            keyStart: UInt32(free.end), keyLength: UInt16(key.count), kind: kind,
            contentType: contentType, isRuledOut: isRuledOut)
        (base + free.start).initializeMemory(as: Slot.self, to: slot)
        free.start += MemoryLayout<Slot>.stride
        head += 1
    }

    package func appendFlush(upTo version: GrepvineVersion) {
        flushedUpTo = max(flushedUpTo, version)
        append(.flush, UnsafeRawBufferPointer(start: nil, count: 0), KeyHash(bits: 0), version)
    }

    package func append(_ move: KeyMove) {
        let clock = GrepvineTime(milliseconds: Int64(bitPattern: move.sourceClock.rawValue))
        move.destination.bytes.withUnsafeBytes {
            append(.move, $0, KeyHash(bits: move.source), move.version, expiry: clock)
        }
        self[head - 1].slot.pointee.wasAbsent = move.wasAbsent
    }

    /// Starts a block, and trims the oldest ones until it fits.
    @inline(never)
    private func addBlock(fitting entrySize: Int) {
        let size = max(blockSize, entrySize)
        var spare: UnsafeMutableRawBufferPointer?
        while !blocks.isEmpty, blockBytes + size > min(maxBlockBytes, share) {
            let memory = removeOldestBlock()
            if spare == nil, memory.count == size { spare = memory } else { memory.deallocate() }
        }
        tail = spare ?? .allocate(byteCount: size, alignment: MemoryLayout<Slot>.alignment)
        blocks.append(Block(memory: tail, first: head))
        blockBytes += size
        free = (0, size)
    }

    /// Keeps the entries within `bytes` until the next call, and trims the oldest ones at once.
    package func limitEntries(to bytes: Int) {
        share = bytes
        while blocks.count > 1, blockBytes > share { removeOldestBlock().deallocate() }
    }

    private func removeOldestBlock() -> UnsafeMutableRawBufferPointer {
        let end = blocks.count > 1 ? blocks[1].first : head
        oldestTime = max(oldestTime, self[end - 1].time)
        oldest = end
        let memory = blocks.removeFirst().memory
        blockBytes -= memory.count
        lastRead = 0
        return memory
    }

    /// The entry at an offset in `oldest..<head`. Reading in order takes constant time per entry.
    package subscript(offset: UInt64) -> Entry {
        precondition(offset >= oldest && offset < head, "\(offset) is outside \(oldest)..<\(head)")
        if offset < blocks[lastRead].first
            || lastRead + 1 < blocks.count && offset >= blocks[lastRead + 1].first
        {
            lastRead = blocks.indices.partitionPoint { blocks[$0].first <= offset } - 1
        }
        let block = blocks[lastRead]
        let base = block.memory.baseAddress.unsafelyUnwrapped
        let slot = base.assumingMemoryBound(to: Slot.self) + Int(offset - block.first)
        let key = UnsafeRawBufferPointer(
            start: base + Int(slot.pointee.keyStart), count: Int(slot.pointee.keyLength))
        return Entry(offset: offset, key: key, slot: slot)
    }
}

// The index by key.
extension ChangeJournal {
    /// Returns a key's latest write or delete, and its latest expiry if that is later. The call
    /// first indexes the entries that were appended since the previous one.
    package func latestEntries(of key: UnsafeRawBufferPointer, _ hash: KeyHash)
        -> (write: Entry?, expiry: Entry?)
    {
        updateIndex(leaving: 0)
        guard !buckets.isEmpty else { return (nil, nil) }
        var next = first(inBucketOf: hash)
        var expiry = Entry?.none
        while let entry = next {
            if entry.hash == hash, entry.key.elementsEqual(key) {
                guard entry.kind == .expire else { return (entry, expiry) }
                expiry = expiry ?? entry
            }
            next = successor(of: entry)
        }
        return (nil, expiry)
    }

    /// Indexes all but the latest `count` entries, which bounds the work of the next lookup.
    package func updateIndex(leaving count: UInt64) {
        let start = max(indexed, oldest)
        guard head - start > count else { return }
        if buckets.isEmpty { buckets = Array(repeating: 0, count: bucketCount) }
        for offset in start..<head - count {
            let entry = self[offset]
            guard entry.kind != .flush, entry.kind != .move else { continue }
            let bucket = bucket(of: entry.hash)
            if buckets[bucket] > oldest {
                entry.slot.pointee.link = UInt32(offset + 1 - buckets[bucket])
                // Only a recent predecessor is read, because it is in the CPU's cache.
                if entry.slot.pointee.link < 1 << 14 { unlinkSuperseded(by: entry) }
            }
            buckets[bucket] = offset + 1
        }
        indexed = head - count
    }

    /// Skips the next entry of the chain if it has the same key, so that a key which is written
    /// often does not lengthen the lookups of other keys.
    private func unlinkSuperseded(by entry: Entry) {
        guard entry.kind != .expire, let next = successor(of: entry), next.hash == entry.hash,
            next.key.elementsEqual(entry.key)
        else { return }
        entry.slot.pointee.link = successor(of: next).map { UInt32(entry.offset - $0.offset) } ?? 0
    }

    private func bucket(of hash: KeyHash) -> Int {
        Int(truncatingIfNeeded: hash.bits) & (bucketCount - 1)
    }

    private func first(inBucketOf hash: KeyHash) -> Entry? {
        let end = buckets[bucket(of: hash)]
        return end > oldest ? self[end - 1] : nil
    }

    private func successor(of entry: Entry) -> Entry? {
        let distance = UInt64(entry.slot.pointee.link)
        return distance > 0 && entry.offset - distance >= oldest
            ? self[entry.offset - distance] : nil
    }
}
