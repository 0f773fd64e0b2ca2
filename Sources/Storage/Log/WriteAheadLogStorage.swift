package import GrepvineDistCore

/// The write-ahead log, which holds a durable copy of each memory segment. The log consists of the
/// segments' own bytes.
///
/// The protocol is deliberately not class-bound: a stored property of this type makes the compiler
/// pass the store by address. Otherwise it copies the store's 700 bytes for each read-only call.
package protocol WriteAheadLogStorage: Sendable {
    /// Reserves log space for a segment before its first record is appended. Returns false if there
    /// is no space, in which case the store does not use the segment.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Replaces a fully persisted segment's memory with a mapping of its copy in the log. Bytes and
    /// addresses do not change. Returns false on failure.
    func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Overwrites corrupt bytes of a persisted segment. Returns false on failure.
    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool
    /// Whether the log recently failed to reserve space for a segment.
    var isOutOfSpace: Bool { get }
    /// Whether the cause of `isOutOfSpace` is the limit on open files.
    var isOutOfDescriptors: Bool { get }
    /// Like `begin`, but takes the space from the reserve that is set aside for removing data from
    /// a full disk (docs/design/storage.md).
    func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Refills the reserve as far as possible, and returns whether it is complete.
    func refillReserve() -> Bool
    /// Whether so little of the reserve is left that dead records must be reclaimed now.
    var isReserveLow: Bool { get }
    /// The bytes that can still be appended while compaction keeps the space that it needs.
    var freeBytes: Int { get }
    /// Sets space aside for checkpoints with this many bytes of open Paxos promises. Returns false
    /// if there is none.
    func reserveCheckpointSpace(promiseBytes: Int) -> Bool
}

/// The behaviour of a log that has no reserve.
extension WriteAheadLogStorage {
    package func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool { false }

    package func refillReserve() -> Bool { true }

    package var isOutOfDescriptors: Bool { false }

    package var isReserveLow: Bool { false }

    package var freeBytes: Int { .max }

    package func reserveCheckpointSpace(promiseBytes: Int) -> Bool { true }
}

/// A segment that a previous boot wrote to the log, with every record validated.
package struct PersistedSegment: Sendable {
    package let serial: UInt64
    package let segment: MemorySegment
    /// Whether the segment's bytes are read from disk on demand.
    package let isCold: Bool
    /// The number of valid records, including dead ones.
    package private(set) var count = 0
    /// The offset just past the last valid record.
    package private(set) var tail = 0
    /// The byte ranges that hold no valid record but are followed by one.
    package private(set) var corrupt: [Range<Int>] = []
    /// The number of non-zero bytes after the last valid record, left by a torn write. Counted in
    /// units of eight.
    package private(set) var tornBytes = 0
    /// The byte ranges, from their marker on, of the write batches that lack a record.
    private(set) var incompleteBatches: [Range<Int>] = []
    /// The corrupt ranges, and those that an earlier restart has overwritten with padding.
    private(set) var holes: [Range<Int>] = []
    /// The markers that describe the order of the log's files and its syncs.
    private(set) var markers: [(offset: Int, marker: LogMarker)] = []
    /// The dictionary that the file holds instead of keys, if at least one copy is intact.
    package private(set) var dictionary: ValueDictionary?

    /// Scans the entire segment and validates each record's checksum.
    package init(serial: UInt64, segment: MemorySegment, isCold: Bool = false) {
        self.serial = serial
        self.segment = segment
        self.isCold = isCold
        let bytes = UnsafeRawBufferPointer(segment.buffer)
        var offset = 0
        var batches: [Range<Int>] = []
        while offset < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            if let record = RecordView.validated(rest, checkingCRC: true, isStored: true) {
                if offset > tail { corrupt.append(tail..<offset) }
                switch LogMarker(record) {
                case nil: break
                case .batch(let size): batches.append(offset..<offset + record.size + size)
                case .padding: holes.append(offset..<offset + record.size)
                // After damage, bytes within a user's value can pass for a record.
                case .dictionary(let copy) where offset == 0 || count == 0 && offset == record.size:
                    dictionary = copy
                case .dictionary: break
                case let marker?: markers.append((offset, marker))
                }
                offset += record.size
                (tail, tornBytes) = (offset, 0)
                count += 1
            } else {
                // No valid record starts here, so look for the next one: records start at multiples
                // of eight, and almost never with eight zero bytes.
                if bytes[offset..<min(offset + 8, bytes.count)].contains(where: { $0 != 0 }) {
                    tornBytes += 8
                }
                offset += 8
                while offset + 8 <= bytes.count,
                    bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self) == 0
                { offset += 8 }
            }
        }
        if count > (corrupt.isEmpty ? 2 : 1) { dictionary = nil }
        holes += corrupt
        incompleteBatches = batches.filter { [tail, holes] batch in
            batch.upperBound > tail || holes.contains { $0.overlaps(batch) }
        }
    }
}

/// The result of restoring one or more persisted segments into a store.
package struct SegmentRestoreResult: Sendable {
    package var records = 0
    /// The byte ranges that hold no valid record but are followed by one.
    package var corrupt: [Range<Int>] = []
    /// The number of bytes after the last valid record, left by a torn write.
    package var tornBytes = 0
    /// The highest timestamp of any restored record.
    package var latest = HybridTimestamp(rawValue: 0)
    /// The node's own metadata records with their sequence numbers, in no particular order.
    package var metadataRecords: [(number: UInt64, bytes: [UInt8])] = []

    package init() {}

    package mutating func formUnion(_ other: SegmentRestoreResult) {
        records += other.records
        corrupt += other.corrupt
        tornBytes += other.tornBytes
        latest = max(latest, other.latest)
        metadataRecords += other.metadataRecords
    }

    /// Extends the last corrupt range to a record whose dictionary is lost.
    fileprivate mutating func addUnreadable(_ record: RecordView, of segment: PersistedSegment) {
        let offset = segment.offset(of: record)
        let last = corrupt.count > segment.corrupt.count ? corrupt.popLast() : nil
        corrupt.append((last?.lowerBound ?? offset)..<offset + record.size)
    }

    /// Adds a record to the result. Returns false for a metadata record, which belongs to no key.
    fileprivate mutating func add(_ record: RecordView) -> Bool {
        guard record.contentType != .metadataRecord else {
            // A metadata record with sequence number 0 is a `LogMarker`.
            if record.clock.rawValue > 0 {
                metadataRecords.append((record.clock.rawValue, Array(record.value)))
            }
            return false
        }
        records += 1
        latest = max(latest, record.clock)
        return true
    }
}

extension RecordStore {
    /// Attaches the write-ahead log. Every segment created from now on is persisted.
    package mutating func persist(with segmentLog: any WriteAheadLogStorage) {
        segments.persist(with: segmentLog)
    }

    /// Takes over the log from a previous store. The segments in `freed` become deletable, and new
    /// serial numbers start no lower than `next`.
    package mutating func inheritLog(freed: [UInt64], next: UInt64) {
        segments.inheritLog(freed: freed, next: next)
    }

    package var segmentLog: (any WriteAheadLogStorage)? { segments.segmentLog }

    /// Whether anything was appended since the last `drainUnpersisted`.
    package var hasUnpersisted: Bool { segments.hasUnpersisted }

    /// Passes all bytes appended since the last call to `body`, to be written to the log.
    package mutating func drainUnpersisted(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        segments.drainUnpersisted(body)
    }

    /// Appends a metadata record for the node's next boot. The record belongs to no key and is
    /// marked dead at once, so readers never see it. Returns false if there is no space.
    package mutating func persist(metadata value: [UInt8], number: UInt64) -> Bool {
        Self.metadataRecord(value, number: number).withSource { source in
            guard let address = segments.append(source.size, mayUseReserve: true) else {
                return false
            }
            RecordWriter.write(source, at: segments.bases.pointer(address))
            markDead(address, source.size)
            return true
        }
    }

    private static func metadataRecord(_ value: [UInt8], number: UInt64) -> Record {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 0)
        return Record(
            key: metadataKey, version: version, contentType: .metadataRecord, value: value)
    }

    private static let metadataKey = GrepvineKey(Array("@n".utf8))

    package var hasFreed: Bool { !segments.freed.isEmpty }

    /// Returns the serial numbers of segments freed since the last call. Delete them from the log
    /// only after the current dead-record bitmaps (`deadRecords`) are durable; otherwise a restart
    /// could revive an old value once the record that replaced or deleted it is gone.
    package mutating func takeFreed() -> [UInt64] { segments.takeFreed() }

    /// The dead-record bitmap of every persisted segment by serial number, including segments with
    /// no dead records.
    package var deadRecords: [UInt64: DeadRecordBitmap] {
        dictionaries.files.reduce(into: segments.deadRecords) { $0[$1] = DeadRecordBitmap() }
    }

    /// The serial number of the next segment, which is higher than all used so far.
    package var nextSerial: UInt64 { segments.nextSerial }

    /// The position at which the log ends once all appended bytes have been written.
    package var logEnd: LogPosition { segments.logEnd }

    /// Notes in the log that it has been synced up to a position.
    package mutating func recordSync(upTo position: LogPosition) {
        segments.recordSync(upTo: position)
    }

    /// Preallocates the key index for the number of keys about to be restored.
    package mutating func reserve(_ keys: Int) { index.reserve(keys) }

    /// Restores a segment from a previous boot, without copying it where possible. Segments may be
    /// adopted in any order: the highest version of each key wins.
    package mutating func adopt(_ persisted: PersistedSegment, dead: DeadRecordBitmap)
        -> SegmentRestoreResult
    {
        let dead = persisted.addingIncompleteBatches(to: dead)
        var outcome = SegmentRestoreResult()
        outcome.corrupt = persisted.corrupt
        outcome.tornBytes = persisted.tornBytes
        let isPatched = persisted.corrupt.allSatisfy { padCorruptRange($0, of: persisted) }
        guard isPatched, persisted.tail > 0, let number = segments.adopt(persisted) else {
            // The segment cannot be used in place, so copy its valid records to new segments.
            for record in persisted.records {
                guard !dead.contains(persisted.offset(of: record)), outcome.add(record) else {
                    continue
                }
                if let record = original(of: record) {
                    _ = merge(record, hash: index.hash(of: record), isCopy: true)
                } else {
                    outcome.addUnreadable(record, of: persisted)
                }
            }
            segments.discard(persisted.serial)
            return outcome
        }
        var found: [(record: RecordView, hash: KeyHash)] = []
        found.reserveCapacity(Self.adoptBatchSize)
        for record in persisted.patchedRecords {
            let offset = persisted.offset(of: record)
            let isLive = !dead.contains(offset) && outcome.add(record)
            if isLive, !lacksDictionary(for: record) {
                segments.didWrite(at: RecordAddress(segment: number, offset: offset))
                let hash = index.hash(of: record)
                index.prefetchDirectory(hash)
                found.append((record, hash))
                if found.count == Self.adoptBatchSize { adopt(&found, of: persisted, number) }
            } else {
                if isLive { outcome.addUnreadable(record, of: persisted) }
                markDead(RecordAddress(segment: number, offset: offset), record.size)
            }
        }
        adopt(&found, of: persisted, number)
        return outcome
    }

    /// Overwrites a corrupt range with one padding record, so that a sequential scan reaches the
    /// next valid record.
    private func padCorruptRange(_ range: Range<Int>, of persisted: PersistedSegment) -> Bool {
        let valueLength = range.count - RecordLayout.headerSize - Self.metadataKey.bytes.count - 1
        guard valueLength >= 0, let segmentLog else { return false }
        var bytes = [UInt8](repeating: 0, count: range.count)
        let padding = Self.metadataRecord(Array(repeating: 0, count: valueLength), number: 0)
        padding.withSource { source in
            bytes.withUnsafeMutableBytes {
                RecordWriter.write(source, at: $0.baseAddress.unsafelyUnwrapped)
            }
        }
        guard segmentLog.patch(persisted.serial, range.lowerBound, with: bytes) else {
            return false
        }
        if !persisted.isCold {
            UnsafeMutableRawBufferPointer(rebasing: persisted.segment.buffer[range]).copyBytes(
                from: bytes)
        }
        return true
    }

    /// The number of records indexed per batch, so that their index entries can be prefetched
    /// together.
    private static let adoptBatchSize = 64

    private mutating func adopt(
        _ found: inout [(record: RecordView, hash: KeyHash)], of persisted: PersistedSegment,
        _ number: Int
    ) {
        for (_, hash) in found { index.prefetch(hash) }
        for (_, hash) in found {
            if let other = index.likelyAddress(hash) { segments.bases.prefetchHeader(at: other) }
        }
        for (record, hash) in found {
            let address = RecordAddress(segment: number, offset: persisted.offset(of: record))
            if !index(record, hash, at: address) {
                markDead(address, record.size)
            } else if record.isCompressed {
                dictionaries.count(record, by: 1)
            }
        }
        found.removeAll(keepingCapacity: true)
    }

    /// Points the key index at a record. Returns false if the key already has the same or a newer
    /// version.
    private mutating func index(
        _ record: RecordView, _ hash: KeyHash, at address: RecordAddress
    ) -> Bool {
        guard let slot = index.slot(of: record.key, hash, segments.bases) else {
            addToCounters(RecordWriter.Source(record), replacing: nil)
            index.insert(hash, addressToIndex(of: record, at: address), segments.bases)
            return true
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        guard stored.version < record.version else { return false }
        addToCounters(RecordWriter.Source(record), replacing: stored)
        replace(slot, stored, by: addressToIndex(of: record, at: address))
        return true
    }
}

extension PersistedSegment {
    /// The segment's valid records, skipping corrupt ranges.
    package var records: Records {
        Records(segment: segment, tail: tail, corrupt: corrupt[...])
    }

    /// All records of the segment, after its corrupt ranges have been overwritten with padding
    /// records.
    fileprivate var patchedRecords: Records { Records(segment: segment, tail: tail, corrupt: []) }

    /// An iterator over the records of a persisted segment.
    package struct Records: Sequence, IteratorProtocol {
        // Retained so that the records stay mapped.
        private let segment: MemorySegment
        fileprivate let tail: Int
        fileprivate var corrupt: ArraySlice<Range<Int>>
        private var offset = 0

        fileprivate init(segment: MemorySegment, tail: Int, corrupt: ArraySlice<Range<Int>>) {
            (self.segment, self.tail, self.corrupt) = (segment, tail, corrupt)
        }

        package mutating func next() -> RecordView? {
            if let range = corrupt.first, range.lowerBound == offset {
                offset = range.upperBound
                corrupt.removeFirst()
            }
            guard offset < tail else { return nil }
            let record = RecordView(start: segment.base + offset)
            offset += record.size
            return record
        }
    }

    /// Returns the offset of a record within this segment.
    package func offset(of record: RecordView) -> Int {
        record.start - UnsafeRawPointer(segment.base)
    }
}

/// The dependencies between log files, for tools that must not see the content of a dictionary.
extension PersistedSegment {
    package var dictionaryID: UInt32? { dictionary?.id }

    /// Returns the ids of the dictionary files that the segment's live records need.
    package func requiredDictionaries(dead: DeadRecordBitmap) -> Set<UInt32> {
        var ids: Set<UInt32> = []
        for record in records where record.isCompressed && !dead.contains(offset(of: record)) {
            ids.insert(record.dictionaryID)
        }
        return ids.subtracting([ValueDictionary.empty.id])
    }
}
