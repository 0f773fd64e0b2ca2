package import GrepvineDistCore

/// Spilling to disk, for data sets larger than memory. A record that has not been read recently is
/// replaced in memory by a stub, and its value is read from the write-ahead log. Records are chosen
/// by the same scan that evicts values when spilling is off (rule E1).
extension RecordStore {
    /// Processes the next few records of the segment chosen for spilling to disk, and releases the
    /// segment's memory after its last record. Returns the bytes scanned; nil if the scan cannot
    /// continue now.
    ///
    /// - Parameter force: Also spills recently read records, because memory is nearly exhausted.
    mutating func spillGroup(force: Bool) -> Int? {
        let (victim, start) = (evictor.victim, evictor.position)
        var group = group(in: victim, from: start)
        for number in 0..<group.count {
            let (from, hash) = group[number]
            guard spill(from, hash, force) else {
                evictor.position = from.offset
                return nil
            }
        }
        evictor.position = group.end
        guard evictionVictim != 0, group.end >= segments.states[victim].tail else {
            return group.end - start
        }
        guard segments.spill(victim) else { return nil }
        evictor.victim = 0
        return max(1, group.end - start)
    }

    /// Replaces one record with a stub, or moves it to another segment if it must stay in memory:
    /// it was read recently, is a tombstone, or is no larger than its stub.
    private mutating func spill(
        _ from: RecordAddress, _ hash: KeyHash, _ force: Bool
    ) -> Bool {
        guard let slot = index.slot(at: from, hash) else {
            preconditionFailure("live record is missing from the key index")
        }
        let record = segments.bases.record(from)
        if record.isExpiring, record.isExpired(at: compactor.now) {
            return convertToTombstone(record, slot)
        }
        let wasRead = slot.frequency > 0
        slot.frequency = 0
        guard record.isWorthSpilling else { return move(record, slot, to: .unspillable) }
        if wasRead, !force { return move(record, slot, to: .main) }
        guard let stub = appendStub(of: record, at: from) else { return false }
        KeyIndex.move(slot, to: stub)
        evictor.counts.spilled += 1
        return true
    }

    private mutating func appendStub(
        of record: RecordView, at address: RecordAddress
    ) -> RecordAddress? {
        let size = record.stubSize
        guard let stub = segments.append(size, to: .stubs) else { return nil }
        record.writeStub(at: segments.bases.pointer(stub), of: address)
        counters.candidates.count(record, by: -1)
        return stub
    }

    /// Processes the next record of the on-disk segment being compacted, loading it into memory if
    /// it is live. Returns the bytes read; nil if space ran out or a disk read is pending.
    mutating func compactColdRecord() -> Int? {
        guard isVictimResident() else { return nil }
        let start = RecordAddress(segment: compactor.victim, offset: compactor.position)
        guard
            let record = RecordView.validated(
                segments.writtenBytes(at: start), checkingCRC: true, isStored: true)
        else { return salvage(compactor.victim) }
        let size = record.size
        if !segments.states[start.segment].dead.contains(start.offset) {
            guard let slot = index.slot(of: record.key, index.hash(of: record), segments.bases)
            else { preconditionFailure("live cold record has no stub in the key index") }
            guard loadIntoMemory(slot) else { return nil }
        }
        compactor.position += size
        return size
    }

    /// Returns whether the next bytes of the on-disk segment being compacted are in the page cache.
    /// If not, starts readahead so that compaction can resume later.
    private mutating func isVictimResident() -> Bool {
        guard compactor.position >= compactor.readUpTo else { return true }
        let state = segments.states[compactor.victim]
        guard let segment = state.segment else { return true }
        let end = min(state.tail, compactor.position + CompactionState.readaheadBytes)
        let next = ColdValueLocation(segment: segment, range: compactor.position..<end)
        guard next.isResident else {
            let further = min(state.tail, compactor.position + 16 * CompactionState.readaheadBytes)
            ColdValueLocation(segment: segment, range: compactor.position..<further).fetch()
            return false
        }
        compactor.readUpTo = end
        return true
    }

    /// Copies a spilled record back into memory, replacing its stub.
    private mutating func loadIntoMemory(_ slot: UnsafeMutablePointer<UInt64>) -> Bool {
        let stub = segments.bases.record(RecordAddress(slot: slot.pointee))
        if stub.isExpiring, stub.isExpired(at: compactor.now) {
            return convertToTombstone(stub, slot)
        }
        if !dictionaries.outdated.isEmpty,
            recompress(at: stub.coldAddress, slot, to: .main, mayUseReserve: true)
        {
            return true
        }
        guard let to = segments.append(stub.size, to: .main, mayUseReserve: true)
        else {
            return false
        }
        segments.bases.pointer(to).copyMemory(from: stub.coldRecord.start, byteCount: stub.size)
        segments.didWrite(at: to)
        compactor.copiedBytes += UInt64(stub.size)
        counters.candidates.count(segments.bases.record(to), by: 1)
        replace(slot, stub, by: to)
        return true
    }

    /// Recovers the records of a corrupt on-disk segment. Record boundaries after the corruption
    /// are known only from the in-memory stubs that point into the segment, so each stub's record
    /// is verified and either loaded into memory or dropped.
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
                guard record.isStub, record.coldAddress.segment == number else { return }
                found.append((address, index.hash(of: record)))
            }
        }
        for (address, hash) in found {
            guard let slot = index.slot(at: address, hash) else { continue }
            if !segments.bases.record(address).isFullRecordValid {
                dropCorrupt(address, hash)
            } else if !loadIntoMemory(slot) {
                return nil
            }
        }
        return size
    }

    /// Removes a corrupt record, so that anti-entropy restores it from the other replicas.
    private mutating func dropCorrupt(_ address: RecordAddress, _ hash: KeyHash) {
        corruptOnDisk.append(hash.partition)
        remove(address, hash)
    }

    /// Verifies the record of a key that a reader reported as corrupt, and removes it if it is.
    package mutating func dropCorrupt(_ key: GrepvineKey) {
        key.bytes.withUnsafeBytes { _ = load($0, hash(of: $0, partition: Partition(of: key))) }
    }

    package var hasCorruptRecords: Bool { !corruptOnDisk.isEmpty }

    /// Returns the partition of each record that was found corrupt on disk and removed since the
    /// last call.
    package mutating func takeCorruptPartitions() -> [Partition] {
        defer { corruptOnDisk = [] }
        return corruptOnDisk
    }

    /// Returns the record of a key for a caller that will read its value. It is verified if it was
    /// spilled, and decompressed. If it is corrupt, it is removed and the result is nil.
    package mutating func load(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash
    ) -> RecordView? {
        guard let record = access(key, hash) else { return nil }
        if let original = original(of: record) { return original }
        if let slot = index.slot(of: key, hash, segments.bases) {
            dropCorrupt(RecordAddress(slot: slot.pointee), hash)
        }
        return nil
    }

    /// Returns the address that the key index should hold for a record restored from a previous
    /// boot: the record's own address or, if its segment stays on disk, that of a new in-memory
    /// stub or copy.
    mutating func addressToIndex(of record: RecordView, at address: RecordAddress) -> RecordAddress
    {
        guard segments.states[address.segment].isCold else { return address }
        if !record.isWorthSpilling, let copy = segments.append(copyOf: record, to: .unspillable) {
            markDead(address, record.size)
            return copy
        }
        // Fall back to an in-memory stub that points at the record on disk. A stub needs no disk
        // space, so this works even if copying the record failed.
        if let stub = appendStub(of: record, at: address) { return stub }
        fatalError("out of memory while loading the keys of records on disk")
    }
}

extension RecordView {
    fileprivate var isWorthSpilling: Bool {
        !isTombstone && stubSize < size
    }
}
