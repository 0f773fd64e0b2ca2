package import GrepvineDistCore

extension RecordStore {
    /// Stores a record if its version is higher than the stored one (last writer wins). Every write
    /// enters the store through a merge (rule W1).
    ///
    /// If `expected` is given, the stored version must also not be higher than it. An absent key is
    /// lower than every version. The bytes may come from a record that `find` returned, unless the
    /// store evicts or compresses.
    package mutating func merge(
        key: UnsafeRawBufferPointer, hash: KeyHash, version: Version, kind: RecordKind = .value,
        expiry: WallTime? = nil, contentType: ContentType = .bytes,
        value: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        ifNotAbove expected: Version? = nil
    ) -> MergeOutcome {
        merge(
            RecordWriter.Source(
                key: key, version: version, kind: kind, expiry: expiry, contentType: contentType,
                partition: hash.partition, value: value),
            hash, expected, isCopy: false, .ordinary)
    }

    /// Stores a validated, encoded record if its version is higher than the stored one. `isCopy`
    /// marks a record copied from another owner. A copied delete is accepted even if it is older
    /// than an evicted version of the key, because all owners must have it.
    package mutating func merge(
        _ record: RecordView, hash: KeyHash, ifNotAbove expected: Version? = nil,
        isCopy: Bool = false, admission: WriteAdmission = .ordinary
    ) -> MergeOutcome {
        precondition(!record.isCompressed, "a compressed record cannot be merged")
        var source = RecordWriter.Source(record)
        if !record.isStub { source.stored = record.start }
        return merge(source, hash, expected, isCopy: isCopy, admission)
    }

    private mutating func merge(
        _ source: RecordWriter.Source, _ hash: KeyHash, _ expected: Version?, isCopy: Bool,
        _ admission: WriteAdmission
    ) -> MergeOutcome {
        compress(toFit: source.size)
        if configuration.evictsOrSpills { evictInProportion(to: source.size) }
        let slot = index.slot(of: source.key, hash, segments.bases)
        let stored = slot.map { segments.bases.record(RecordAddress(slot: $0.pointee)) }
        if let version = stored?.version {
            if version == source.version, stored.map(source.isLaterEviction(than:)) != true {
                if let stored, !source.isSameValue(as: stored, dictionaries.all) {
                    return .conflictingValue
                }
                // The same tombstone is already stored, but it may be older than an evicted version
                // of the key and accepted only as a copy from another owner. Its writer must then
                // get a rejection rather than an ack.
                if source.kind == .tombstone,
                    let limit = evictionLimit(source, hash, isCopy: isCopy)
                {
                    return .evicted(limit)
                }
                return .identical
            }
            if version > source.version { return .superseded(version) }
            if let expected, version > expected { return .superseded(version) }
        }
        let mayHaveBeenEvicted = !evictor.history.isEmpty && (stored?.isTombstone ?? true)
        if mayHaveBeenEvicted, let limit = evictionLimit(source, hash, isCopy: isCopy) {
            return .evicted(limit)
        }
        let size = source.size
        if let slot, let stored, canOverwrite(slot, stored, with: source, size) {
            if keyChanges.isActive {
                keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
            }
            overwrite(slot, stored, with: source)
            if mayHaveBeenEvicted, source.kind == .value { clearEviction(of: source.key, hash) }
            expiryScan.appended += size
            return .accepted
        }
        guard let address = allocate(for: source, replacing: stored, admission) else {
            return .overloaded
        }
        if keyChanges.isActive {
            keyChanges.record(source, hash, replacing: stored, isCopy: isCopy)
        }
        write(source, hash, at: address, replacing: stored, in: slot)
        if mayHaveBeenEvicted, source.kind == .value {
            clearEviction(of: source.key, hash)
        }
        expiryScan.appended += size
        compactInProportion(to: size)
        return .accepted
    }

    /// Writes a record to space that was allocated for it, and makes it the key's newest record.
    @inline(__always)
    mutating func write(
        _ source: RecordWriter.Source, _ hash: KeyHash, at address: RecordAddress,
        replacing stored: RecordView?, in slot: UnsafeMutablePointer<UInt64>?
    ) {
        RecordWriter.write(source, at: segments.bases.pointer(address))
        segments.didWrite(at: address)
        addToCounters(source, replacing: stored)
        if let slot, let stored {
            versionHistory.insert(versionOf: stored)
            replace(slot, stored, by: address)
        } else {
            index.insert(hash, address, segments.bases)
        }
    }

    /// Allocates space for a record, or returns nil if memory or the log is full. At the memory
    /// limit it counts the rejection and compacts, so that the next write may succeed.
    @inline(__always)
    private mutating func allocate(
        for source: RecordWriter.Source, replacing stored: RecordView?, _ admission: WriteAdmission
    ) -> RecordAddress? {
        let (size, old) = (source.size, stored?.footprint ?? 0)
        let admission = source.admission(requested: admission, replacing: stored)
        guard
            admits(size, freeing: old, isTombstone: source.kind == .tombstone)
                || reserveAdmits(size, freeing: old, admission)
        else {
            compactUnderPressure(for: size)
            rejectedMerges += 1
            return nil
        }
        guard admission != .ordinary || source.kind == .tombstone else {
            return segments.append(size)
        }
        // Deleting a missing key frees nothing, so it gets only the reserve for repairs.
        let mayUseReserve = mayUseLogReserve(admission == .ordinary ? .repair : admission)
        return segments.append(size, mayUseReserve: mayUseReserve)
    }

    /// Removes a key without leaving a tombstone if its record still has this version, for example
    /// to evict a value or purge an old tombstone. Returns whether the key was removed.
    package mutating func remove(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, ifVersion version: Version
    ) -> Bool {
        guard let slot = index.slot(of: key, hash, segments.bases) else { return false }
        let address = RecordAddress(slot: slot.pointee)
        let record = segments.bases.record(address)
        guard record.version == version else { return false }
        if keyChanges.isActive { keyChanges.record(.removed, of: record, hash) }
        versionHistory.insert(versionOf: record)
        counters.removeFromDigest(record, in: hash.tableNumber)
        removeFromCounters(record, hash.tableNumber)
        index.remove(slot, hash)
        let size = record.footprint
        retire(record, at: address)
        compactInProportion(to: size)
        return true
    }

    /// Points a slot at the key's new record and marks the old record dead.
    mutating func replace(
        _ slot: UnsafeMutablePointer<UInt64>, _ record: RecordView, by address: RecordAddress
    ) {
        let old = RecordAddress(slot: slot.pointee)
        KeyIndex.move(slot, to: address)
        retire(record, at: old)
    }

    /// Updates the partition digest and counters for a new record, in O(1).
    mutating func addToCounters(_ source: RecordWriter.Source, replacing stored: RecordView?) {
        counters.addToDigest(source, replacing: stored)
        if let stored {
            if source.hasSameCounters(stored) { return }
            removeFromCounters(stored, Int(source.partition.number))
        }
        counters.add(source)
        guard source.kind != .tombstone else { return }
        if source.contentType.isChunked { didStoreRoot(source.key, replacing: stored) }
        if source.contentType.isCollection { collections.add(source.key, source.contentType) }
        if source.contentType.isChunk { chunkDirectory.insert(Array(source.key)) }
        if source.contentType == .commit { commitRecords.insert(Key(Array(source.key))) }
    }

    mutating func removeFromCounters(_ record: RecordView, _ partition: Int) {
        counters.remove(record, in: partition)
        guard !record.isTombstone else { return }
        if record.isCompressed { dictionaries.count(record, by: -1) }
        if record.contentType.isChunked { chunkDirectory.changed.append(Key(Array(record.key))) }
        if record.contentType.isCollection { collections.remove(record.key, record.contentType) }
        if record.contentType.isChunk, let collection = chunkDirectory.remove(Array(record.key)) {
            collections.removeChunk(of: collection)
        }
        if record.contentType == .commit { commitRecords.remove(Key(Array(record.key))) }
    }
}

extension RecordWriter.Source {
    /// Corrects the admission that a writer requested by what this replica stores. Deleting a value
    /// is always a removal. Rewriting a value that this replica lacks adds data here.
    @inline(__always)
    func admission(requested: WriteAdmission, replacing stored: RecordView?) -> WriteAdmission {
        if kind == .tombstone { return stored?.isTombstone == false ? .removal : requested }
        guard requested == .removal else { return requested }
        return stored?.isTombstone == false || contentType.isHidden ? .removal : .repair
    }

    /// Returns whether both records are plain byte values of equal size without expiry, so that
    /// replacing one with the other changes no counter.
    @inline(__always)
    fileprivate func hasSameCounters(_ stored: RecordView) -> Bool {
        kind == .value && expiry == nil && contentType == .bytes && stored.contentType == .bytes
            && !stored.isTombstone && !stored.isExpiring && !stored.isCompressed
            && stored.size == size
    }

    /// Two owners can evict a version at different times. All keep the later tombstone, so that
    /// they purge it in the same round.
    fileprivate func isLaterEviction(than stored: RecordView) -> Bool {
        kind == .tombstone && stored.isTombstone && storedExpiry > stored.expiryMilliseconds
    }

    /// Returns whether a stored record of the same version has the same content. An expired value
    /// and the tombstone it was converted to count as equal.
    fileprivate func isSameValue(as stored: RecordView, _ dictionaries: [ValueDictionary]) -> Bool {
        // Read repair sends a tombstone without its expiry.
        if kind == .tombstone, stored.isTombstone { return true }
        guard stored.expiry == expiry else { return false }
        guard stored.kind == kind else { return expiry != nil }
        guard stored.contentType == contentType, stored.valueLength == value.count else {
            return false
        }
        // A spilled value is assumed to be equal, to avoid a disk read.
        guard !stored.isStub else { return true }
        guard stored.isCompressed else { return stored.hasValue(value) }
        // The store's own decompressor may hold the source.
        return withExtendedLifetime(RecordDecompressor()) {
            $0.original(of: stored, dictionaries)?.hasValue(value) ?? true
        }
    }

    @inline(__always)
    init(_ record: RecordView) {
        self.init(
            key: record.key, version: record.version, kind: record.kind, expiry: record.expiry,
            contentType: record.contentType, partition: record.partition, value: record.storedValue)
    }
}
