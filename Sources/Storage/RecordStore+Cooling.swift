package import GrepvineDistCore

/// Spilling to disk, for data sets larger than memory. A record that has not been read recently is
/// replaced in memory by a stub, and its value is read from the write-ahead log. Records are chosen
/// by the same scan that evicts values when spilling is off (E1).
extension RecordStore {
    /// Processes the next group of records in the eviction victim, and spills the segment after its
    /// last record. Returns the bytes scanned; nil if the scan cannot continue now.
    ///
    /// - Parameter force: Also spills recently read records, because memory is nearly exhausted.
    mutating func coolGroup(anything: Bool) -> Int? {
        let (victim, start) = (evictor.victim, evictor.position)
        var group = group(in: victim, from: start)
        for number in 0..<group.count {
            let (from, hash) = group[number]
            guard cool(from, hash, anything) else {
                evictor.position = from.offset
                return nil
            }
        }
        evictor.position = group.end
        guard evictionVictim != 0, group.end >= segments.states[victim].tail else {
            return group.end - start
        }
        guard segments.cool(victim) else { return nil }
        evictor.victim = 0
        return max(1, group.end - start)
    }

    /// Replaces one record with a stub, or moves it to another segment if it must stay in memory:
    /// it was read recently, is a tombstone, or is no larger than its stub.
    private mutating func cool(
        _ from: RecordAddress, _ hash: KeyHash, _ anything: Bool
    ) -> Bool {
        guard let slot = index.slot(at: from, hash) else {
            preconditionFailure("live record is missing from the key index")
        }
        let record = segments.bases.record(from)
        if record.isExpiring, record.isExpired(at: cleaner.now) { return bury(record, slot) }
        let wasRead = slot.pointee & KeyIndex.touched != 0
        slot.pointee &= ~KeyIndex.touched
        guard record.gainsByCooling else { return move(record, slot, to: .small) }
        if wasRead, !anything { return move(record, slot, to: .kept) }
        guard let head = appendHead(of: record, at: from) else { return false }
        KeyIndex.move(slot, to: head)
        evictor.counts.cooled += 1
        return true
    }

    private mutating func appendHead(
        of record: RecordView, at address: RecordAddress
    ) -> RecordAddress? {
        let size = record.headSize
        guard let head = segments.append(size, to: .heads) else { return nil }
        record.writeHead(at: segments.bases.pointer(head), of: address)
        return head
    }

    /// Compacts the next record of a cold victim segment by loading it into memory if it is live.
    /// Returns the bytes read; nil if space ran out or a disk read is pending.
    mutating func cleanFromDisk() -> Int? {
        guard isVictimThere() else { return nil }
        let start = RecordAddress(segment: cleaner.victim, offset: cleaner.position)
        guard let record = RecordView.validated(segments.room(at: start), checkingCRC: true)
        else { return salvage(cleaner.victim) }
        let size = record.size
        if !segments.states[start.segment].dead.contains(start.offset) {
            guard let slot = index.slot(of: record.key, index.hash(of: record), segments.bases)
            else { preconditionFailure("live cold record has no stub in the key index") }
            guard warm(slot) else { return nil }
        }
        cleaner.position += size
        return size
    }

    /// Returns whether the next part of the victim segment is in the page cache. If not, starts
    /// readahead so that compaction can resume later.
    private mutating func isVictimThere() -> Bool {
        guard cleaner.position >= cleaner.readUpTo else { return true }
        let state = segments.states[cleaner.victim]
        guard let segment = state.segment else { return true }
        let end = min(state.tail, cleaner.position + Cleaner.readAtOnce)
        let next = ColdValue(segment: segment, range: cleaner.position..<end)
        guard next.isThere else {
            let further = min(state.tail, cleaner.position + 16 * Cleaner.readAtOnce)
            ColdValue(segment: segment, range: cleaner.position..<further).fetch()
            return false
        }
        cleaner.readUpTo = end
        return true
    }

    /// Copies a spilled record back into memory, replacing its stub.
    private mutating func warm(_ slot: UnsafeMutablePointer<UInt64>) -> Bool {
        let head = segments.bases.record(RecordAddress(slot: slot.pointee))
        if head.isExpiring, head.isExpired(at: cleaner.now) { return bury(head, slot) }
        guard let to = segments.append(head.size, to: .kept) else { return false }
        segments.bases.pointer(to).copyMemory(from: head.cold.start, byteCount: head.size)
        cleaner.copiedBytes += UInt64(head.size)
        replace(slot, head, by: to)
        return true
    }

    /// Recovers a cold segment that contains corruption. Record boundaries after the corruption are
    /// known only from the stubs, so each stub's record is verified and either loaded into memory
    /// or dropped.
    package mutating func salvage(serial: UInt64) {
        let number = segments.states.firstIndex { $0.isCold && $0.serial == serial }
        if let number { _ = salvage(number) }
    }

    private mutating func salvage(_ number: Int) -> Int? {
        let size = segments.states[number].tail
        var found: [(address: RecordAddress, hash: KeyHash)] = []
        for partition in Partition.all {
            index.forEachSlot(in: partition) { slot in
                let address = RecordAddress(slot: slot.pointee)
                let record = segments.bases.record(address)
                guard record.isHead, record.coldAddress.segment == number else { return }
                found.append((address, index.hash(of: record)))
            }
        }
        for (address, hash) in found {
            guard let slot = index.slot(at: address, hash) else { continue }
            if !segments.bases.record(address).isWholeSound {
                dropDamaged(address, hash)
            } else if !warm(slot) {
                return nil
            }
        }
        return size
    }

    /// Removes a corrupt record, so that anti-entropy restores it from the other replicas.
    private mutating func dropDamaged(_ address: RecordAddress, _ hash: KeyHash) {
        damagedOnDisk.append(hash.partition)
        remove(address, hash)
    }

    /// Verifies the record of a key that a reader reported as corrupt, and removes it if it is.
    package mutating func dropDamaged(_ key: Key) {
        key.bytes.withUnsafeBytes { _ = load($0, hash(of: $0, partition: Partition(of: key))) }
    }

    package var hasDamaged: Bool { !damagedOnDisk.isEmpty }

    /// Returns the partition of each record that was found corrupt on disk and removed since the
    /// last call.
    package mutating func takeDamaged() -> [Partition] {
        defer { damagedOnDisk = [] }
        return damagedOnDisk
    }

    /// Returns the record of a key for a caller that will read its value. A spilled record is
    /// verified first; if it is corrupt, it is removed and the result is nil.
    package mutating func load(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash
    ) -> RecordView? {
        guard let record = read(key, hash) else { return nil }
        if record.isWholeSound { return record }
        if let slot = index.slot(of: key, hash, segments.bases) {
            dropDamaged(RecordAddress(slot: slot.pointee), hash)
        }
        return nil
    }

    /// Returns the address to index for a record restored from a previous boot: its own address or,
    /// in a cold segment, that of a new stub or in-memory copy.
    mutating func place(of record: RecordView, at address: RecordAddress) -> RecordAddress {
        guard segments.states[address.segment].isCold else { return address }
        if !record.gainsByCooling, let copy = segments.append(record.size, to: .small) {
            segments.bases.pointer(copy).copyMemory(from: record.start, byteCount: record.size)
            markDead(address, record.size)
            return copy
        }
        // A stub needs no disk space, so this works even if the copy above failed.
        if let head = appendHead(of: record, at: address) { return head }
        fatalError("out of memory while loading the keys of records on disk")
    }
}

extension RecordView {
    fileprivate var gainsByCooling: Bool {
        !isTombstone && headSize < size
    }
}
